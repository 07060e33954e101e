package raftgroup

import (
	"sync/atomic"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"

	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
)

// truncate deletes the oldest entries of a log, in the batch of an apply. applied is the index that an earlier batch
// has applied. What is deleted up to there is not needed after a crash either: the WAL contains that earlier batch
// before this one.
//
// # The simple case
//
// If all three replicas have acknowledged entry 100, the leader included, nobody needs the entries up to it any more.
// The leader tells its followers that index with each append (tellHeld), and each replica deletes these entries soon
// after it has applied them. So most entries are deleted before a memtable is flushed, and never get into a table.
//
// # A member is absent
//
// If node n3 is down, the logs on n1 and n2 grow. What they delete now, n3 can get only as a snapshot. They wait for it
// up to their limit, which is Config.LogBytesMax (4 MiB). Above it leader and followers decide for themselves. They all
// keep the newest quarter of the entries up to applied, so of entries 1 to 1,000 those after 751. A follower that is
// only a little behind then needs no snapshot, not even from a new leader. A leader also keeps
//
//   - what active followers lack, up to truncationForcedTimes LogBytesMax, or as much above a higher limit;
//   - what the receivers of snapshots need next, while they make progress, up to outgoingSnapshots.logBytesMax or the
//     limit of a long log. Otherwise a receiver needs another snapshot (snapshot.go).
//
// # Long logs
//
// If n3 has missed 10 MiB of a shard of 400 MiB, it should get these, and not a snapshot. So while a member lacks its
// entries, the limit of a log is a quarter of the shard's size, here 100 MiB. It is a long log then. Followers keep one
// too, because any of them may lead when the member returns. Nothing about it is stored. After a start or an election
// heldByAll is 0, so the whole log counts as needed.
//
// A long log is truncated on any turn, and not only with an apply, because its group may never get another write
// (truncateLongLog). A leader sleeps only after every member has answered a heartbeat, and that tells them what all
// replicas have.
//
// Invariant: what the long logs of a host have above LogBytesMax stays within its budget. A log that finds the budget
// exceeded is truncated like that of a small shard.
//
// # The member returns
//
// raft reads up to inflightBytesMax (32 MiB) for a follower in one step. When n3 returns, 100 leaders with long logs
// would do that at once: they would hold 3 GiB, stall their workers, and overflow the queue to n3. So followers that
// are far behind share a quarter of a queue's size, here about 160 KiB each (raftStorage.Entries). Each may have one
// message in flight in any case.
//
// Learners keep raft's own window. They are few, and the logs that are kept for a dead node must not slow its
// successor.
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

// longLog is the state of a log that may exceed Config.LogBytesMax, because a member lacks its entries.
type longLog struct {
	limit   int64  // 0 unless the log is long. It does not fall: a split's child is created by its parent's log
	charged int64  // to the host's budget
	heldMax uint64 // the highest heldByAll since the start
}

// longLogs is what the long logs of a host share.
type longLogs struct {
	budget, bytes atomic.Int64
	room          atomic.Int64 // see SetLogRoom
	count         atomic.Int64 // of those that are charged
}

// shardBytesPerLogByte bounds a long log. Entries cost more to apply than the same bytes of a snapshot do.
const shardBytesPerLogByte = 4

// SetLogBudget sets how many bytes all logs together may keep for absent members, above LogBytesMax each. Logs that
// exceed it are truncated, also those of groups that sleep. Until the first call only the shards' sizes bound them.
func (h *Host) SetLogBudget(bytes int64) {
	h.longLogs.budget.Store(bytes)
	if h.longLogs.bytes.Load() > bytes {
		for _, g := range h.sortedGroups() {
			_ = g.push(func(*mail) {}) // gives it a turn, unless it has stopped
		}
	}
}

// SetLogRoom sets how many more bytes the disk takes. A log that is kept for the receiver of a snapshot does not grow
// beyond that, so it leaves half of the space that it found. Until the first call only the snapshot's size bounds it.
func (h *Host) SetLogRoom(bytes int64) { h.longLogs.room.Store(bytes) }

