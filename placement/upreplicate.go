package placement

import (
	"slices"

	"github.com/kiloraft/kiloraft/shard"
)

// voterNeed is what has to change about a shard's voters.
type voterNeed struct {
	// missing is the number of voters to add, each on a candidate of its own. It never
	// exceeds the number of such nodes.
	missing int
	// demoted are the voters to remove, because their nodes are dead or being
	// decommissioned. A voter that cannot be replaced stays, unless the shard has more than
	// wanted or may shrink: with fewer voters it would tolerate fewer failures.
	demoted []shard.Replica
	// kept is the number of voters that stay, wanted the replication factor.
	kept, wanted int
	// reduced is set if wanted is below MetaReplicationFactor only because of localities.
	reduced bool
	// repairs is set if a voter that must be replaced is dead or outvoted.
	repairs bool
	// awaited is an absent node without which the shard would survive less after the change; nil: none.
	awaited *nodeStats
}

func (n *voterNeed) none() bool { return n.missing == 0 && len(n.demoted) == 0 }

// staying returns the voters that are not demoted.
func (n *voterNeed) staying(d *shard.Descriptor) []shard.Replica {
	return slices.DeleteFunc(voters(d), func(r shard.Replica) bool { return slices.Contains(n.demoted, r) })
}

// voterNeed compares the shard's voters with its replication factor. A voter on a silent
// node counts until the node is dead.
func (p *Plan) voterNeed(s *Shard) voterNeed {
	d := &s.Descriptor
	var n voterNeed
	var replaced []shard.Replica
	free := p.candidatesFor(s) // without a voter of the shard
	for _, r := range d.Replicas {
		if !isVoter(r) {
			continue
		}
		if p.mayVoteIn(s, r.Node) {
			free--
		}
		if p.mustReplace(r.Node) {
			replaced = append(replaced, r)
			n.repairs = n.repairs || p.node(r.Node).dead
		} else {
			n.kept++
		}
	}
	n.wanted, n.reduced = p.replicationFactor(s, n.kept+free)
	n.missing = max(0, min(n.wanted-n.kept, free))
	if surplus := n.kept + n.missing + len(replaced) - n.wanted; surplus > 0 {
		n.demoted = p.deadFirst(replaced)[:min(surplus, len(replaced))]
	}
	p.addShrinking(replaced, &n)
	p.keepOdd(s, &n)
	p.keepSurvival(s, &n)
	return n
}

// keepOdd keeps the meta shard's number of voters odd. If one of its five voters is lost
// and no other node can replace it, another voter is removed with it. With localities, so is a surplus voter of any
// shard (surplusAtOnce).
func (p *Plan) keepOdd(s *Shard, n *voterNeed) {
	d := &s.Descriptor
	if len(n.demoted) == 0 || n.kept <= n.wanted || (n.kept-n.wanted)%2 == 0 {
		return
	}
	if d.ID != shard.MetaID && (!p.hasLocalities() || !p.hasSurplus(n) || p.paused) {
		return
	}
	var least *shard.Replica
	kept := slices.DeleteFunc(p.keptReplicas(d), func(r shard.Replica) bool { return !isVoter(r) })
	for i := range kept {
		if r := &kept[i]; least == nil || p.lessUseful(s, kept, r, least) {
			least = r
		}
	}
	if d.ID != shard.MetaID && p.isLive(least.Node) && p.whySurplusStays(s, n) != "" {
		return // another voter lags, so the shard may need this one
	}
	n.demoted = append(n.demoted, *least)
	n.kept--
}

// lessUseful reports whether the shard can spare voter r rather than other: r's node is not a
// candidate, or has less attachment to a pin, or adds less diversity, or else r is the newer replica.
func (p *Plan) lessUseful(s *Shard, kept []shard.Replica, r, other *shard.Replica) bool {
	a, b := p.node(r.Node), p.node(other.Node)
	if a == nil || b == nil {
		return a == nil
	}
	if a.isCandidate() != b.isCandidate() {
		return !a.isCandidate()
	}
	if x, y := p.attachment(s, a), p.attachment(s, b); x != y {
		return x < y
	}
	if x, y := p.distanceFrom(a, kept, a.id), p.distanceFrom(b, kept, b.id); x != y {
		return x < y
	}
	return r.ID > other.ID
}

// deadFirst sorts voters that are to be removed: those on dead nodes are of no use any more.
func (p *Plan) deadFirst(replaced []shard.Replica) []shard.Replica {
	var dead, leaving []shard.Replica
	for _, r := range replaced {
		if p.node(r.Node).dead {
			dead = append(dead, r)
		} else {
			leaving = append(leaving, r)
		}
	}
	return append(dead, leaving...)
}

// NeedsVoters reports whether voters are missing or have to be replaced.
func (p *Plan) NeedsVoters(s *Shard) bool {
	n := p.voterNeed(s)
	return !n.none()
}

// WaitsForLearners reports whether the shard has the learners that it needs and only waits for
// them to catch up.
func (p *Plan) WaitsForLearners(s *Shard) bool {
	d := &s.Descriptor
	if s.InFlight != nil || voterCount(d) == len(d.Replicas) || d.IsJoint() {
		return false
	}
	if s.Relocation != nil {
		r, ok := d.ReplicaOn(s.Relocation.Target)
		return ok && r.Role == shard.Learner && p.isLive(r.Node)
	}
	need := p.voterNeed(s)
	return need.missing > 0 && need.awaited == nil && len(p.usableLearners(s, &need)) == need.missing
}

// isVoter reports whether r is a voter, or will be one when a joint configuration has been left.
func isVoter(r shard.Replica) bool { return r.Role == shard.Voter || r.Role == shard.Incoming }

