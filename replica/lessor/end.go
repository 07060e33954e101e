package lessor

import (
	"bytes"
	"cmp"
	"errors"
	"slices"
	"sort"
	"time"

	"github.com/kiloraft/kiloraft/internal/env"
	"github.com/kiloraft/kiloraft/network/retry"
	"github.com/kiloraft/kiloraft/shard"
)

// ends deletes the keys of the leases that are ending, in rounds. A round is one search for many leases, and the deletes
// of what it has found. It is over when these are sent. The rounds run in lanes by the size of their leases, so that
// neither a mass expiry nor an unavailable shard delays the lease of a lock:
//
//	fresh, stalled ─ more than a few keys ─► medium ─ more than a page ─► large
//
// Invariants:
//
//   - A lease is removed only after a pass over all its pages in which every shard has answered and every delete has
//     succeeded.
//   - The keys of a lease are deleted by one transaction, unless shards have been silent for gapWaitMax, or slow for
//     slowWaitMax. Of a shared lease that holds for the keys of each write (end_shared.go).
type ends struct {
	fresh   lane // passes that begin
	stalled lane // passes that are repeated
	medium  lane // passes that those two have passed on
	large   lane // passes that go on with another page

	// sweeps sends one large delete at a time. The ranges of leases often overlap, so they would abort each other.
	sweeps deleteWindow

	gapUntil time.Duration // when the wait for silent shards ends; 0 if the last search was complete
	gapSince time.Duration // when that wait began
}

// lane is a queue of passes. The next round takes those that wait when the last round has ended.
type lane struct {
	waiting []*pass
	rounds  int       // that run
	timer   env.Timer // of the next round; nil: none is planned
	window  deleteWindow
}

// pass is one attempt to delete all keys of a lease.
type pass struct {
	lease        *lease
	from         []byte         // key at which the next page begins; nil: the first page
	found        extent         // by earlier pages
	shared       *sharedKeys    // of a shared lease; else nil
	revision     shard.Revision // of the last deletes
	failed       bool
	undetermined bool // the outcome of some deletes
}

const (
	roundLeasesMax = 1000
	// freshRoundsMax rounds of the fresh lane may overlap, a tick apart, while shards are slow to answer.
	freshRoundsMax = 8
	stalledPause   = 500 * time.Millisecond
	// A small lease has at most smallKeysMax keys. In a round of more than crowdedRound leases it has one, unless it was
	// kept alive: a thousand transactions would delay a lock, too.
	smallKeysMax = 16
	crowdedRound = 16
	// gapWaitMax is longer than an election takes. After it the keys in the other shards are deleted: an outage of one
	// shard must not keep every lock of the cluster.
	gapWaitMax = 8 * time.Second
	// slowWaitMax replaces gapWaitMax while every shard has a leader that responds. Overload is not an outage, but a
	// leader that is stuck must not keep every lock either. A long election timeout extends both.
	slowWaitMax = time.Minute
)

// beginEnd is called when the record that marks the lease as ending is applied.
func (t *term) beginEnd(l *lease) {
	t.cfg.BeforeEnd()
	l.state = stateEnding
	t.stats.ending.Add(1)
	t.enqueue(&t.fresh, newPass(l))
}

func newPass(l *lease) *pass {
	p := &pass{lease: l}
	if l.isShared() {
		p.shared = &sharedKeys{}
	}
	return p
}

func (t *term) enqueue(n *lane, p *pass) {
	n.waiting = append(n.waiting, p)
	t.planRound(n)
}

// planRound arranges for the next round of a lane. It is a step of its own, so that the leases of one log entry share it.
func (t *term) planRound(n *lane) {
	if n.timer != nil || len(n.waiting) == 0 {
		return
	}
	var pause time.Duration
	switch {
	case n == &t.fresh && n.rounds > 0 && n.rounds < freshRoundsMax:
		pause = tickInterval
	case n.rounds > 0:
		return
	case n == &t.stalled:
		pause = stalledPause
	}
	n.timer = t.after(pause, func() {
		n.timer = nil
		t.runRound(n)
		t.planRound(n)
	})
}

