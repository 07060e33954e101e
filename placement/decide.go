package placement

import "github.com/kiloraft/kiloraft/shard"

// Decide decides and begins the steps for shards that the plan has counted. deferred are the
// shards whose steps exceed Limits.StepsMax, in the order in which the caller should ask for
// them with Next when other steps have ended.
func (p *Plan) Decide(shards []*Shard) (steps []Step, deferred []*Shard) {
	var byKind [Merge + 1][]*Shard
	room := func() []*Shard { return make([]*Shard, 0, len(shards)) }
	healthy := healthyShards{leadable: room(), movable: room(), unevenLeaders: room(), unevenReplicas: room()}
	var meta *Shard
	busy, mayRebalance := false, true
	for _, s := range shards {
		need := p.voterNeed(s)
		st, ok := p.next(s, &need)
		needs := s.Relocation != nil || s.Pair != nil || s.Descriptor.Merge.Phase != shard.NoMerge || !need.none()
		busy = busy || needs
		mayRebalance = mayRebalance && !p.blocksRebalancing(s, &need)
		switch {
		case ok:
			byKind[st.Kind] = append(byKind[st.Kind], s)
		case needs || s.hasQuarantine() || !p.eligible(s):
		case s.Descriptor.ID == shard.MetaID && p.newMetaLeader:
		case s.Descriptor.ID == shard.MetaID:
			meta = s
		default:
			healthy.add(p, s)
		}
	}
	for _, sameKind := range byKind {
		for _, s := range sameKind {
			if p.AtStepLimit() {
				deferred = append(deferred, s)
				continue
			}
			// The steps begun since may have changed which one is best, or left none.
			if st, ok := p.Next(s); ok {
				p.Begin(&st)
				steps = append(steps, st)
			}
		}
	}
	if !p.paused && !p.waveUnderWay(shards) {
		steps = append(steps, p.rebalanceAll(&healthy, meta, busy, mayRebalance)...)
		steps = append(steps, p.initialSplits(shards, steps)...)
	}
	return steps, deferred
}

// healthyShards need no step of their own. Pins leave a cluster unbalanced for good, so the shards that they hold are
// set aside once, and not examined by every rule of every decision.
type healthyShards struct {
	leadable []*Shard // no pin names their leader
	movable  []*Shard // their replicas have somewhere to go
	// Of those, the ones whose leader or replicas may have a node with less to do.
	unevenLeaders, unevenReplicas []*Shard
	offPin                        []*Shard // their leader or a replica would fit better elsewhere
}

func (h *healthyShards) add(p *Plan, s *Shard) {
	pin := p.pinOf(s)
	var leader *nodeStats
	var held, fixed bool
	if pin != nil {
		leader, held = p.pinnedLeader(s), p.heldReplicas(s) == len(s.Descriptor.Replicas)
		fixed = held && len(pin.nodes) == len(s.Descriptor.Replicas)
	}
	if leader == nil {
		if h.leadable = append(h.leadable, s); !held || pin.unevenLeaders {
			h.unevenLeaders = append(h.unevenLeaders, s)
		}
	}
	if !fixed {
		if h.movable = append(h.movable, s); !held || pin.unevenReplicas {
			h.unevenReplicas = append(h.unevenReplicas, s)
		}
	}
	mayTransfer := leader != nil && (leader.id != s.Leader || (pin.leaders > 1 && pin.unevenLeaders))
	if mayTransfer || (pin != nil && !fixed && p.bestGain(s) > 0) {
		h.offPin = append(h.offPin, s)
	}
}

// rebalanceAll decides and begins steps for healthy shards. Replicas move only while all shards
// are healthy: missing replicas go first, and are put where they are best. meta is the meta shard
// if it is healthy, or nil.
func (p *Plan) rebalanceAll(healthy *healthyShards, meta *Shard, busy, mayRebalance bool) (steps []Step) {
	decided := map[shard.ID]bool{} // shards that have got a step here
	all := healthy.movable
	if meta != nil {
		// The meta shard's leader goes home first. Placement goes with it, and does the rest from there.
		if steps = p.leadersHome([]*Shard{meta}, decided); steps != nil {
			return steps
		}
		all = append(all, meta)
	}
	steps = p.leadersToPins(healthy.offPin, decided)
	steps = append(steps, p.gatherLeaders(healthy.leadable, meta, decided)...)
	steps = append(steps, p.leadersHome(healthy.leadable, decided)...)
	if mayRebalance {
		steps = append(steps, p.followPins(healthy.offPin, decided)...)
	}
	moveReplicas := p.rebalance && mayRebalance
	if moveReplicas {
		steps = append(steps, p.improveDiversity(all, decided)...)
		steps = append(steps, p.replicasHome(all, decided)...)
		steps = append(steps, p.rebalanceReplicas(healthy.unevenReplicas, decided)...)
	}
	steps = append(steps, p.rebalanceLeaders(healthy.unevenLeaders, decided)...)
	if moveReplicas {
		steps = append(steps, p.rebalanceLoad(healthy.movable, decided)...)
	}
	// Placement runs on the meta shard's leader, and a transfer interrupts it. So that leader
	// moves only when nothing else is to be done and moving others has not balanced the load.
	if meta != nil && p.stepsInFlight == 0 && !busy {
		if st, ok := p.rebalanceLeader(meta, leaderTolerance); ok {
			p.Begin(&st)
			steps = append(steps, st)
		}
	}
	return steps
}

