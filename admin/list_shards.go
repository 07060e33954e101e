package admin

import (
	"bytes"
	"cmp"
	"context"
	"maps"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/kiloraft/kiloraft/access/auth"
	"github.com/kiloraft/kiloraft/access/limits"
	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/rpc/authn"
	"github.com/kiloraft/kiloraft/shard"
)

// shardWeights has what each order of ListShards sorts by, the largest first. Shards of equal weight stay in key order.
var shardWeights = map[string]func(*pb.ShardInfo) float64{
	"":       nil,
	"key":    nil,
	"bytes":  func(sh *pb.ShardInfo) float64 { return float64(sh.Bytes) },
	"reads":  func(sh *pb.ShardInfo) float64 { return leaderReport(sh).GetReadsPerSecond() },
	"writes": func(sh *pb.ShardInfo) float64 { return leaderReport(sh).GetWritesPerSecond() },
}

// ListShards returns a page of the shards that meet the request's conditions. Only an ID or a key spares the nodes from
// reporting all shards: a page bounds the answer, not the work.
func (s *Service) ListShards(ctx context.Context, q *pb.ListShardsRequest) (*pb.ListShardsResponse, error) {
	if _, known := shardWeights[q.Order]; !known {
		return nil, invalidf("order", "must be key, bytes, reads or writes")
	}
	if err := checkShardSearch(ctx, q); err != nil {
		return nil, err
	}
	query := allWithKeys
	if q.Id != 0 {
		query.Shards, query.LeadingOnly = []shard.ID{shard.ID(q.Id)}, false
	}
	if len(q.Key) > 0 {
		query.Key, query.LeadingOnly = shard.UserKey(q.Key), false
	}
	look := func() (*clusterView, error) { return s.view(ctx, query) }
	v, err := settledView(ctx, leaderlessWait, look, (*clusterView).lacksOnlyLeaders)
	if err != nil {
		return nil, err
	}
	return v.listShards(q), nil
}

// checkShardSearch keeps a user with only the privilege monitor from finding the hidden boundaries by bisection.
func checkShardSearch(ctx context.Context, q *pb.ListShardsRequest) error {
	const what, advice = "a search for the shards of a key or a prefix", "search by ID, or list all shards"
	if authn.FromContext(ctx).Rights().HasPrivilege(auth.Operate) {
		return nil
	}
	if key := shard.UserKey(q.Key); len(q.Key) > 0 {
		if err := requireReadable(ctx, shard.Span{Start: key, End: append(slices.Clip(key), 0)}, what, advice); err != nil {
			return err
		}
	}
	if len(q.Prefix) > 0 {
		return requireReadable(ctx, limits.Target{Prefix: string(q.Prefix)}.Span(), what, advice)
	}
	return nil
}

func (v *clusterView) listShards(q *pb.ListShardsRequest) *pb.ListShardsResponse {
	key, prefix := shard.UserKey(q.Key), shard.UserKey(q.Prefix)
	var selected []*pb.ShardInfo
	target := v.votersWithAllNodes()
	for _, sh := range v.shards() {
		sh.UnderReplicated = sh.LeaderNode == 0 || caughtUpVoters(sh) < max(target, v.wantedVotersOf(sh))
		span := spanOf(sh)
		if (q.Id == 0 || sh.Descriptor_.Id == q.Id) &&
			(len(q.Key) == 0 || span.Contains(key)) &&
			(len(q.Prefix) == 0 || span.Contains(prefix) || bytes.HasPrefix(span.Start, prefix)) &&
			(q.Node == 0 || replicaOn(sh, q.Node) != nil) &&
			(!q.UnderReplicated || sh.UnderReplicated) {
			selected = append(selected, sh)
		}
	}
	if weight := shardWeights[q.Order]; weight != nil {
		slices.SortStableFunc(selected, func(a, b *pb.ShardInfo) int { return cmp.Compare(weight(b), weight(a)) })
	}
	total := uint64(len(selected))
	page := selected[min(q.Offset, total):]
	if q.Limit != 0 && q.Limit < uint64(len(page)) {
		page = page[:q.Limit]
	}
	for _, sh := range page {
		if pin := v.reportedPins().Of(spanOf(sh)); pin != nil {
			sh.Pin = pin.Proto()
		}
	}
	silent := slices.DeleteFunc(slices.Sorted(maps.Keys(v.nodes)), func(id uint64) bool { return v.reports[id] != nil })
	return &pb.ListShardsResponse{Shards: page, Total: proto.Uint64(total), SilentNodes: silent}
}
