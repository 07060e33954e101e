package raftgroup

import (
	"math"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
)

// raft has one answer to an append of its leader that continues the log: store the entries, and acknowledge them after
// the sync. With thousands of busy groups, a Step and a Ready for each entry cost more than storing it. So a steady
// follower (steady.go) whose mail consists of such appends takes a short turn, which gives that answer without raft:
//
//	short turn   stage entry 21; acknowledge it after the sync       raft's log ends at 20
//	short turn   stage entry 22; acknowledge it after the sync
//	full turn    step one append of 21 and 22, and take its Ready    raft's log ends at 22
//	             process the mail
//
// Any other mail causes a full turn, at the latest the next tick. The leader's raft counts the acknowledgements as
// always. After a crash the entries are ordinary ones.
//
// Invariants:
//
//   - A short turn accepts only what raft would accept, and changes neither term, vote, leader nor promise.
//   - raft catches up before it is stepped or ticked, and before its log or commit index is read.
//   - No entry is applied later for it. raft learns late of a commit only if the entries would wait anyway
//     (defer_apply.go), and they count against the same bounds.
//
// TestFactRaftCatchesUp pins what this assumes of raft.
type appendedAhead struct {
	state  aheadState
	base   uint64 // the last index that raft knows
	commit uint64 // the highest commit index that the appends have carried
	bytes  int64  // of the entries above raft's commit index; a part of worker.waitingBytes
}

type aheadState uint8

const (
	raftCaughtUp   aheadState = iota // raft knows the whole log; the other fields are zero
	raftBehind                       // the last turn was a short one
	raftCatchingUp                   // for one Step, raft sees a log that ends at base
)

// tryShortTurn processes all of the group's mail without raft, and returns true. Or it leaves all of it to a full turn.
func (g *Group) tryShortTurn(r *round) bool {
	if !g.followsSteadily() {
		return false
	}
	g.mailbox.take()
	bytes, ok := g.continuesLog(&g.mailbox.taken)
	if !ok {
		return false
	}
	if g.ahead.state == raftCaughtUp {
		uncommitted, ok := g.raftMayFallBehind()
		if !ok {
			return false
		}
		bytes += uncommitted
	}
	if g.committed.bytes+g.ahead.bytes+bytes >= waitingBytesMax || g.worker.waitingBytes+bytes >= waitingBytesMaxWorker {
		return false
	}
	g.appendAhead(r, bytes)
	return true
}

// followsSteadily reports whether the replica is a steady follower of the leader that has its promise, and nothing but
// new mail needs a turn.
func (g *Group) followsSteadily() bool {
	follows := g.promise.term == g.leadership.Term && g.promise.leader == g.leadership.Leader
	awaited := g.committed.awaited.Index > g.applied.Index
	return g.steadiness.steady.Load() && follows && !awaited && !g.committed.urgent && g.stopped == nil &&
		!g.incomingSnapshot.parked() && g.removal.nextAllowedReplica() == 0 && g.mailbox.taken.empty()
}

// continuesLog reports whether the mail consists of appends under the replica's promise, each of which continues the
// log with entries that may wait. It returns their size.
func (g *Group) continuesLog(mail *mail) (bytes int64, ok bool) {
	if len(mail.messages) == 0 || !mail.onlyMessages() {
		return 0, false
	}
	p := &g.promise
	last, _ := g.log.LastIndex() // neither call fails
	if term, _ := g.log.Term(last); term != p.term {
		return 0, false
	}
	for i := range mail.messages {
		in, m := &mail.messages[i], &mail.messages[i].msg
		promised := m.Term == p.term && m.From == uint64(p.leader) && in.node == p.node && in.epoch == p.epoch
		// The decoder has checked that the entries' terms lie between LogTerm and Term.
		continues := m.Index == last && m.LogTerm == p.term
		if m.Type != raftpb.MsgApp || len(m.Entries) == 0 || !promised || !continues {
			return 0, false
		}
		size, mayWait := g.waitingSize(m.Entries)
		if !mayWait {
			return 0, false
		}
		bytes += size
		last += uint64(len(m.Entries))
	}
	return bytes, true
}