func (t *term) runRound(n *lane) {
	count := min(len(n.waiting), roundLeasesMax)
	if n == &t.large {
		count = 1 // a search has one position
	}
	passes := slices.Clone(n.waiting[:count])
	n.waiting = slices.Delete(n.waiting, 0, count)
	slices.SortFunc(passes, func(a, b *pass) int { return cmp.Compare(a.lease.id, b.lease.id) })
	n.rounds++
	passDone := func() {
		if count--; count == 0 {
			if n.rounds--; n.rounds == 0 && n.timer != nil && n.timer.Stop() {
				n.timer = nil // the next round need not wait for its tick
			}
			t.planRound(n)
		}
	}
	find := t.search
	if n == &t.fresh {
		find = t.find
	}
	t.atNewest(find, t.searchRequest(n, passes), func(found *page) {
		keys, complete := found.keys, found.complete()
		wait := !found.ofCandidates && t.waitsForGap(complete)
		for i, p := range passes {
			if wait {
				p.from, p.failed = nil, true
				t.continuePass(p)
				passDone()
				continue
			}
			own := sort.Search(len(keys), func(i int) bool { return keys[i].Lease > p.lease.id })
			cut := found.next.Lease == p.lease.id
			switch {
			case found.next.Lease != 0 && found.next.Lease < p.lease.id, cut && i > 0 && t.takesSmall(n):
				n.waiting = append(n.waiting, p) // others have filled the page
				passDone()
			case t.takesSmall(n) && (cut || !p.lease.isSmall(own, len(passes))):
				t.enqueue(&t.medium, p)
				passDone()
			default:
				p.failed = p.failed || !complete
				t.addPage(n, p, found, keys[:own], passDone)
			}
			keys = keys[own:]
		}
	})
}

// takesSmall reports whether a lane ends only small leases.
func (t *term) takesSmall(n *lane) bool { return n == &t.fresh || n == &t.stalled }

func (l *lease) isSmall(keys, leasesInRound int) bool {
	return keys <= 1 || (keys <= smallKeysMax && (l.keptAlive || leasesInRound <= crowdedRound))
}

// searchRequest returns the request for the passes of a round, which are in order of ID.
func (t *term) searchRequest(n *lane, passes []*pass) shard.LeaseRequest {
	q := shard.LeaseRequest{From: shard.LeasedKey{Lease: passes[0].lease.id, Key: passes[0].from}, Ending: true}
	for _, p := range passes {
		q.IDs = append(q.IDs, p.lease.id)
		q.WithRevisions = q.WithRevisions || p.shared != nil
	}
	if t.takesSmall(n) {
		q.KeysPerLease = smallKeysMax + 1
	}
	return q
}

// waitsForGap notes whether a search was complete, and reports whether its keys are to stay until another one is.
func (t *term) waitsForGap(complete bool) bool {
	now := t.cfg.Env.Now()
	switch {
	case complete:
		t.gapUntil = 0
	case t.gapUntil == 0:
		t.extendGapWait()
	}
	return now < t.gapUntil
}

// extendGapWait begins or restarts the wait for silent shards.
func (t *term) extendGapWait() {
	now := t.cfg.Env.Now()
	if t.gapUntil == 0 {
		t.gapSince = now
	}
	t.gapUntil = min(now+t.extended(gapWaitMax), t.gapSince+t.extended(slowWaitMax))
}

// extended returns a timeout that outlasts a failover even if the election timeout is long.
func (t *term) extended(timeout time.Duration) time.Duration {
	return retry.ElectionTimeout(t.cfg.ElectionTimeout()).Extend(timeout)
}

