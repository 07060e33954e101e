package transport

import (
	"time"

	"github.com/kiloraft/kiloraft/shard"
)

// A process that starts on a copy of a running node's store has the higher incarnation. It would replace the
// node, and if the node was idle no Witness finds anything missing. So a process that runs is never replaced.
//
// Two processes cannot have one store open. If the earlier one answers a question that was asked after the later one
// has connected, then there are two stores. Messages on the earlier one's connection do not prove that, because they
// may have been on their way. They only make the later process wait. At another address it waits until that
// connection has ended, at most for Config.SilenceMax: the earlier process may be paused.

const (
	// runningTimeout bounds the question to the earlier process. It is below the timeout of the later one's handshake.
	runningTimeout = 1500 * time.Millisecond
	runningPoll    = 20 * time.Millisecond
)

// checkNoneRuns returns a refusal if an earlier process of the client's node still runs. It blocks for up to
// runningTimeout. A node that has restarted at its address, and whose connection has ended, does not wait.
func (t *TCP) checkNoneRuns(h *handshakeRequest) *RefusedError {
	if h.Cluster != t.cfg.Cluster || h.Target != t.cfg.Node || h.Node == t.cfg.Node || !t.identities.isLater(h.Node, h.Incarnation) {
		return nil
	}
	address, earlier := t.address(h.Node), t.connectionOf(h.Node)
	if address == "" || earlier == nil && address == h.Address {
		return nil
	}
	deadline, frames := time.Now().Add(runningTimeout), earlier.framesSoFar()
	if incarnation, answers := t.cfg.Running(address, h.Node, runningTimeout); answers && incarnation < h.Incarnation {
		return refuse(CopiedStore, "node %d runs at %s, and the process at %s has a copy of its store", h.Node, address, h.Address)
	}
	for earlier != nil && t.connectionOf(h.Node) == earlier {
		if address != h.Address || earlier.framesSoFar() != frames {
			return refuse(NotReady, "an earlier process of node %d is still connected", h.Node)
		}
		if time.Now().After(deadline) {
			break
		}
		time.Sleep(runningPoll)
	}
	return nil
}

// connectionOf returns the connection on which a node sends messages, or nil.
func (t *TCP) connectionOf(node shard.NodeID) *inbound {
	t.mu.Lock()
	defer t.mu.Unlock()
	for in := range t.inbound[node] { //order-free: at most one is for messages
		if in.conn != nil {
			return in
		}
	}
	return nil
}

func (in *inbound) framesSoFar() uint64 {
	if in == nil {
		return 0
	}
	return in.frames.Load()
}
