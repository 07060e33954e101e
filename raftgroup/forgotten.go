package raftgroup

import (
	"fmt"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/kiloraft/kiloraft/shard"
)

// A leader's heartbeat names a commit index that the follower has acknowledged. Acknowledgements follow a sync, and a
// committed entry is never replaced. So a heartbeat beyond the end of the log proves that the store has lost what it
// had synced. All replicas share the store, so any of them may have forgotten a vote or an entry.
//
// The transport finds most such stores before any message is exchanged (transport.Witness). This check needs no
// cluster version.
//
// Invariant: once one replica has found that, no group of the host sends another vote or acknowledgement.

// ForgottenError is the evidence that a store has lost what it had synced.
type ForgottenError struct {
	Shard        shard.ID
	Leader       shard.NodeID
	Acknowledged uint64 // an index that the replica has acknowledged to the leader
	Last         uint64 // of its log
}

func (e *ForgottenError) Error() string {
	return fmt.Sprintf("node %d has this node's acknowledgement of entry %d of shard %d, and the log here ends at %d", e.Leader, e.Acknowledged, e.Shard, e.Last)
}

// hasForgotten is called before a message is stepped. If the message shows that the store has lost entries, it silences
// the host, and returns true.
func (g *Group) hasForgotten(m *incomingMessage) bool {
	if m.msg.GetType() != raftpb.MsgHeartbeat {
		return false
	}
	last, _ := g.log.LastIndex() // it never fails
	if m.msg.GetCommit() <= last {
		return false
	}
	if h := g.host; !h.silenced.Swap(true) {
		h.cfg.OnForgotten(&ForgottenError{Shard: g.shard, Leader: m.node, Acknowledged: m.msg.GetCommit(), Last: last})
	}
	return true
}
