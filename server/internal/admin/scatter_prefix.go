package admin

import (
	"context"
	"math/rand/v2"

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
	shards := p.ofPrefix(whole.Shards)
	r, targets := scatterShards(placement.NewPlan(whole, p.limits()), shards, intN)
	replicasNow, leadersNow := mostOnOneNode(shards, nil)
	replicas, leaders := mostOnOneNode(shards, targets)
	// The targets are random, so a difference of a tenth shows nothing.
	if replicasNow <= replicas+replicas/10 && leadersNow <= leaders+leaders/10 {
		return r, nil
	}
	return r, targets
}

// mostOnOneNode returns the most replicas and the most leaders of the shards on any node, once they reach the targets.
func mostOnOneNode(shards []*placement.Shard, targets []placement.ScatterTarget) (replicas, leaders int) {
	moved := make(map[shard.ID][]shard.NodeID, len(targets))
	for _, t := range targets {
		moved[t.Shard] = t.Nodes
	}
	replicasOn, leadersOn := map[shard.NodeID]int{}, map[shard.NodeID]int{}
	for _, s := range shards {
		leader, nodes := s.Leader, moved[s.Descriptor.ID]
		if len(nodes) > 0 {
			leader = nodes[0]
		} else {
			for _, r := range s.Descriptor.Replicas {
				nodes = append(nodes, r.Node)
			}
		}
		leadersOn[leader]++
		leaders = max(leaders, leadersOn[leader])
		for _, n := range nodes {
			replicasOn[n]++
			replicas = max(replicas, replicasOn[n])
		}
	}
	return replicas, leaders
}
