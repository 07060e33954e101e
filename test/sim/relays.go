package sim

import (
	"time"

	"github.com/kiloraft/kiloraft/network/links"
	"github.com/kiloraft/kiloraft/test/kit/planted"
)

// relays is the links.Dialer of one incarnation of a node. The node's own code chooses the paths. The Network lets what the node
// sends on a relayed one pass if both hops are open and the relay runs.
type relays struct {
	node   *Node
	paths  map[string]links.Path // by address
	dialed map[string]bool       // by address
}

// linksDialer returns the node.Config.Links of a new incarnation.
func (n *Node) linksDialer() links.Dialer {
	if !n.cluster.hasRelays {
		return noRelays{n.env}
	}
	n.relays = &relays{node: n, paths: make(map[string]links.Path), dialed: make(map[string]bool)}
	return n.relays
}

// noRelays is the links.Dialer of a run without Config.Relays. No question is answered, so all paths stay direct.
type noRelays struct{ env *Env }

func (r noRelays) Ask(_ links.Path, timeout time.Duration, done func(answered bool)) {
	r.env.after(timeout, "ask on a path: timeout", func() { done(false) })
}

func (noRelays) Use(links.Path)     {}
func (noRelays) Dialed(string) bool { return false }

// askRoundTrips is what a question takes. A tunnel through a relay takes as many before it.
const askRoundTrips = 4

// Ask implements links.Dialer.
func (r *relays) Ask(p links.Path, timeout time.Duration, done func(answered bool)) {
	net := r.node.cluster.net
	target := net.nodeAt(p.Address)
	if target == nil || target.ID != p.Node || !net.runs(target) || !net.pathOpen(r.node.Name, p, target.Name) ||
		(net.tooLarge(links.QuestionBytes, r.node.Name, p, target.Name) && !planted.On(planted.SmallQuestions)) {
		r.node.env.after(timeout, "ask on a path: timeout", func() { done(false) })
		return
	}
	lag := net.packetsLag(2*askRoundTrips, r.node.Name, p, target.Name)
	if p.Relay != 0 {
		lag += net.packetsLag(2*askRoundTrips, r.node.Name, links.Path{}, net.nodeAt(p.RelayAddress).Name)
	}
	r.node.env.after(min(net.latency()+lag, timeout), "ask on a path", func() { done(lag < timeout) })
}

// Use implements links.Dialer.
func (r *relays) Use(p links.Path) {
	r.node.event("connects to node %d through node %d (0: directly)", p.Node, p.Relay)
	r.paths[p.Address] = p
	if target := r.node.cluster.net.nodeAt(p.Address); target != nil {
		delete(r.node.cluster.net.peerFlows, link{r.node.Name, target.Name})
	}
	for _, c := range r.node.cluster.net.liveStreams() {
		if c.env == r.node.env && c.address == p.Address {
			c.disconnect(errReset)
		}
	}
}

// Dialed implements links.Dialer.
func (r *relays) Dialed(address string) bool {
	defer delete(r.dialed, address)
	return r.dialed[address]
}

// noteDial records a new connection for Dialed, if source is a node.
func (n *Network) noteDial(source, address string) {
	if node := n.findNode(func(node *Node) bool { return node.Name == source }); node != nil && node.relays != nil {
		node.relays.dialed[address] = true
	}
}

// path returns the path from one name to another. Only that between two nodes may have a relay.
func (n *Network) path(source, target string) links.Path {
	if !n.cluster.hasRelays {
		return links.Path{}
	}
	a := n.findNode(func(node *Node) bool { return node.Name == source })
	b := n.findNode(func(node *Node) bool { return node.Name == target })
	if a == nil || b == nil || !a.Serving() {
		return links.Path{}
	}
	return a.relays.paths[b.Address]
}

// pathOpen reports whether a connection on a path works, which needs both directions of each hop.
func (n *Network) pathOpen(source string, p links.Path, target string) bool {
	open := func(a, b string) bool { return !n.blocked(a, b) && !n.blocked(b, a) }
	if p.Relay == 0 {
		return open(source, target)
	}
	relay := n.nodeAt(p.RelayAddress)
	return relay != nil && n.runs(relay) && open(source, relay.Name) && open(relay.Name, target)
}

func (n *Network) runs(node *Node) bool { return node.Serving() && node.env.pausedUntil <= n.loop.now }
