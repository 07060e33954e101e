package closed

import (
	"sync/atomic"

	"github.com/kiloraft/kiloraft/shard"
)

const (
	// closeAheadFactor bounds the replicas that are closed ahead, for each one that a transaction has needed.
	closeAheadFactor = 8
	// creditPassesMax bounds the passes that are made in vain when transactions no longer go from shard to shard.
	creditPassesMax = 2
)

// aheadState decides when to close all replicas of the node at once, ahead of the reads.
//
// A transaction that goes from shard to shard would wait for a leader at each (Tracker.Await). The tracker spares it
// these round trips when several replicas have made readers of one revision wait, or at the first one if closing ahead
// has recently served enough reads.
//
// Invariant: a pass over the replicas is paid for. It looks at no more than closeAheadFactor of them for each one that
// has made a reader of its revision wait, or that an earlier pass has closed in time for a reader. For example, on a
// node with 25 replicas, the third wait at revision 90 pays for the other 24. If the transaction then reads six more
// shards, it earns a credit of 48, and the next transaction gets its pass at the first wait.
//
// It belongs to the tracker's queue, except that readers add to the credit.
type aheadState struct {
	waits  waitCounts
	credit atomic.Int64 // in replicas that may be closed ahead
}

// waitCounts has the number of replicas that have made readers wait, for some recent revisions. A collision only starts
// a count again.
type waitCounts [251]struct {
	revision shard.Revision
	replicas int
}

// add counts one more replica, and returns the count of the revision.
func (w *waitCounts) add(revision shard.Revision) int {
	count := &w[revision%shard.Revision(len(w))]
	if count.revision != revision {
		count.revision, count.replicas = revision, 0
	}
	count.replicas++
	return count.replicas
}

// isPaidByWaits counts a replica that makes a reader wait, and reports whether a pass over so many replicas is due.
func (a *aheadState) isPaidByWaits(revision shard.Revision, replicas int) bool {
	waits := a.waits.add(revision)
	return waits >= 2 && replicas <= waits*closeAheadFactor
}

// spendCredit pays for a pass over so many replicas, and reports whether it could.
func (a *aheadState) spendCredit(replicas int) bool {
	cost, credit := int64(replicas), a.credit.Load()
	if credit < cost {
		return false
	}
	a.credit.Store(min(credit, creditPassesMax*cost) - cost) // what a reader has added meanwhile may be lost
	return true
}

// NoteServed is called for each read at a revision that a replica can serve at once. The first one that gains from
// closing ahead earns credit.
func (t *Tracker) NoteServed(r *Replica, revision shard.Revision) {
	if upTo := r.closedAhead.Load(); uint64(revision) <= upTo && r.closedAhead.CompareAndSwap(upTo, 0) {
		t.ahead.credit.Add(closeAheadFactor)
	}
}

// closeAhead is called when a replica makes a reader wait. It asks the leaders of the others, if that is paid for.
func (t *Tracker) closeAhead(lacking *Replica, revision shard.Revision) {
	if !t.cfg.RoundTrip.CrossesZones() {
		return
	}
	lacking.closedAhead.Store(0) // if it was, that has not helped
	all := t.cfg.Node.Replicas()
	if others := len(all) - 1; !t.ahead.isPaidByWaits(revision, others) && !t.ahead.spendCredit(others) {
		return
	}
	for _, r := range all {
		follows := r.source.Descriptor() != nil && !r.source.Leadership().Leading
		if r != lacking && r.shardID != shard.MetaID && follows && t.askIfUnknown(r, revision) {
			r.closedAhead.Store(uint64(revision))
		}
	}
}
