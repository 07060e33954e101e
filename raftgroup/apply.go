package raftgroup

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
	"github.com/kiloraft/kiloraft/storage/entrycompression"
)

// applyWork is the committed entries that one group applies in a round.
//
// # The simple case
//
// raft hands out committed entries, and the group passes each of their operations to its Machine. The writes of all
// groups of the round go into one batch, each with its new applied index. When that is committed, the proposers get
// their results (round.applyAll). A leader does this as soon as it can, because callers wait.
//
// # Followers let entries wait
//
// Nobody waits for a follower. With many shards an entry has one or two operations, and to apply it alone costs a write
// of the replicated state, a turn of the machine and a part of a batch. So a follower lets committed entries wait for
// up to applyDelay (committedEntries). If entries 11, 12 and 13 are committed within 50 ms, it applies them together,
// and writes one state with the applied index 13. A crash in between loses nothing: the entries are in the log, and are
// applied after the start.
//
// In four cases all entries that wait are applied at once (Group.stageApply):
//
//   - The replica leads now. Until it has applied everything it cannot serve.
//   - One of the entries is urgent: it changes the configuration, splits the shard, takes long to apply, or is the
//     first one of a new leader. Others act on a new configuration at once. The child of a split needs a majority. And
//     the callers of a former leader wait for what comes before its successor's first entry.
//   - Many bytes wait, in this group or in all groups of the worker.
//   - A reader waits for one of them (Group.ApplyUpTo).
//
// That reader may need an entry of whose commit the follower has not even heard, because a leader announces a commit
// only with its next entry or heartbeat (Group.commitCanWait). For example, the leader has told the reader that it has
// applied entry 12, and the follower has entry 12 with a commit index of 11. The follower then gives raft the empty
// append that the leader has left out (Group.commitAwaited).
//
// Invariant: while entries wait, their group is on the worker's list and its timer is running, or it is steady and
// awake (steady.go), or a dry run is under way. An installed snapshot replaces them.
//
// # Slow entries get a dry run
//
// Most operations read a few keys, so a worker applies them in microseconds. One that walks a range may have to pass
// millions of deleted keys, and all groups of the worker would wait. Its leader cannot bound that: each replica
// collects garbage for itself, and remembers other runs of deleted keys. Nor can a replica give up, because all must
// reach the same result. A long batch reads single keys, but tens of thousands of them. So such operations are executed
// beforehand, in a DryRun. If entries 11 to 13 are committed, and 12 walks a range:
//
//	worker                                     pool
//	apply 11
//	let 12 and 13 wait, start a dry run   ->   apply them to a copy of the machine, and to a batch
//	step raft, and run other groups            that is thrown away; keep the outcomes of the slow operations
//	apply 12 and 13 with these outcomes   <-
//
// The group takes its turns meanwhile. It appends, acknowledges, votes and sends heartbeats, so its shard keeps its
// leader, and a slow follower delays no commit.
//
// Invariants:
//
//   - A worker applies an entry with a slow operation only after a dry run of that entry.
//   - A group applies no entry during its dry run. So the dry run reads the state that the next turn begins with,
//     unless a snapshot is installed. The machine refuses the results then.
type applyWork struct {
	group    *Group
	entries  []*raftpb.Entry
	changes  []*raftpb.ConfChangeV2 // accepted by the machine, in order
	removed  []Member               // replicas that these changes remove
	children []splitChild
	absorbed *shard.Descriptor // of the shard that these entries merge into this one; nil if none
	advanced bool              // the applied position has moved
	err      error

	postponed []*raftpb.Entry // wait for a dry run, and are no longer in entries
	effort    Effort          // of the first of them

	// The last membership change that this replica had proposed, if one was applied.
	membershipDone func(error)
	membershipErr  error

	// Range of this group's proposals in round.applied.
	firstProposal, endProposal int
}

// appliedProposal is a proposal that gets its result once the apply batch is visible.
type appliedProposal struct {
	proposal *Proposal
	result   Result
}

// applyAll applies the committed entries of all groups of the round in one unsynced batch. Past
// the byte budget it uses more batches, but never more than one for a group. It returns false
// if the engine has failed.
func (r *round) applyAll() bool {
	h := r.worker.host
	for first := 0; first < len(r.applies); {
		b := h.engine.NewBatch()
		end := first
		for end < len(r.applies) && (end == first || int64(b.Bytes()) < h.cfg.ApplyBytesMax) {
			w := &r.applies[end]
			w.firstProposal = len(r.applied)
			w.err = w.group.apply(r, b, w)
			w.endProposal = len(r.applied)
			end++
		}
		if err := h.engine.Commit(b); err != nil {
			return false
		}
		for i := first; i < end; i++ {
			r.finishApply(&r.applies[i])
		}
		first = end
	}
	clear(r.applies)
	clear(r.applied)
	r.applies, r.applied = r.applies[:0], r.applied[:0]
	return true
}

