package raftgroup

import (
	"slices"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
)

// A follower learns of a commit with the next entry or heartbeat (commitCanWait), and applies it later still
// (defer_apply.go). A reader that waits for the follower must wait for neither. It has asked the leader for its applied
// position, so the follower can supply the empty append that the leader has left out.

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