func voterCount(d *shard.Descriptor) (n int) {
	for _, r := range d.Replicas {
		if isVoter(r) {
			n++
		}
	}
	return n
}

// upReplicate decides the next step towards the voters that the shard needs. All missing
// learners are added first and are then promoted together, in one joint change that also demotes
// the voters they replace. So a shard goes from one voter to three at once: with two, a
// single failure would stop it.
func (p *Plan) upReplicate(s *Shard, need *voterNeed) (Step, bool) {
	if st, ok := p.demoteSilent(s, need); ok {
		return st, true
	}
	if need.awaited != nil {
		return Step{}, false
	}
	if learners := p.usableLearners(s, need); len(learners) == need.missing {
		if slices.ContainsFunc(learners, func(r shard.Replica) bool { return !s.caughtUp(r.ID) }) {
			return Step{}, false // no majority could count on a voter that lags or is silent
		}
		if p.awaitingNodes && need.missing < need.wanted-need.kept {
			return Step{}, false // another node may join and make it complete
		}
		return p.changeVoters(s, learners, need.demoted)
	}
	// Limits.LearnersMax applies to the first learner only. If it applied to the second as well,
	// shards that wait for their second learner could fill each other's nodes forever.
	target := p.allocateTarget(s, need, len(p.candidateLearners(s)) == 0)
	if target == nil {
		return Step{}, false
	}
	return p.addLearner(s, target.id), true
}

func (p *Plan) addLearner(s *Shard, target shard.NodeID) Step {
	st := s.step(AddLearner)
	st.Node, st.Replica = target, s.Descriptor.NextReplica
	return st
}

// changeVoters decides a joint change. A leader that would be demoted hands over first, so the
// shard never waits for an election. If only learners could take over, they are promoted now and
// the leader is demoted later. The only voter of a shard is demoted all the same: it hands over
// within the joint configuration, by itself.
func (p *Plan) changeVoters(s *Shard, promoted, demoted []shard.Replica) (Step, bool) {
	d := &s.Descriptor
	if i := slices.IndexFunc(demoted, func(r shard.Replica) bool { return r.Node == s.Leader }); i >= 0 && voterCount(d) > 1 {
		if p.hasTransferTarget(s, demoted) {
			return p.transferLeader(s, demoted)
		}
		demoted = slices.Delete(slices.Clone(demoted), i, i+1)
		if len(promoted) == 0 {
			return Step{}, false
		}
		if p.hasLocalities() && len(promoted) > 1 { // the leader's replacement waits, or their zone would have both
			promoted = p.withoutNearest(promoted, p.node(s.Leader))
		}
	}
	if _, blocked := p.blockedBySilentVoter(s, len(promoted), demoted); blocked {
		return Step{}, false
	}
	st := s.step(JointChange)
	st.Promoted, st.Demoted = promoted, demoted
	return st, true
}

// blockedBySilentVoter reports whether a joint change has to wait for a silent voter that
// stays, and returns that voter; one whose node must be replaced is named first.
//
// Say that voters 1, 2 and 3 exist, 3 is silent, and 4 replaces 2. The joint configuration needs a
// majority of {1, 2, 3} and one of {1, 3, 4}. If 4 is lost in that moment, only 1 is left of {1,
// 3, 4}: the joint configuration can never be left, although {1, 2, 3} still has a majority. So no
// replica is promoted that the new majority would need. If all voters that stay respond, waiting
// would improve nothing. A change that only demotes waits until a majority of those that stay responds.
func (p *Plan) blockedBySilentVoter(s *Shard, promoted int, demoted []shard.Replica) (silent shard.Replica, blocked bool) {
	stay, respond := 0, 0
	for _, r := range s.Descriptor.Replicas {
		switch {
		case !isVoter(r) || slices.Contains(demoted, r):
			continue
		case p.responds(s, r):
			respond++
		case silent.ID == 0 || p.mustReplace(r.Node):
			silent = r
		}
		stay++
	}
	majority := (stay+promoted)/2 + 1
	return silent, respond < stay && respond+max(promoted-1, 0) < majority
}

// responds reports whether both the shard's leader and placement hear from a member.
func (p *Plan) responds(s *Shard, r shard.Replica) bool {
	if !p.isLive(r.Node) {
		return false
	}
	m := s.progress(r.ID)
	return r.Node == s.Leader || m != nil && m.Active
}

// hasTransferTarget reports whether some voter that is not in excluded may lead instead of the
// leader, now or once it has caught up.
func (p *Plan) hasTransferTarget(s *Shard, excluded []shard.Replica) bool {
	return slices.ContainsFunc(s.Descriptor.Replicas, func(r shard.Replica) bool {
		return r.Role == shard.Voter && r.Node != s.Leader && p.isCandidate(r.Node) && !slices.Contains(excluded, r)
	})
}

// removeSpareLearner removes a learner that is not needed: at once if its node is dead or being
// decommissioned, else only if Shard.SpareLearners allows it.
func (p *Plan) removeSpareLearner(s *Shard, need *voterNeed) (Step, bool) {
	d := &s.Descriptor
	for _, r := range d.Replicas {
		if r.Role != shard.Learner {
			continue
		}
		if p.mustReplace(r.Node) || s.SpareLearners && !p.paused && need.kept >= need.wanted {
			return p.removeLearner(s, r), true
		}
	}
	return Step{}, false
}

func (p *Plan) removeLearner(s *Shard, r shard.Replica) Step {
	st := s.step(RemoveLearner)
	st.Node, st.Replica = r.Node, r.ID
	return st
}

// keptReplicas returns the members whose nodes keep them.
func (p *Plan) keptReplicas(d *shard.Descriptor) (kept []shard.Replica) {
	for _, r := range d.Replicas {
		if !p.mustReplace(r.Node) {
			kept = append(kept, r)
		}
	}
	return kept
}
