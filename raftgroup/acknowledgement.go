package raftgroup

import (
	"go.etcd.io/raft/v3/raftpb"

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
	for len(frame) > 0 {
		e, rest, err := nextMessage(frame)
		if err != nil {
			return err
		}
		frame = rest
		if !e.isRaft() || e.msg.GetReject() {
			continue
		}
		a := Acknowledgement{Shard: e.shard, Replica: e.from, Term: e.msg.GetTerm()}
		switch e.msg.GetType() {
		case raftpb.MsgVoteResp:
			a.Vote = e.to
			each(a)
		case raftpb.MsgAppResp:
			a.Index = e.msg.GetIndex()
			each(a)
		}
	}
	return nil
}