// raftMayFallBehind reports whether raft has nothing under way, and the entries above its commit index may wait. It
// returns their size.
func (g *Group) raftMayFallBehind() (bytes int64, ok bool) {
	st := g.raft.BasicStatus()
	handedOut := st.Applied + uint64(len(g.committed.msg.Entries)) // below Commit while a snapshot is installed
	if handedOut != st.Commit || g.raft.HasReady() || g.takeOver != nil || g.hasWork() {
		return 0, false
	}
	if g.replicas.find(g.promise.leader) == nil {
		return 0, false // a full turn tells the leader that it was removed
	}
	last, _ := g.log.LastIndex()
	entries, err := g.log.Entries(st.Commit+1, last+1, waitingBytesMax)
	if err != nil || uint64(len(entries)) < last-st.Commit {
		return 0, false // raft meets the same error, and stops the replica
	}
	return g.waitingSize(entries)
}

// waitingSize returns the size of entries, and reports whether a follower may apply all of them later.
func (g *Group) waitingSize(entries []raftpb.Entry) (bytes int64, mayWait bool) {
	for i := range entries {
		if !g.mayWait(&entries[i]) {
			return 0, false
		}
		bytes += int64(len(entries[i].Data)) + proposalOverhead
	}
	return bytes, true
}

// appendAhead stages the entries of the mail, and one acknowledgement of them all.
func (g *Group) appendAhead(r *round, bytes int64) {
	a, mail := &g.ahead, &g.mailbox.taken
	last, _ := g.log.LastIndex()
	if a.state == raftCaughtUp {
		a.state, a.base = raftBehind, last
	}
	a.bytes += bytes
	g.worker.waitingBytes += bytes
	g.wakeUp()
	for i := range mail.messages {
		in := &mail.messages[i]
		g.appendEntries(r, in.msg.Entries)
		last += uint64(len(in.msg.Entries))
		a.commit = max(a.commit, min(in.msg.Commit, last))
		g.learnHeld(&in.msg)
		g.host.incomingBytes.Add(-in.bytes)
	}
	mail.messages = recycled(mail.messages)
	r.waiters = append(r.waiters, syncWaiter{group: g, promise: g.promise, appended: last})
}

// acknowledge tells the leader that has a promise that the log is durable up to an index. It is safe outside the turn.
func (g *Group) acknowledge(p *promise, index uint64) {
	m := raftpb.Message{Type: raftpb.MsgAppResp, From: uint64(g.replica), To: uint64(p.leader), Term: p.term, Index: index}
	g.send(&m, p.epoch)
}

// catchUp begins a full turn. It leaves the group as if its short turns had been full ones.
func (g *Group) catchUp() {
	if g.ahead.state == raftCaughtUp {
		return
	}
	g.worker.waitingBytes -= g.ahead.bytes
	if g.stopped == nil {
		g.stepAppendedAhead()
	}
	g.ahead = appendedAhead{}
}

func (g *Group) stepAppendedAhead() {
	a, p := &g.ahead, &g.promise
	last, _ := g.log.LastIndex()
	entries, err := g.log.Entries(a.base+1, last+1, math.MaxUint64)
	if err != nil {
		g.fail(err)
		return
	}
	m := raftpb.Message{Type: raftpb.MsgApp, From: uint64(p.leader), To: uint64(g.replica), Term: p.term,
		Index: a.base, LogTerm: p.term, Entries: entries, Commit: a.commit}
	// The group's clock has stood still since the appends arrived.
	g.replicas.heardFrom(p.leader, p.node, g.clock)
	g.removal.heardLeader(&m)

	// raft skips entries that it finds in its storage, and would then never hand them out to apply.
	a.state = raftCatchingUp
	_ = g.raft.Step(m)
	a.state = raftCaughtUp
	_ = g.raft.Step(raftpb.Message{Type: raftpb.MsgStorageAppendResp, From: raft.LocalAppendThread, To: m.To,
		Term: p.term, Index: last, LogTerm: p.term})

	// Besides committed entries the Ready has only the acknowledgement, which the short turns have given.
	g.nextReady()
}

// LastIndex implements raft.Storage.
func (s raftStorage) LastIndex() (uint64, error) {
	if a := &s.g.ahead; a.state == raftCatchingUp {
		return a.base, nil
	}
	return s.Log.LastIndex()
}
