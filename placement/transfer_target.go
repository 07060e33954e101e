package placement

import (
	"slices"

	"github.com/kiloraft/kiloraft/shard"
)

// drainLeader decides to transfer leadership to a voter that relieves the leader, whose node is draining, leaving or
// slow. While placement is paused, leaders leave only the nodes that an operator has named.
func (p *Plan) drainLeader(s *Shard) (Step, bool) {
	leader := p.node(s.Leader).rank()
	if !leader.Draining && (!leader.Slow || p.paused) {
		return Step{}, false
	}
	// A voter that is about to be removed would give the leadership back. A drain does not wait for another one.
	var excluded []shard.Replica
	if s.Relocation != nil && !leader.Draining {
		if source, ok := s.Descriptor.ReplicaOn(s.Relocation.Source); ok {
			excluded = append(excluded, source)
		}
	}
	if target, _ := p.transferTarget(s, excluded); target == nil || !target.rank().Relieves(leader) {
		return Step{}, false
	}
	return p.transferLeader(s, excluded)
}

// transferLeader decides to transfer leadership to the shard's transfer target.
func (p *Plan) transferLeader(s *Shard, excluded []shard.Replica) (Step, bool) {
	target, replica := p.transferTarget(s, excluded)
	if target == nil {
		return Step{}, false
	}
	st := s.step(TransferLeader)
	st.Node, st.Replica = target.id, replica
	return st, true
}

// transferTarget returns the voter that should lead instead of the leader: of those that have
// caught up and are not excluded, the one on the candidate with the best rank. Those that a pin wants to lead go
// first. target is nil if there is none.
func (p *Plan) transferTarget(s *Shard, excluded []shard.Replica) (target *nodeStats, replica shard.ReplicaID) {
	pin, pinned := p.pinOf(s), false
	for _, r := range s.Descriptor.Replicas {
		n := p.node(r.Node)
		if r.Role != shard.Voter || n == nil || !n.isCandidate() || n.id == s.Leader || !s.caughtUp(r.ID) || slices.Contains(excluded, r) {
			continue
		}
		wanted := pin.mayLeadPin(n) && !n.indexing
		if target == nil || (wanted && !pinned) || (wanted == pinned && n.rank().Better(target.rank())) {
			target, replica, pinned = n, r.ID, wanted
		}
	}
	return target, replica
}