// loadLongLog keeps a log that was long before the start. Both its size and the shard's are rough estimates at first.
func (g *Group) loadLongLog() {
	if size, usual := g.log.Bytes(), g.host.cfg.LogBytesMax; size > usual {
		g.longLog.limit = size + usual
	}
}

// reserveLog returns the size up to which the log waits for all members. It charges the log's present size to the budget.
func (g *Group) reserveLog() (limit int64) {
	h, l := g.host, &g.longLog
	size, usual := g.log.Bytes(), h.cfg.LogBytesMax
	switch {
	case size <= usual:
		l.limit = 0
	case g.logMayServe():
		if size > l.limit {
			if allowed := h.cfg.ShardBytes(g.shard) / shardBytesPerLogByte; allowed > max(l.limit, usual) {
				l.limit = allowed
			}
		}
		g.chargeLog(max(min(size, l.limit)-usual, 0))
		if h.longLogs.bytes.Load() <= h.longLogs.budget.Load() {
			return max(l.limit, usual)
		}
	}
	g.chargeLog(0)
	return usual
}

// logMayServe reports false if the absent member needs a snapshot anyway. With more than three members a second one may
// be absent, of which a follower knows nothing. The receiver of a large snapshot may need more than a short log keeps for it.
func (g *Group) logMayServe() bool {
	if g.log.Bytes() > snapshotHoldsTimes*g.host.cfg.LogBytesMax && g.outgoingSnapshots.keepsLog() {
		return true
	}
	first, _ := g.log.FirstIndex() // it never fails
	return g.longLog.heldMax == 0 || g.longLog.heldMax+1 >= first || len(g.members()) > 3
}

func (g *Group) chargeLog(bytes int64) {
	all, before := &g.host.longLogs, g.longLog.charged
	if bytes != before {
		g.longLog.charged = bytes
		all.bytes.Add(bytes - before)
		all.count.Add(min(bytes, 1) - min(before, 1))
	}
}

// truncateLongLog ends a turn. It repeats the truncation, because each one may leave a quarter of the entries.
func (g *Group) truncateLongLog(r *round) {
	for g.longLog.limit > 0 && g.stopped == nil {
		last := g.lastToTruncate(g.applied.Index)
		if last == 0 {
			return
		}
		g.status.stale = true
		if err := g.log.Truncate(r.appendBatch(), last); err != nil {
			g.fail(err)
		}
	}
}

// The window of the followers that catch up from long logs.
const (
	catchUpQueueDivisor = 4
	catchUpBytesMin     = 64 << 10
)

// Entries returns no entries if they are for a follower whose window is full. raft then sends an empty append or none,
// and asks again after the follower's next answer. It reads applied entries for followers only.
func (s raftStorage) Entries(lo, hi, maxSize uint64) ([]*raftpb.Entry, error) {
	g, h := s.g, s.g.host
	first, _ := s.FirstIndex() // it never fails
	if g.longLog.limit == 0 || lo < first || lo > g.applied.Index || s.BytesAfter(lo-1) <= h.cfg.LogBytesMax {
		return s.Log.Entries(lo, hi, maxSize)
	}
	window := max(h.cfg.IncomingBytesMax/catchUpQueueDivisor/max(h.longLogs.count.Load(), 1), catchUpBytesMin)
	inFlight, learner := g.bytesInFlight(lo)
	if learner {
		return s.Log.Entries(lo, hi, maxSize)
	}
	if inFlight >= window {
		return nil, nil
	}
	return s.Log.Entries(lo, hi, min(maxSize, uint64(window)))
}

// bytesInFlight returns the unacknowledged bytes of the follower whose next entry is at an index. If there are several
// it returns the least, so that none waits for another.
func (g *Group) bytesInFlight(next uint64) (bytes int64, learner bool) {
	acknowledged, found := uint64(0), false
	g.raft.WithProgress(func(_ uint64, _ raft.ProgressType, pr tracker.Progress) {
		if pr.Next != next {
			return
		}
		acknowledged, found = max(acknowledged, pr.Match), true
		learner = learner || pr.IsLearner
		if pr.State != tracker.StateReplicate { // raft sends one probe at a time
			acknowledged = next - 1
		}
	})
	if !found {
		return 0, false
	}
	return g.log.BytesAfter(acknowledged) - g.log.BytesAfter(next-1), learner
}
