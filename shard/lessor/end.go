package lessor

import (
	"bytes"
	"cmp"
	"errors"
	"slices"
	"sort"
	"time"

	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/internal/env"
	"github.com/kiloraft/kiloraft/router"
	"github.com/kiloraft/kiloraft/shard"
)

// ends deletes the keys of the leases that are ending, in rounds. A round is one search for many leases, and the deletes
// of what it has found. The rounds run in three lanes, so that neither a lease with a million keys nor an unavailable
// shard delays the leases that end next.
//
// Invariants:
//
//   - A lease is removed only after a pass over all its pages in which every shard has answered and every delete has
//     succeeded.
//   - The keys of a lease are deleted by one transaction, unless shards have been silent for gapWaitMax. Before cluster
//     version 6 that holds only if one batch can name them all (end_pieces.go).
type ends struct {
	fresh   lane // passes that begin
	large   lane // passes that go on with another page
	stalled lane // passes that are repeated

	gapUntil time.Duration // when the wait for silent shards ends; 0 if the last search was complete
}

// lane is a queue of passes. The next round takes those that wait when the last round has ended.
type lane struct {
	waiting []*pass
	rounds  int       // that run
	timer   env.Timer // of the next round; nil: none is planned
}

// pass is one attempt to delete all keys of a lease.
type pass struct {
	lease        *lease
	from         []byte            // key at which the next page begins; nil: the first page
	found        extent            // by earlier pages
	leftOver     []shard.LeasedKey // in its place before cluster version 6: fewer than one transaction takes
	revision     shard.Revision    // of the last deletes
	failed       bool
	undetermined bool // the outcome of some deletes
}

const (
	roundLeasesMax = 1000
	// freshRoundsMax rounds of the fresh lane may overlap, a tick apart, while shards are slow to answer.
	freshRoundsMax = 8
	stalledPause   = 500 * time.Millisecond
	deleteTimeout  = 5 * time.Second
	// largeDeleteTimeout is longer than a coordinator tries.
	largeDeleteTimeout = 15 * time.Second
	// gapWaitMax is longer than an election takes. After it the keys in the other shards are deleted: an outage of one
	// shard must not keep every lock of the cluster.
	gapWaitMax = 8 * time.Second
)

// beginEnd is called when the record that marks the lease as ending is applied.
func (t *term) beginEnd(l *lease) {
	if t.cfg.BeforeEnd != nil {
		t.cfg.BeforeEnd()
	}
	l.state = stateEnding
	t.stats.ending.Add(1)
	t.enqueue(&t.fresh, &pass{lease: l})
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
	ids := make([]shard.LeaseID, count)
	for i, p := range passes {
		ids[i] = p.lease.id
	}
	n.rounds++
	passDone := func() {
		if count--; count == 0 {
			if n.rounds--; n.rounds == 0 && n.timer != nil && n.timer.Stop() {
				n.timer = nil // the next round need not wait for its tick
			}
			t.planRound(n)
		}
	}
	t.search(ids, shard.LeasedKey{Lease: ids[0], Key: passes[0].from}, func(found *page) {
		keys, complete := found.keys, found.complete()
		wait := t.waitsForGap(complete)
		for _, p := range passes {
			if wait {
				p.from, p.failed = nil, true
				t.continuePass(p)
				passDone()
				continue
			}
			if found.next.Lease != 0 && found.next.Lease < p.lease.id { // the page was full before
				n.waiting = append(n.waiting, p)
				passDone()
				continue
			}
			own := sort.Search(len(keys), func(i int) bool { return keys[i].Lease > p.lease.id })
			p.failed = p.failed || !complete
			if p.leftOver == nil && t.cfg.Gate.IsActive(clusterversion.V6) {
				t.addPage(n, p, found, keys[:own], passDone)
			} else {
				t.deletePage(n, p, found, keys[:own], passDone)
			}
			keys = keys[own:]
		}
	})
}

// waitsForGap notes whether a search was complete, and reports whether its keys are to stay until another one is.
func (t *term) waitsForGap(complete bool) bool {
	now := t.cfg.Env.Now()
	switch {
	case complete:
		t.gapUntil = 0
	case t.gapUntil == 0:
		t.gapUntil = now + gapWaitMax
	}
	return now < t.gapUntil
}

// addPage notes the keys that a page has of one lease. After the last page it deletes all of them.
func (t *term) addPage(n *lane, p *pass, found *page, keys []shard.LeasedKey, done func()) {
	switch p.from = nil; {
	case found.next.Lease != p.lease.id:
		p.found.add(found, keys)
		t.deleteFound(p, done)
		return
	case n != &t.large && len(keys) > 0: // only a pass that has the large lane keeps keys, so these are found again
		p.from = bytes.Clone(keys[0].Key)
	default:
		p.found.add(found, keys)
		p.from = bytes.Clone(found.next.Key)
	}
	t.continuePass(p)
	done()
}

// deleteFound deletes all keys of a pass by one batch, and ends the pass.
func (t *term) deleteFound(p *pass, done func()) {
	if p.found.count == 0 {
		t.endPass(p)
		done()
		return
	}
	command, timeout := deleteCommand(p.found.keys, p.found.closed), deleteTimeout
	if p.found.isLarge(t.cfg.NamedKeysMax) {
		command, timeout = p.found.largeCommand(p.lease.id), largeDeleteTimeout
		// It takes a revision also if an earlier one, whose answer is lost, has left nothing to delete.
		p.undetermined = p.undetermined || p.lease.deletedAt == revisionLost
	}
	t.cfg.KV.DoWith(command, router.Options{Timeout: timeout}, func(res shard.Result, err error) {
		t.submit(func() {
			p.noteDeletes(res.Revision, err)
			t.endPass(p)
			done()
		})
	})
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
	case p.leftOver != nil || p.found.count > 0:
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
	if !p.failed {
		t.remove(l)
		return
	}
	// The callers ask again if they still wait. Otherwise their requests would pile up during an outage.
	for _, q := range l.revokes {
		t.fail(q, shard.ErrUndetermined)
	}
	l.revokes = nil
	t.enqueue(&t.stalled, &pass{lease: l})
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

func deleteCommand(keys []shard.LeasedKey, closed shard.Revision) shard.Command {
	c := shard.Command{Kind: shard.KindBatch, Then: make([]shard.BatchOp, len(keys))}
	for i, k := range keys {
		c.Then[i] = shard.BatchOp{Kind: shard.KindDeleteLeased, Key: k.Key, Lease: k.Lease, Revision: closed}
	}
	return c
}
