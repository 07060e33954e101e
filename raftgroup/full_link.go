package raftgroup

import (
	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"

	"github.com/kiloraft/kiloraft/shard"
)

// Heartbeats wait in the same queue as the entries of all groups. On a full link that can take longer than an election
// timeout, and raft would make the leader step down because no quorum has answered. That helps nobody: the votes take
// the same link. Support overtakes the queue, and shows that the followers are there.
//
// So a supported leader withholds the tick at which raft's check of the quorum would fail. It keeps sending heartbeats,
// because the earlier ones may be lost. The check runs when a quorum has answered, when the support ends, or after
// unansweredTimeoutsMax.
//
// Safety does not depend on any of this: no read relies on raft's check.

// unansweredTimeoutsMax is the number of election timeouts for which a leader postpones the check. By default that is
// 30 s, in which two followers receive inflightBytesMax each over 20 Mbit/s.
const unansweredTimeoutsMax = 20

// tickOrAwaitQuorum gives a leader's raft a tick, unless the leader would step down although it is supported.
func (g *Group) tickOrAwaitQuorum() {
	t, cfg := &g.terms, &g.host.cfg
	t.unanswered++
	if g.quorumHasAnswered() {
		t.unanswered = 0
	}
	waited := t.unanswered - cfg.ElectionTicks
	switch {
	case waited < 0 || waited >= unansweredTimeoutsMax*cfg.ElectionTicks || !g.isSupported():
		g.raft.Tick()
	case waited%cfg.HeartbeatTicks == 0:
		// raft accepts a local message only from one of its local threads.
		_ = g.raft.Step(&raftpb.Message{Type: raftpb.MsgBeat.Enum(), From: new(uint64(raft.LocalAppendThread))})
	}
}

// quorumHasAnswered reports whether a majority of the voters has answered since raft's last check of the quorum.
func (g *Group) quorumHasAnswered() bool {
	var voters quorum
	g.raft.WithProgress(func(id uint64, _ raft.ProgressType, pr tracker.Progress) {
		if r := g.replicas.find(shard.ReplicaID(id)); r != nil && r.role.staysVoter() {
			voters.add(pr.RecentActive)
		}
	})
	return voters.complete()
}
