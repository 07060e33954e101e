package placement

import (
	"fmt"

	"github.com/kiloraft/kiloraft/internal/words"
	"github.com/kiloraft/kiloraft/shard"
)

// RelocationState is the state of a shard's relocation.
type RelocationState int

const (
	// RelocationRunning: a step or a wait is left.
	RelocationRunning RelocationState = iota
	// RelocationDone: the shard is as the relocation asked for.
	RelocationDone
	// RelocationImpossible: it can no longer be completed. Placement cleans up what is half done.
	RelocationImpossible
)

// CheckRelocation returns the state of the shard's relocation and, if it is impossible, why. Past
// its joint change a relocation always continues to its end. It is impossible if it would leave
// the shard with fewer voters than placement wants, or if it has to wait for a dead voter: that
// voter could not be replaced meanwhile, because a relocation excludes other changes.
func (p *Plan) CheckRelocation(s *Shard) (RelocationState, string) {
	d, r := &s.Descriptor, s.Relocation
	source, hasSource := d.ReplicaOn(r.Source)
	target, hasTarget := d.ReplicaOn(r.Target)
	arrived := r.Target == 0 || hasTarget && target.Role == shard.Voter
	switch {
	case r.Source == r.Target && r.Leader == 0:
		return RelocationImpossible, fmt.Sprintf("source and target are both node %d", r.Target)
	case d.IsJoint():
		return RelocationRunning, ""
	case arrived && !hasSource && r.Leader != 0 && r.Leader != s.Leader:
		return p.checkLeaderChange(s)
	case arrived && !hasSource:
		return RelocationDone, ""
	case arrived && source.Role == shard.Learner:
		return RelocationRunning, ""
	case arrived && voterCount(d) == 1:
		return RelocationImpossible, fmt.Sprintf("the replica on node %d is the only voter", r.Source)
	case arrived && voterCount(d)-1 < p.VotersWanted(s, p.candidates) && (r.Target != 0 || !p.paused):
		return RelocationImpossible, fmt.Sprintf("without the replica on node %d only %s would be left", r.Source, words.PlainPlural(voterCount(d)-1, "voter"))
	case arrived:
		return RelocationRunning, ""
	case r.Source != 0 && !hasSource:
		return RelocationImpossible, fmt.Sprintf("node %d has no replica of the shard any more", r.Source)
	case r.Source != 0 && r.Target != 0 && source.Role == shard.Learner:
		// Moving it would add a voter and replace none.
		return RelocationImpossible, fmt.Sprintf("the replica on node %d is a learner, and only voters can be moved", r.Source)
	}
	if why := p.refusal(r.Target); why != "" {
		return RelocationImpossible, why
	}
	if why := p.whyExcluded(s, p.node(r.Target)); why != "" {
		return RelocationImpossible, why
	}
	if n := p.node(r.Target); !hasTarget && p.isFull(n, s.replicaCost()) {
		return RelocationImpossible, fmt.Sprintf("node %d has only %s", r.Target, FreeSpaceText(n.capacity, n.available))
	}
	if silent, waits := p.relocationWaits(s); waits && p.node(silent.Node) != nil && p.node(silent.Node).dead {
		return RelocationImpossible, fmt.Sprintf("node %d is dead, and its voter has to be replaced first", silent.Node)
	}
	return RelocationRunning, ""
}

// checkLeaderChange is CheckRelocation when only the transfer of leadership is left.
func (p *Plan) checkLeaderChange(s *Shard) (RelocationState, string) {
	leader := s.Relocation.Leader
	switch r, member := s.Descriptor.ReplicaOn(leader); {
	case !member || r.Role != shard.Voter:
		return RelocationImpossible, fmt.Sprintf("node %d has no voter of the shard and cannot lead it", leader)
	case p.refusal(leader) != "":
		return RelocationImpossible, p.refusal(leader)
	case s.progress(r.ID) != nil && s.progress(r.ID).Quarantined:
		return RelocationImpossible, fmt.Sprintf("the replica on node %d differs from others; see `kiloraft doctor`", leader)
	case p.node(leader).slow:
		return RelocationImpossible, fmt.Sprintf("node %d is slow, so leaders are being moved off it", leader)
	}
	return RelocationRunning, ""
}

// relocationWaits is blockedBySilentVoter for the joint change of the shard's relocation.
func (p *Plan) relocationWaits(s *Shard) (silent shard.Replica, waits bool) {
	var demoted []shard.Replica
	if source, ok := s.Descriptor.ReplicaOn(s.Relocation.Source); ok && source.Role == shard.Voter {
		demoted = append(demoted, source)
	}
	return p.blockedBySilentVoter(s, 1, demoted)
}

// refusal returns why a node takes no replicas, or "" if it does now or may soon.
func (p *Plan) refusal(id shard.NodeID) string {
	n := p.node(id)
	switch {
	case n == nil:
		return fmt.Sprintf("node %d is not known", id)
	case n.state != shard.Serving:
		return fmt.Sprintf("node %d is %v and takes no replicas", id, n.state)
	case n.dead:
		return fmt.Sprintf("node %d is dead", id)
	case n.learner:
		return fmt.Sprintf("node %d is a learner, and gets no votes", id)
	}
	return ""
}

// relocate decides the next step of the shard's relocation. The new replica is added before
// the old one is removed, and leadership leaves before its voter is demoted.
func (p *Plan) relocate(s *Shard) (Step, bool) {
	if state, _ := p.CheckRelocation(s); state != RelocationRunning {
		return Step{}, false
	}
	d, r := &s.Descriptor, s.Relocation
	source, hasSource := d.ReplicaOn(r.Source)
	target, hasTarget := d.ReplicaOn(r.Target)
	var promoted, demoted []shard.Replica
	if r.Target != 0 {
		switch {
		case !hasTarget && (!p.isLive(r.Target) || p.IsQueued(s)):
			return Step{}, false
		case !hasTarget:
			st := p.addLearner(s, r.Target)
			st.countedByRelocation = true
			return st, true
		case target.Role == shard.Learner:
			if !s.caughtUp(target.ID) {
				return Step{}, false
			}
			promoted = append(promoted, target)
		}
	}
	if hasSource && source.Role == shard.Learner && promoted == nil {
		st := p.removeLearner(s, source)
		st.countedByRelocation = true
		return st, true
	}
	if hasSource && source.Role == shard.Voter {
		demoted = append(demoted, source)
	}
	if promoted == nil && demoted == nil {
		return p.relocateLeader(s)
	}
	return p.changeVoters(s, promoted, demoted)
}

// IsQueued reports whether the shard's relocation waits to add its replica, because
// Limits.MovesMax learners are already on their way to the target. If all were added at once, the
// last one would wait for its snapshot for so long that its relocation would count as stuck.
func (p *Plan) IsQueued(s *Shard) bool {
	if s.Relocation == nil {
		return false
	}
	target := p.node(s.Relocation.Target)
	_, hasTarget := s.Descriptor.ReplicaOn(s.Relocation.Target)
	return target != nil && !hasTarget && target.learners >= p.limits.MovesMax
}

// relocateLeader decides to transfer leadership to the node that the relocation names.
func (p *Plan) relocateLeader(s *Shard) (Step, bool) {
	r, member := s.Descriptor.ReplicaOn(s.Relocation.Leader)
	if !member || !p.isCandidate(r.Node) || !s.caughtUp(r.ID) {
		return Step{}, false
	}
	st := s.step(TransferLeader)
	st.Node, st.Replica, st.countedByRelocation = r.Node, r.ID, true
	return st, true
}
