package placement

import (
	"fmt"
	"math"
	"slices"

	"github.com/kiloraft/kiloraft/shard"
)

// A shard survives a tier, like the zones, if it keeps a majority without any one locality of that tier. It then
// survives all narrower tiers, too. For a given number of voters, the most diverse layout survives the widest tier that
// any layout does (diversity.go). This file has the cases that diversity alone does not decide: the number of voters
// changes, or the node that a layout needs is absent for a while.

// noTier is what survivedTier returns if each tier has a locality that the majority needs.
const noTier = math.MaxInt

// survivedTier returns the widest tier that a number of voters survive if they are spread over hosts as well as
// possible. The widest is 0, so less is better.
func (p *Plan) survivedTier(hosts []*nodeStats, voters int) int {
	for tier, areas := range p.localities.areas {
		if placeable(hosts, areas, minority(voters)) >= voters {
			return tier
		}
	}
	return noTier
}

// placeable returns how many voters hosts can have, with at most a number in each area of a tier.
func placeable(hosts []*nodeStats, areas []int, most int) (placed int) {
	counts := make([]int, len(areas))
	for _, n := range hosts {
		if area := areas[n.locality]; counts[area] < most {
			counts[area]++
			placed++
		}
	}
	return placed
}

// minority returns how many of some voters may be lost.
func minority(voters int) int { return (voters - 1) / 2 }

// survivedNow is survivedTier for the voters that a shard has.
func (p *Plan) survivedNow(d *shard.Descriptor) int {
	return p.survivedTier(p.nodesOf(voters(d)), voterCount(d))
}

// nodesOf returns the nodes of replicas, as far as the view has them.
func (p *Plan) nodesOf(replicas []shard.Replica) (nodes []*nodeStats) {
	for _, r := range replicas {
		if n := p.node(r.Node); n != nil {
			nodes = append(nodes, n)
		}
	}
	return nodes
}

// spareNodes returns the selected nodes that have no voter of a shard, and have a learner of it or disk space.
func (p *Plan) spareNodes(s *Shard, selected func(*nodeStats) bool) (nodes []*nodeStats) {
	for i := range p.nodes {
		n := &p.nodes[i]
		if !selected(n) || p.isExcluded(s, n) {
			continue
		}
		r, member := s.Descriptor.ReplicaOn(n.id)
		if (member && !isVoter(r)) || (!member && !p.isFull(n, s.replicaCost())) {
			nodes = append(nodes, n)
		}
	}
	return nodes
}

// isAbsent reports whether the node is expected to be a candidate again: it drains, or is silent and not yet dead.
func (n *nodeStats) isAbsent() bool {
	return !n.isCandidate() && !n.dead && !n.learner && n.state < shard.Decommissioning
}

// fewerSurviveMore reports whether the meta shard survives a wider tier with the replication factor of other shards
// than with MetaReplicationFactor. That is so with three zones, of which two have only one node. Five voters are judged
// where they are, too: they first move apart, so that those that stay are the right ones.
func (p *Plan) fewerSurviveMore(meta *Shard) bool {
	if !p.hasLocalities() {
		return false
	}
	holds := func(hosts []*nodeStats) bool {
		return p.survivedTier(hosts, p.limits.ReplicationFactor) < p.survivedTier(hosts, MetaReplicationFactor)
	}
	replaced := func(n *nodeStats) bool { return p.mustReplace(n.id) }
	kept := slices.DeleteFunc(p.nodesOf(voters(&meta.Descriptor)), replaced)
	if len(kept) >= MetaReplicationFactor && !holds(kept) {
		return false
	}
	return holds(append(kept, p.spareNodes(meta, (*nodeStats).isCandidate)...))
}

// keepSurvival amends a change of voters that repairs nothing, so that the shard survives the same tier afterwards if
// the nodes allow that.
func (p *Plan) keepSurvival(s *Shard, need *voterNeed) {
	shrinks := func(n *nodeStats) bool { return n.shrink }
	if !p.hasLocalities() || need.none() || need.repairs || slices.ContainsFunc(p.nodesOf(need.demoted), shrinks) {
		return
	}
	stay := need.staying(&s.Descriptor)
	total := max(need.wanted, len(stay))
	fewer := total < voterCount(&s.Descriptor)
	absent := slices.DeleteFunc(p.nodesOf(need.demoted), func(n *nodeStats) bool { return !n.isAbsent() }) // by keepOdd
	absent = append(absent, p.spareNodes(s, (*nodeStats).isAbsent)...)
	if len(absent) == 0 && !fewer {
		return
	}
	now := p.survivedNow(&s.Descriptor)
	hosts := append(p.nodesOf(stay), p.spareNodes(s, (*nodeStats).isCandidate)...)
	tier := max(now, p.survivedTier(hosts, total))
	for _, n := range absent {
		hosts = append(hosts, n)
		if max(now, p.survivedTier(hosts, total)) < tier {
			need.awaited = n
			return
		}
	}
	if !fewer || tier == noTier || total != need.wanted || len(stay) != need.kept {
		return
	}
	// Two voters in a zone are a minority of five, and a majority of three. Then one of them is replaced, too,
	// unless a pin holds it.
	counts := map[int]int{}
	for _, n := range p.nodesOf(stay) {
		area := p.localities.areas[tier][n.locality]
		counts[area]++
		if counts[area] > minority(total) && p.pinOf(s).holds(n) == 0 {
			r, _ := s.Descriptor.ReplicaOn(n.id)
			need.demoted = append(need.demoted, r)
			need.kept--
			need.missing++
		}
	}
}

// awaitedText returns why a change of voters waits for an absent node.
func (p *Plan) awaitedText(n *nodeStats) string {
	state := "is draining"
	if !n.live {
		state = p.silenceText(n.id)
	}
	return fmt.Sprintf("waiting for node %d, which %s; without a voter there, the loss of one locality would stop "+
		"the shard", n.id, state)
}
