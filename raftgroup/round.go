package raftgroup

import (
	"slices"
	"sync"

	"go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"

	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
	"github.com/kiloraft/kiloraft/storage/entrycompression"
)

// round is one pass of a worker over up to 64 of its groups, in which they share their writes and one sync. One group's
// part in a round is its turn. In TiKV this is the job of the batch system. The transcript testdata/round.txt shows the
// messages and syncs of some rounds.
//
// # The simple case
//
// A node with one group runs a loop. raft does no I/O. It returns a Ready, which lists what to send, store and apply:
//
//	for {
//		step(mailbox.take())            // messages, proposals, ticks
//		ready := Ready()
//		send(ready.Messages)            // such as a leader's appends and heartbeats
//		append(ready.Entries); sync()   // with the term and the vote
//		send(ready.Responses)           // votes and acknowledgements, which say that something is on disk
//		apply(ready.CommittedEntries)
//	}
//
// # Many groups
//
// With a sync of 2 ms, that loop needs two seconds to append one entry to each of 1,000 groups. So a round executes
// each line for all its groups before the next line, and all their writes of one line go into one batch. Nor does the
// worker wait for the sync. It goes on with the next round, and the engine calls back when the sync is done.
//
//	groups := worker.takeGroups()
//	for g in groups { g.turn() }        // step, take one Ready, send its messages
//	send a roll call                    // one for the reads of all groups (read.go)
//	commit(appends); request a sync     // entries, terms and votes of all groups
//	commit(applies)                     // committed entries of all groups (apply.go)
//	for g in groups { g.finishTurn() }  // report leadership, confirmed reads and status
//	for g in groups { g.release() }     // back into the run queue if there is more to do
//
//	when the sync is done, perhaps several rounds later: send the responses
//
// To commit a batch means to add it to the engine's write-ahead log (WAL) and make it visible. Only a sync makes it
// durable, together with all batches before it. So a crash keeps a prefix of the batches.
//
// # When a response may leave
//
// Usually a response belongs to a write of the same round, and leaves when that round's sync is done. But a response
// may have no write of its own. For example, node n2 votes for n1 in term 7, and requests a sync. n1 repeats its
// request, and raft answers it from memory in the next round. If that answer left at once and n2 crashed before the
// sync, n2 could restart and vote for n3 in the same term. A write may also have no response that waits for it: a term
// that is learned from a heartbeat is written without a sync.
//
// So a response waits for a sync that was requested after all earlier writes of its group's term, vote and entries were
// committed. syncState tells the three cases apart:
//
//	the group has written since its last request   the response needs a new sync, even of an empty batch
//	it has not, and that sync is in flight          the response joins that sync
//	it has not, and that sync is done               the response leaves at once
//
// A leader's appends are not responses, and do not wait. Leader n1 sends entry 12 to n2 and n3 before it has written
// the entry itself. That is safe because raft counts n1's copy only when n1 acknowledges it to itself, after its sync.
// If n1's disk is slow, n2 and n3 commit the entry without it.
//
// # Why applying needs no sync
//
//   - A crash never keeps the effects of an entry and loses the entry. raft hands out an entry to apply only in a later
//     round than the one that appends it. So if entry 12 is appended and applied, and neither batch is synced, a crash
//     keeps both, or the append alone, or nothing (Group.stepWritten).
//   - No entry takes effect twice. If entry 12 increments a counter, the new value and the applied index 12 are in the
//     same batch. A crash keeps both, or the restart applies the entry again to the old value.
//   - Nobody is answered from a state that is not visible yet. raft, the machine, proposers and readers learn of
//     applied entries only after the batch is committed, in that order.
//
// If the engine fails to write, the worker stops for good. Its groups stay in the round, so none of them acts on a
// write that has not happened.
type round struct {
	worker *worker
	groups []*Group

	// All slices are reused by the worker's next round.

	appends *storage.Batch // nil until something is staged
	writers []*Group       // groups that have staged a term, a vote or entries
	waiters []syncWaiter   // responses that may have to wait for a sync
	applies []applyWork
	applied []appliedProposal

	compressor entrycompression.Compressor
}

func (r *round) run() {
	r.groups = r.worker.takeGroups(r.groups[:0])
	for _, g := range r.groups {
		g.turn(r)
		g.stageApply(r)
	}
	r.worker.host.rollCalls.Flush()
	if !r.commitAppends() || !r.applyAll() {
		// The engine has reported its failure (storage.Config.Fatal). No group is released.
		r.worker.stopped = true
		return
	}
	for _, g := range r.groups {
		g.finishTurn()
	}
	for _, g := range r.groups {
		g.release()
	}
	r.worker.host.stats.rounds.Add(1)
	r.worker.host.stats.groupsInRounds.Add(uint64(len(r.groups)))
	clear(r.groups)
}

