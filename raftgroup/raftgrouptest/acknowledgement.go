package raftgrouptest

import (
	"go.etcd.io/raft/v3/raftpb"

	"github.com/kiloraft/kiloraft/raftgroup"
	"github.com/kiloraft/kiloraft/shard"
)

// Acknowledgement is what a replica tells another one and must still know after a crash of its
// node: a vote, or how far it has the leader's log.
type Acknowledgement struct {
	Shard   shard.ID
	Replica shard.ReplicaID // that acknowledges
	Term    uint64
	Vote    shard.ReplicaID // that it has voted for in Term; 0 if this is not a vote
	Index   uint64          // up to which it has the log of Term's leader; 0 if this is a vote
}

// Acknowledgements calls each for every acknowledgement in a frame that hosts have encoded, in
// their order. A simulation compares them with what nodes have on their disks after a crash.
func Acknowledgements(frame []byte, each func(Acknowledgement)) error {
	return raftgroup.WalkFrame(frame, func(id shard.ID, m *raftpb.Message) {
		if m.GetReject() {
			return
		}
		a := Acknowledgement{Shard: id, Replica: shard.ReplicaID(m.GetFrom()), Term: m.GetTerm()}
		switch m.GetType() {
		case raftpb.MsgVoteResp:
			a.Vote = shard.ReplicaID(m.GetTo())
			each(a)
		case raftpb.MsgAppResp:
			a.Index = m.GetIndex()
			each(a)
		}
	})
}
