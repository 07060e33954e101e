package admin

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/internal/words"
	"github.com/kiloraft/kiloraft/meta/catalog"
	"github.com/kiloraft/kiloraft/router"
	"github.com/kiloraft/kiloraft/rpc/await"
	"github.com/kiloraft/kiloraft/shard"
)

// Kinds of operations on the wire.
const (
	kindAdd          = "add-replica"
	kindRemove       = "remove-replica"
	kindMove         = "move"
	kindScatter      = "scatter"
	kindMerge        = "merge"
	kindDrain        = "drain"
	kindDecommission = "decommission"
	kindTransfer     = "transfer-leader" // in forecasts only
)

// ListOperations returns the recorded operations, with the progress that the placement driver
// reports for running ones.
func (s *Service) ListOperations(ctx context.Context, q *pb.ListOperationsRequest) (*pb.ListOperationsResponse, error) {
	ops, err := s.operations(ctx)
	ops = slices.DeleteFunc(ops, func(op *pb.Operation) bool { return q.Id != 0 && op.Id != q.Id })
	return &pb.ListOperationsResponse{Operations: ops}, err
}

func (s *Service) operations(ctx context.Context) ([]*pb.Operation, error) {
	records, err := await.Meta(ctx, s.cfg.Catalog.ListOperations)
	if err != nil {
		return nil, err
	}
	nodes, err := await.Meta(ctx, s.cfg.Catalog.ListNodes)
	if err != nil {
		return nil, err
	}
	v, err := s.view(ctx, replicasOfShards(shardsWithRunningOperations(records)...))
	if err != nil {
		return nil, err
	}
	driver := v.placement()
	shards := v.shardsByID()
	var ops []*pb.Operation
	for i := range records {
		op := shardOperation(&records[i], driver)
		if op.State == catalog.OperationRunning.String() {
			op.BytesDone, op.BytesTotal = copyProgress(copiedReplica(op, shards))
		}
		ops = append(ops, op)
	}
	for i := range nodes {
		if nodes[i].Operation != 0 {
			ops = append(ops, nodeOperation(&nodes[i], driver))
		}
	}
	slices.SortFunc(ops, func(a, b *pb.Operation) int { return cmp.Compare(a.Id, b.Id) })
	return ops, nil
}

// shardsWithRunningOperations returns the shards of all running operations.
func shardsWithRunningOperations(records []catalog.Operation) (ids []shard.ID) {
	for i := range records {
		if records[i].State != catalog.OperationRunning {
			continue
		}
		if ids = append(ids, records[i].Shard); records[i].Merge != nil {
			ids = append(ids, records[i].Merge.Left)
		}
	}
	return ids
}

// copiedReplica returns the shard and the node of the replica that an operation creates. For a merge that is the learner of the
// shard that moves. The node is 0 if there is none.
func copiedReplica(op *pb.Operation, shards map[uint64]*pb.ShardInfo) (*pb.ShardInfo, uint64) {
	if op.Kind != kindMerge {
		return shards[op.Shard], op.TargetNode
	}
	for _, sh := range [...]*pb.ShardInfo{shards[op.LeftShard], shards[op.Shard]} {
		for _, m := range sh.GetDescriptor_().GetReplicas() {
			if shard.Role(m.Role) == shard.Learner {
				return sh, m.Node
			}
		}
	}
	return nil, 0
}

// copyProgress estimates how many bytes of a shard were copied to a node that gets a replica,
// and how many there are. Both are 0 if nothing is copied.
func copyProgress(sh *pb.ShardInfo, to uint64) (done, total uint64) {
	if sh == nil || to == 0 || leaderReport(sh) == nil {
		return 0, 0
	}
	leader, m := leaderReport(sh), replicaOn(sh, to)
	total = max(sh.Bytes, 1)
	switch {
	case m == nil:
		return 0, total
	case shard.Role(m.Role) != shard.Learner:
		return total, total
	}
	for _, p := range leader.Progress {
		switch {
		case p.Replica != m.Id:
		case p.Snapshot:
			return min(p.SnapshotBytes, total), total
		case p.Match > 0:
			return total, total
		}
	}
	return 0, total
}

func shardOperation(record *catalog.Operation, driver *pb.PlacementReport) *pb.Operation {
	op := &pb.Operation{
		Id: record.ID, Kind: kindMove, Shard: uint64(record.Shard), SourceNode: uint64(record.Source), TargetNode: uint64(record.Target),
		State: record.State.String(), Reason: record.Reason, BeganUnix: record.Began, EndedUnix: record.Ended,
	}
	for _, n := range record.Nodes {
		op.Nodes = append(op.Nodes, uint64(n))
	}
	switch {
	case record.Merge != nil:
		op.Kind, op.Border, op.LeftShard = kindMerge, record.Merge.Key[1:], uint64(record.Merge.Left)
	case len(op.Nodes) > 0:
		op.Kind = kindScatter
	case record.Source == 0:
		op.Kind = kindAdd
	case record.Target == 0:
		op.Kind = kindRemove
	}
	if record.State == catalog.OperationRunning {
		op.Progress = "queued"
		for _, note := range driver.GetOperations() {
			if note.Id == op.Id && note.Text != "" {
				op.Progress = note.Text
			}
		}
	}
	return op
}