// turn processes the group's mail and takes at most one Ready. The order matters. Responses
// from this replica's storage are the oldest mail, so they are first. Messages are stepped
// before ticks, so a heartbeat that waits prevents an election.
func (g *Group) turn(r *round) {
	g.unsettle()
	if g.stopped != nil {
		g.turnStopped()
		return
	}
	if g.incomingSnapshot.parked() {
		// The mailbox reports the end of the installation. What the turn that parked the group
		// left in mailbox.taken is processed after it.
		i := g.mailbox.takeIngested()
		if i == nil {
			return
		}
		if g.incomingSnapshot.finishIngest(i); g.stopped != nil {
			return
		}
	}
	if nextAllowed := g.removal.nextAllowedReplica(); nextAllowed != 0 {
		g.removal.erase(nextAllowed)
		return
	}
	if written, campaign := g.mailbox.takeSplitState(); written {
		if g.loadSplitState(campaign); g.stopped != nil {
			return
		}
	}
	m := &g.mailbox.taken
	if m.empty() {
		g.mailbox.take()
	}
	g.advanceClock()
	if m.wake {
		g.unsteady()
	}
	if m.wake || len(m.proposals) > 0 || m.snapshot != nil {
		g.wakeUp()
	}
	g.stepStorageResponses(m)
	if s := m.snapshot; s != nil {
		// raft forgets what follows the snapshot's entry when it accepts the snapshot. So the
		// snapshot gets a Ready of its own, and the other mail waits for the next turn.
		m.snapshot = nil
		g.incomingSnapshot.step(s)
		g.takeReady(r)
		g.incomingSnapshot.discardUnaccepted()
		return
	}
	g.repeatTakeOver()
	g.sleep.mayShrink = len(m.messages) > 0
	g.stepMessages(m)
	if m.wake {
		g.replaceSuspectedLeader()
	}
	g.standIfFirst()
	g.noteHeartbeats(m.messages)
	for _, q := range m.requests {
		q.run()
	}
	g.commitAwaited()
	g.proposals.accept(m.proposals)
	g.proposals.propose(r)
	g.reads.accept(m.reads)
	g.stepTicks(m.ticks)
	if m.wake {
		g.abortTransferBetweenTicks()
	}
	g.reads.requestIndex()
	m.recycle()
	g.takeReady(r)
	g.truncateLongLog(r)
}

func (g *Group) stepStorageResponses(m *mail) {
	for i := range m.storageResponses {
		// The log of an earlier RawNode is not this one's.
		if m.storageResponses[i].instance == g.raft.instance {
			_ = g.raft.Step(m.storageResponses[i].msg)
		}
	}
	m.storageResponses = recycled(m.storageResponses)
}

func (g *Group) stepMessages(mail *mail) {
	if len(mail.messages) == 0 {
		return
	}
	bytes := int64(0)
	for i := range mail.messages {
		m := &mail.messages[i]
		if m.released != 0 {
			g.released(shard.ReplicaID(m.msg.GetFrom()), m.released)
			continue
		}
		bytes += m.bytes
		if !g.heardFrom(shard.ReplicaID(m.msg.GetFrom()), m.node) {
			continue
		}
		if g.hasForgotten(m) {
			continue
		}
		g.removal.heardLeader(m.msg)
		if g.awaitsSplit(m) {
			continue
		}
		if isWork(m.msg.GetType()) {
			g.wakeUp()
		}
		if !g.mayAnswer(m.msg) {
			continue
		}
		round := takeRound(m.msg)
		if !g.ignores(m.msg) {
			_ = g.raft.Step(m.msg) // an error means that the sender is not a member here
		}
		g.promiseTo(m.msg, m.node, m.epoch)
		g.heardPromise(m.msg, m.promised, round)
		g.learnCommitted(m.msg)
		g.learnHeld(m.msg)
		g.keepTakeOver(m.msg)
	}
	g.host.incomingBytes.Add(-bytes)
}

func (g *Group) stepTicks(ticks int) {
	if !g.tickIsDue(ticks) {
		return
	}
	g.host.stats.ticks.Add(1)
	if g.updateSteadiness() {
		g.stepSteadyTick()
		return
	}
	for range ticks {
		g.clock++
		if _, leads := g.raft.leads(); leads {
			g.standAt = 0 // it was elected before its turn
			g.tickLeader()
			g.noteLags()
			g.stepDownIfUnsupported()
		} else {
			g.tickFollower()
		}
	}
	g.afterTicks()
}

