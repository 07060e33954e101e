package replica

// A transaction that goes from shard to shard would wait for a closure at each (closer_read.go). The closer spares it
// these round trips by closing all replicas of the node at once, ahead of the reads. It does so when several replicas
// have made readers of one revision wait, or at the first one if closing ahead has recently served enough reads.
//
// Invariant: a pass over the replicas is paid for. It looks at no more than closeAheadFactor of them for each one that
// has made a reader of its revision wait, or that an earlier pass has closed in time for a reader.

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

// aheadState belongs to the closer's queue, except that readers add to the credit.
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

// noteServed earns credit for the first read that a replica can serve because it was closed ahead.
func (a *aheadState) noteServed(r *Replica, revision shard.Revision) {
	if upTo := r.closedAhead.Load(); uint64(revision) <= upTo && r.closedAhead.CompareAndSwap(upTo, 0) {
		a.credit.Add(closeAheadFactor)
	}
}

// closeAhead is called when a replica makes a reader wait. It asks for closures of the others, if that is paid for.
func (c *Closer) closeAhead(lacking *Replica, revision shard.Revision) {
	if !c.store.cfg.RoundTrip.CrossesZones() {
		return
	}
	lacking.closedAhead.Store(0) // if it was, that has not helped
	all := c.store.replicas.all()
	if others := len(all) - 1; !c.ahead.isPaidByWaits(revision, others) && !c.ahead.spendCredit(others) {
		return
	}
	for _, r := range all {
		follows := r.descriptor.Load() != nil && !r.leadership.Load().Leading
		if r != lacking && r.shardID != shard.MetaID && follows && c.askIfUnknown(r, revision) {
			r.closedAhead.Store(uint64(revision))
		}
	}
}
