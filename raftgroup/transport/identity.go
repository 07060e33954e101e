package transport

import (
	"fmt"
	"sync"

	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/shard"
)

// Reason is the reason why a node refuses another one's stream. Values are never reused.
type Reason byte

const (
	// WrongCluster: the client belongs to another cluster.
	WrongCluster Reason = 1
	// WrongNode: the client wants to reach another node. Its address book is stale.
	WrongNode Reason = 2
	// OwnNode: the client has the server's own ID. It has reached itself, or a store was
	// copied.
	OwnNode Reason = 3
	// StaleIncarnation: a newer incarnation of the client's node is known. The client is a
	// process that should have ended, or runs on an old copy of a store.
	StaleIncarnation Reason = 4
	// CopiedStore: another process with the same node ID and incarnation is known, or one with an
	// earlier incarnation still runs. One of the two runs on a copy.
	CopiedStore Reason = 5
	// NotReady: the server is starting or stopping. Try again.
	NotReady Reason = 6
	// TooManyNodes: more nodes have connected than a cluster may have.
	TooManyNodes Reason = 7
	// Malformed: the client has sent something that is not of the protocol.
	Malformed Reason = 8
	// TooOld: the client's binary does not support the cluster's minimum version, or the client has not said
	// that it does.
	TooOld Reason = 9
	// OldStore: the client's store was not raised to the active cluster version.
	OldStore Reason = 10
	// WentBack: the client's store lacks something that it had synced (witness.go).
	WentBack Reason = 11
)

// ConcernsStore reports whether the refused process runs on a copy or an earlier state of its node's store.
func (r Reason) ConcernsStore() bool {
	return r == StaleIncarnation || r == CopiedStore || r == WentBack
}

func (r Reason) String() string {
	switch r {
	case WrongCluster:
		return "wrong cluster"
	case WrongNode:
		return "wrong node"
	case OwnNode:
		return "own node ID"
	case StaleIncarnation:
		return "stale incarnation"
	case CopiedStore:
		return "copied store"
	case NotReady:
		return "not ready"
	case TooManyNodes:
		return "too many nodes"
	case Malformed:
		return "malformed"
	case TooOld:
		return "too old"
	case OldStore:
		return "old store"
	case WentBack:
		return "store went back"
	}
	return fmt.Sprintf("reason %d", byte(r))
}

// RefusedError is the refusal of a stream by another node.
type RefusedError struct {
	Reason Reason
	Text   string
}

func (e *RefusedError) Error() string { return e.Reason.String() + ": " + e.Text }

// Is reports a node that starts or stops as shard.ErrUnavailable, like one that is down.
func (e *RefusedError) Is(target error) bool {
	return e.Reason == NotReady && target == shard.ErrUnavailable
}

func refuse(reason Reason, format string, args ...any) *RefusedError {
	return &RefusedError{Reason: reason, Text: fmt.Sprintf(format, args...)}
}

// identitiesMax is the number of nodes whose incarnations are remembered.
const identitiesMax = 1 << 16

// peerIdentities remembers the newest incarnation of every other node, and its process, for as
// long as this process lives.
//
// Invariant: the incarnation of an entry never decreases, and its process changes only
// together with it. Otherwise a node that was restarted, or a copy of its store, could act
// twice at the same time: two voters with the same ID.
type peerIdentities struct {
	self    handshakeReply
	witness *Witness // may be nil

	mu     sync.Mutex
	newest map[shard.NodeID]identity
}

type identity struct {
	incarnation uint64
	process     uint64
}

// checkClient remembers a client that may send to this node, and returns the mark of its store. Otherwise it
// returns the reason to refuse the client.
func (s *peerIdentities) checkClient(h *handshakeRequest, versions clusterversion.State) (*mark, *RefusedError) {
	switch {
	case h.Cluster != s.self.Cluster:
		return nil, refuse(WrongCluster, "node %d belongs to cluster %v, node %d to cluster %v; check the addresses given to --join, or the store", h.Node, h.Cluster, s.self.Node, s.self.Cluster)
	case h.Target != s.self.Node:
		return nil, refuse(WrongNode, "node %d looks for node %d, but this is node %d", h.Node, h.Target, s.self.Node)
	case h.Node == 0 || h.Node == s.self.Node:
		return nil, refuse(OwnNode, "the sender says that it is node %d, and so is this; a store was copied, or an address leads back to its own node", h.Node)
	}
	// A client that is too old is not remembered: its incarnation would end the node's rightful process.
	if refused := checkVersions(versions, h.Node, h.Versions); refused != nil {
		return nil, refused
	}
	return s.admit(h.Node, h.Incarnation, h.Process, h.Past)
}

// checkServer does the same for the server that has answered at the address of target.
func (s *peerIdentities) checkServer(target shard.NodeID, g *handshakeReply) *RefusedError {
	switch {
	case g.Cluster != s.self.Cluster:
		return refuse(WrongCluster, "at the address of node %d answers a node of cluster %v, this is cluster %v", target, g.Cluster, s.self.Cluster)
	case g.Node != target:
		return refuse(WrongNode, "at the address of node %d answers node %d", target, g.Node)
	}
	_, refused := s.admit(g.Node, g.Incarnation, g.Process, g.Past)
	return refused
}

func (s *peerIdentities) admit(node shard.NodeID, incarnation, process uint64, p *past) (*mark, *RefusedError) {
	s.mu.Lock()
	defer s.mu.Unlock()
	known, ok := s.newest[node]
	switch {
	case !ok && len(s.newest) >= identitiesMax:
		return nil, refuse(TooManyNodes, "node %d is one more than the %d nodes that were seen since this one started", node, identitiesMax)
	case incarnation < known.incarnation:
		return nil, refuse(StaleIncarnation, "node %d introduces itself with incarnation %d, but its incarnation %d was seen already", node, incarnation, known.incarnation)
	case ok && incarnation == known.incarnation && process != known.process:
		return nil, refuse(CopiedStore, "two processes say that they are incarnation %d of node %d: one of them runs on a copy of the other's store and must be stopped", incarnation, node)
	}
	m, refused := s.witness.admit(node, incarnation, p)
	if refused != nil {
		return nil, refused
	}
	if s.newest == nil {
		s.newest = make(map[shard.NodeID]identity)
	}
	s.newest[node] = identity{incarnation: incarnation, process: process}
	return m, nil
}

// isLater reports whether an incarnation is above all that are known of node.
func (s *peerIdentities) isLater(node shard.NodeID, incarnation uint64) bool {
	return s.newestOf(node) < incarnation
}

// isNewest reports whether no newer incarnation of node is known.
func (s *peerIdentities) isNewest(node shard.NodeID, incarnation uint64) bool {
	return s.newestOf(node) <= incarnation
}

// newestOf returns the newest incarnation that is known of node, or 0.
func (s *peerIdentities) newestOf(node shard.NodeID) uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.newest[node].incarnation
}
