package sim

import (
	"cmp"
	"slices"
	"time"

	"github.com/kiloraft/kiloraft/meta/catalog"
	"github.com/kiloraft/kiloraft/raftgroup/rollcall"
	"github.com/kiloraft/kiloraft/raftgroup/transport/transporttest"
	"github.com/kiloraft/kiloraft/shard"
)

// A wrong clock does harm when a leader is replaced and still believes in its lease. So these faults aim at leaders,
// and mostly keep the news of the election from them. Meanwhile clients go on using them (workload_old_leader.go).

// freezeNode pauses the machine of a leader for about as long as an election takes, or longer.
func (n *Nemesis) freezeNode() bool {
	l, node := n.cluster.loop, n.clockVictim()
	if node == nil {
		return false
	}
	d := l.between(500*time.Millisecond, 2500*time.Millisecond)
	n.nextClockFault = l.now + d
	n.event("freeze %s for %v", node.Name, d)
	node.env.Freeze(l.now + d)
	// Mostly its packets are lost, and TCP takes a while to send them again.
	switch links, silence := n.cluster.linksTo(node), d+l.between(0, 400*time.Millisecond); l.rand.IntN(4) {
	case 0, 1:
		n.blockFor(links, silence)
	case 2:
		n.event("stall the transport of %v for %v", links, silence)
		n.cluster.stallTransport(links, silence)
	}
	n.workload.useOldLeader(node, d)
	return true
}

// breakClock stops or slows the clock of a leader, or lets the clocks of other nodes run fast or leap.
func (n *Nemesis) breakClock() bool {
	l, leader := n.cluster.loop, n.clockVictim()
	if leader == nil {
		return false
	}
	d := l.between(100*time.Millisecond, 2500*time.Millisecond)
	n.nextClockFault = l.now + d
	others := slices.Collect(n.cluster.servingNodes)
	if l.rand.IntN(3) == 0 {
		others = []*Node{others[l.rand.IntN(len(others))]} // perhaps the leader
	} else {
		others = slices.DeleteFunc(others, func(o *Node) bool { return o == leader })
	}
	switch l.rand.IntN(4) {
	case 0:
		n.setClockRate(leader, 0, d)
	case 1:
		n.setClockRate(leader, exactClockRate/(2+l.rand.Int64N(9)), d)
	case 2:
		for _, o := range others {
			n.setClockRate(o, exactClockRate*(2+l.rand.Int64N(9)), d)
		}
	default:
		for _, o := range others {
			by := l.between(time.Millisecond, []time.Duration{time.Second, 30 * time.Second}[l.rand.IntN(2)])
			n.event("the clock of %s leaps by %v", o.Name, by)
			o.env.Leap(by)
		}
	}
	if l.rand.IntN(3) > 0 {
		n.partition(leader, d)
	}
	n.workload.useOldLeader(leader, l.between(d/2, d))
	return true
}

func (n *Nemesis) setClockRate(node *Node, ratePPM int64, d time.Duration) {
	n.event("the clock of %s runs at %d%% for %v", node.Name, ratePPM*100/exactClockRate, d)
	node.env.SetClockRate(ratePPM, n.cluster.loop.now+d)
}

// clockVictim returns the leader of a shard, often of the meta shard, or nil. Few faults overlap, since a successor
// needs a quorum.
func (n *Nemesis) clockVictim() *Node {
	c := n.cluster
	if c.loop.now < n.nextClockFault && c.loop.rand.IntN(16) > 0 {
		return nil
	}
	id := shard.MetaID
	if c.loop.rand.IntN(2) == 0 {
		id = c.randomShard().ID
	}
	leader, _ := c.leaderOf(id)
	return leader
}

// linksTo returns the links from all other nodes to one.
func (c *Cluster) linksTo(target *Node) (links []link) {
	for _, source := range c.nodes {
		if source != target {
			links = append(links, link{source.Name, target.Name})
		}
	}
	return links
}

// stallTransport loses raft's frames on some links for d, while routers get through. After a pause, an old connection
// waits for its next retransmission, and a new one works at once.
func (c *Cluster) stallTransport(links []link, d time.Duration) {
	if c.stalledUntil == nil {
		c.stalledUntil = make(map[link]time.Duration)
	}
	for _, l := range links {
		c.stalledUntil[l] = c.loop.now + d
	}
}

// fate is Network.fate with stallTransport.
func (c *Cluster) fate(d transporttest.Delivery) transporttest.Outcome {
	if c.stalledUntil != nil && c.loop.now < c.stalledUntil[link{c.nodeName(d.From), c.nodeName(d.To)}] {
		return transporttest.Outcome{Drop: true}
	}
	return c.net.fate(d)
}

// changeTrust asks a node to change kv.trust_clocks. A cluster whose clocks may fail keeps the value never.
func (n *Nemesis) changeTrust() bool {
	if n.faults.haveFaultyClocks() {
		return false
	}
	values := []rollcall.Trust{rollcall.Never, rollcall.Always}
	at, trust := n.randomNode(), values[n.cluster.loop.rand.IntN(len(values))]
	if at.Serving() {
		at.node.Catalog().SetSetting(catalog.KVTrustClocks, trust.String(), func(_ catalog.SettingValue, err error) {
			n.event("%s is set to %v: %v", catalog.KVTrustClocks, trust, err)
		})
	}
	return at.Serving()
}

// setTrust writes the setting kv.trust_clocks.
func (c *Cluster) setTrust(trust rollcall.Trust) { c.setSetting(catalog.KVTrustClocks, trust.String()) }

// mayOverrunLease reports whether a faulty clock may let the node keep a lease after its supporters' promises are over.
func (n *Node) mayOverrunLease() bool {
	const defaultSupportDuration = 2 * time.Second
	return n.env.mayOverrun(cmp.Or(n.cluster.raft.SupportDuration, defaultSupportDuration))
}
