package admin

import (
	"cmp"
	"context"
	"math/rand/v2"
	"slices"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/placement"
	"github.com/kiloraft/kiloraft/shard"
)

// ScatterPrefix is ScatterShards for the shards of a prefix. It may be repeated: while an earlier scatter runs it
// returns that, and it moves nothing unless the shards would be spread better.
func (s *Service) ScatterPrefix(ctx context.Context, q *pb.PrefixRequest) (*pb.ScatterShardsResponse, error) {
	p, err := s.viewOfPrefix(ctx, q.Prefix)
	if err != nil {
		return nil, err
	}
	if running := p.running(kindScatter); len(running) > 0 {
		return &pb.ScatterShardsResponse{Operations: running}, nil
	}
	r, targets := p.planScatter(rand.IntN)
	s.beginScatter(ctx, targets, q.DryRun, r)
	return r, nil
}

func (p *prefixView) planScatter(intN func(int) int) (*pb.ScatterShardsResponse, []placement.ScatterTarget) {
	whole := p.placementView()
	whole.Pins = p.pins
	shards, plan := p.ofPrefix(whole.Shards), placement.NewPlan(whole, p.limits())
	freelyLed := slices.DeleteFunc(slices.Clone(shards), plan.HasPinnedLeader)
	r, targets := scatterShards(plan, shards, intN)
	now, planned := spreadOf(shards, nil), spreadOf(shards, targets)
	switch {
	case planned.replicas.isMoreEven(now.replicas):
		return r, targets
	case planned.leaders.isMoreEven(now.leaders): // placement moves leaders at any time, and that is no reason to copy
		return r, leaderTargets(freelyLed, targets, now.leaders, planned.leaders)
	}
	return r, nil
}

// nodeCounts is a number for each node.
type nodeCounts map[shard.NodeID]int

func (c nodeCounts) most() (most int) {
	for _, n := range c {
		most = max(most, n)
	}
	return most
}

// isMoreEven compares the busiest nodes. The targets are random, so a difference of a tenth shows nothing.
func (c nodeCounts) isMoreEven(other nodeCounts) bool { return c.most()+c.most()/10 < other.most() }

// spread is where some shards are.
type spread struct{ replicas, leaders nodeCounts }

// spreadOf returns the spread of shards once they have reached the targets.
func spreadOf(shards []*placement.Shard, targets []placement.ScatterTarget) spread {
	moved := nodesByShard(targets)
	counts := spread{nodeCounts{}, nodeCounts{}}
	for _, s := range shards {
		nodes := moved[s.Descriptor.ID]
		if nodes == nil {
			nodes = nodesLedBy(s, s.Leader)
		}
		counts.leaders[nodes[0]]++
		for _, n := range nodes {
			counts.replicas[n]++
		}
	}
	return counts
}

func nodesByShard(targets []placement.ScatterTarget) map[shard.ID][]shard.NodeID {
	nodes := make(map[shard.ID][]shard.NodeID, len(targets))
	for _, t := range targets {
		nodes[t.Shard] = t.Nodes
	}
	return nodes
}

// nodesLedBy returns the nodes of a shard's replicas, with a leader first.
func nodesLedBy(s *placement.Shard, leader shard.NodeID) []shard.NodeID {
	nodes := []shard.NodeID{leader}
	for _, r := range s.Descriptor.Replicas {
		if r.Node != leader {
			nodes = append(nodes, r.Node)
		}
	}
	return nodes
}

// leaderTargets returns targets that move only leaders, from nodes with more than planned to voters with fewer. It
// considers the shards that have a target, because these can move. It changes now.
func leaderTargets(
	shards []*placement.Shard, targets []placement.ScatterTarget, now, planned nodeCounts,
) (transfers []placement.ScatterTarget) {
	movable := nodesByShard(targets)
	surplus := func(n shard.NodeID) int { return now[n] - planned[n] }
	bySurplus := func(a, b shard.NodeID) int { return cmp.Compare(surplus(a), surplus(b)) }
	for _, s := range shards {
		id, target := s.Descriptor.ID, slices.MinFunc(nodesLedBy(s, s.Leader), bySurplus)
		if movable[id] != nil && surplus(s.Leader) > 0 && surplus(target) < 0 {
			now[s.Leader]--
			now[target]++
			transfers = append(transfers, placement.ScatterTarget{Shard: id, Nodes: nodesLedBy(s, target)})
		}
	}
	return transfers
}
