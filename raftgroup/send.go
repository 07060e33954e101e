package raftgroup

import (
	"fmt"
	"sync"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/kiloraft/kiloraft/network/linkprobe"
	"github.com/kiloraft/kiloraft/shard"
)

// send passes m to the transport, and reports whether it was accepted. promised is the epoch of the
// promise that goes with m, or 0. Only responses may be sent outside the group's turn.
func (g *Group) send(m *raftpb.Message, promised uint64) bool {
	node := g.replicas.nodeOf(shard.ReplicaID(m.GetTo()))
	var startKey []byte
	if m.GetType() == raftpb.MsgApp {
		startKey = g.probeKey()
	}
	if node == 0 || g.withholds(m) || !g.host.sendMessage(node, g.shard, startKey, m, promised) {
		g.host.stats.messagesDropped.Add(1)
		return false
	}
	g.host.stats.messages.Add(1)
	return true
}

// messageEncoder appends one message to a transport's frame. Encoders are reused, with their
// method value, so sending allocates nothing.
type messageEncoder struct {
	shard    shard.ID
	startKey []byte
	msg      *raftpb.Message
	promised uint64
	size     int
	encode   func(frame []byte) []byte
}

var messageEncoders = sync.Pool{New: func() any {
	e := &messageEncoder{}
	e.encode = e.appendTo
	return e
}}

func (e *messageEncoder) appendTo(frame []byte) []byte {
	return appendMessage(frame, e.shard, e.startKey, e.msg, e.promised, e.size)
}

// sendMessage passes m to the transport, which encodes it during the call. It is safe for
// concurrent use.
func (h *Host) sendMessage(node shard.NodeID, id shard.ID, startKey []byte, m *raftpb.Message, promised uint64) bool {
	if h.silenced.Load() {
		return false
	}
	e := messageEncoders.Get().(*messageEncoder)
	e.shard, e.startKey, e.msg, e.promised, e.size = id, startKey, m, promised, messageBytes(id, startKey, m, promised)
	ok := h.transport.Send(node, e.size+lengthBytesMax, e.encode)
	e.startKey, e.msg = nil, nil
	messageEncoders.Put(e)
	return ok
}

// SendDatagram sends 1 to 256 bytes to another node's Config.OnDatagram. They travel in the next
// frame to that node, together with the groups' messages, and cost next to nothing. Like a message
// a datagram may be lost; false means that it was. The caller may reuse datagram after the call.
//
// A datagram that begins with the byte 16 or 17 is a link probe, and overtakes the messages that wait.
func (h *Host) SendDatagram(node shard.NodeID, datagram []byte) bool {
	if len(datagram) == 0 || len(datagram) > datagramBytesMax {
		panic(fmt.Sprintf("raftgroup: a datagram of %d bytes", len(datagram)))
	}
	size, encode := len(datagram)+1+lengthBytesMax, func(frame []byte) []byte { return appendDatagram(frame, datagram) }
	if linkprobe.IsDatagram(datagram[0]) {
		return h.transport.SendUrgent(node, size, encode)
	}
	return h.transport.Send(node, size, encode)
}

// spares reports whether a member is to get no entries, for example because the disk of its node is full
// (Config.Spares). That is as safe as a network that loses them. Heartbeats go on, so the member knows its leader, and
// keeps its promise. raft does not get the answers to them: after each one it would read entries for the member, or
// begin a snapshot. The leader sleeps although the member lags.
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
