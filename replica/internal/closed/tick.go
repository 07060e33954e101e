package closed

import (
	"slices"
	"sort"
	"time"

	"github.com/kiloraft/kiloraft/shard"
)

const (
	// tickShardsMax bounds the replicas that one Tick looks at.
	tickShardsMax = 500
	// tickInterval is how often the node calls Tick.
	tickInterval = 500 * time.Millisecond
)

// Tick keeps the node's replicas closed up to a recent revision, which stale reads get, and all reads of a node that is
// cut off. The node calls it twice a second.
func (t *Tracker) Tick() {
	t.cfg.Queue.Submit(func() {
		all := t.cfg.Node.Replicas()
		extraTicks := len(all) / tickShardsMax // of a pass over all replicas
		if t.ticks%(extraTicks+1) == 0 {
			if err := t.record.update(all); err != nil {
				t.cfg.Logger.Warn("failed to read the store's closed revision", "error", err)
			}
		}
		t.ticks++
		t.closeNext(all)
		t.askOracle(staleAgeMax + time.Duration(extraTicks)*tickInterval + t.cfg.RoundTrip.Times(4))
	})
}

// closeNext closes some of the replicas that are behind the last tick. None is in an idle cluster. One with recent
// writes may wait for the next (busyReplicas).
func (t *Tracker) closeNext(all []*Replica) {
	newest := t.cfg.Node.Newest()
	t.busy.tick(t.ticked, len(all)/tickShardsMax)
	for _, r := range t.busy.takeOverdue() {
		t.ask(r, newest)
	}
	first := sort.Search(len(all), func(i int) bool { return all[i].shardID > t.cursor })
	for i := range min(len(all), tickShardsMax) {
		r := all[(first+i)%len(all)]
		t.cursor = r.shardID
		d := r.source.Descriptor()
		if d == nil || d.ID == shard.MetaID {
			continue
		}
		needsFirst := r.ByLeader(d.Epoch.Version) == 0 || (t.cfg.Node.HasSeenWrite() && !r.WasClosed(d))
		switch {
		case needsFirst:
			t.ask(r, newest)
		case r.UpTo(d) >= t.ticked: // it is recent enough
		case newest > t.ticked && t.busy.mayWait(r, d): // when all writes end, reads should soon be local again
			t.busy.add(r, t.ticked)
		default:
			t.ask(r, newest)
		}
	}
	t.ticked = newest
}

// askOracle takes a sample of the cluster's newest revision, by which stale reads are judged.
func (t *Tracker) askOracle(ageMax time.Duration) {
	now := t.cfg.Env.Now()
	t.freshness.tick(now, ageMax)
	t.cfg.Node.AskOracle(staleAgeMax+t.cfg.RoundTrip.Times(4), func(newest shard.Revision, informed func()) {
		t.freshness.add(newestSample{now, newest})
		t.cfg.Queue.Submit(func() {
			t.ticked = max(t.ticked, newest)
			informed()
		})
	})
}

// busyReplicas are those that the tracker has found behind, and that their next write will probably close. A question
// costs about as much as that write.
//
// The tracker looks at an idle replica once in each pass, so stale reads allow for the age of a pass. A replica with a
// write in the last pass may use that time, because it is looked at with every tick from then on.
//
// Invariant: no replica waits here once it is a pass behind. So it gets no older than an idle one, and the list holds
// the replicas of one pass at most. With fewer than tickShardsMax replicas it stays empty.
//
// It belongs to the tracker's queue.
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
	return min(r.source.LastRevision(), r.UpTo(d)) >= b.revisions[0]
}

func (b *busyReplicas) add(r *Replica, target shard.Revision) {
	b.waiting = append(b.waiting, busyReplica{r, target})
}

// takeOverdue removes the replicas that wait no longer, and returns those of them that have to ask.
func (b *busyReplicas) takeOverdue() (overdue []*Replica) {
	b.waiting = slices.DeleteFunc(b.waiting, func(r busyReplica) bool {
		closed := r.UpTo(r.source.Descriptor())
		if closed < b.revisions[0] {
			overdue = append(overdue, r.Replica)
			return true
		}
		return closed >= r.target
	})
	return overdue
}
