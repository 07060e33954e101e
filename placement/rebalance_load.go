package placement

import (
	"cmp"
	"slices"

	"github.com/kiloraft/kiloraft/shard"
)

// rebalanceLoad decides and begins moves for hot shards whose load no transfer of leadership can
// balance, because all their nodes are busy. Such a shard gets a voter on a node with little
// load, and leadership follows. A move that rebalanceReplicas would take back does not begin.
func (p *Plan) rebalanceLoad(healthy []*Shard, decided map[shard.ID]bool) (steps []Step) {
	if !p.leadersUneven() {
		return nil
	}
	for _, s := range p.hotShards(healthy, decided) {
		if p.AtStepLimit() {
			break
		}
		p.examined++
		if source, target := p.loadMove(s); target != nil && p.isMovable(s) {
			steps = append(steps, p.beginMove(s, Relocation{Source: source.id, Target: target.id, Leader: target.id, Reason: "to balance the load of leaders"}))
			decided[s.Descriptor.ID] = true
		}
	}
	return steps
}

// hotShardsMax bounds the shards that rebalanceLoad examines in one decision. No decision can
// begin more moves.
const hotShardsMax = 1 << 10

// hotShards returns, the hottest first, the shards whose leader would be worth a transfer to the
// node with the least load, if they had a voter there.
func (p *Plan) hotShards(healthy []*Shard, decided map[shard.ID]bool) []*Shard {
	var idlest *nodeStats
	for i := range p.nodes {
		n := &p.nodes[i]
		if n.mayLead() && n.moves < p.limits.MovesMax && (idlest == nil || n.leaderCost < idlest.leaderCost) {
			idlest = n
		}
	}
	if idlest == nil {
		return nil
	}
	var hot []*Shard
	for _, s := range healthy {
		if p.staysWithOracle(s) || s.leaderCost() < 2*leaderBaseCost || p.pinnedLeader(s) != nil {
			continue
		}
		leader := p.node(s.Leader)
		if leader != nil && leader.isCandidate() && p.isTransferWorthwhile(leader, idlest, s.leaderCost()) && !decided[s.Descriptor.ID] {
			hot = append(hot, s)
		}
	}
	slices.SortFunc(hot, func(a, b *Shard) int {
		return cmp.Or(cmp.Compare(b.leaderCost(), a.leaderCost()), cmp.Compare(a.Descriptor.ID, b.Descriptor.ID))
	})
	return hot[:min(len(hot), hotShardsMax)]
}

// loadMove returns the move of a follower to the node with the least load that is worth a
// transfer of leadership. target is nil if there is none.
func (p *Plan) loadMove(s *Shard) (source, target *nodeStats) {
	d := &s.Descriptor
	leader := p.node(s.Leader)
	for _, to := range p.moveTargets(s) {
		if !to.mayLead() || !p.acceptsMove(to, d) || !p.isTransferWorthwhile(leader, to, s.leaderCost()) || target != nil && to.leaderCost >= target.leaderCost {
			continue
		}
		if p.postponesTransfer(leader, to) {
			continue
		}
		for _, r := range d.Replicas {
			from := p.node(r.Node)
			if from == nil || from == leader || from.moves >= p.limits.MovesMax || !p.spaceAllowsMove(from, to, s.replicaCost()) ||
				!p.keepsSpread(s, from, to) || p.wouldMoveBack(from, to, s.replicaCost()) {
				continue
			}
			if target != to || from.score() > source.score() {
				source, target = from, to
			}
		}
	}
	return source, target
}

// wouldMoveBack reports whether rebalanceReplicas would move a replica back after a move.
func (p *Plan) wouldMoveBack(source, target *nodeStats, replicaCost int64) bool {
	after, before := *target, *source
	after.replicaCost += replicaCost
	before.replicaCost -= replicaCost
	return p.isMoveWorthwhile(&after, &before, replicaBaseCost)
}
