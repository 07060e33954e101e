package replica

import (
	"slices"

	"github.com/kiloraft/kiloraft/shard"
)

// busyReplicas are those that the closer has found behind, and that their next write will probably close. A closure
// costs about as much as that write.
//
// The closer looks at an idle replica once in each pass, so stale reads allow for the age of a pass. A replica with a
// write in the last pass may use that time, because it is looked at with every tick from then on.
//
// Invariant: no replica waits here once it is a pass behind. So it gets no older than an idle one, and the list holds
// the replicas of one pass at most. With fewer than tickShardsMax replicas it stays empty.
//
// It belongs to the closer's queue.
type busyReplicas struct {
	revisions []shard.Revision // the newest one at each tick of the last pass, oldest first
	waiting   []busyReplica
}

type busyReplica struct {
	*Replica
	target shard.Revision // it waits until it is closed up to this
}

// tick records the newest revision of the last tick. A pass takes extraTicks more than one.
func (b *busyReplicas) tick(revision shard.Revision, extraTicks int) {
	b.revisions = append(slices.Delete(b.revisions, 0, max(len(b.revisions)-extraTicks, 0)), revision)
}

// mayWait reports whether a replica was written in the last pass.
func (b *busyReplicas) mayWait(r *Replica, d *shard.Descriptor) bool {
	return min(shard.Revision(r.lastRevision.Load()), r.closedUpTo(d)) >= b.revisions[0]
}

func (b *busyReplicas) add(r *Replica, target shard.Revision) {
	b.waiting = append(b.waiting, busyReplica{r, target})
}

// takeOverdue removes the replicas that wait no longer, and returns those of them that need a closure.
func (b *busyReplicas) takeOverdue() (overdue []*Replica) {
	b.waiting = slices.DeleteFunc(b.waiting, func(r busyReplica) bool {
		closed := r.closedUpTo(r.descriptor.Load())
		if closed < b.revisions[0] {
			overdue = append(overdue, r.Replica)
			return true
		}
		return closed >= r.target
	})
	return overdue
}