// addPage notes the keys that a page has of one lease. After the last page it deletes all of them.
func (t *term) addPage(n *lane, p *pass, found *page, keys []shard.LeasedKey, done func()) {
	switch p.from = nil; {
	case found.next.Lease != p.lease.id:
		p.add(found, keys)
		t.deleteFound(n, p, found.spans, done)
		return
	case n != &t.large && len(keys) > 0: // only a pass that has the large lane keeps keys, so these are found again
		p.from = bytes.Clone(keys[0].Key)
	default:
		p.add(found, keys)
		p.from = bytes.Clone(found.next.Key)
	}
	t.continuePass(p)
	done()
}

func (p *pass) add(found *page, keys []shard.LeasedKey) {
	p.found.add(found, keys)
	if p.shared != nil {
		p.shared.add(keys)
	}
}

// deleteFound deletes the keys of a pass, and ends the pass. It calls sent when no keys wait in memory any more.
func (t *term) deleteFound(n *lane, p *pass, spans []shard.Span, sent func()) {
	var batches []deletion
	switch {
	case p.found.count == 0:
		t.endPass(p)
		sent()
		return
	case p.shared != nil:
		batches = p.shared.deletions(&p.found, spans)
		p.shared.keys = nil
	case !p.found.isLarge(t.cfg.NamedKeysMax):
		batches = []deletion{namedDeletion(p.found.keys, len(p.found.ranges), p.found.closed)}
	}
	if batches == nil {
		t.sweepFound(p)
		sent()
		return
	}
	waiting := len(batches)
	deleted := func(revision shard.Revision, err error) {
		p.noteDeletes(revision, err)
		waiting--
		if waiting == 0 {
			t.endPass(p)
		}
	}
	for i := range batches {
		batches[i].done = deleted
	}
	batches[len(batches)-1].sent = sent
	t.sendDeletes(&n.window, batches...)
}

// sweepFound deletes all keys of a pass by a large delete, and ends the pass.
func (t *term) sweepFound(p *pass) {
	p.shared, p.found.keys = nil, nil
	// It takes a revision also if an earlier one, whose answer is lost, has left nothing to delete.
	p.undetermined = p.undetermined || p.lease.deletedAt == revisionLost
	t.sendDeletes(&t.sweeps, deletion{cost: windowCost, timeout: largeDeleteTimeout,
		command: func() shard.Command { return p.found.largeCommand(p.lease.id) },
		done: func(revision shard.Revision, err error) {
			p.noteDeletes(revision, err)
			t.endPass(p)
		}})
}

// noteDeletes notes the outcome of a batch.
func (p *pass) noteDeletes(revision shard.Revision, err error) {
	p.revision = max(p.revision, revision)
	p.failed = p.failed || err != nil
	p.undetermined = p.undetermined || errors.Is(err, shard.ErrUndetermined)
}

func (t *term) continuePass(p *pass) {
	switch {
	case p.from == nil:
		t.endPass(p)
	case p.found.count > 0:
		t.large.waiting = slices.Insert(t.large.waiting, 0, p) // so only one pass keeps keys in memory
	default:
		t.enqueue(&t.large, p)
	}
}

func (t *term) endPass(p *pass) {
	l := p.lease
	switch {
	case p.undetermined:
		l.deletedAt = revisionLost
	case p.revision != 0:
		l.deletedAt = p.revision
	}
	if !p.failed && p.shared != nil && p.shared.omitted != 0 {
		t.enqueue(&t.large, newPass(l))
		return
	}
	if !p.failed {
		t.remove(l)
		return
	}
	// The callers ask again if they still wait. Otherwise their requests would pile up during an outage.
	for _, q := range l.revokes {
		t.fail(q, shard.ErrUndetermined)
	}
	l.revokes = nil
	t.enqueue(&t.stalled, newPass(l))
}

// revisionLost stands for the revision of deletes whose answer this term has not got.
const revisionLost = shard.MaxRevision

// revoked returns the answer to a revoke whose lease had its last keys deleted at a revision.
func revoked(deletedAt shard.Revision) shard.LeaseResult {
	if deletedAt == revisionLost {
		return shard.LeaseResult{RevisionLost: true}
	}
	return shard.LeaseResult{Revision: deletedAt}
}