// afterTicks does what depends on the group's clock.
func (g *Group) afterTicks() {
	g.countElection()
	g.reads.expire()
	g.proposals.expire()
	g.abortStalledTransfer()
	g.expireTransfer()
	g.raft.updateProbing()
	g.leaveJoint()
	g.outgoingSnapshots.tick()
	g.removal.inquire()
	g.sleepIfIdle()
}

// turnStopped is the turn of a replica that has stopped. It sends no messages that a member
// could answer with a notice of its removal, so it has to inquire.
func (g *Group) turnStopped() {
	g.steadiness.steady.Store(false)
	if nextAllowed := g.removal.nextAllowedReplica(); nextAllowed != 0 {
		g.removal.erase(nextAllowed)
	} else if !g.removal.erased.Load() {
		g.clock += uint64(g.mailbox.takeTicks())
		g.removal.inquire()
		g.releaseIfLeaderless()
	}
	g.discardMail()
}

// takeReady takes one Ready, if there is one: it sends the messages that may leave at once,
// and stages the rest for the round.
func (g *Group) takeReady(r *round) {
	g.raft.publishTerm()
	if g.stopIfBroken() || !g.raft.HasReady() {
		return
	}
	g.host.stats.readies.Add(1)
	rd := g.raft.Ready()
	if g.stopIfBroken() {
		return
	}
	commit := g.raft.BasicStatus().Commit
	advanced := commit > g.raft.commit
	g.raft.commit = commit
	if last := len(rd.Messages) - 1; len(rd.CommittedEntries) > 0 { // the last message has them
		g.raft.applyResponse = rd.Messages[last].Responses[0]
		g.addCommitted(rd.CommittedEntries)
		rd.Messages = rd.Messages[:last]
	}
	canWait := advanced && !g.committed.urgent
	for i, m := range rd.Messages {
		switch m.GetType() {
		case raftpb.MsgStorageAppend:
			if g.stageAppend(r, m); g.stopped != nil {
				return
			}
		case raftpb.MsgSnap:
			g.outgoingSnapshots.send(m)
		default:
			if superseded(m, rd.Messages[i+1:]) || canWait && g.commitCanWait(m) {
				continue
			}
			g.tellCommitted(m)
			g.tellHeld(m)
			g.noteLeading(m)
			// A leader's appends leave before its own sync. What must follow a sync is not here
			// but among the responses of MsgStorageAppend.
			if !g.send(m, g.promise.promisedIn(m)) && m.GetType() == raftpb.MsgApp {
				g.raft.ReportUnreachable(m.GetTo())
			}
		}
	}
	for _, s := range rd.ReadStates {
		g.reads.indexed(s)
	}
}

// superseded reports whether m is an append without entries, which only carries a commit
// index, and a later message of the same Ready carries that too. An empty append changes
// nothing of what raft assumes about the follower, so the later one starts at the same index.
// Leaving m out saves a busy group a second message and its answer per entry and follower.
func superseded(m *raftpb.Message, later []*raftpb.Message) bool {
	if m.GetType() != raftpb.MsgApp || len(m.Entries) > 0 {
		return false
	}
	for i := range later {
		if l := later[i]; l.GetType() == raftpb.MsgApp && l.GetTo() == m.GetTo() && l.GetTerm() == m.GetTerm() && l.GetIndex() == m.GetIndex() && l.GetCommit() >= m.GetCommit() {
			return true
		}
	}
	return false
}

// commitCanWait reports whether m may be left out because it only carries a new commit index. The
// next entry carries that too, or the next heartbeat if there is none. Followers let committed
// entries wait anyway (apply.go), except for urgent ones: then the caller sends m.
//
// Two more kinds of empty appends must be sent:
//   - a probe: raft waits for the answer;
//   - one to a follower that owes so many answers that raft holds entries back from it: the
//     next entry does not go there, and if all those appends were lost nothing else shows it.
//
// And so must one without a new commit index. By its refusal raft learns that an earlier append
// was lost, and the next proposals may be waiting for that very append.
func (g *Group) commitCanWait(m *raftpb.Message) bool {
	if m.GetType() != raftpb.MsgApp || len(m.Entries) > 0 {
		return false
	}
	pr := g.raft.progress(shard.ReplicaID(m.GetTo()))
	return pr.State == tracker.StateReplicate && !pr.MsgAppFlowPaused
}

