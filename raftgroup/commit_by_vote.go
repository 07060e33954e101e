package raftgroup

import (
	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/kiloraft/kiloraft/shard"
)

// A replica uses a new configuration when it knows that the change is committed. So for a moment
// some replicas use the old one and some the new one. If the leader dies then, the two may block
// each other for ever. Replicas 1, 2 and 3 vote, 4 replaces 3, and leader 1 dies just after the
// joint configuration was left:
//
//	replica   last entry             knows that the leave is committed
//	2 and 4   the leave              no: each needs a majority of 1, 2, 3 too, so the vote of 3
//	3         one after the leave    yes: it is a learner, never stands, and refuses shorter logs
//
// A promoted learner with the longest log blocks the others likewise, if it does not know yet that
// it may stand.
//
// Invariant: a candidate and those whom it asks for their votes tell each other up to where the
// log is committed. That an entry is committed stays true for ever, whoever says it. So if one of
// the living replicas knows that the change is committed, the one with the longest log learns it.
// It stands then, and needs no vote of a replica that has left. If none knows, all use the old
// configuration, and the one with the longest log wins there.
//
// The rejected alternative: the leader sends replica 3 no entry after the leave until a majority of
// the new voters has one. That is not enough if leaders change. A new leader that does not know
// that the leave is committed needs the acknowledgements of replica 3, and so has to send it
// entries. TiKV's raft-rs does as we do (maybe_commit_by_vote).

// tellCommitted adds the applied position to a vote message. raft uses neither field there.
func (g *Group) tellCommitted(m *raftpb.Message) {
	if isVote(m.GetType()) {
		m.Commit, m.RejectHint = new(g.applied.Index), new(g.applied.Term)
	}
}

func isVote(t raftpb.MessageType) bool {
	switch t {
	case raftpb.MsgVote, raftpb.MsgPreVote, raftpb.MsgVoteResp, raftpb.MsgPreVoteResp:
		return true
	}
	return false
}

// learnCommitted follows the processing of a vote message. Only a replica whose configuration may
// hinder an election uses what it is told: one in a joint configuration, or a learner. Others go
// on as usual: a candidate often knows less than its voters, and wins nevertheless.
func (g *Group) learnCommitted(m *raftpb.Message) {
	st := g.raft.BasicStatus()
	if !isVote(m.GetType()) || m.GetCommit() <= st.Commit || st.RaftState == raft.StateLeader {
		return
	}
	own := g.replicas.find(g.replica)
	if own == nil || !g.joint.active && own.role != role(shard.Learner) {
		return
	}
	if term, err := g.log.Term(m.GetCommit()); err != nil || term != m.GetRejectHint() {
		return // the entry is not in this log, so others will win
	}
	// An append without entries is how raft learns of a commit. The sender does not lead, so raft
	// has to forget it as the leader. If there is a leader, raft knows it again after a heartbeat.
	_ = g.raft.Step(newMessage(messageFields{kind: raftpb.MsgApp, from: m.GetFrom(), to: m.GetTo(), term: st.Term,
		index: m.GetCommit(), logTerm: m.GetRejectHint(), commit: m.GetCommit()}))
	_ = g.raft.ForgetLeader()
	if st.RaftState != raft.StateFollower {
		g.Campaign() // again, when the change is applied
	}
}
