package raftgroup

import (
	"errors"
	"fmt"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/kiloraft/kiloraft/shard"
)

// Receive implements Receiver. It drops and counts raft's messages that no replica here waits
// for, or for which there is no room: raft repeats them. After an error, which wraps
// shard.ErrMalformed, the messages before the malformed one were accepted.
func (h *Host) Receive(node shard.NodeID, frame []byte) error {
	epoch := h.support.epochOf(node)
	for len(frame) > 0 {
		e, rest, err := nextMessage(frame)
		if err != nil {
			return err
		}
		frame = rest
		switch {
		case !e.isRaft():
			h.receiveOther(node, &e)
		case e.msg.GetType() == raftpb.MsgSnap:
			return fmt.Errorf("%w: a snapshot's message arrived without the snapshot", shard.ErrMalformed)
		case !h.receiveMessage(node, epoch, &e):
			h.stats.messagesDropped.Add(1)
		}
	}
	return nil
}

// receiveOther processes everything that is not a message of raft.
func (h *Host) receiveOther(node shard.NodeID, e *envelope) {
	if !h.loaded.Load() || h.closed.Load() {
		return
	}
	if e.rollCall.Kind != 0 {
		h.rollCalls.Receive(node, e.rollCall)
		return
	}
	if e.support.incarnation != 0 {
		if e.support.epoch == 0 {
			h.support.requested(node, e.support)
		} else {
			h.support.answered(node, e.support)
		}
		return
	}
	switch g, found := h.Group(e.shard); {
	case e.missed != 0:
		h.support.missedBy(node, e.missed)
	case e.datagram != nil:
		h.cfg.OnDatagram(node, e.datagram)
	case found && e.released != 0:
		// In order with the messages of raft: the former leader may ask for votes in the same frame.
		g.pushMessage(incomingMessage{node: node, released: e.released, msg: &raftpb.Message{From: new(uint64(e.from))}})
	case e.released != 0: // nothing was promised
	case found && e.inquiry:
		g.removal.notifyIfRemoved(e.from, node)
	case e.inquiry:
		h.notifyIfShardEnded(e.shard, shard.Replica{ID: e.from, Node: node})
	case found && e.to == g.replica:
		g.removal.learn(e.nextAllowed)
	}
}

func (h *Host) receiveMessage(node shard.NodeID, epoch uint64, e *envelope) bool {
	if h.incomingBytes.Add(e.bytes) > h.cfg.IncomingBytesMax {
		h.incomingBytes.Add(-e.bytes)
		return false
	}
	g := h.receiver(node, e)
	if g == nil || !g.pushMessage(incomingMessage{node: node, bytes: e.bytes, startKey: e.startKey, epoch: epoch, promised: e.promised, msg: e.msg}) {
		h.incomingBytes.Add(-e.bytes)
		return false
	}
	return true
}

// receiver returns the group that a message is for, or nil. If there is none of the shard, it may
// create an uninitialized one.
//
// A message to a higher replica ID proves that the replica here was removed. It is dropped; raft
// sends another one, which finds the place free. A message to a lower ID is for a replica that
// was removed here. Its sender may have missed its own removal.
func (h *Host) receiver(node shard.NodeID, e *envelope) *Group {
	if !h.loaded.Load() || h.closed.Load() {
		return nil
	}
	g, found := h.Group(e.shard)
	if !found {
		if !createsReplica(e.msg.GetType()) || !h.mayCreateUninitialized() {
			return nil
		}
		var err error
		if g, err = h.create(e.shard, e.to, false); errors.Is(err, ErrRemoved) || errors.Is(err, shard.ErrUnavailable) {
			return nil // the message is old, or a split is about to create the replica
		} else if err != nil {
			h.log.Warn("failed to create a replica", "shard", uint64(e.shard), "replica", uint64(e.to), "error", err)
			return nil
		}
	}
	switch {
	case e.to > g.replica:
		g.removal.learn(e.to)
		return nil
	case e.to < g.replica:
		g.removal.notifyIfRemoved(e.from, node)
		return nil
	}
	return g
}

// createsReplica reports whether a message of a type may create a replica without a state: its
// sender is a leader or a candidate that knows of the replica.
func createsReplica(t raftpb.MessageType) bool {
	switch t {
	case raftpb.MsgApp, raftpb.MsgHeartbeat, raftpb.MsgVote, raftpb.MsgPreVote, raftpb.MsgSnap:
		return true
	}
	return false
}

func (h *Host) mayCreateUninitialized() bool {
	h.mu.RLock()
	defer h.mu.RUnlock()
	return h.uninitialized < uninitializedMax
}

// PeerUnreachable implements Receiver. Leaders then probe their replicas on the node instead of
// sending entries ahead. Those that sleep have nothing to send.
func (h *Host) PeerUnreachable(node shard.NodeID) {
	for _, g := range h.sortedGroups() {
		if g.sleep.asleep.Load() {
			continue
		}
		for _, p := range *g.replicas.nodes.Load() {
			if p.node == node && p.replica != g.replica {
				g.pushRequest(request{run: func() { g.reportUnreachable(p.replica) }, abandon: func(error) {}})
				break
			}
		}
	}
}

func (g *Group) reportUnreachable(id shard.ReplicaID) {
	if _, leads := g.raft.leads(); leads {
		g.raft.ReportUnreachable(uint64(id))
	}
}
