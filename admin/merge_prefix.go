package admin

import (
	"context"
	"fmt"
	"slices"

	"github.com/kiloraft/kiloraft/access/limits"
	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/internal/words"
	"github.com/kiloraft/kiloraft/meta/catalog"
	"github.com/kiloraft/kiloraft/placement"
	"github.com/kiloraft/kiloraft/shard"
)

// MergePrefix records merges of as many pairs of a prefix's shards as have no shard in common. Each call so halves
// their number. While merges of an earlier call run, it returns these instead.
func (s *Service) MergePrefix(ctx context.Context, q *pb.PrefixRequest) (*pb.MergePrefixResponse, error) {
	if err := s.requireServing(ctx); err != nil {
		return nil, err
	}
	policy, err := s.mergePolicy(ctx)
	if err != nil {
		return nil, err
	}
	limited, err := s.readLimits(ctx)
	if err != nil {
		return nil, err
	}
	p, err := s.viewOfPrefix(ctx, q.Prefix)
	if err != nil {
		return nil, err
	}
	r, merges := p.planMerges(policy, limited.Borders())
	if q.DryRun {
		return r, nil
	}
	if r.Operations = p.running(kindMerge); len(r.Operations) > 0 {
		return r, nil
	}
	var refused []*pb.PlacementNote
	if r.Operations, refused = s.beginOperations(ctx, merges); len(r.Operations) == 0 && len(refused) > 0 {
		return nil, notReadyf("shard %d cannot be merged now: %s", refused[0].Id, refused[0].Text)
	}
	s.tellPlacement(p.clusterView)
	return r, nil
}

// planMerges returns which borders within the prefix can be removed, and the merges to begin with. limited has the
// borders that limits need.
func (p *prefixView) planMerges(
	policy placement.MergePolicy, limited map[string]limits.Target,
) (r *pb.MergePrefixResponse, merges []catalog.Operation) {
	f := p.newForecast()
	f.Merging, f.Pins = policy, p.pins
	plan := placement.NewPlan(f.View, f.limits)
	shards := p.ofPrefix(f.Shards)
	r = &pb.MergePrefixResponse{Shards: uint64(len(shards))}
	together := uint64(0) // the bytes since the last border that stays
	for i := 1; i < len(shards); i++ {
		left, right := shards[i-1], shards[i]
		key := right.Descriptor.Span.Start
		together += left.Bytes
		pair, stays := placement.NewPair(left, right), &pb.StayingBorder{Key: key[1:]}
		if target, found := limited[string(key)]; found {
			stays.Reason = fmt.Sprintf("%v needs its own shards, because it has a limit", target)
		} else if why := plan.WhyPinSeparates(pair); why != "" {
			stays.Reason = why
		} else if policy.SplitSize > 0 && together+right.Bytes > policy.SplitSize {
			stays.Reason = fmt.Sprintf("a shard would be split again above %s (setting split.size)",
				words.Size(policy.SplitSize))
		} else {
			stays.Reason, stays.Blocked = p.whyNotMerged(plan, pair)
		}
		if stays.Reason != "" {
			r.Staying, together = append(r.Staying, stays), 0
			continue
		}
		r.Removable = append(r.Removable, key[1:])
		if len(merges) == 0 || merges[len(merges)-1].Shard != left.Descriptor.ID {
			merges = append(merges, catalog.Operation{Shard: right.Descriptor.ID,
				Merge: &catalog.Merge{Left: left.Descriptor.ID, Key: key, Epoch: right.Descriptor.Epoch}})
		}
	}
	return r, merges
}

// whyNotMerged returns what keeps two shards from merging, or "". blocked says that their state will pass, while other
// reasons, such as the size of a disk, are rules.
func (p *prefixView) whyNotMerged(plan *placement.Plan, pair *placement.Pair) (why string, blocked bool) {
	isLeaving := func(r shard.Replica) bool {
		return p.reports[uint64(r.Node)] == nil || p.states[uint64(r.Node)] == shard.Decommissioning
	}
	for _, s := range pair.Shards() {
		if op := p.operations[s.Descriptor.ID]; op != nil && op.Merge == nil {
			return fmt.Sprintf("operation %d is running on shard %d", op.ID, op.Shard), true
		}
		blocked = blocked || s.Restoring || slices.ContainsFunc(s.Descriptor.Replicas, isLeaving)
	}
	return plan.MergeRefusal(pair), blocked
}
