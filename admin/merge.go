package admin

import (
	"context"
	"fmt"
	"slices"

	"github.com/kiloraft/kiloraft/api"
	"github.com/kiloraft/kiloraft/api/describe"
	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/meta/catalog"
	"github.com/kiloraft/kiloraft/node"
	"github.com/kiloraft/kiloraft/placement"
	"github.com/kiloraft/kiloraft/rpc/await"
	"github.com/kiloraft/kiloraft/shard"
)

// MergeShards checks a merge against the cluster view and records it as an operation on the right shard. The placement driver
// checks again before every step.
func (s *Service) MergeShards(ctx context.Context, q *pb.MergeShardsRequest) (*pb.MergeShardsResponse, error) {
	keys, err := splitKeys([][]byte{q.Key})
	if err != nil {
		return nil, err
	}
	if err := s.checkNoLimitAt(ctx, q.Key); err != nil {
		return nil, err
	}
	if err := s.requireServing(ctx); err != nil {
		return nil, err
	}
	policy, err := s.mergePolicy(ctx)
	if err != nil {
		return nil, err
	}
	v, err := settledView(ctx, leaderlessWait, func() (*clusterView, error) { return s.view(ctx, allShards) }, (*clusterView).lacksOnlyLeaders)
	if err != nil {
		return nil, err
	}
	r, err := v.planMerge(keys[0], policy)
	if err != nil {
		return nil, err
	}
	op := catalog.Operation{Shard: shard.ID(r.Right.Id), Began: s.cfg.UnixNow(),
		Merge: &catalog.Merge{Left: shard.ID(r.Left.Id), Key: keys[0], Epoch: api.ToEpoch(r.Right.Epoch)}}
	running, err := await.Meta(ctx, s.cfg.Catalog.ListOperations)
	if err == nil {
		err = checkNoOperation(running, op.Merge.Left, op.Shard)
	}
	if err != nil {
		return nil, err
	}
	if q.DryRun {
		return r, nil
	}
	if op, err = await.MetaWrite(ctx, func(done func(catalog.Operation, error)) { s.cfg.Catalog.BeginOperation(op, done) }); err != nil {
		return nil, err
	}
	s.tellPlacement(v)
	r.Operation = shardOperation(&op, nil)
	return r, nil
}

// mergePolicy returns the part of the policy that binds operators, too.
func (s *Service) mergePolicy(ctx context.Context) (placement.MergePolicy, error) {
	settings, err := await.Meta(ctx, s.cfg.Catalog.ListSettings)
	if err != nil {
		return placement.MergePolicy{}, err
	}
	splitSize := slices.IndexFunc(settings, func(v catalog.SettingValue) bool { return v.Name == catalog.SplitSize })
	return placement.MergePolicy{SplitSize: uint64(settings[splitSize].Value)}, nil
}

// tellPlacement spares an operator the wait for the driver's next look at the cluster.
func (s *Service) tellPlacement(v *clusterView) {
	query := node.ReportQuery{LeadingOnly: true, Shards: []shard.ID{shard.MetaID}, OperatorActed: true} // the cheapest report
	meta, err := v.shard(uint64(shard.MetaID))
	if err != nil || meta.LeaderNode == 0 {
		return
	}
	if leader := shard.NodeID(meta.LeaderNode); leader != s.cfg.Identity.Node {
		s.cfg.Peers.Report(s.cfg.Node.Address(leader), query, reportTimeout, func(*pb.NodeReportResponse, error) {})
		return
	}
	s.cfg.Node.Report(query)
}

// planMerge returns what a merge at a full key would do, or why it is refused.
func (v *clusterView) planMerge(key []byte, policy placement.MergePolicy) (*pb.MergeShardsResponse, error) {
	right, err := v.shardStartingAt(key)
	if err != nil {
		return nil, err
	}
	f := v.newForecast()
	f.Merging = policy
	before := slices.IndexFunc(f.Shards, func(s *placement.Shard) bool { return slices.Equal(s.Descriptor.Span.End, key) })
	if before < 0 || f.shard(right.Descriptor_.Id) == nil {
		return nil, &shard.NotReadyError{Reason: fmt.Sprintf("no known shard ends at %s; try again", shard.QuoteKey(key))}
	}
	pair := placement.NewPair(f.Shards[before], f.shard(right.Descriptor_.Id))
	left, p := &pair.Left.Descriptor, placement.NewPlan(f.View, f.limits)
	if why := p.MergeRefusal(pair); why != "" {
		return nil, invalidf("shards", "%d and %d cannot be merged: %s", left.ID, right.Descriptor_.Id, why)
	}
	r := &pb.MergeShardsResponse{Left: api.FromDescriptor(left), Right: right.Descriptor_, Bytes: pair.Left.Bytes + pair.Right.Bytes,
		Forecast: &pb.Forecast{}}
	for _, relocation := range placement.PairByLocality(pair.Relocations(), v.locality) {
		r.Forecast.Changes = append(r.Forecast.Changes, replicaChange(pair.Mover.Descriptor.ID, relocation.Source, relocation.Target, pair.Mover.Bytes))
	}
	if waits := p.PairWaits(pair); waits != "" {
		r.Forecast.Waits = []string{waits}
	}
	return r, nil
}

// checkCancelMerge checks whether a merge can still be cancelled: only while its replicas have to move. Afterwards the
// left shard's log decides, whatever the record says.
func (v *clusterView) checkCancelMerge(op *pb.Operation) error {
	f := v.newForecast()
	left, right := f.shard(op.LeftShard), f.shard(op.Shard)
	if left != nil && right != nil && len(placement.NewPair(left, right).Relocations()) > 0 {
		return nil
	}
	return invalidf("operation", "%d has no replicas left to move and is about to finish; to undo the merge, run `kiloraft shard split`", op.Id)
}

// checkNoOperation refuses a split or a merge of shards that an operation is about.
func checkNoOperation(records []catalog.Operation, ids ...shard.ID) error {
	for i := range records {
		op := &records[i]
		if at := slices.IndexFunc(ids, op.Involves); at >= 0 && op.State == catalog.OperationRunning {
			return &shard.NotReadyError{Shard: ids[at], Reason: fmt.Sprintf("operation %d is running on it (%s); wait for it to finish, or run `kiloraft ops cancel %d`",
				op.ID, describe.Operation(shardOperation(op, nil)), op.ID)}
		}
	}
	return nil
}