// Next returns the step that the shard needs now, whatever the limit on steps. The caller
// passes it to Begin if it carries it out.
func (p *Plan) Next(s *Shard) (Step, bool) {
	need := p.voterNeed(s)
	return p.next(s, &need)
}

func (p *Plan) next(s *Shard, need *voterNeed) (Step, bool) {
	if !p.eligible(s) {
		return Step{}, false
	}
	d := &s.Descriptor
	if d.IsJoint() {
		// Only a leader that stays a voter may propose to leave: any other would go on
		// leading without a vote. An outgoing leader first hands over, by itself.
		if r, ok := d.ReplicaOn(s.Leader); !ok || r.Role == shard.Outgoing {
			return Step{}, false
		}
		return s.step(LeaveJoint), true
	}
	if st, ok := p.drainLeader(s); ok {
		return st, true
	}
	if d.Merge.Phase == shard.MergeOpen || d.IsFrozen() {
		return Step{}, false // it refuses every change until the merge is committed or aborted
	}
	if s.Relocation != nil {
		return p.relocate(s)
	}
	if st, ok := p.removeExcludedLearner(s); ok {
		return st, true
	}
	if s.Pair == nil && p.isStuck(s) {
		if st, ok := p.split(s); ok {
			return st, true
		}
	}
	if member, ok := p.toRebuild(s, need); ok {
		return p.rebuild(s, member)
	}
	if !need.none() && (!p.paused || p.hasLeavingNode(d)) {
		if st, ok := p.upReplicate(s, need); ok {
			return st, true
		}
	}
	if st, ok := p.removeSpareLearner(s, need); ok {
		return st, true
	}
	if s.Pair != nil {
		return p.merge(s)
	}
	if need.none() {
		if st, ok := p.supplyLearnerNode(s, need); ok {
			return st, true
		}
		if st, ok := p.removeSurplusVoter(s, need); ok {
			return st, true
		}
		if st, ok := p.split(s); ok {
			return st, true
		}
	}
	if s.UpReplicated && !p.paused && d.ID != shard.MetaID {
		return p.rebalanceLeader(s, 0)
	}
	return Step{}, false
}

// hasLeavingNode reports whether a member's node is being decommissioned. An operator asked for
// that, so it continues while placement is paused.
func (p *Plan) hasLeavingNode(d *shard.Descriptor) bool {
	for _, r := range d.Replicas {
		if n := p.node(r.Node); n != nil && n.state == shard.Decommissioning {
			return true
		}
	}
	return false
}

// BlocksRebalancing reports whether the shard needs something that goes before rebalancing.
func (p *Plan) BlocksRebalancing(s *Shard) bool {
	need := p.voterNeed(s)
	return p.blocksRebalancing(s, &need)
}

// blocksRebalancing makes exceptions. Waiting does not help a shard without a leader, or one that awaits a node,
// however long that lasts. And a shard that no disk has space for is helped by rebalancing.
func (p *Plan) blocksRebalancing(s *Shard, need *voterNeed) bool {
	requested := s.Relocation != nil && !s.Relocation.Automatic
	return p.isLive(s.Leader) && (requested || (!need.none() && need.awaited == nil && !p.lacksDiskSpace(s, need)))
}

// lacksDiskSpace reports whether the shard needs more voters than there are nodes with space.
func (p *Plan) lacksDiskSpace(s *Shard, need *voterNeed) bool {
	return need.missing > len(p.usableLearners(s, need)) && p.allocateTarget(s, need, false) == nil
}

func (p *Plan) eligible(s *Shard) bool {
	return s.InFlight == nil && !s.InBackoff && p.isLive(s.Leader)
}
