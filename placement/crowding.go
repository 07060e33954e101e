package placement

import (
	"math"
	"slices"

	"github.com/kiloraft/kiloraft/shard"
)

// A pin may cost diversity, but not survival. The line between the two is a cap for each tier: the most voters that one
// of its areas has when a shard is spread as well as the cluster allows. With three voters in three zones that is one.
// With five it is two, and in five zones one, because the shard then survives the loss of two. A tier has no cap if
// some area needs a majority in any case, as one of two regions does.

const noCap = math.MaxInt

// mayHost reports whether the node is a candidate, or is expected to be one again. So a restart changes no cap.
func (n *nodeStats) mayHost() bool { return n.isCandidate() || n.isAbsent() }

// areaCaps returns the cap of each tier for a number of voters.
func (p *Plan) areaCaps(voters int) []int {
	for len(p.caps) <= voters {
		p.caps = append(p.caps, nil)
	}
	if p.caps[voters] == nil {
		p.caps[voters] = p.capsOn(p.all, voters)
	}
	return p.caps[voters]
}

// capsOn is areaCaps for a cluster that has only some of the nodes.
func (p *Plan) capsOn(nodes []*nodeStats, voters int) []int {
	caps := slices.Repeat([]int{noCap}, len(p.localities.areas))
	nodes = slices.DeleteFunc(slices.Clone(nodes), func(n *nodeStats) bool { return !n.mayHost() })
	for tier, areas := range p.localities.areas {
		for most := minority(voters); most > 0 && placeable(nodes, areas, most) >= voters; most-- {
			caps[tier] = most
		}
	}
	return caps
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

// isCrowded reports whether some area has more of a shard's replicas than its cap.
func (p *Plan) isCrowded(d *shard.Descriptor) bool {
	if !p.hasLocalities() {
		return false
	}
	for i, r := range d.Replicas[min(1, len(d.Replicas)):] {
		if n := p.node(r.Node); n != nil && p.crowding(n, d.Replicas[:i+1], 0, len(d.Replicas)) > 0 {
			return true
		}
	}
	return false
}
