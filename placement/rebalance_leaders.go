package placement

import (
	"slices"

	"github.com/kiloraft/kiloraft/shard"
)

// rebalanceLeader decides whether the shard's leader moves to its transfer target. Every such
// transfer makes the load of two nodes more equal, so transfers end. The gain has to exceed a
// tolerance, which is a part of the mean load. With 0 any gain is enough.
func (p *Plan) rebalanceLeader(s *Shard, tolerance float64) (Step, bool) {
	source := p.node(s.Leader)
	if source == nil || p.staysWithOracle(s) || p.pinnedLeader(s) != nil {
		return Step{}, false
	}
	gains := func(r shard.Replica) bool {
		n := p.node(r.Node)
		return n != nil && p.transferExceeds(source, n, s.leaderCost(), tolerance)
	}
	if !slices.ContainsFunc(s.Descriptor.Replicas, gains) {
		return Step{}, false // as for nearly all shards, so the voters are not ranked
	}
	target, _ := p.transferTarget(s, nil)
	if target == nil || !target.mayLead() || p.postponesTransfer(source, target) {
		return Step{}, false
	}
	if !p.transferExceeds(source, target, s.leaderCost(), tolerance) {
		return Step{}, false
	}
	return p.transferLeader(s, nil)
}

// leadersUneven reports whether the nodes with the most and the least load are far enough apart
// for the smallest transfer to be worthwhile.
func (p *Plan) leadersUneven() bool {
	var least, most *nodeStats
	for i := range p.nodes {
		n := &p.nodes[i]
		if !n.mayLead() {
			continue
		}
		if least == nil || n.leaderCost < least.leaderCost {
			least = n
		}
		if most == nil || n.leaderCost > most.leaderCost {
			most = n
		}
	}
	return most != nil && p.isTransferWorthwhile(most, least, leaderBaseCost)
}

// rebalanceLeaders decides and begins transfers that balance the load of leaders. It considers
// each healthy shard once, and always one on the node with the most load.
//
// It begins at the tolerance, and goes on to half of it. Otherwise every small change of the load would call for another
// transfer, and thousands of idle shards would be polled again after each.
func (p *Plan) rebalanceLeaders(healthy []*Shard, decided map[shard.ID]bool) (steps []Step) {
	if len(healthy) == 0 || !p.leadersUneven() {
		return nil
	}
	byLeader := make([][]*Shard, len(p.nodes))
	for _, s := range healthy {
		if i := p.index(s.Leader); i >= 0 && !decided[s.Descriptor.ID] {
			byLeader[i] = append(byLeader[i], s)
		}
	}
	for source := -1; !p.AtStepLimit(); {
		if source < 0 || len(byLeader[source]) == 0 {
			if source = p.mostLoaded(byLeader); source < 0 {
				return steps
			}
		}
		rest := byLeader[source]
		s := rest[len(rest)-1]
		byLeader[source] = rest[:len(rest)-1]
		p.examined++
		if st, ok := p.rebalanceLeader(s, leaderTolerance/2); ok {
			p.Begin(&st)
			steps = append(steps, st)
			decided[s.Descriptor.ID] = true
			source = -1
		}
	}
	return steps
}

// mostLoaded returns the index of the node with the most load that leads a shard in byLeader, or
// -1 if none does. Among equal nodes it takes the one with the smaller ID.
func (p *Plan) mostLoaded(byLeader [][]*Shard) int {
	most := -1
	for i := range p.nodes {
		if len(byLeader[i]) > 0 && (most < 0 || p.nodes[i].leaderCost > p.nodes[most].leaderCost) {
			most = i
		}
	}
	return most
}
