package placement

import (
	"math"
	"slices"

	"github.com/kiloraft/kiloraft/shard"
)

// New voters are chosen one after the other, each as far as possible from those that stay and those chosen before. For
// a pinned shard, read "fits better" for "is farther" (pin.go).
//
// A stopgap is a replica that is nearer to the others than it should be. Rebalancing copies it a second time, and until
// then the shard may depend on one zone. So only a repair takes one because the better nodes are busy: a voter too few
// is the greater risk. And since a lost zone would leave a third of all data to the other two, stopgaps for silent
// voters end before they put a disk under pressure.

// usableLearners returns the learners that are to become voters, at most need.missing. Among equally distant ones it
// prefers those that have caught up. A learner that another change has left behind may be in the wrong locality.
func (p *Plan) usableLearners(s *Shard, need *voterNeed) (usable []shard.Replica) {
	learners := p.candidateLearners(s)
	for len(learners) > 0 && len(usable) < need.missing {
		chosen := append(need.staying(&s.Descriptor), usable...)
		best, bestDistance := 0, math.MinInt
		for i, r := range learners {
			distance := p.fit(s, p.node(r.Node), chosen)
			readier := s.caughtUp(r.ID) && !s.caughtUp(learners[best].ID)
			if distance > bestDistance || (distance == bestDistance && readier) {
				best, bestDistance = i, distance
			}
		}
		if !need.repairs && p.hasFartherTarget(s, chosen, bestDistance) {
			break
		}
		usable = append(usable, learners[best])
		learners = slices.Delete(learners, best, best+1)
	}
	return usable
}

// candidateLearners returns the learners whose nodes may be given votes.
func (p *Plan) candidateLearners(s *Shard) (learners []shard.Replica) {
	for _, r := range s.Descriptor.Replicas {
		if r.Role == shard.Learner && p.mayVoteIn(s, r.Node) {
			learners = append(learners, r)
		}
	}
	return learners
}

// mayTake reports whether a node may get a new replica of the shard, now or when it is less busy.
func (p *Plan) mayTake(n *nodeStats, s *Shard) bool {
	if p.isExcluded(s, n) {
		return false
	}
	_, member := s.Descriptor.ReplicaOn(n.id)
	return !member && n.isCandidate() && !p.isFull(n, s.replicaCost())
}

// hasFartherTarget reports whether a node that may take a replica has more than a distance from others.
func (p *Plan) hasFartherTarget(s *Shard, others []shard.Replica, distance int) bool {
	if !p.hasLocalities() && p.pinOf(s) == nil {
		return false
	}
	for i := range p.nodes {
		if n := &p.nodes[i]; p.fit(s, n, others) > distance && p.mayTake(n, s) {
			return true
		}
	}
	return false
}

// allocateTarget returns the candidate that gets the shard's next replica, or nil if there is
// none. limitLearners excludes nodes that have Limits.LearnersMax learners.
func (p *Plan) allocateTarget(s *Shard, need *voterNeed, limitLearners bool) *nodeStats {
	d := &s.Descriptor
	var chosen []shard.Replica
	if p.hasLocalities() {
		chosen = append(need.staying(d), p.usableLearners(s, need)...)
	}
	needsHome := p.hasHome && p.atHome(p.keptReplicas(d)) == 0
	lost := p.lostDistance(d, need, chosen)
	var best *nodeStats
	var bestRank int
	for i := range p.nodes {
		n := &p.nodes[i]
		if (limitLearners && n.learners >= p.limits.LearnersMax) || !p.mayTake(n, s) {
			continue
		}
		if lost > 0 && p.distanceFrom(n, chosen, 0) < lost && !p.fitsStopgap(n, s.replicaCost()) {
			continue
		}
		rank := 2 * p.fit(s, n, chosen)
		if needsHome && !n.away {
			rank++ // decides among nodes that are equally far
		}
		if best == nil || p.isBetterTarget(n, best, rank-bestRank) {
			best, bestRank = n, rank
		}
	}
	takesStopgap := need.repairs && p.rebalance // without rebalancing it would stay
	if best != nil && limitLearners && !takesStopgap && p.hasFartherTarget(s, chosen, p.fit(s, best, chosen)) {
		return nil
	}
	return best
}

// lostDistance returns the greatest distance from others of a silent voter that is replaced. It is 0 for the meta
// shard, which fills no disk, and which all other shards need.
func (p *Plan) lostDistance(d *shard.Descriptor, need *voterNeed, others []shard.Replica) (distance int) {
	for _, r := range need.demoted {
		if n := p.node(r.Node); n != nil && !n.live && d.ID != shard.MetaID {
			distance = max(distance, p.distanceFrom(n, others, 0))
		}
	}
	return distance
}

// isBetterTarget reports whether node a should get a replica rather than b. What decides is
// diversity, then whether disks are low on space, then the score. moreDistance is by how much
// a is farther from the other replicas than b.
func (p *Plan) isBetterTarget(a, b *nodeStats, moreDistance int) bool {
	if moreDistance != 0 {
		return moreDistance > 0
	}
	if low := p.isLowOnSpace(a); low != p.isLowOnSpace(b) {
		return !low
	}
	return a.score() < b.score()
}