// stageAppend stages what a MsgStorageAppend writes. commitAppends decides when its responses
// leave.
func (g *Group) stageAppend(r *round, m *raftpb.Message) {
	if m.Snapshot != nil {
		if g.incomingSnapshot.stageInstall(r, m); g.stopped != nil {
			return
		}
	}
	g.stageHardState(r, m)
	if len(m.Entries) > 0 {
		if g.incomingSnapshot.parked() {
			panic("raftgroup: entries appended together with a large snapshot")
		}
		g.proposals.checkPositions(m.Entries)
		g.appendEntries(r, m.Entries)
		if slices.ContainsFunc(m.Entries, func(e *raftpb.Entry) bool { return e.GetType() == raftpb.EntryConfChangeV2 }) {
			// The leader that proposed this change had applied the one before it, and the message
			// says that the earlier one is committed. That must be durable too. A replica that
			// has both after a crash, and does not know that the first is committed, would
			// campaign among the voters of the configuration before both.
			hs := g.raft.hardState
			hs.Commit = g.raft.BasicStatus().Commit
			g.log.SetHardState(r.appendBatch(), hs)
		}
	}
	g.stepWritten(m)
	g.dropSuppliedAnswer(m)
	if len(m.Entries) > 0 {
		g.commitAwaited() // the reader may have been faster than the entry
	}
	for i := range m.Responses {
		g.tellCommitted(m.Responses[i])
	}
	if len(m.Responses) > 0 && !g.incomingSnapshot.parked() {
		r.waiters = append(r.waiters, syncWaiter{group: g, instance: g.raft.instance, responses: m.Responses, promise: g.promise})
	}
}

// stepWritten tells raft at once that the entries of m are in the log, without a wait for the sync.
// It takes this response out of m; the others wait.
//
// raft asks that it is told after the sync, because it hands out an entry to apply from then on. A
// crash that keeps the effects of an entry must keep the entry. With a log and a state of their own
// files, only a sync would guarantee that. Here both are in one WAL, the entry before its effects,
// and a crash keeps a prefix of that. What a quorum has committed may be applied, whether this
// replica's copy is durable or not: the copy is not counted before it is acknowledged, and
// acknowledgements wait for the sync, also a leader's own.
//
// So a follower needs no further turn for an entry, and a leader with a slow disk does not delay
// what its followers have committed.
//
// A small snapshot is in the WAL, too, and raft must be told of it at once. Otherwise raft would take the snapshot for
// the end of the log as soon as later entries are written, and vote for a candidate that lacks these. The response for
// a large snapshot is in the mailbox before any later entry is written, and the next turn steps it first.
func (g *Group) stepWritten(m *raftpb.Message) {
	last := len(m.Responses) - 1
	if last < 0 || m.Responses[last].GetType() != raftpb.MsgStorageAppendResp || g.incomingSnapshot.parked() {
		return
	}
	_ = g.raft.Step(m.Responses[last])
	m.Responses = m.Responses[:last]
}

func (g *Group) stageHardState(r *round, m *raftpb.Message) {
	if hs, changed := g.changedHardState(m); changed {
		g.log.SetHardState(r.appendBatch(), hs)
		g.markUnsynced(r)
	}
}

// changedHardState records the term and vote of a MsgStorageAppend, and reports whether they have
// to be saved.
//
// A new commit index alone is not worth a write: after a restart it is known from the applied
// index, or from the next leader. So the saved commit index exceeds the applied one only where
// a membership change is appended (stageAppend). In particular it never refers to a snapshot
// that is not installed yet.
func (g *Group) changedHardState(m *raftpb.Message) (hs storage.HardState, changed bool) {
	hs = storage.HardState{Term: m.GetTerm(), Vote: m.GetVote(), Commit: m.GetCommit()}
	if hs == (storage.HardState{}) || hs.Term == g.raft.hardState.Term && hs.Vote == g.raft.hardState.Vote {
		return hs, false
	}
	hs.Commit = g.applied.Index
	g.raft.hardState = hs
	return hs, true
}

// markUnsynced notes that the group has staged a write that must be durable before any later
// response of the group.
func (g *Group) markUnsynced(r *round) {
	g.syncs.unsynced = true
	if n := len(r.writers); n == 0 || r.writers[n-1] != g {
		r.writers = append(r.writers, g)
	}
}

// appendBatch returns the batch that collects log entries, terms and votes.
func (r *round) appendBatch() *storage.Batch {
	if r.appends == nil {
		r.appends = r.worker.host.engine.NewBatch()
	}
	return r.appends
}

