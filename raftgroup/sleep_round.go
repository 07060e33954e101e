package raftgroup

import (
	"bytes"
	"encoding/binary"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"
)

// A round is the last heartbeats of a leader before it sleeps. The group sends them itself, with a context that each
// follower echoes. So it can tell the answers from those to earlier heartbeats.
//
// raft uses the same field. A leader with unconfirmed reads puts their count there, and takes the context of any answer
// for such a count. An answer to a round would confirm reads that have arrived after the follower has answered, and
// perhaps after it has voted for another leader.
//
// Invariant: sleep never confirms a read. raft gets the context of an answer only if it has the length of raft's own,
// and that of a round never has. An answer counts only in the term of its heartbeat, and a term has one leader, which
// does not outlive its process. So it does not matter which contexts the leaders of other releases send.

// raftContextBytes is the length of the context that raft puts into a heartbeat.
const raftContextBytes = 8

// roundContext returns the context of a group's n-th round: that number, and a byte that makes it longer than raft's.
func roundContext(n uint64) []byte {
	context := make([]byte, raftContextBytes+1)
	binary.LittleEndian.PutUint64(context, n)
	return context
}

// isRound reports whether the context of a heartbeat, or of an answer to one, is that of a round.
func isRound(context []byte) bool { return len(context) > 0 && len(context) != raftContextBytes }

// takeRound takes the context out of an answer to a round, and returns it; nil for any other message. It is called
// before raft gets the message.
func takeRound(m *raftpb.Message) (round []byte) {
	if m.GetType() == raftpb.MsgHeartbeatResp && isRound(m.Context) {
		round, m.Context = m.Context, nil
	}
	return round
}

// sendRound begins a round.
func (g *Group) sendRound() {
	s := &g.sleep
	s.rounds++
	s.round, s.roundAt = roundContext(s.rounds), g.clock
	st, held := g.raft.BasicStatus(), g.heldByAll()
	g.raft.WithProgress(func(id uint64, _ raft.ProgressType, pr tracker.Progress) {
		if id != st.ID && g.raft.broken == nil {
			m := newMessage(messageFields{kind: raftpb.MsgHeartbeat, from: st.ID, to: id, term: st.Term,
				commit: min(pr.Match, st.Commit), rejectHint: held})
			m.Context = s.round
			g.send(m, 0)
		}
	})
}

// heardRound notes a member's answer to a round, if it is to the last one.
func (g *Group) heardRound(r *knownReplica, round []byte, epoch uint64) {
	if s := &g.sleep; s.round != nil && bytes.Equal(round, s.round) {
		r.answeredRound, r.answeredEpoch = s.roundAt, epoch
		g.sleepIfRoundComplete()
	}
}

// sleepIfRoundComplete lets this leader sleep if every member has answered.
func (g *Group) sleepIfRoundComplete() {
	for i := range g.replicas.all {
		r := &g.replicas.all[i]
		epoch, supported := g.host.support.supportedBy(r.node)
		if r.id != g.replica && r.role != 0 && supported && (r.answeredRound != g.sleep.roundAt || r.answeredEpoch != epoch) {
			return
		}
	}
	if !g.hasWork() && g.isQuiet() {
		g.fallAsleep()
	}
}