// apply stages one group's entries in b. After an error the staged state is that of the last
// entry that could be applied whole.
func (g *Group) apply(r *round, b *storage.Batch, w *applyWork) error {
	before := g.applied
	var err error
	for i, e := range w.entries {
		if e.GetIndex() != g.applied.Index+1 {
			panic(fmt.Sprintf("raftgroup: shard %d applies entry %d after %d", g.shard, e.GetIndex(), g.applied.Index))
		}
		proposals, children, absorbed, mark := len(r.applied), len(w.children), w.absorbed, b.Savepoint()
		if err = g.applyEntry(r, b, w, e); err == errNeedsDryRun {
			w.postpone(i)
			err = nil
			break
		}
		if err != nil {
			// The batch is still committed, for the entries and groups before this entry. What
			// this entry has staged must not be part of it: the applied position stays before
			// the entry, and a restart would evaluate it on top of its own outcome.
			b.RollBack(mark)
			r.applied = r.applied[:proposals]
			g.host.releaseChildIDs(w.children[children:])
			w.children, w.absorbed = w.children[:children], absorbed
			err = fmt.Errorf("apply entry %d of term %d: %w", e.GetIndex(), e.GetTerm(), err)
			break
		}
		g.applied = Position{Index: e.GetIndex(), Term: e.GetTerm()}
	}
	if g.applied != before {
		w.advanced = true
		g.worker.journal.BeginState(b, g.log, g.neededAfter)
		g.machine.EndApply(b, g.applied)
		if err == nil {
			err = g.truncate(b, before.Index)
		}
	}
	return err
}

func (g *Group) applyEntry(r *round, b *storage.Batch, w *applyWork, e *raftpb.Entry) error {
	at := Position{Index: e.GetIndex(), Term: e.GetTerm()}
	own := g.proposals.entryAt(at)
	switch {
	case e.GetType() == raftpb.EntryConfChangeV2:
		return g.applyMembership(b, w, at, e, own)
	case e.GetType() != raftpb.EntryNormal:
		return fmt.Errorf("%w: entry of type %v", shard.ErrMalformed, e.GetType())
	case len(e.Data) == 0:
		return nil
	}
	ops, err := openEntry(e.Data)
	if err != nil {
		return err
	}
	w.effort = g.effort(e.GetIndex(), ops)
	if w.effort != Quick {
		return errNeedsDryRun
	}
	for i := 0; ops.more(); i++ {
		op, err := ops.next()
		if err != nil {
			return err
		}
		res, err := g.machine.Apply(b, at, op)
		if err != nil {
			return err
		}
		if res.Child != nil {
			if err := w.stageChild(b, res.Child); err != nil {
				return err
			}
		}
		if res.Absorbed != nil {
			if err := g.host.engine.StageMerge(b, res.Absorbed); err != nil {
				return err
			}
			w.absorbed = res.Absorbed
		}
		if own != nil {
			r.applied = append(r.applied, appliedProposal{own.proposals[i], res})
		}
	}
	return nil
}

// finishApply follows the commit of the apply batch. raft learns of it first, then the machine,
// then those who wait for an outcome.
func (r *round) finishApply(w *applyWork) {
	g := w.group
	for i, c := range w.changes {
		cs := g.raft.ApplyConfChange(c)
		if w.err == nil && i == len(w.changes)-1 {
			w.err = g.checkConfiguration(cs)
		}
	}
	g.raft.applied(w.entries)
	w.createChildren()
	if w.advanced {
		g.machine.Published()
	}
	g.host.releaseAbsorbed(w.absorbed)
	for i := w.firstProposal; i < w.endProposal; i++ {
		g.host.finishProposal(r.applied[i].proposal, r.applied[i].result, nil)
	}
	if w.membershipDone != nil {
		w.membershipDone(w.membershipErr)
	}
	g.removal.notifyMembers(w.removed)
	g.proposals.resolve()
	if !g.stopIfBroken() && w.err != nil {
		g.fail(w.err)
	}
	if len(w.postponed) > 0 && g.stopped == nil {
		g.startDryRun(w)
	}
}

// checkConfiguration compares raft's configuration with the machine's descriptor. The two are
// computed independently from the same entries.
func (g *Group) checkConfiguration(cs *raftpb.ConfState) error {
	if err := cs.Equivalent(confState(g.members())); err != nil {
		return fmt.Errorf("%w: raft's configuration is not the descriptor's: %w", shard.ErrMalformed, err)
	}
	return nil
}

// The bounds on the committed entries that followers let wait.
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

// ApplyUpTo makes a follower apply its log up to an entry as soon as it has that. A leader must have applied the entry.
func (g *Group) ApplyUpTo(p Position) {
	g.RunOnTurn(func() {
		if p.Index > g.committed.awaited.Index {
			g.committed.awaited = p
		}
	}, func(error) {})
}

// LastAppended returns the index of the last entry that this process has appended to the replica's log, or 0. It may be
// called from any goroutine.
func (g *Group) LastAppended() uint64 { return g.appended.Load() }