// syncState is what a group knows of its writes of term, vote and entries. It decides which sync the responses of a
// MsgStorageAppend wait for: votes, acknowledgements of appends, and raft's message to itself that a write is durable.
type syncState struct {
	unsynced bool         // some were staged, and no sync was requested since
	last     *syncRequest // the last sync requested after such writes; nil if there were none
}

// commitAppends commits the round's append batch, requests a sync if a response needs one, and
// releases the responses that need none. It returns false if the engine has failed.
func (r *round) commitAppends() bool {
	var next *syncRequest
	for _, w := range r.waiters {
		switch s := &w.group.syncs; {
		case s.unsynced:
			if next == nil {
				next = &syncRequest{host: r.worker.host, waiters: make([]syncWaiter, 0, len(r.waiters))}
			}
			next.waiters = append(next.waiters, w)
		case s.last == nil || !s.last.join(w):
			w.release()
		}
	}
	ok := true
	if next != nil {
		// The sync covers everything that was committed before it, by other rounds too. Groups
		// without a response or a write in this round keep what they know.
		for _, g := range r.writers {
			g.syncs = syncState{last: next}
		}
		for i := range next.waiters {
			next.waiters[i].group.syncs = syncState{last: next}
		}
		r.worker.host.stats.syncedRounds.Add(1)
		ok = r.worker.host.engine.CommitSync(r.appendBatch(), r.worker.lane, next.finish) == nil
	} else if r.appends != nil {
		ok = r.worker.host.engine.Commit(r.appends) == nil
	}
	r.appends = nil
	clear(r.waiters)
	clear(r.writers)
	r.waiters, r.writers = r.waiters[:0], r.writers[:0]
	return ok
}

// syncRequest is one sync that was requested from the engine.
type syncRequest struct {
	host *Host

	mu      sync.Mutex // guards what follows
	done    bool
	waiters []syncWaiter
}

// join adds w to a sync that is in flight. It returns false if the sync is done.
func (s *syncRequest) join(w syncWaiter) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.done {
		return false
	}
	s.waiters = append(s.waiters, w)
	return true
}

// finish is the engine's callback.
func (s *syncRequest) finish() {
	s.mu.Lock()
	s.done = true
	waiters := s.waiters
	s.waiters = nil
	s.mu.Unlock()
	if s.host.closed.Load() {
		return
	}
	for i := range waiters {
		waiters[i].release()
	}
}

// syncWaiter is what waits for a sync: the responses of one MsgStorageAppend, or a large
// snapshot that may be installed then.
type syncWaiter struct {
	group     *Group
	instance  uint64 // of the group's RawNode
	responses []*raftpb.Message
	promise   promise // of the group when the responses were made
	snapshot  *receivedSnapshot
}

// release sends the responses, or submits the installation of the snapshot. Responses that the
// replica addresses to itself go through its mailbox. It is safe outside the group's turn.
func (w *syncWaiter) release() {
	g := w.group
	if s := w.snapshot; s != nil {
		g.host.ingestQueue.Submit(func() { g.incomingSnapshot.ingest(s) })
		return
	}
	if g.removal.erased.Load() {
		return // a removed replica sends nothing more
	}
	for i := range w.responses {
		if shard.ReplicaID(w.responses[i].GetTo()) == g.replica {
			g.pushStorageResponse(w.instance, w.responses[i])
		} else {
			g.send(w.responses[i], w.promise.promisedIn(w.responses[i]))
		}
	}
}

// finishTurn reports everything that changed in the turn. The apply batch is visible.
func (g *Group) finishTurn() {
	if g.stopIfBroken() {
		return
	}
	g.publishLeadership()
	g.reads.deliver()
	g.finishTransfer()
	g.finishSteadyTurn()
	if g.sleep.asleep.Load() && (g.hasWork() || !g.mayRest()) {
		g.wakeUp()
	}
	if g.sleep.asleep.Load() && g.sleep.mayShrink {
		g.shrink()
	}
	g.publishStatus()
	g.settle()
}

// release ends the turn, or puts the group at the end of the run queue if it has more to do.
func (g *Group) release() {
	if g.incomingSnapshot.parked() {
		return // it stays marked as queued, so only the end of the ingest wakes it
	}
	more := !g.mailbox.taken.empty() || (g.committed.urgent && !g.committed.inDryRun)
	if g.stopped == nil && (more || g.raft.HasReady() || g.proposals.canPropose() || g.takeOverIsDue()) {
		g.worker.enqueue(g)
		return
	}
	if !g.mailbox.release(g.removal.atRest(), g.idleAcknowledgements()) {
		g.worker.enqueue(g)
	}
}
