package raftgroup

import (
	"slices"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/kiloraft/kiloraft/storage"
	"github.com/kiloraft/kiloraft/storage/entrycompression"
)

// A leader applies an entry as soon as it is committed, because callers wait for the outcome. Nobody
// waits for a follower. With many shards an entry has one or two operations, and to apply it alone
// means a replicated state, a turn of the state machine and a part of a batch for each of them. So a
// follower lets committed entries wait, and applies several at once:
//
//	raft hands out entries               they wait
//	the first has waited for applyDelay  the group applies all of them, with one replicated state
//
// A crash in between loses nothing: the entries are in the log, and are applied after the start.
//
// In four cases all entries that wait are applied in the same round:
//
//   - The replica leads now. Until it has applied everything it cannot serve.
//   - One of the entries is urgent: it changes the configuration, splits the shard, takes long to apply, or is the first
//     one of a new leader. Others act on a new configuration at once. The child of a split needs a
//     majority. And the callers of a former leader wait for what comes before its successor's
//     first entry.
//   - A reader waits for one of them (await_apply.go).
//   - Many bytes wait, in this group or in all groups of the worker.
//
// Invariant: while entries wait, their group is on the worker's list and its timer is running, or it is
// steady and awake (steady.go), or a dry run is under way (dry_run.go). An installed snapshot replaces them.
const (
	applyDelay            = 50 * time.Millisecond
	waitingBytesMax       = 64 << 10 // of one group
	waitingBytesMaxWorker = 16 << 20
)

// committedEntries are the entries that raft has handed out to apply, and that were not applied yet.
type committedEntries struct {
	entries []*raftpb.Entry
	bytes   int64 // once they are decoded
	urgent  bool  // one of the entries must not wait
	listed  bool  // the group is on the worker's list

	awaited  Position // by a reader; see ApplyUpTo
	supplied uint64   // the index of commitAwaited's append, until the next Ready

	inDryRun   bool   // all entries wait for its end, however urgent they are
	dryRunUpTo uint64 // the index of the last entry that a dry run has covered
}

// addCommitted adds entries to those that wait. A replica that sleeps wakes: others are to see what it has applied.
func (g *Group) addCommitted(entries []*raftpb.Entry) {
	g.wakeUp()
	c := &g.committed
	if len(c.entries) == 0 {
		c.entries = slices.Clip(entries)
	} else {
		c.entries = append(c.entries, entries...)
	}
	bytes := int64(0)
	for _, e := range entries {
		bytes += int64(entrycompression.DecodedLen(e.Data)) + storage.EntryOverhead
		c.urgent = c.urgent || !g.mayWait(e)
	}
	c.bytes += bytes
	g.worker.waitingBytes += bytes
}

// mayWait reports whether a follower may apply an entry later. It may not if the entry is urgent.
func (g *Group) mayWait(e *raftpb.Entry) bool {
	if e.GetType() != raftpb.EntryNormal || len(e.Data) == 0 {
		return false
	}
	return entrycompression.IsCompressed(e.Data) || g.operationsMayWait(e.Data)
}

// operationsMayWait reports whether the data of a normal entry has no urgent operation.
func (g *Group) operationsMayWait(data []byte) bool {
	ops, err := openEntry(data)
	for err == nil && ops.more() {
		var op []byte
		if op, err = ops.next(); err == nil && !g.machine.MayWait(op) {
			return false
		}
	}
	return err == nil
}

// stageApply follows the group's turn. It hands the committed entries to the round, or lets them
// wait.
func (g *Group) stageApply(r *round) {
	c := &g.committed
	if len(c.entries) == 0 || c.inDryRun {
		return
	}
	c.urgent = c.urgent || g.steadiness.mustApply || c.entries[0].GetIndex() <= c.awaited.Index
	if _, leads := g.raft.leads(); !leads && !c.urgent && c.bytes < waitingBytesMax && g.worker.waitingBytes < waitingBytesMaxWorker {
		g.worker.letWait(g)
		return
	}
	r.applies = append(r.applies, applyWork{group: g, entries: g.takeCommitted()})
}

// takeCommitted returns all committed entries that were not applied yet.
func (g *Group) takeCommitted() []*raftpb.Entry {
	c := &g.committed
	entries := c.entries
	g.worker.waitingBytes -= c.bytes
	c.entries, c.bytes, c.urgent = nil, 0, false
	return entries
}

// dropCommitted forgets entries that wait, because a snapshot with their effects is installed.
func (g *Group) dropCommitted() {
	if entries := g.takeCommitted(); len(entries) > 0 {
		g.raft.applied(entries)
	}
}

// stopWaiting lets the group apply the entries that wait when its turn next ends.
func (g *Group) stopWaiting() { g.committed.urgent = len(g.committed.entries) > 0 }

// letWait puts g on the list of groups with entries that wait, and starts the timer for the first.
func (w *worker) letWait(g *Group) {
	if g.committed.listed || g.steadiness.steady.Load() {
		return
	}
	g.committed.listed = true
	w.waiting = append(w.waiting, g)
	if len(w.waiting) == 1 {
		w.host.env.AfterFunc(applyDelay, w.queue, w.endWait)
	}
}

// endWait lets all groups on the list apply their entries in their next turn. It is a step of the
// worker's queue, like a round.
func (w *worker) endWait() {
	w.running.Lock()
	defer w.running.Unlock()
	if w.stopped {
		return
	}
	for _, g := range w.waiting {
		g.committed.listed = false
		g.stopWaiting()
		if g.committed.urgent {
			_ = g.push(func(*mail) {}) // wakes the group, unless it has stopped
		}
	}
	clear(w.waiting)
	w.waiting = w.waiting[:0]
}