// nodeOperation describes a drain or a decommission, which are recorded as the node's state.
func nodeOperation(n *router.NodeRecord, driver *pb.PlacementReport) *pb.Operation {
	op := &pb.Operation{Id: n.Operation, Kind: kindDecommission, Node: uint64(n.ID), State: catalog.OperationRunning.String(), BeganUnix: n.Since, EndedUnix: n.Ended,
		Progress: "queued"}
	switch n.State {
	case shard.Draining:
		op.Kind = kindDrain
	case shard.Serving:
		op.State, op.Progress = catalog.OperationCancelled.String(), ""
		return op
	}
	for _, known := range driver.GetNodes() {
		if known.Id != op.Node || known.State != n.State.String() {
			continue
		}
		op.Progress = fmt.Sprintf("%s left, %d of them leaders",
			words.PlainPlural(known.Replicas, "replica"), known.Leaders)
		op.ReplicasLeft, op.LeadersLeft = known.Replicas, known.Leaders
		if known.Unplaceable > 0 && n.State == shard.Decommissioning {
			op.Progress += fmt.Sprintf("; no other node can take %d of them: start another node, "+
				"or decommission with --shrink", known.Unplaceable)
		} else if known.Waiting != "" {
			op.Progress += "; " + known.Waiting
		}
		if n.State == shard.Draining && known.Leaders == 0 {
			op.State, op.Progress = catalog.OperationDone.String(), ""
		}
	}
	if n.State == shard.Removed {
		op.State, op.Progress = catalog.OperationDone.String(), ""
	}
	return op
}

// ChangeReplicas checks a request against the cluster view and records it as an operation. The
// placement driver checks again before every step.
func (s *Service) ChangeReplicas(ctx context.Context, q *pb.ChangeReplicasRequest) (*pb.OperationResponse, error) {
	query := replicasOfShards(shard.ID(q.Shard))
	if q.DryRun { // the forecast is about the balance of all shards
		query = allShards
	}
	v, err := s.view(ctx, query)
	if err != nil {
		return nil, err
	}
	if err := v.checkChange(q); err != nil {
		return nil, err
	}
	if err := s.checkTargetIsPinned(ctx, v, q); err != nil {
		return nil, err
	}
	if q.DryRun {
		if err := s.mayBegin(ctx, shard.ID(q.Shard)); err != nil {
			return nil, err
		}
		return &pb.OperationResponse{Forecast: v.forecastChange(q)}, nil
	}
	op, err := await.MetaWrite(ctx, func(done func(catalog.Operation, error)) {
		s.cfg.Catalog.BeginOperation(catalog.Operation{
			Shard: shard.ID(q.Shard), Source: shard.NodeID(q.SourceNode), Target: shard.NodeID(q.TargetNode), Began: s.cfg.UnixNow(),
		}, done)
	})
	if err != nil {
		return nil, err
	}
	return &pb.OperationResponse{Operation: shardOperation(&op, nil)}, nil
}

// mayBegin returns an error if an operation on the shard is running already.
func (s *Service) mayBegin(ctx context.Context, id shard.ID) error {
	_, err := await.Meta(ctx, func(done func(struct{}, error)) {
		s.cfg.Catalog.CheckBeginOperation(id, func(err error) { done(struct{}{}, err) })
	})
	return err
}

// DecommissionNode changes the node's record. Placement moves the replicas and then removes the
// node from the cluster.
func (s *Service) DecommissionNode(ctx context.Context, q *pb.DecommissionNodeRequest) (*pb.OperationResponse, error) {
	v, err := s.view(ctx, allShards)
	if err == nil {
		err = s.checkNotPinned(ctx, v, q)
	}
	switch {
	case err != nil:
	case slices.Contains(v.shrinking, q.Node): // the call joins that operation
	case q.Shrink:
		return s.shrink(ctx, v, q)
	default:
		err = v.checkDecommission(q.Node)
	}
	if err != nil {
		return nil, err
	}
	return s.setState(ctx, v, q.Node, shard.Decommissioning, q.DryRun)
}

// shrink begins a decommission for which shards may shrink, or lets them shrink for one that runs.
func (s *Service) shrink(ctx context.Context, v *clusterView,
	q *pb.DecommissionNodeRequest) (*pb.OperationResponse, error) {
	if slices.Contains(v.removed, shard.NodeID(q.Node)) { // the caller repeats a call whose end it has missed
		return s.endedDecommission(ctx, q)
	}
	if err := v.checkShrink(q.Node); err != nil {
		return nil, err
	}
	if q.DryRun {
		v.shrinking = append(v.shrinking, q.Node)
		return s.setState(ctx, v, q.Node, shard.Decommissioning, true)
	}
	n, err := await.MetaWrite(ctx, func(done func(router.NodeRecord, error)) {
		s.cfg.Catalog.Shrink(shard.NodeID(q.Node), s.cfg.UnixNow(), done)
	})
	if err != nil {
		return nil, err
	}
	return &pb.OperationResponse{Operation: nodeOperation(&n, nil)}, nil
}

