package exposure

import (
	"slices"
	"strings"

	"github.com/kiloraft/kiloraft/shard"
)

// Node is a node of the cluster.
type Node struct {
	ID       shard.NodeID
	Locality shard.Locality
	Usable   bool // it could take a voter now
}

// Tier is one level of the localities, like the zones. A node without a locality is in none of its areas.
type Tier struct {
	areas  map[shard.NodeID]string
	usable map[string]int // nodes, by area
}

// Tiers are those of a cluster, the widest first. A cluster without localities has none.
type Tiers []Tier

// NewTiers returns the tiers of some nodes.
func NewTiers(nodes []Node) (tiers Tiers) {
	for _, n := range nodes {
		names := n.Locality.Tiers()
		for i := range names {
			if i == len(tiers) {
				tiers = append(tiers, Tier{map[shard.NodeID]string{}, map[string]int{}})
			}
			area := strings.Join(names[:i+1], ",")
			tiers[i].areas[n.ID] = area
			if n.Usable {
				tiers[i].usable[area]++
			}
		}
	}
	return tiers
}

// Needed returns an area without which the live ones of a number of voters are no majority, or "".
func (t Tier) Needed(live []shard.NodeID, voters int) string {
	for _, id := range live {
		area, others := t.areas[id], 0
		for _, other := range live {
			if t.areas[other] != area {
				others++
			}
		}
		if area != "" && others <= voters/2 {
			return area
		}
	}
	return ""
}

// canSpread reports whether the usable nodes can hold a number of voters with a minority in each area.
func (t Tier) canSpread(voters int) bool {
	placed := 0
	for _, nodes := range t.usable { //order-free: a sum
		placed += min(nodes, (voters-1)/2)
	}
	return placed >= voters
}

// Avoidable returns the narrowest area that a shard's voters need although a layout with the replication factor would
// need none of that tier, or "".
func (tiers Tiers) Avoidable(voters []shard.NodeID, factor int) string {
	if len(voters) < factor {
		return "" // it is under-replicated, which is reported as such
	}
	for _, t := range slices.Backward(tiers) {
		if area := t.Needed(voters, len(voters)); area != "" && t.canSpread(factor) {
			return area
		}
	}
	return ""
}

// Voters returns the nodes that vote in a shard, or will when its joint configuration ends.
func Voters(d *shard.Descriptor) (nodes []shard.NodeID) {
	for _, r := range d.Replicas {
		if r.Role == shard.Voter || r.Role == shard.Incoming {
			nodes = append(nodes, r.Node)
		}
	}
	return nodes
}