// commitAwaited tells raft that the awaited entry is committed, once the log has it. It does so only while the replica
// follows the leader of the entry's term, which may have sent the same message.
func (g *Group) commitAwaited() {
	p := g.committed.awaited
	if p.Index <= g.raft.commit {
		return
	}
	st := g.raft.BasicStatus()
	if st.RaftState != raft.StateFollower || st.Term != p.Term || st.Lead == raft.None {
		return
	}
	if term, err := g.log.Term(p.Index); err == nil && term == p.Term {
		_ = g.raft.Step(newMessage(messageFields{kind: raftpb.MsgApp, from: st.Lead, to: st.ID, term: st.Term,
			index: p.Index, logTerm: p.Term, commit: p.Index}))
		g.committed.supplied = p.Index
	}
}

// dropSuppliedAnswer takes raft's answer to the append of commitAwaited out of the responses of a MsgStorageAppend.
// The leader has not asked, and would take a turn for it. A real answer for the same index is equal, and stays.
func (g *Group) dropSuppliedAnswer(m *raftpb.Message) {
	supplied := g.committed.supplied
	if supplied == 0 {
		return
	}
	g.committed.supplied = 0
	i := slices.IndexFunc(m.Responses, func(r *raftpb.Message) bool { return isAcknowledgement(r) && r.GetIndex() == supplied })
	if i >= 0 {
		m.Responses = slices.Delete(m.Responses, i, i+1)
	}
}

// DryRun applies operations to a copy of a Machine. It changes neither the machine nor the store.
type DryRun interface {
	// Apply is like Machine.Apply, but is called outside the group's turn and may take long. b is never committed.
	// If it returns false, the dry run ends with the present entry.
	Apply(b *storage.Batch, at Position, op []byte) (more bool)
	// Close follows the last Apply, on the same step.
	Close()
	// Adopt passes the results to the machine, for the next turn that applies entries. It is called on the group's
	// turn, after Close. It returns false if the machine no longer has the state that was copied.
	Adopt() bool
}

// Effort classifies an operation by the time that it takes to apply.
type Effort uint8

// The efforts, in ascending order.
const (
	Quick   Effort = iota // it reads a few single keys
	Long                  // it reads many single keys, but a bounded number
	Walking               // it reads a range or the history of a key, which may take any time
)

// dryRunsPerWorker sizes the pool for walks. A few long dry runs leave room for the short ones of other groups.
//
// Long entries have a pool of their own, with one goroutine for each worker. A transaction brings such entries to many
// groups at once. In the larger pool they would take all cores, and would return to their worker in one round.
const dryRunsPerWorker = 4

// errNeedsDryRun ends the entries of a turn before one of which nothing is applied yet.
var errNeedsDryRun = errors.New("the entry needs a dry run")

// effort returns the largest Effort of an entry's operations, or Quick if a dry run has covered the entry.
func (g *Group) effort(index uint64, ops entryReader) (largest Effort) {
	if index <= g.committed.dryRunUpTo {
		return Quick
	}
	for ops.more() && largest < Walking {
		op, err := ops.next()
		if err != nil {
			return Quick // applyEntry reports it
		}
		largest = max(largest, g.machine.Effort(op))
	}
	return largest
}

// postpone takes the entries from the i-th on out of the work.
func (w *applyWork) postpone(i int) {
	w.postponed = w.entries[i:]
	w.entries = w.entries[:i]
}

// startDryRun lets the postponed entries wait until their dry run has ended. All entries before them are published.
func (g *Group) startDryRun(w *applyWork) {
	entries := w.postponed
	g.addCommitted(entries)
	g.committed.inDryRun = true
	run, h := g.machine.NewDryRun(), g.host
	queue := h.dryRunQueue
	if w.effort == Long {
		queue, entries = h.longRunQueue, entries[:1] // a later entry may walk
	}
	queue.Submit(func() {
		h.dryRunning.RLock()
		defer h.dryRunning.RUnlock()
		if h.closed.Load() {
			return
		}
		upTo := h.executeDryRun(run, entries)
		g.RunOnTurn(func() { g.finishDryRun(run, upTo) }, func(error) {})
	})
}

// executeDryRun returns the index of the last entry that it has covered, which is at least the first. It leaves errors
// to the turn, which meets them again.
func (h *Host) executeDryRun(run DryRun, entries []*raftpb.Entry) (upTo uint64) {
	b := h.engine.NewBatch()
	defer b.Close()
	defer run.Close()
	more := true
	for i := 0; i < len(entries) && more && entries[i].GetType() == raftpb.EntryNormal; i++ {
		e := entries[i]
		upTo = e.GetIndex()
		_ = walkEntry(e, func(_ uint64, op []byte) error {
			if h.closed.Load() || !run.Apply(b, Position{Index: e.GetIndex(), Term: e.GetTerm()}, op) {
				more = false
			}
			return nil
		}, nil)
	}
	return upTo
}

func (g *Group) finishDryRun(run DryRun, upTo uint64) {
	g.committed.inDryRun = false
	adopted := run.Adopt()
	if adopted {
		g.committed.dryRunUpTo = upTo
	}
	g.stopWaiting()
}
