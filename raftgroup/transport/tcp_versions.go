package transport

import "errors"

// A handshake names the versions of its time. So a finalization ends the connections between all nodes. They are
// made again at once.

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
