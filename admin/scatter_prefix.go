package admin

import (
	"cmp"
	"context"
	"maps"
	"math/rand/v2"
	"slices"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/placement"
	"github.com/kiloraft/kiloraft/shard"
)

// ScatterPrefix is ScatterShards for the shards of a prefix. It may be repeated: while an earlier scatter runs it
// returns that, and it moves nothing unless the shards would be spread better.
//
// The response lists refused shards only if they keep the prefix from being spread. The caller then repeats the call
// when the operations have ended. If no other shard can move either, the error is a shard.NotReadyError while placement
// is changing a refused shard, as it does right after a split, and otherwise a shard.InvalidError.
func (s *Service) ScatterPrefix(ctx context.Context, q *pb.PrefixRequest) (*pb.ScatterShardsResponse, error) {
	p, err := s.viewOfPrefix(ctx, q.Prefix)
	if err != nil {
		return nil, err
	}
	if r := p.runningScatter(rand.IntN); r != nil {
		return r, nil
	}
	r, targets, err := p.planScatter(rand.IntN)
	if err != nil {
		return nil, err
	}
	s.beginScatter(ctx, targets, q.DryRun, r)
	return r, nil
}

// runningScatter returns the response for an earlier scatter that still runs, or nil.
func (p *prefixView) runningScatter(intN func(int) int) *pb.ScatterShardsResponse {
	r := &pb.ScatterShardsResponse{Operations: p.running(kindScatter)}
	if len(r.Operations) == 0 {
		return nil
	}
	var targets []placement.ScatterTarget
	for _, op := range r.Operations {
		id := shard.ID(op.Shard)
		targets = append(targets, placement.ScatterTarget{Shard: id, Nodes: p.operations[id].Nodes})
	}
	if !p.fallsShort(targets, intN) {
		return r
	}
	for _, id := range slices.Sorted(maps.Keys(p.members)) {
		if p.operations[id] == nil {
			r.Refused = append(r.Refused, &pb.PlacementNote{Id: uint64(id), Text: "an earlier scatter is running"})
		}
	}
	return r
}

func (p *prefixView) planScatter(intN func(int) int) (*pb.ScatterShardsResponse, []placement.ScatterTarget, error) {
	whole := p.placementView()
	whole.Pins = p.pins
	shards, plan := p.ofPrefix(whole.Shards), placement.NewPlan(whole, p.limits())
	freelyLed := slices.DeleteFunc(slices.Clone(shards), plan.HasPinnedLeader)
	r, targets := scatterShards(plan, shards, intN)
	now, planned := spreadOf(shards, nil), spreadOf(shards, targets)
	var moves []placement.ScatterTarget
	if planned.replicas.isMoreEven(now.replicas) {
		moves = targets
	}
	if len(r.Refused) > 0 && !p.fallsShort(moves, intN) {
		r.Refused = nil
	}
	switch {
	case len(moves) > 0:
		return r, moves, nil
	case len(r.Refused) > 0:
		return nil, nil, p.scatterError(shards, r.Refused)
	case planned.leaders.isMoreEven(now.leaders): // placement moves leaders at any time, and that is no reason to copy
		return r, leaderTargets(freelyLed, targets, now.leaders, planned.leaders), nil
	}
	return r, nil, nil
}

// fallsShort reports whether targets leave the prefix's replicas less even than a scatter could make them if all nodes
// served and no shard were changing.
func (p *prefixView) fallsShort(targets []placement.ScatterTarget, intN func(int) int) bool {
	whole := p.placementView()
	whole.Pins = p.pins
	for i := range whole.Nodes {
		n := &whole.Nodes[i]
		n.Live, n.Dead, n.Shrink, n.State = true, false, false, shard.Serving
	}
	shards := p.ofPrefix(whole.Shards)
	for _, s := range shards {
		keepOnlyVoters(s)
	}
	r, best := scatterShards(placement.NewPlan(whole, p.limits()), shards, intN)
	return len(r.Refused) > 0 || spreadOf(shards, best).replicas.isMoreEven(spreadOf(shards, targets).replicas)
}

// keepOnlyVoters ends a shard's joint configuration, drops its learners, and lets its first voter lead.
func keepOnlyVoters(s *placement.Shard) {
	var voters []shard.Replica
	for _, r := range s.Descriptor.Replicas {
		if r.Role == shard.Voter || r.Role == shard.Incoming {
			r.Role = shard.Voter
			voters = append(voters, r)
		}
	}
	s.Descriptor.Replicas, s.Leader = voters, voters[0].Node
}

// scatterError names one of the refused shards, and prefers one that is worth waiting for.
func (p *prefixView) scatterError(shards []*placement.Shard, refused []*pb.PlacementNote) error {
	changing := map[uint64]bool{}
	for _, s := range shards {
		changing[uint64(s.Descriptor.ID)] = p.isChanging(s)
	}
	if i := slices.IndexFunc(refused, func(n *pb.PlacementNote) bool { return changing[n.Id] }); i >= 0 {
		return notReadyf("shard %d cannot be scattered yet: %s", refused[i].Id, refused[i].Text)
	}
	return invalidf("the prefix", "is not spread evenly, and shard %d cannot be scattered now: %s; "+
		"see `kiloraft placement explain`", refused[0].Id, refused[0].Text)
}

// isChanging reports whether placement is moving a shard or is about to split it for a pin, and can finish that.
func (p *prefixView) isChanging(s *placement.Shard) bool {
	_, boundaries := p.pins.Locate(s.Descriptor.Span)
	changing := len(boundaries) > 0
	for _, r := range s.Descriptor.Replicas {
		if p.reports[uint64(r.Node)] == nil {
			return false
		}
		changing = changing || (r.Role != shard.Voter && p.mayVote(uint64(r.Node))) // an etcd learner stays one
	}
	return changing && !p.placement().GetPaused()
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
