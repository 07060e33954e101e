package placement

import (
	"slices"

	"github.com/kiloraft/kiloraft/shard"
)

// supplyLearnerNode gives a replica to a node with Node.Learner, if the shard will want its vote. Then the node's
// promotion copies no data, and so takes only a moment.
func (p *Plan) supplyLearnerNode(s *Shard, need *voterNeed) (Step, bool) {
	if need.kept >= need.wanted {
		return Step{}, false
	}
	for i := range p.nodes {
		n := &p.nodes[i]
		if !n.learner || !n.live || n.state != shard.Serving || n.learners >= p.limits.LearnersMax {
			continue
		}
		if _, has := s.Descriptor.ReplicaOn(n.id); !has && !p.isFull(n, s.replicaCost()) && !p.isExcluded(s, n) {
			return p.addLearner(s, n.id), true
		}
	}
	return Step{}, false
}

// isBeingSupplied reports whether a replica is on a node with Node.Learner, and has yet to catch up.
func (p *Plan) isBeingSupplied(s *Shard, r shard.Replica) bool {
	n := p.node(r.Node)
	return n != nil && n.learner && !s.caughtUp(r.ID)
}

// IsSupplied reports whether a shard could give a vote to a node at once, or has its voters without it.
func (l Limits) IsSupplied(s *Shard, node shard.NodeID) bool {
	return voterCount(&s.Descriptor) >= l.withDefaults().ReplicationFactor ||
		slices.ContainsFunc(s.Descriptor.Replicas, func(r shard.Replica) bool { return r.Node == node && s.caughtUp(r.ID) })
}
