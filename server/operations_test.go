package server

import (
	"context"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/shard"
)

// TestOperationsOverGRPC requests operations of a cluster with one node. Most are refused there,
// with the same error with and without a dry run.
func TestOperationsOverGRPC(t *testing.T) {
	conn := startServer(t)
	ctx, cancel := context.WithTimeout(t.Context(), 60*time.Second)
	defer cancel()
	admin, cluster := pb.NewAdminClient(conn), pb.NewClusterClient(conn)
	registered := func() bool {
		r, err := cluster.ListNodes(ctx, &pb.ListNodesRequest{})
		return err == nil && len(r.Nodes) == 1 && r.Nodes[0].State == "serving"
	}
	for !registered() {
		if ctx.Err() != nil {
			t.Fatal("the node has not registered")
		}
	}
	_, err := admin.CancelOperation(ctx, &pb.CancelOperationRequest{Id: 1})
	expectError(t, "an unknown operation", err, codes.InvalidArgument, nil)
	for what, try := range map[string]func(dry bool) error{
		"an unknown target": func(dry bool) error {
			_, err := admin.ChangeReplicas(ctx, &pb.ChangeReplicasRequest{Shard: 2, SourceNode: 1, TargetNode: 2, DryRun: dry})
			return err
		},
		"the only voter": func(dry bool) error {
			_, err := admin.ChangeReplicas(ctx, &pb.ChangeReplicasRequest{Shard: 2, SourceNode: 1, DryRun: dry})
			return err
		},
		"the only node drained": func(dry bool) error {
			_, err := admin.DrainNode(ctx, &pb.DrainNodeRequest{Node: 1, DryRun: dry})
			return err
		},
		"an unknown node": func(dry bool) error {
			_, err := admin.DrainNode(ctx, &pb.DrainNodeRequest{Node: 5, Undo: true, DryRun: dry})
			return err
		},
		"the only node decommissioned": func(dry bool) error {
			_, err := admin.DecommissionNode(ctx, &pb.DecommissionNodeRequest{Node: 1, DryRun: dry})
			return err
		},
		"an unknown leader": func(dry bool) error {
			_, err := admin.TransferLeader(ctx, &pb.TransferLeaderRequest{Shard: 2, TargetNode: 7, DryRun: dry})
			return err
		},
	} {
		dryRun, normal := try(true), try(false)
		expectError(t, what+", dry run", dryRun, codes.InvalidArgument, nil)
		expectError(t, what, normal, codes.InvalidArgument, nil)
		if dryRun == nil || normal == nil || dryRun.Error() != normal.Error() {
			t.Errorf("%s: %v, in a dry run %v", what, normal, dryRun)
		}
	}
	if r, err := admin.TransferLeader(ctx, &pb.TransferLeaderRequest{Shard: 2, TargetNode: 1, DryRun: true}); err != nil || r.Forecast == nil || len(r.Forecast.Changes) != 0 {
		t.Errorf("a dry run of a transfer to the leader: %v, %v", r, err)
	}
	if r, err := admin.DrainNode(ctx, &pb.DrainNodeRequest{Node: 1, Undo: true, DryRun: true}); err != nil || r.Forecast == nil || r.Operation != nil {
		t.Errorf("a dry run of undoing a drain that does not exist: %v, %v", r, err)
	}
	if r, err := cluster.ListOperations(ctx, &pb.ListOperationsRequest{}); err != nil || len(r.Operations) != 0 {
		t.Errorf("%v, %v", r, err)
	}
	if r, err := admin.DrainNode(ctx, &pb.DrainNodeRequest{Node: 1, Undo: true}); err != nil || r.Operation.State != "cancelled" {
		t.Errorf("undoing a drain that does not exist: %v, %v", r, err)
	}
	explains := func(q *pb.ExplainPlacementRequest, says string) bool {
		r, err := cluster.ExplainPlacement(ctx, q)
		if err != nil {
			t.Fatal(err)
		}
		return strings.Contains(strings.Join(r.Lines, "\n"), says)
	}
	for !explains(&pb.ExplainPlacementRequest{Shard: 2}, "has 1 of 3 voters: no other node") {
		if ctx.Err() != nil {
			t.Fatal("the explanation of the shard does not say that voters are missing")
		}
	}
	if !explains(&pb.ExplainPlacementRequest{Node: 1}, "serving, with 2 replicas, of which it leads 2") || !explains(&pb.ExplainPlacementRequest{}, "shard 1: has 1 of 3") {
		t.Error("no explanation of the node, or of all shards")
	}
	_, err = cluster.ExplainPlacement(ctx, &pb.ExplainPlacementRequest{Node: 9})
	expectError(t, "an unknown node", err, codes.InvalidArgument, nil)
	_, err = pb.NewPeerClient(conn).Join(ctx, &pb.JoinRequest{Address: "127.0.0.1:1", Token: 1})
	if status.Code(err) != codes.FailedPrecondition || !strings.Contains(err.Error(), "does not reach the new node") {
		t.Errorf("a join from an address that nothing listens at: %v", err)
	}
}

func TestCopyProgress(t *testing.T) {
	at := func(p *pb.MemberProgress, role shard.Role) *pb.ShardInfo {
		v := withSpansAndBytes(newView(4, nil, nil, 1, 2, 3, 4), 1000)
		progress := v.reports[1].Replicas[0].Progress
		p.Replica = 4
		progress[3] = p
		return withRoles(v, shard.Voter, shard.Voter, shard.Voter, role)
	}
	for _, c := range []struct {
		name        string
		sh          *pb.ShardInfo
		to          uint64
		done, total uint64
	}{
		{"before the learner is there", withSpansAndBytes(newView(4, nil, nil, 1, 2, 3), 1000).shards()[0], 4, 0, 1000},
		{"waiting for the snapshot", at(&pb.MemberProgress{Snapshot: true}, shard.Learner), 4, 0, 1000},
		{"half of the snapshot", at(&pb.MemberProgress{Snapshot: true, SnapshotBytes: 500}, shard.Learner), 4, 500, 1000},
		{"a snapshot larger than the estimate", at(&pb.MemberProgress{Snapshot: true, SnapshotBytes: 1500}, shard.Learner), 4, 1000, 1000},
		{"snapshot installed", at(&pb.MemberProgress{Match: 15}, shard.Learner), 4, 1000, 1000},
		{"the replica is a voter", at(&pb.MemberProgress{Match: 20}, shard.Voter), 4, 1000, 1000},
		{"no target", at(&pb.MemberProgress{}, shard.Voter), 0, 0, 0},
		{"no leader", withSpansAndBytes(newView(4, nil, []uint64{1}, 1, 2, 3), 1000).shards()[0], 4, 0, 0},
	} {
		if done, total := copyProgress(c.sh, c.to); done != c.done || total != c.total {
			t.Errorf("%s: %d of %d, want %d of %d", c.name, done, total, c.done, c.total)
		}
	}
}
