package raftgroup

import (
	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"

	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
)

// truncate deletes the oldest entries of a log, in the batch of an apply. applied is the index that an
// earlier batch has applied. What is deleted up to there is not needed after a crash either: the WAL
// contains that earlier batch before this one.
//
// In the simple case every replica has acknowledged an entry, the leader included, and nobody needs it any
// more. The leader knows up to where that is so, and tells its followers with each append (tellHeld). All of
// them delete these entries soon. So most entries are deleted before a memtable is flushed, and never get into a
// table.
//
// If a replica is down, the logs grow. Above LogBytesMax leader and followers decide for themselves. They all
// keep the newest quarter of the entries up to applied. So a follower that is only a little behind needs no
// snapshot, not even from a new leader. A leader also keeps
//   - what active followers lack, up to truncationForcedTimes the size;
//   - what the receivers of snapshots need next, for a bounded time and up to snapshotHoldsTimes
//     the size. Past either bound a receiver needs another snapshot.
func (g *Group) truncate(b *storage.Batch, applied uint64) error {
	size, limit := g.log.Bytes(), g.host.cfg.LogBytesMax
	first, err := g.log.FirstIndex()
	if err != nil || applied < first || size <= limit && !g.log.WorthTruncating(applied) {
		return err
	}
	last := min(applied, g.heldByAll()) // entry to delete
	if size > limit {
		last = max(last, applied-(applied-first)/4)
		if size <= truncationForcedTimes*limit {
			last = min(last, g.slowestActive())
		}
	}
	if size <= snapshotHoldsTimes*limit {
		last = min(last, g.outgoingSnapshots.keptAfter())
	}
	if last < first || size <= limit && !g.log.WorthTruncating(last) {
		return nil
	}
	return g.log.Truncate(b, last)
}

// heldByAll returns the index up to which all replicas have acknowledged the log. A follower returns what
// its leader has told it last.
func (g *Group) heldByAll() uint64 {
	if _, leads := g.raft.leads(); leads {
		g.held = g.applied.Index
		g.raft.WithProgress(func(_ uint64, _ raft.ProgressType, pr tracker.Progress) { g.held = min(g.held, pr.Match) })
	}
	return g.held
}

// tellHeld adds to an append what heldByAll has found last. raft does not use the field there.
func (g *Group) tellHeld(m *raftpb.Message) {
	if m.Type == raftpb.MsgApp {
		m.RejectHint = g.held
	}
}

// learnHeld follows the processing of an append.
func (g *Group) learnHeld(m *raftpb.Message) {
	if m.Type == raftpb.MsgApp {
		g.held = m.RejectHint
	}
}

// slowestActive returns the lowest match index of the followers that this leader has heard from
// lately; the largest index if it does not lead.
func (g *Group) slowestActive() uint64 {
	slowest := ^uint64(0)
	if _, leads := g.raft.leads(); !leads {
		return slowest
	}
	g.raft.WithProgress(func(id uint64, _ raft.ProgressType, pr tracker.Progress) {
		if id != uint64(g.replica) && g.isActive(shard.ReplicaID(id)) {
			slowest = min(slowest, pr.Match)
		}
	})
	return slowest
}
