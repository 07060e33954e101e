package placement

import (
	"slices"

	"github.com/kiloraft/kiloraft/shard"
)

// setHome marks the nodes outside the home as away. A home in which no node may lead counts as none.
func (p *Plan) setHome(home []shard.NodeID) {
	leads := func(n nodeStats) bool { return n.isCandidate() && !n.slow && slices.Contains(home, n.id) }
	if !slices.ContainsFunc(p.nodes, leads) {
		return
	}
	for i := range p.nodes {
		n := &p.nodes[i]
		n.away = !slices.Contains(home, n.id)
		p.hasHome = p.hasHome || (n.away && n.state != shard.Removed)
	}
}

// HasHome reports whether the plan keeps leaders away from some nodes.
func (p *Plan) HasHome() bool { return p.hasHome }

// leadersHome decides and begins the transfers of leaders that are away, and have a voter at home that can take over.
func (p *Plan) leadersHome(healthy []*Shard, decided map[shard.ID]bool) (steps []Step) {
	for _, s := range healthy {
		if !p.hasHome || p.AtStepLimit() {
			break
		}
		if st, ok := p.leaderHome(s); ok && !decided[s.Descriptor.ID] {
			p.Begin(&st)
			steps = append(steps, st)
			decided[s.Descriptor.ID] = true
		}
	}
	return steps
}

func (p *Plan) leaderHome(s *Shard) (Step, bool) {
	source := p.node(s.Leader)
	if !source.away {
		return Step{}, false
	}
	if target, _ := p.transferTarget(s, nil); target == nil || !target.mayLead() || p.postponesTransfer(source, target) {
		return Step{}, false
	}
	return p.transferLeader(s, nil)
}

// replicasHome decides and begins moves for the shards that have no replica at home.
func (p *Plan) replicasHome(healthy []*Shard, decided map[shard.ID]bool) (steps []Step) {
	for _, s := range healthy {
		if !p.hasHome || p.AtStepLimit() {
			break
		}
		if decided[s.Descriptor.ID] || p.atHome(s.Descriptor.Replicas) > 0 || !p.isMovable(s) {
			continue
		}
		if source, target := p.homeMove(s); target != nil {
			r := Relocation{Source: source.id, Target: target.id, Reason: "to have a voter at home"}
			steps = append(steps, p.beginMove(s, r))
			decided[s.Descriptor.ID] = true
		}
	}
	return steps
}

// homeMove returns the move of a replica from the node with the highest score to the node at home with the lowest.
// target is nil if there is none.
func (p *Plan) homeMove(s *Shard) (source, target *nodeStats) {
	d := &s.Descriptor
	for _, n := range p.moveTargets(s) {
		if !n.mayLead() || !p.acceptsMove(n, d) || (target != nil && n.score() >= target.score()) {
			continue
		}
		for _, r := range d.Replicas {
			m := p.node(r.Node)
			if m.moves >= p.limits.MovesMax || !p.spaceAllowsMove(m, n, s.replicaCost()) || !p.keepsSpread(s, m, n) {
				continue
			}
			if target != n || p.isBetterSource(s, m, source) {
				source, target = m, n
			}
		}
	}
	return source, target
}

// atHome returns the number of replicas on nodes that are not away.
func (p *Plan) atHome(replicas []shard.Replica) (count int) {
	for _, r := range replicas {
		if n := p.node(r.Node); n != nil && !n.away {
			count++
		}
	}
	return count
}

// takesLastFromHome reports whether a move would leave a shard without a replica at home.
func (p *Plan) takesLastFromHome(d *shard.Descriptor, source, target *nodeStats) bool {
	return !source.away && target.away && p.atHome(d.Replicas) == 1
}

// keepsSpread reports whether a move keeps a shard's diversity, its pin, and a replica at home.
func (p *Plan) keepsSpread(s *Shard, source, target *nodeStats) bool {
	return p.moveGain(s, source, target) >= 0 && !p.takesLastFromHome(&s.Descriptor, source, target)
}
