package admin

import (
	"bytes"
	"context"
	"slices"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/replica/splitkey"
	"github.com/kiloraft/kiloraft/replica/usage"
	"github.com/kiloraft/kiloraft/shard"
)

// PlanSplit returns the keys that divide a prefix or a shard evenly. splitkey.Division explains how.
func (s *Service) PlanSplit(ctx context.Context, q *pb.PlanSplitRequest) (*pb.PlanSplitResponse, error) {
	if err := s.cfg.Node.ClusterVersions().Require(clusterversion.V15); err != nil { // for usage.ReadPieces
		return nil, invalidf("a split by size", "%v", err)
	}
	ctx, cancel := beforeDeadline(ctx)
	defer cancel()
	everything, _ := toUsageQuery(&pb.UsageRequest{})
	r, release, err := s.newUsageReader(ctx, everything)
	if err != nil {
		return nil, err
	}
	defer release()
	if len(q.Prefix) > 0 {
		return s.planPrefixSplit(ctx, r, q)
	}
	return s.planHalves(ctx, r, q)
}

func (s *Service) planPrefixSplit(
	ctx context.Context, r *usageReader, q *pb.PlanSplitRequest,
) (*pb.PlanSplitResponse, error) {
	if q.Parts < 1 || q.Parts > splitKeysMax {
		return nil, invalidf("parts", "is %d; the limits are 1 and %d", q.Parts, splitKeysMax)
	}
	span, err := prefixSpan(q.Prefix)
	if err != nil {
		return nil, err
	}
	v, err := s.viewOfSpan(ctx, span)
	if err != nil {
		return nil, err
	}
	parts, err := r.divide(ctx, v, splitkey.Division{Span: span, Parts: int(q.Parts)})
	if err != nil || len(parts) == 0 {
		return &pb.PlanSplitResponse{}, err
	}
	keys := startsOf(parts)
	if !bytes.Equal(span.End, shard.UserSpan().End) {
		keys = append(keys, span.End)
	}
	return v.splitPlan(parts, keys), nil
}

// planHalves plans to halve the shard that a request selects. A key selects another shard once that is done, so a
// repetition would halve again. Therefore a shard that is one half of the last split stays, unless its ID is given.
func (s *Service) planHalves(
	ctx context.Context, r *usageReader, q *pb.PlanSplitRequest,
) (*pb.PlanSplitResponse, error) {
	switch {
	case q.Shard == 0 && len(q.Key) == 0:
		return nil, invalidf("request", "names no prefix, shard or key")
	case q.Shard == uint64(shard.MetaID):
		return nil, invalidf("shard", "%d is the meta shard, which stays whole", q.Shard)
	}
	v, err := s.viewOfSpan(ctx, shard.UserSpan())
	if err != nil {
		return nil, err
	}
	sh, err := v.shardToSplit(q.Shard, shard.UserKey(q.Key))
	if err != nil {
		return nil, err
	}
	if left, right := v.halvesOfLastSplit(sh); q.Shard == 0 && left != nil {
		both := shard.Span{Start: left.Start, End: right.End}
		parts, err := r.divide(ctx, v, splitkey.Division{Span: both, Parts: 2, Nearest: true})
		if err != nil {
			return nil, err
		}
		if len(parts) == 2 && bytes.Equal(parts[1].Start, right.Start) {
			plan := v.splitPlan(parts, nil)
			plan.Shard = sh.Descriptor_.Id
			return plan, nil
		}
	}
	parts, err := r.divide(ctx, v, splitkey.Division{Span: spanOf(sh), Parts: 2})
	if err != nil {
		return nil, err
	}
	plan := v.splitPlan(parts, startsOf(parts[min(1, len(parts)):]))
	plan.Shard = sh.Descriptor_.Id
	return plan, nil
}

// halvesOfLastSplit returns a shard and its neighbour if an operator's split at one key has made both as they are.
// Such a split gives both the same version, and the right one a higher ID than both of its neighbours have. A split at
// several keys, or merges, may leave equal versions, too, but then the IDs ascend further.
func (v *clusterView) halvesOfLastSplit(sh *pb.ShardInfo) (left, right *pb.Descriptor) {
	shards, _ := v.shardsOf(shard.UserSpan())
	at := slices.IndexFunc(shards, func(s *pb.ShardInfo) bool { return s.Descriptor_.Id == sh.Descriptor_.Id })
	for i := max(at, 1); i <= at+1 && i < len(shards); i++ {
		left, right = shards[i-1].Descriptor_, shards[i].Descriptor_
		isNewest := right.Id > left.Id && (i+1 == len(shards) || right.Id > shards[i+1].Descriptor_.Id)
		if !right.Mergeable && isNewest && left.Epoch.GetVersion() == right.Epoch.GetVersion() {
			return left, right
		}
	}
	return nil, nil
}

// divide fills in the rest of a division, and returns its parts. Their bounds come from the keys, and every client
// would see them after the split.
func (r *usageReader) divide(ctx context.Context, v *clusterView, d splitkey.Division) ([]splitkey.Part, error) {
	if err := requireReadable(ctx, d.Span, "a split by size", "pass the split key with --at"); err != nil {
		return nil, err
	}
	shards, _ := v.shardsOf(d.Span)
	for _, sh := range shards {
		if start := sh.Descriptor_.Start; bytes.Compare(start, d.Span.Start) > 0 {
			d.Boundaries = append(d.Boundaries, splitkey.Boundary{Key: start, Kept: !sh.Descriptor_.Mergeable})
		}
	}
	if err := r.chooseRevision(ctx); err != nil {
		return nil, err
	}
	outline := usage.NewEstimate(r.query)
	if err := r.readOutline(ctx, d.Span, outline); err != nil {
		return nil, err
	}
	d.Outline = outline.Outline()
	d.Walk = func(spans []shard.Span, pieceBytes uint64) ([][]usage.Piece, error) {
		return r.readPieces(ctx, spans, usage.Request{Read: usage.ReadPieces, PieceBytes: pieceBytes}, usageWalksMax)
	}
	return d.Divide()
}

func startsOf(parts []splitkey.Part) (keys [][]byte) {
	for _, p := range parts {
		keys = append(keys, p.Start)
	}
	return keys
}

// splitPlan returns the parts, and those of the full keys that are no kept borders yet.
func (v *clusterView) splitPlan(parts []splitkey.Part, keys [][]byte) *pb.PlanSplitResponse {
	plan := &pb.PlanSplitResponse{}
	for _, p := range parts {
		plan.Parts = append(plan.Parts, &pb.SplitPart{Start: p.Start, End: p.End, Bytes: p.Bytes})
	}
	for _, key := range keys {
		if v.keptBorderAt(key) == nil {
			plan.Keys = append(plan.Keys, key[1:])
		}
	}
	return plan
}
