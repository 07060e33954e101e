package sim

import (
	"fmt"
	"time"

	"github.com/kiloraft/kiloraft/placement/exposure"
	"github.com/kiloraft/kiloraft/shard"
)

// assignZones gives each zone two nodes, and the other nodes random zones. So the zones are uneven, and the first
// voters of many shards are badly spread.
func (c *Cluster) assignZones(zones int) {
	if zones == 0 {
		return
	}
	for i, n := range c.nodes {
		zone := i / 2
		if zone >= zones {
			zone = c.loop.rand.IntN(zones)
		}
		n.locality = shard.Locality(fmt.Sprint("zone=z", zone))
	}
}

// failZone crashes all nodes of a random zone, or cuts them off from the others.
func (n *Nemesis) failZone() {
	if n.changesOnly {
		return
	}
	l, zone := n.cluster.loop, n.randomNode().locality
	crashes := l.rand.IntN(2) == 0
	var cut []link
	for _, a := range n.cluster.nodes {
		if a.locality == zone && crashes && a.Up() {
			n.injected[CrashNode]++
			n.crash(a)
		}
		for _, b := range n.cluster.nodes {
			if (a.locality == zone) != (b.locality == zone) {
				cut = append(cut, link{a.Name, b.Name})
			}
		}
	}
	if !crashes {
		n.injected[PartitionNodes]++
		n.blockFor(cut, l.between(100*time.Millisecond, 6*time.Second))
	}
}

// whyExposed names a shard that would not survive the loss of a zone although it could, or returns "".
func (c *Cluster) whyExposed() string {
	var nodes []exposure.Node
	for _, n := range c.nodes {
		nodes = append(nodes, exposure.Node{ID: n.ID, Locality: n.locality, Usable: !n.staysDown})
	}
	tiers := exposure.NewTiers(nodes)
	for _, d := range c.shards() {
		voters := exposure.Voters(&d)
		if zone := tiers.Avoidable(voters, len(voters)); zone != "" && !c.checker.isBound(&d) {
			return fmt.Sprintf("shard %d needs %s: %v", d.ID, zone, d.Replicas)
		}
	}
	return ""
}
