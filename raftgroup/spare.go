package raftgroup

import (
	"go.etcd.io/raft/v3/raftpb"

	"github.com/kiloraft/kiloraft/shard"
)

// A leader sends no entries to a member that it spares (Config.Spares). That is as safe as a network that loses them.
// Heartbeats go on, so the member knows its leader, and keeps its promise. raft does not get the answers to them: after
// each one it would read entries for the member, or begin a snapshot. The leader sleeps although the member lags.

// spares reports whether a member is to get no entries.
func (g *Group) spares(id shard.ReplicaID) bool {
	return g.host.cfg.Spares(g.shard, g.replicas.nodeOf(id))
}

// withholds reports whether a message must not be sent.
func (g *Group) withholds(m *raftpb.Message) bool {
	return m.GetType() == raftpb.MsgApp && g.spares(shard.ReplicaID(m.GetTo()))
}

// ignores reports whether raft must not get a message.
func (g *Group) ignores(m *raftpb.Message) bool {
	return m.GetType() == raftpb.MsgHeartbeatResp && g.spares(shard.ReplicaID(m.GetFrom()))
}

// WakeGroupsOf wakes the groups with a replica on a node, at a bounded rate. Call it when the node may no longer be
// spared.
func (h *Host) WakeGroupsOf(node shard.NodeID) { h.sleepers.supportChanged(node) }
