package server_test

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"

	etcdpb "go.etcd.io/etcd/api/v3/etcdserverpb"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/test/kit/clustertest"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

// Puts of both APIs must count once each, and a split that three replicas apply must show once.
func TestHistoryOfACluster(t *testing.T) {
	cputest.Long(t)
	c := clustertest.Start(t, clustertest.Config{Nodes: 3})
	ctx, conn, native := t.Context(), c.Conn(), c.Client()
	cluster := pb.NewClusterClient(conn)
	var r *pb.HistoryResponse
	history := func() (err error) {
		r, err = cluster.History(ctx, &pb.HistoryRequest{Seconds: 300, ByNode: true, Events: true})
		return err
	}
	// A node's first step is an average of the part that it has recorded, so the puts must come after it.
	clustertest.Eventually(t, "all nodes have figures", func() error {
		if err := history(); err != nil {
			return err
		}
		for _, n := range r.Timeline.Nodes {
			if math.IsNaN(float64(n.Series.Leaders[r.Timeline.Steps-1])) {
				return fmt.Errorf("node %d has none", n.Id)
			}
		}
		return nil
	})
	if _, err := pb.NewAdminClient(conn).SplitShard(ctx, &pb.SplitShardRequest{Keys: [][]byte{[]byte("f")}}); err != nil {
		t.Fatal(err)
	}
	for range 10 {
		if _, err := native.Put(ctx, []byte("native/key"), nil); err != nil {
			t.Fatal(err)
		}
		if _, err := etcdpb.NewKVClient(conn).Put(ctx, &etcdpb.PutRequest{Key: []byte("etcd/key")}); err != nil {
			t.Fatal(err)
		}
	}
	clustertest.Eventually(t, "the map has the puts and the split", func() error {
		m, err := cluster.HeatMap(ctx, &pb.HeatMapRequest{Seconds: 300})
		if err != nil {
			return err
		}
		puts := map[string]float64{}
		for _, row := range m.Rows {
			for _, rate := range row.WritesPerSecond {
				puts[string(row.HotKey)] += float64(rate) * float64(m.Timeline.StepSeconds)
			}
		}
		splits := slices.DeleteFunc(m.Events, func(e *pb.HeatEvent) bool { return e.Event.Kind != "split" })
		if math.Round(puts["etcd/key"]) != 10 || math.Round(puts["native/key"]) != 10 || len(splits) != 1 || splits[0].Count != 1 || string(m.Rows[splits[0].FirstRow].Start) != "f" {
			return fmt.Errorf("puts %v, splits %v", puts, splits)
		}
		if slices.Max(m.Timeline.MissingNodes) > 0 {
			return fmt.Errorf("nodes that are new count as missing: %v", m.Timeline.Nodes)
		}
		return nil
	})
	if _, err := pb.NewAdminClient(conn).SetSetting(ctx, &pb.SetSettingRequest{Name: "kv.retention", Value: "1h"}); err != nil {
		t.Fatal(err)
	}
	c.StopNode(2)
	clustertest.Eventually(t, "the stopped node is missing", func() error {
		if err := history(); err != nil || r.Timeline.MissingNodes[r.Timeline.Steps-1] != 1 {
			return fmt.Errorf("%v, %v", r.GetTimeline(), err)
		}
		return nil
	})
	if r.Timeline.MissingNodes[0] != 0 {
		t.Errorf("its past is missing, too: %v", r.Timeline)
	}
	clustertest.Eventually(t, "the events have the setting and the stop", func() error {
		has := func(kind, name string) bool {
			return slices.ContainsFunc(r.Events, func(e *pb.ClusterEvent) bool { return e.Kind == kind && e.Name == name })
		}
		if err := history(); err != nil || !has("setting", "kv.retention") || !has("silent", "") {
			return fmt.Errorf("%v, %v", r.GetEvents(), err)
		}
		return nil
	})
}

// A split shows before the cluster is finalized, is stored afterwards, and then outlasts all processes.
func TestShardEventsAreStoredOnceFinalized(t *testing.T) {
	cputest.Long(t)
	c := clustertest.Start(t, clustertest.Config{Nodes: 1, Version: clusterversion.V14})
	ctx, conn := t.Context(), c.Conn()
	split := func(key string) {
		mustServe(pb.NewAdminClient(conn).SplitShard(ctx, &pb.SplitShardRequest{Keys: [][]byte{[]byte(key)}}))
	}
	expect := func(want string, warns bool) {
		t.Helper()
		clustertest.Eventually(t, "the events have the splits at "+want, func() error {
			r, err := pb.NewClusterClient(conn).History(ctx, &pb.HistoryRequest{Events: true})
			var keys []byte
			for _, e := range r.GetEvents() {
				if e.Kind == "split" {
					keys = append(keys, e.ShardEvent.Start[1:]...)
				}
			}
			if err != nil || string(keys) != want || strings.Contains(r.EventsWarning, "upgrade finalize") != warns {
				return fmt.Errorf("%q, warning %q, %v", keys, r.GetEventsWarning(), err)
			}
			return nil
		})
	}
	split("a")
	expect("a", true)
	mustServe(pb.NewAdminClient(conn).FinalizeUpgrade(ctx, &pb.FinalizeUpgradeRequest{}))
	split("b")
	clustertest.Eventually(t, "the node has stored its events", func() error {
		r, err := pb.NewPeerClient(conn).NodeHistory(ctx, &pb.NodeHistoryRequest{ClusterEvents: true})
		if err != nil || len(r.Events) > 0 {
			return fmt.Errorf("%v, %v", r.GetEvents(), err)
		}
		return nil
	})
	c.StopNode(0)
	c.StartNode(0)
	expect("ab", false)
}
