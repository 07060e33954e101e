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
// If a replica is down, the logs grow. Their limit is LogBytesMax, or more in a large shard (long_log.go).
// Above it leader and followers decide for themselves. They all
// keep the newest quarter of the entries up to applied. So a follower that is only a little behind needs no
// snapshot, not even from a new leader. A leader also keeps
//   - what active followers lack, up to truncationForcedTimes LogBytesMax, or as much above a higher limit;
//   - what the receivers of snapshots need next, while they make progress, up to outgoingSnapshots.logBytesMax or
//     the limit of a long log. Otherwise a receiver needs another snapshot.
func (g *Group) truncate(b *storage.Batch, applied uint64) error {
	err := g.log.Truncate(b, g.lastToTruncate(applied))
	if g.longLog.limit > 0 {
		g.reserveLog() // returns what was freed
	}
	return err
}

// lastToTruncate returns the last entry to delete now, or 0.
func (g *Group) lastToTruncate(applied uint64) uint64 {
	size, usual := g.log.Bytes(), g.host.cfg.LogBytesMax
	first, _ := g.log.FirstIndex() // it never fails
	if applied < first || (size <= usual && !g.log.WorthTruncating(applied)) {
		g.reserveLog()
		return 0
	}
	last := min(applied, g.heldByAll())
	limit := g.reserveLog()
	if size > limit {
		last = max(last, applied-(applied-first)/4)
		if size <= limit+(truncationForcedTimes-1)*usual {
			last = min(last, g.slowestActive())
		}
	}
	if size <= max(limit, g.outgoingSnapshots.logBytesMax()) {
		last = min(last, g.outgoingSnapshots.keptAfter())
	}
	switch {
	case last < first, size <= usual && !g.log.WorthTruncating(last):
		return 0
	case size <= limit && g.log.BytesAfter(last) > max(size-usual, usual):
		return 0 // a long log shrinks in large steps, which are range deletions
	}
	return last
}

// heldByAll returns the index up to which all replicas have acknowledged the log. A follower returns what
// its leader has told it last.
func (g *Group) heldByAll() uint64 {
	if _, leads := g.raft.leads(); leads {
		g.held = g.applied.Index
		g.raft.WithProgress(func(_ uint64, _ raft.ProgressType, pr tracker.Progress) { g.held = min(g.held, pr.Match) })
		g.longLog.heldMax = max(g.longLog.heldMax, g.held)
	}
	return g.held
}

// tellHeld adds to an append what heldByAll has found last, and to a heartbeat what it finds now. raft does not use
// the field there.
func (g *Group) tellHeld(m *raftpb.Message) {
	switch m.GetType() {
	case raftpb.MsgHeartbeat:
		g.heldByAll()
		fallthrough
	case raftpb.MsgApp:
		m.RejectHint = &g.held // m is encoded before that changes
	}
}

// learnHeld follows the processing of a message.
func (g *Group) learnHeld(m *raftpb.Message) {
	if m.GetType() == raftpb.MsgApp || (m.GetType() == raftpb.MsgHeartbeat && m.GetRejectHint() > 0) {
		g.held = m.GetRejectHint()
		g.longLog.heldMax = max(g.longLog.heldMax, g.held)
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
