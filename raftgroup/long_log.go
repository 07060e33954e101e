package raftgroup

import "sync/atomic"

// A replica that has missed a few megabytes of a large shard should get these, and not a snapshot. So a log may exceed
// Config.LogBytesMax while a member lacks its entries, up to a quarter of the shard's size. It is a long log then.
// Followers keep one too, because any of them may lead when the member returns.
//
// Nothing about it is stored. After a start or an election heldByAll is 0, so the whole log counts as needed.
//
// A long log is truncated on any turn, and not only with an apply: its group may never get another write. A leader
// sleeps only after every member has answered a heartbeat, and that tells them what all replicas have.
//
// Invariant: what the long logs of a host have above LogBytesMax stays within its budget. A log that finds the budget
// exceeded is truncated like that of a small shard.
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
