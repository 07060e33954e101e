package raftgroup

import (
	"testing"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/kiloraft/kiloraft/shard"
)

// On the turn of its election a leader's log still lacks the term's first entry.
func TestProposalInTheTurnOfAnElectionGetsItsResult(t *testing.T) {
	c, old := newAgreedCluster(t, 3, 3)
	next := c.node(old.id%3 + 1)
	var vote *envelope
	c.filter = func(_, to shard.NodeID, e *envelope) bool {
		if e.msg.GetType() == raftpb.MsgVoteResp && to == next.id && !e.msg.GetReject() {
			vote = e
			return false
		}
		return true
	}
	old.transfer(5, shard.ReplicaID(next.id))
	g := next.group(5)
	c.until("the candidate has its own vote and lacks another", func() bool {
		return vote != nil && next.machine(5).leadership.Term == vote.msg.GetTerm() && g.syncs.last.done && !g.mailbox.queued
	})
	g.pushMessage(incomingMessage{node: shard.NodeID(vote.from), msg: vote.msg})
	o := next.propose(5, "k=early")
	c.until("the proposal ends", o.done)
	if o.err != nil {
		t.Fatal(o.err)
	}
	c.mustRead(5, "k", "early")
	c.mustAgree(5)
}