// endedDecommission answers a request for a node that was removed.
func (s *Service) endedDecommission(ctx context.Context, q *pb.DecommissionNodeRequest) (*pb.OperationResponse, error) {
	n, err := await.Meta(ctx, func(done func(router.NodeRecord, error)) {
		s.cfg.Catalog.CheckSetNodeState(shard.NodeID(q.Node), shard.Removed, done)
	})
	if err != nil {
		return nil, err
	}
	return &pb.OperationResponse{Operation: nodeOperation(&n, nil), Forecast: &pb.Forecast{}}, nil
}

// setState changes a node's state, or returns a forecast of the consequences for a dry run.
func (s *Service) setState(ctx context.Context, v *clusterView, id uint64, to shard.NodeState, dry bool) (*pb.OperationResponse, error) {
	if to == shard.Serving {
		roster, err := await.Meta(ctx, s.cfg.Catalog.ReadRoster)
		if err != nil {
			return nil, err
		}
		if m := roster.Find(shard.NodeID(id)); m != nil && m.Leaving { // the driver would begin again
			return nil, invalidf("node",
				"%d is an etcd member whose removal cannot be undone; add it again afterwards", id)
		}
	}
	if dry {
		_, err := await.Meta(ctx, func(done func(router.NodeRecord, error)) {
			s.cfg.Catalog.CheckSetNodeState(shard.NodeID(id), to, done)
		})
		if err != nil {
			return nil, err
		}
		return &pb.OperationResponse{Forecast: v.forecastState(id, to)}, nil
	}
	n, err := await.MetaWrite(ctx, func(done func(router.NodeRecord, error)) {
		s.cfg.Catalog.SetNodeState(shard.NodeID(id), to, s.cfg.UnixNow(), done)
	})
	if err != nil {
		return nil, err
	}
	if n.State == shard.Serving {
		return &pb.OperationResponse{Operation: &pb.Operation{Kind: kindDrain, Node: id, State: catalog.OperationCancelled.String()}}, nil
	}
	return &pb.OperationResponse{Operation: nodeOperation(&n, nil)}, nil
}

// CancelOperation cancels a running operation.
func (s *Service) CancelOperation(ctx context.Context, q *pb.CancelOperationRequest) (*pb.OperationResponse, error) {
	ops, err := s.operations(ctx)
	if err != nil {
		return nil, err
	}
	i := slices.IndexFunc(ops, func(op *pb.Operation) bool { return op.Id == q.Id })
	if i < 0 || q.Id == 0 {
		return nil, invalidf("operation", "%d does not exist; run `kiloraft ops list` to see the latest operation of each shard and node", q.Id)
	}
	op := ops[i]
	over := op.State != catalog.OperationRunning.String()
	switch {
	case over && op.Kind == kindDrain:
		err = shard.InputDoneDrain.Invalidf("of node %d is done, and can only be undone", op.Node)
	case over:
		err = invalidf("operation", "%d is already %s", q.Id, op.State)
	case op.Node != 0:
		_, err = s.setState(ctx, nil, op.Node, shard.Serving, false)
	default:
		if err = s.mayCancel(ctx, op); err != nil {
			break
		}
		var record catalog.Operation
		record, err = await.MetaWrite(ctx, func(done func(catalog.Operation, error)) {
			s.cfg.Catalog.EndOperation(shard.ID(op.Shard), op.Id, catalog.OperationCancelled, "", s.cfg.UnixNow(), done)
		})
		if err == nil && (record.ID != op.Id || record.State != catalog.OperationCancelled) {
			err = invalidf("operation", "%d ended in the meantime", q.Id)
		}
	}
	if err != nil {
		return nil, err
	}
	op.State, op.Progress = catalog.OperationCancelled.String(), ""
	op.BytesDone, op.BytesTotal, op.ReplicasLeft, op.LeadersLeft = 0, 0, 0, 0
	op.EndedUnix = s.cfg.UnixNow()
	return &pb.OperationResponse{Operation: op}, nil
}

// mayCancel returns an error if an operation can no longer be cancelled. After its joint change
// the shard has the voters that were asked for, and only cleaning up remains.
func (s *Service) mayCancel(ctx context.Context, op *pb.Operation) error {
	ids := []shard.ID{shard.ID(op.Shard)}
	if op.Kind == kindMerge {
		ids = append(ids, shard.ID(op.LeftShard))
	}
	v, err := s.view(ctx, replicasOfShards(ids...))
	if err != nil {
		return err
	}
	if op.Kind == kindMerge {
		return v.checkCancelMerge(op)
	}
	sh, err := v.shard(op.Shard)
	if err != nil {
		return nil // no node reports the shard, so nothing is running
	}
	return checkCancel(sh, op)
}
