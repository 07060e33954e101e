package main

import (
	"slices"
	"strings"
	"testing"
	"time"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/test/internal/localcluster"
)

func TestIsBalanced(t *testing.T) {
	for _, c := range []struct {
		name              string
		leaders, replicas [3]int
		want              bool
	}{
		{"even", [3]int{8, 8, 8}, [3]int{24, 24, 24}, true},
		{"within placement's tolerance", [3]int{9, 8, 7}, [3]int{26, 24, 22}, true},
		{"a shard without a leader", [3]int{8, 8, 7}, [3]int{24, 24, 24}, false},
		{"too few leaders", [3]int{10, 10, 4}, [3]int{24, 24, 24}, false},
		{"too many replicas", [3]int{8, 8, 8}, [3]int{28, 22, 22}, false},
	} {
		var nodes []nodeUsage
		for i := range c.leaders {
			nodes = append(nodes, nodeUsage{Leaders: c.leaders[i], Replicas: c.replicas[i]})
		}
		if got := isBalanced(nodes, 24); got != c.want {
			t.Errorf("%s: %v", c.name, got)
		}
	}
}

func TestFiguresBetween(t *testing.T) {
	node := func(id uint64, frames float64) *pb.NodeInfo {
		return &pb.NodeInfo{Id: id, Counters: map[string]float64{"peer_frames_sent_total": frames}}
	}
	before := reading{writes: 50, cpuSeconds: []float64{1, 1},
		periods: []localcluster.QuotaPeriods{{All: 10, Throttled: 10}, {All: 10}}}
	after := reading{at: before.at.Add(2 * time.Second), writes: 250, cpuSeconds: []float64{1.5, 2},
		periods: []localcluster.QuotaPeriods{{All: 110, Throttled: 35}, {All: 110, Throttled: 100}}}
	f, err := figuresBetween(&before, &after)
	f.addReports(nodeReports{nodes: []*pb.NodeInfo{node(1, 10), node(2, 10)}}, nodeReports{nodes: []*pb.NodeInfo{node(1, 60), node(2, 110)}, metaLeader: 1}, 400)
	want := []nodeFigures{{Node: 1, MetaLeader: true, Cores: 0.25, Throttled: 0.25}, {Node: 2, Cores: 0.5, Throttled: 1}}
	if err != nil || f.Rate != 100 || f.Frames != 0.375 || !slices.Equal(f.Nodes, want) || f.busiest() != want[1] {
		t.Errorf("%+v, %v", f, err)
	}
	if _, err := figuresBetween(&after, &after); err == nil {
		t.Error("figures without a write")
	}
}

// A ratio counts only if the nodes' quota was the limit.
func TestVerdictOfScaleOut(t *testing.T) {
	for _, c := range []struct {
		load              string
		rate, cores, idle float64
		want              string
	}{
		{"put", 2210, 1, 0.2, ""},
		{"put", 2190, 1, 0.2, "the goal is 2.20"},
		{"watched", 1500, 1, 0.2, ""},
		{"put", 2500, 0.8, 0.2, "80 % of its quota"},
		{"put", 2500, 1, 0.01, "1 % of the machine was idle"},
	} {
		var r report
		compareSizes(&r, []loadFigures{
			{Load: c.load, Rate: 1000, Quota: 1, MachineIdle: 0.7, Nodes: slices.Repeat([]nodeFigures{{Cores: 1}}, 3)},
			{Load: c.load, Rate: c.rate, Quota: 1, MachineIdle: c.idle, Nodes: slices.Repeat([]nodeFigures{{Cores: c.cores}}, 9)},
		}, true)
		if got := strings.Join(r.Failures, "\n"); (got == "") != (c.want == "") || !strings.Contains(got, c.want) {
			t.Errorf("%+v: %q", c, got)
		}
	}
}
