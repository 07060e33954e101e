package server

import (
	"context"
	"log/slog"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/kiloraft/kiloraft/api"
	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/test/kit/porttest"
)

// logWatcher is a log on which a test can wait for a line.
type logWatcher struct {
	mu    sync.Mutex
	text  string
	found chan struct{}
}

func (w *logWatcher) Write(line []byte) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.text != "" && strings.Contains(string(line), w.text) {
		w.text = ""
		close(w.found)
	}
	return len(line), nil
}

// waitFor returns a channel that is closed by the next line that contains text.
func (w *logWatcher) waitFor(text string) <-chan struct{} {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.text, w.found = text, make(chan struct{})
	return w.found
}

// TestSettingsOverGRPC changes a setting, which must be listed and reach the running node. Invalid
// values must change nothing.
func TestSettingsOverGRPC(t *testing.T) {
	log := &logWatcher{}
	conn := startServerWith(t, 1, func(c *Config) { c.Logger = slog.New(slog.NewTextHandler(log, nil)) })
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	admin, cluster := pb.NewAdminClient(conn), pb.NewClusterClient(conn)
	list := func() map[string]*pb.Setting {
		t.Helper()
		r, err := cluster.ListSettings(ctx, &pb.ListSettingsRequest{})
		if err != nil {
			t.Fatal(err)
		}
		byName := map[string]*pb.Setting{}
		for _, s := range r.Settings {
			byName[s.Name] = s
		}
		return byName
	}
	if s := list()["kv.retention"]; s.GetValue() != "10m" || s.GetSet() || s.GetKind() != "duration" || s.GetMin() != "1s" || s.GetMax() != "30d" || s.GetDoc() == "" {
		t.Errorf("at the start: %v", s)
	}
	applied := log.waitFor("name=kv.retention value=5s")
	r, err := admin.SetSetting(ctx, &pb.SetSettingRequest{Name: "kv.retention", Value: "5000ms"})
	if err != nil || r.Setting.GetValue() != "5s" || !r.Setting.GetSet() {
		t.Fatalf("%v, %v", r, err)
	}
	if s := list(); s["kv.retention"].GetValue() != "5s" || !s["kv.retention"].GetSet() || s["kv.drop_rate"].GetValue() != "50000" {
		t.Errorf("after the change: %v", s)
	}
	select {
	case <-applied:
	case <-ctx.Done():
		t.Error("the setting does not reach the node")
	}
	for name, value := range map[string]string{"kv.retention": "0s", "kv.drop_rate": "-1", "kv.nope": "1"} {
		_, err := admin.SetSetting(ctx, &pb.SetSettingRequest{Name: name, Value: value})
		expectError(t, name+" "+value, err, codes.InvalidArgument, nil)
		if !strings.Contains(api.Error(err).Error(), "kv.") {
			t.Errorf("%s: %v does not name it", name, err)
		}
	}
	if s := list(); s["kv.retention"].GetValue() != "5s" || s["kv.drop_rate"].GetSet() {
		t.Errorf("after refused changes: %v", s)
	}
}

// TestPlacementFollowsItsSwitchesAtOnce: a node that is added right after such a change must get no replicas.
func TestPlacementFollowsItsSwitchesAtOnce(t *testing.T) {
	t.Parallel()
	conn := startServerWith(t, 1, func(*Config) {})
	for name, read := range map[string]func(*pb.PlacementReport) bool{
		"placement.paused": (*pb.PlacementReport).GetPaused, "placement.rebalance": (*pb.PlacementReport).GetRebalance,
	} {
		for _, want := range []bool{true, false} {
			succeed(pb.NewAdminClient(conn).SetSetting(t.Context(), &pb.SetSettingRequest{Name: name, Value: strconv.FormatBool(want)}))
			report := succeed(pb.NewPeerClient(conn).NodeReport(t.Context(), &pb.NodeReportRequest{Placement: true})).Placement
			if report == nil || read(report) != want {
				t.Errorf("%s was set to %v, but placement reports %v", name, want, report)
			}
		}
	}
}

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
	if status.Code(err) != codes.FailedPrecondition || !strings.Contains(err.Error(), "cannot reach the new node") {
		t.Errorf("a join from an address that nothing listens at: %v", err)
	}
}

func TestFounderIsNotHealthyWithoutItsJoinList(t *testing.T) {
	others := []string{porttest.Reserve(t), porttest.Reserve(t)}
	slices.Sort(others)
	conn := startServerWith(t, 1, func(c *Config) { c.Join = append([]string{c.Listen}, others...) })
	for {
		s := succeed(pb.NewClusterClient(conn).Status(t.Context(), &pb.StatusRequest{}))
		if s.Leaderless > 0 || s.CompactedRevision == nil {
			continue
		}
		if s.Healthy || !slices.Equal(s.Joining, others) || !strings.Contains(strings.Join(s.Problems, "\n"), "have not joined yet") {
			t.Errorf("healthy: %t, joining: %v, problems: %q", s.Healthy, s.Joining, s.Problems)
		}
		return
	}
}

func TestInspectKeyOverGRPC(t *testing.T) {
	conn := startServer(t)
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	c := etcdClient(t, addressOf(conn))
	put := func(key, value string) uint64 {
		r, err := c.Put(ctx, key, value)
		if err != nil {
			t.Fatal(err)
		}
		return uint64(r.Header.Revision)
	}
	cluster := pb.NewClusterClient(conn)
	written := put("k", "value")
	deleted, err := c.Delete(ctx, "k")
	if err != nil {
		t.Fatal(err)
	}
	other := put("other", "v")
	r, err := cluster.InspectKey(ctx, &pb.InspectKeyRequest{Key: []byte("k")})
	if err != nil || r.Node != 1 || r.Shard != 2 || r.Replica != 1 || !r.Leading || r.GcThreshold != 0 || r.LastRevision != other || r.Applied == 0 || r.More || len(r.Versions) != 2 {
		t.Fatalf("%v, %v", r, err)
	}
	newest, oldest := r.Versions[0], r.Versions[1]
	if newest.Revision != uint64(deleted.Header.Revision) || !newest.Tombstone || newest.Bytes != 0 || oldest.Revision != written || oldest.Tombstone || oldest.Bytes != 5 {
		t.Errorf("%v", r.Versions)
	}
	if oldest.Session == 0 || newest.Session != oldest.Session || newest.Sequence <= oldest.Sequence {
		t.Errorf("written by %v", r.Versions)
	}
	if r, err = cluster.InspectKey(ctx, &pb.InspectKeyRequest{Key: []byte("none")}); err != nil || len(r.Versions) != 0 || r.LastRevision != other {
		t.Errorf("of a key that was never written: %v, %v", r, err)
	}
	_, err = cluster.InspectKey(ctx, &pb.InspectKeyRequest{})
	expectError(t, "no key", err, codes.InvalidArgument, nil)
}
