package lessor

import (
	"bytes"
	"cmp"
	"errors"
	"slices"
	"sort"
	"time"

	"github.com/kiloraft/kiloraft/internal/env"
	"github.com/kiloraft/kiloraft/internal/planted"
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
//   - Keys of a lease that fit one transaction are deleted by one, unless shards have been silent for gapWaitMax.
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
	leftOver     []shard.LeasedKey // of earlier pages: fewer than one transaction takes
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
	// gapWaitMax is longer than an election takes. After it the keys in the other shards are deleted: an outage of one
	// shard must not keep every lock of the cluster.
	gapWaitMax = 8 * time.Second
)

// beginEnd is called when the record that marks the lease as ending is applied.
func (t *term) beginEnd(l *lease) {
	if t.cfg.BeforeEnd != nil && !planted.On(planted.LeaseEndNotNoted) {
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
			t.deletePage(n, p, found, keys[:own], passDone)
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

// deletePage deletes the keys that a page has of one lease, and lets the pass go on.
//
// If the lease has another page, the last transaction may not be full. Its keys are found again with that page. A pass
// of the large lane that would not advance so keeps them, and the lane, until they fill a transaction.
func (t *term) deletePage(n *lane, p *pass, found *page, keys []shard.LeasedKey, done func()) {
	transactions := divide(append(p.leftOver, keys...), found.spans)
	p.from, p.leftOver = nil, nil
	if found.next.Lease == p.lease.id {
		p.from = bytes.Clone(found.next.Key)
		switch last := len(transactions) - 1; {
		case last == 0 && n == &t.large:
			transactions, p.leftOver = nil, transactions[0]
		case last >= 0:
			transactions, p.from = transactions[:last], bytes.Clone(transactions[last][0].Key)
		}
	}
	waiting := len(transactions) + 1
	deleted := func(revision shard.Revision, err error) {
		p.revision = max(p.revision, revision)
		p.failed = p.failed || err != nil
		p.undetermined = p.undetermined || errors.Is(err, shard.ErrUndetermined)
		if waiting--; waiting == 0 {
			t.continuePass(p)
			done()
		}
	}
	for _, keys := range transactions {
		t.cfg.KV.DoWith(deleteCommand(keys, found.closed), router.Options{Timeout: deleteTimeout}, func(res shard.Result, err error) {
			t.submit(func() { deleted(res.Revision, err) })
		})
	}
	deleted(0, nil)
}

func (t *term) continuePass(p *pass) {
	switch {
	case p.from == nil:
		t.endPass(p)
	case p.leftOver != nil:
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

// divide divides keys into as few transactions as their limits allow. Keys and the spans of the shards are in order.
// Bytes need no count: shard.BatchOpsMax of the longest keys fit a request.
func divide(keys []shard.LeasedKey, spans []shard.Span) (transactions [][]shard.LeasedKey) {
	first, shards, lastShard := 0, 0, -1
	for i, k := range keys {
		if at := sort.Search(len(spans), func(n int) bool { return bytes.Compare(k.Key, spans[n].Start) < 0 }); at != lastShard {
			shards, lastShard = shards+1, at
		}
		if i-first == shard.BatchOpsMax || shards > shard.TransactionShardsMax {
			transactions = append(transactions, keys[first:i])
			first, shards = i, 1
		}
	}
	if first < len(keys) {
		transactions = append(transactions, keys[first:])
	}
	return transactions
}

func deleteCommand(keys []shard.LeasedKey, closed shard.Revision) shard.Command {
	c := shard.Command{Kind: shard.KindBatch, Then: make([]shard.BatchOp, len(keys))}
	for i, k := range keys {
		c.Then[i] = shard.BatchOp{Kind: shard.KindDeleteLeased, Key: k.Key, Lease: k.Lease, Revision: closed}
	}
	return c
}
