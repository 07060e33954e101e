package transport

import (
	"errors"

	"github.com/kiloraft/kiloraft/internal/clusterversion"
)

// A node of cluster version 1 cannot read a handshake that names versions. So a node names its versions
// only once it knows that the cluster is being finalized: its own store is raised, or the other node has
// refused it as too old. Until then it counts as a node of version 1 itself.
//
// Therefore a finalization ends the connections between all nodes. They are made again at once.

var errVersionRaised = errors.New("the cluster version was raised; the node has to name its versions again")

// RefuseOlder ends the connections and streams of nodes that the gate does not admit any more. Call it
// after each change of the gate. New ones are checked by their handshake.
func (t *TCP) RefuseOlder() {
	self := t.cfg.Gate.State()
	var older []*inbound
	t.mu.Lock()
	for _, streams := range t.inbound { //order-free: all of them end
		for in := range streams { //order-free: all of them end
			if self.CheckPeer(in.versions) != nil {
				older = append(older, in)
			}
		}
	}
	t.mu.Unlock()
	for _, in := range older {
		in.end()
	}
	for _, p := range *t.peers.Load() { //order-free: each peer by itself
		p.endIfOlder()
	}
}

// endIfOlder ends the connection if the gate does not admit the node, as it was at the handshake, and
// makes run connect again at once.
func (p *peer) endIfOlder() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.link != nil && p.transport.cfg.Gate.State().CheckPeer(p.link.versions) != nil {
		p.link.cancel(errVersionRaised)
		p.connectWanted = true
		signal(p.endBackoff)
	}
}

// ownVersions returns the versions for a handshake request to the node.
func (p *peer) ownVersions() handshakeVersions {
	self := p.transport.cfg.Gate.State()
	if self.Minimum == clusterversion.V1 && !p.raised.Load() {
		return handshakeVersions{}
	}
	return handshakeVersions(self)
}

// errNameVersions: the handshake is to be repeated, with this node's versions.
var errNameVersions = errors.New("the other node asks for this node's cluster versions")

// refused returns the error for a refusal of the handshake request that named the given versions.
func (p *peer) refused(why *RefusedError, named handshakeVersions) error {
	switch {
	case why.Reason == TooOld && !named.named() && p.transport.cfg.Gate.State().Newest > clusterversion.V1:
		p.raised.Store(true)
		return errNameVersions
	case why.Reason == Malformed && named.named():
		if older := checkVersions(named.state(), p.node, clusterversion.Initial); older != nil {
			return older
		}
	case why.Reason != NotReady && p.transport.cfg.OnRefused != nil:
		p.transport.cfg.OnRefused(p.node, why)
	}
	return why
}
