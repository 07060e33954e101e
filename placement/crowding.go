package placement

import (
	"math"
	"slices"

	"github.com/kiloraft/kiloraft/shard"
)

// A new pin may cost diversity, but not survival, unless the operator accepts that. The line between the two is a cap
// for each tier: the most voters that one of its areas has when a shard is spread as well as the cluster allows. With
// three voters in three zones that is one. With five it is two, and in five zones one, because the shard then survives
// the loss of two. A tier has no cap if some area needs a majority in any case, as one of two regions does.

const noCap = math.MaxInt

// mayHost reports whether the node is a candidate, or is expected to be one again. So a restart changes no cap.
func (n *nodeStats) mayHost() bool { return n.isCandidate() || n.isAbsent() }

// areaCaps returns the cap of each tier for a number of voters.
func (p *Plan) areaCaps(voters int) []int {
	for len(p.caps) <= voters {
		p.caps = append(p.caps, nil)
	}
	if p.caps[voters] == nil {
		p.caps[voters] = make([]int, len(p.localities.areas))
		for tier := range p.caps[voters] {
			// A node without the tier may be anywhere, so it is no further zone or region.
			p.caps[voters][tier] = p.capOn(slices.DeleteFunc(slices.Clone(p.all), func(n *nodeStats) bool {
				return !n.mayHost() || len(p.localities.names[n.locality].Tiers()) <= tier
			}), tier, voters)
		}
	}
	return p.caps[voters]
}

// capOn returns the cap of a tier for a cluster that has only some hosts.
func (p *Plan) capOn(hosts []*nodeStats, tier, voters int) int {
	least := noCap
	for most := minority(voters); most > 0 && placeable(hosts, p.localities.areas[tier], most) >= voters; most-- {
		least = most
	}
	return least
}

// crowding weighs the tiers in which the area of a node has reached its cap with others, without the replica on the
// node except. It is 0 if there is none.
func (p *Plan) crowding(n *nodeStats, others []shard.Replica, except shard.NodeID, voters int) (sum int) {
	if !p.hasLocalities() {
		return 0
	}
	for tier, most := range p.areaCaps(voters) {
		areas, neighbours := p.localities.areas[tier], 0
		for _, r := range others {
			if m := p.node(r.Node); m != nil && r.Node != except && areas[m.locality] == areas[n.locality] {
				neighbours++
			}
		}
		if sum *= tierWeight; neighbours >= most {
			sum++
		}
	}
	return sum
}

// fitsAllCaps reports whether some nodes can hold a number of voters within the caps of all tiers at once. Areas are
// nested, so the order in which the nodes are tried does not matter.
func (p *Plan) fitsAllCaps(nodes []*nodeStats, voters int) bool {
	var chosen []shard.Replica
	for _, n := range nodes {
		if n.mayHost() && len(chosen) < voters && p.crowding(n, chosen, 0, voters) == 0 {
			chosen = append(chosen, shard.Replica{Node: n.id})
		}
	}
	return len(chosen) == voters
}
