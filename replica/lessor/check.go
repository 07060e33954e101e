package lessor

// A check finds out whether some rights cover all keys of a lease. In the simple case that is a search of all shards
// for each keep-alive, which is too slow.
//
// So a lease remembers verdicts: rights that cover all of its keys. A new lease has no keys, and begins with the rights
// of its granter. A user whose rights include those of a verdict needs no check. A user who loses a right needs one.
//
// A put may outdate a verdict. But each put asks for its lease after it has got its revision, and names its key
// (shard.KindAttaching). That drops the verdicts that do not cover the key. A question without keys drops all.
//
// Invariant: the rights of a verdict with findingAllowed cover every key that has the lease, or that an answered put
// may still attach.
//
//   - A put that has asked before a check began is not above the revision of its search, which finds the key.
//   - A put that asks later drops the verdict, or keeps the check from becoming one.
//   - No put skips the question (Client.KnownAlive). The beginning of a check counts as the end of a lease, which voids
//     what the nodes remember. And a node does not remember a lease that has a verdict or a check.
//   - A put may name its key before it gets its revision. It asks again if a check has begun in between.
//
// Verdicts are in no record. A new leader checks each lease of a user once, and one search serves many leases.

import (
	"bytes"
	"cmp"
	"container/list"
	"maps"
	"slices"
	"time"

	"github.com/kiloraft/kiloraft/access/auth"
	"github.com/kiloraft/kiloraft/shard"
)

// finding is the outcome of a check.
type finding byte

const (
	findingNone       finding = iota // the check has not ended
	findingAllowed                   // the rights cover all keys
	findingDenied                    // there is a key that they do not cover
	findingIncomplete                // they cover the keys in the shards that have answered
)

type verdict struct {
	rights  *auth.Rights
	finding finding
}

// verdicts are the last findings about write access to one lease, oldest first. A user has at most one.
type verdicts []verdict

const verdictsMax = 4

// allow reports whether rights are known to cover all keys.
func (all verdicts) allow(rights *auth.Rights) bool {
	return slices.ContainsFunc(all, func(v verdict) bool {
		return v.finding == findingAllowed && rights.IncludesWrites(v.rights)
	})
}

// of returns the last finding about a user.
func (all verdicts) of(user string) finding {
	for _, v := range all {
		if v.rights.User() == user {
			return v.finding
		}
	}
	return findingNone
}

// add replaces the verdict about the same user. Refused strangers displace each other before they displace a holder.
func (all *verdicts) add(v verdict) {
	rest := slices.DeleteFunc(*all, func(old verdict) bool { return old.rights.User() == v.rights.User() })
	if len(rest) == verdictsMax {
		i := max(slices.IndexFunc(rest, func(old verdict) bool { return old.finding != findingAllowed }), 0)
		rest = slices.Delete(rest, i, i+1)
	}
	*all = append(rest, v)
}

type check struct {
	verdict
	lease    *lease // nil unless the verdict is to be remembered
	outdated bool   // a put may have attached a key that the rights do not cover, and that the search misses
}

// checkSet has the checks of one search, by lease.
type checkSet map[shard.LeaseID][]*check

// checker runs the checks of write access, by one search at a time.
type checker struct {
	queue   []*check
	queued  map[checkKey]*check
	running checkSet
	waiting list.List // of requests, which are served again after each search
}

type checkKey struct {
	lease  *lease
	rights *auth.Rights
}

// checkFor returns the check on which a request depends. Its search begins after the first call.
func (t *term) checkFor(q *request, l *lease, rights *auth.Rights) *check {
	if c := q.checks[l]; c != nil {
		return c
	}
	k, key := &t.checker, checkKey{l, rights}
	if k.queued[key] == nil {
		if len(k.queue) == 0 {
			k.queued = map[checkKey]*check{}
			t.submit(t.runChecks)
		}
		k.queued[key] = &check{verdict: verdict{rights: rights}, lease: l}
		k.queue = append(k.queue, k.queued[key])
	}
	if q.checks == nil {
		q.checks = map[*lease]*check{}
		t.after(t.checkWait(), func() { t.stopWaiting(q) })
	}
	q.checks[l] = k.queued[key]
	return q.checks[l]
}

// checkWait is how long a presumed holder waits for a check. A lease lives at least four times as long.
func (t *term) checkWait() time.Duration {
	return max(shard.LeaseTTLMin/4, t.cfg.ElectionTimeout()/2)
}

