package placement

import (
	"slices"

	"github.com/kiloraft/kiloraft/shard"
)

// outvoted returns a member whose data a majority of digests contradicts: a learner, if there is one.
func (s *Shard) outvoted() (member shard.Replica, ok bool) {
	for _, r := range s.Descriptor.Replicas {
		if m := s.progress(r.ID); m != nil && m.Outvoted && (!ok || r.Role == shard.Learner) {
			member, ok = r, true
		}
	}
	return member, ok
}

func (s *Shard) hasQuarantine() bool {
	return slices.ContainsFunc(s.Progress, func(m Progress) bool { return m.Quarantined })
}

// toRebuild returns the outvoted member that is replaced now. Missing voters go first, so a shard gives up one vote at
// a time. Nothing is erased unless a majority of the voters is trusted and up to date.
func (p *Plan) toRebuild(s *Shard, need *voterNeed) (shard.Replica, bool) {
	member, ok := s.outvoted()
	if !ok || p.paused || (isVoter(member) && !need.none()) {
		return member, false
	}
	all, sound := voters(&s.Descriptor), 0
	for _, r := range all {
		if p.isLive(r.Node) && s.caughtUp(r.ID) {
			sound++
		}
	}
	return member, 2*sound > len(all)
}

// rebuild decides the next step that replaces an outvoted member. If another node can take a replica, the member votes
// until that has caught up. Otherwise it is removed first, and up-replication gives its node a new one.
func (p *Plan) rebuild(s *Shard, member shard.Replica) (Step, bool) {
	if member.Role == shard.Learner {
		return p.removeLearner(s, member), true
	}
	replacement := voterNeed{missing: 1, demoted: []shard.Replica{member}, repairs: true}
	if len(p.usableLearners(s, &replacement)) > 0 || p.allocateTarget(s, &replacement, false) != nil {
		return p.upReplicate(s, &replacement)
	}
	if !p.mayVoteIn(s, member.Node) || p.isFull(p.node(member.Node), 0) {
		return Step{}, false // the vote would not come back
	}
	return p.changeVoters(s, nil, replacement.demoted)
}
