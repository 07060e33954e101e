package placement

import (
	"slices"

	"github.com/kiloraft/kiloraft/shard"
)

// setOracle finds the oracle's node, if leaders may stay there.
func (p *Plan) setOracle(v *View) {
	i := slices.IndexFunc(v.Shards, func(s *Shard) bool { return s.Descriptor.ID == shard.MetaID })
	if !v.NearOracle || i < 0 {
		return
	}
	if n := p.node(v.Shards[i].Leader); n != nil && n.isCandidate() && !n.slow && !n.away {
		p.oracle, p.gather = n, v.Gather
		p.oracleStays = slices.ContainsFunc(v.Shards, func(s *Shard) bool { return p.isBusy(s) || isOnlyShard(s) })
	}
}

func isOnlyShard(s *Shard) bool {
	return s.Descriptor.ID != shard.MetaID && s.Descriptor.Span.Equal(shard.UserSpan())
}

func (p *Plan) isBusy(s *Shard) bool {
	if s.Descriptor.ID == shard.MetaID {
		return false
	}
	if s.Leader == p.oracle.id && p.gather {
		return max(s.RecentWrites, s.Load.Writes) >= busyWritesMin
	}
	return s.RecentWrites >= busyWrites
}

// belongsToOracle reports whether the shard is to be led on the oracle's node.
func (p *Plan) belongsToOracle(s *Shard) bool {
	return p.oracle != nil && (isOnlyShard(s) || (p.gather && p.isBusy(s))) && p.pinnedLeader(s) == nil
}

// staysWithOracle reports whether the shard's leader is exempt from balancing. The meta shard's is while any shard is
// busy: its transfer would stop all writes for a moment, and the gathered leaders would have to follow.
func (p *Plan) staysWithOracle(s *Shard) bool {
	if s.Descriptor.ID == shard.MetaID {
		return p.oracleStays
	}
	return p.belongsToOracle(s) && s.Leader == p.oracle.id
}

// GatheredOn returns the node on which leaders are gathered, or 0. shards are those of the plan's view.
func (p *Plan) GatheredOn(shards []*Shard) shard.NodeID {
	if slices.ContainsFunc(shards, func(s *Shard) bool { return p.belongsToOracle(s) && s.Leader == p.oracle.id }) {
		return p.oracle.id
	}
	return 0
}

// gatherLeaders decides and begins the transfers to the oracle's node. If the only shard has no voter there, the oracle
// comes to its leader. meta is nil unless the meta shard is healthy.
func (p *Plan) gatherLeaders(healthy []*Shard, meta *Shard, decided map[shard.ID]bool) (steps []Step) {
	for _, s := range healthy {
		if p.oracle == nil || p.AtStepLimit() {
			break
		}
		if !p.belongsToOracle(s) || s.Leader == p.oracle.id {
			continue
		}
		st, ok := p.transferTo(s, p.oracle.id)
		if _, member := s.Descriptor.ReplicaOn(p.oracle.id); !member && isOnlyShard(s) && meta != nil {
			st, ok = p.transferTo(meta, s.Leader)
		}
		if ok {
			p.Begin(&st)
			steps = append(steps, st)
			decided[s.Descriptor.ID] = true
		}
	}
	return steps
}

// transferTo decides to transfer leadership to a node, if that may lead and has a voter that has caught up. The syncs of
// neither node may be slow.
func (p *Plan) transferTo(s *Shard, target shard.NodeID) (Step, bool) {
	r, member := s.Descriptor.ReplicaOn(target)
	if !member || r.Role != shard.Voter || !s.caughtUp(r.ID) || !p.node(target).mayLead() {
		return Step{}, false
	}
	if p.node(s.Leader).slowSyncs > 0 || p.node(target).slowSyncs > 0 {
		return Step{}, false
	}
	st := s.step(TransferLeader)
	st.Node, st.Replica = target, r.ID
	return st, true
}