func (t *term) awaitChecks(q *request) { q.awaiting = t.checker.waiting.PushBack(q) }

func (t *term) stopWaiting(q *request) {
	q.overdue = true
	if q.awaiting != nil {
		t.resume(q)
	}
}

func (t *term) resume(q *request) {
	t.checker.waiting.Remove(q.awaiting)
	q.awaiting = nil
	t.serve(q)
}

// runChecks begins the search for the checks at the head of the queue, unless one is running.
func (t *term) runChecks() {
	k := &t.checker
	if k.running != nil || len(k.queue) == 0 {
		return
	}
	n := min(len(k.queue), shard.LeaseIDsMax)
	batch := k.queue[:n]
	k.queue, k.running = slices.Clone(k.queue[n:]), checkSet{}
	for _, c := range batch {
		delete(k.queued, checkKey{c.lease, c.rights})
		k.running[c.lease.id] = append(k.running[c.lease.id], c)
	}
	t.cfg.BeforeEnd()
	t.examine(k.running, auth.Write, func() {
		k.running = nil
		for _, c := range batch {
			if !c.outdated || c.finding != findingAllowed {
				c.lease.verdicts.add(c.verdict)
			}
		}
		for range k.waiting.Len() {
			t.resume(k.waiting.Front().Value.(*request))
		}
		t.runChecks()
	})
}

// examine gives each check its finding, and then calls done.
func (t *term) examine(checks checkSet, access auth.Access, done func()) {
	ids, rest := slices.Sorted(maps.Keys(checks)), findingAllowed
	var read func(from shard.LeasedKey)
	read = func(from shard.LeasedKey) {
		t.atNewest(t.search, shard.LeaseRequest{IDs: ids, From: from}, func(p *page) {
			if !p.complete() {
				rest = findingIncomplete
			}
			for _, k := range p.keys {
				for _, c := range checks[k.Lease] {
					if !c.rights.AllowsKey(access, k.Key[1:]) {
						c.finding = findingDenied
					}
				}
			}
			if next := checks.skip(p.next, ids, access); next.Lease != 0 {
				read(next)
				return
			}
			for _, id := range ids {
				for _, c := range checks[id] {
					c.finding = cmp.Or(c.finding, rest)
				}
			}
			done()
		})
	}
	read(shard.LeasedKey{Lease: ids[0]})
}

// skip returns the first position from one on whose key could change a finding. So the pages of a large lease do not
// grow with its keys. The result's Lease is 0 if there is none.
func (checks checkSet) skip(from shard.LeasedKey, ids []shard.LeaseID, access auth.Access) shard.LeasedKey {
	if len(from.Key) == 0 {
		return from
	}
	var first []byte
	for _, c := range checks[from.Lease] {
		key := c.rights.FirstDenied(access, from.Key[1:])
		if c.finding == findingNone && key != nil && (first == nil || bytes.Compare(key, first) < 0) {
			first = key
		}
	}
	if first != nil {
		first = first[:min(len(first), shard.KeyBytesMax)] // the end of a permission may be longer than any key
		return shard.LeasedKey{Lease: from.Lease, Key: shard.UserKey(first)}
	}
	if i, _ := slices.BinarySearch(ids, from.Lease); i+1 < len(ids) {
		return shard.LeasedKey{Lease: ids[i+1]}
	}
	return shard.LeasedKey{}
}

// noteAttaching drops what a put of one of some full keys may outdate. The zero range stands for any. It reports whether
// the lessor has to hear of further puts with the lease.
func (t *term) noteAttaching(l *lease, keys shard.KeyRange) (watched bool) {
	key := keys.Start
	covers := func(r *auth.Rights) bool { return key != nil && r.AllowsKey(auth.Write, key[1:]) }
	if keys.End != nil { // an append, whose key no list of candidates can have
		key, covers = nil, func(r *auth.Rights) bool { return r.Allows(auth.Write, keys.Start[1:], keys.End[1:]) }
	}
	l.verdicts = slices.DeleteFunc(l.verdicts, func(v verdict) bool {
		return v.finding == findingAllowed && !covers(v.rights)
	})
	running := t.checker.running[l.id]
	for _, c := range running {
		c.outdated = c.outdated || !covers(c.rights)
	}
	t.addCandidate(l, key)
	allowed := func(v verdict) bool { return v.finding == findingAllowed }
	return len(running) > 0 || l.candidates != nil || slices.ContainsFunc(l.verdicts, allowed)
}
