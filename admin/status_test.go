package admin

import (
	"slices"
	"strings"
	"testing"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/shard"
)

func TestStatusExplainsUnreachableNodes(t *testing.T) {
	report := func(change func(*pb.PlacementReport, *pb.PlacementNode)) *pb.PlacementReport {
		n := &pb.PlacementNode{Id: 3, State: "serving", SilentSeconds: 130, Replicas: 9}
		p := &pb.PlacementReport{Term: 2, DeadAfterSeconds: 300, Nodes: []*pb.PlacementNode{{Id: 1, Live: true}, n}}
		change(p, n)
		return p
	}
	for _, c := range []struct {
		name string
		p    *pb.PlacementReport
		says string
	}{
		{"unreachable for a short time", report(func(*pb.PlacementReport, *pb.PlacementNode) {}), "node 3 (a:1) has been unreachable for 2m10s: its 9 replicas will be replaced in 2m50s unless it returns"},
		{"no other node for the replicas", report(func(_ *pb.PlacementReport, n *pb.PlacementNode) { n.Unplaceable = 9 }),
			"for 2m10s: its 9 replicas would be replaced in 2m50s, but no other node can take them: restart node 3, or start another node"},
		{"dead, and no other node for the replicas", report(func(_ *pb.PlacementReport, n *pb.PlacementNode) { n.Unplaceable, n.SilentSeconds = 9, 400 }), "would be replaced now, but no other node"},
		{"dead", report(func(_ *pb.PlacementReport, n *pb.PlacementNode) { n.SilentSeconds = 301 }), "for 5m1s: its replicas are being replaced, 9 left"},
		{"dead, and the repair cannot proceed", report(func(_ *pb.PlacementReport, n *pb.PlacementNode) {
			n.Dead, n.Waiting = true, "shard 2: no space"
		}), "it has 9 replicas left, and a repair is blocked: shard 2: no space"},
		{"no other node for some replicas", report(func(_ *pb.PlacementReport, n *pb.PlacementNode) { n.Unplaceable = 2 }),
			"no other node can take 2 of its 9 replicas: restart node 3, or start another node where their shards may be " +
				"placed; the others will be replaced in 2m50s"},
		{"some shards have lost quorum", report(func(_ *pb.PlacementReport, n *pb.PlacementNode) {
			n.WithoutQuorum, n.ShardsWithoutQuorum = 2, []uint64{4, 7}
		}), "2 of its 9 replicas cannot be replaced until quorum is restored for shards 4, 7; the others will be replaced in"},
		{"all shards have lost quorum", report(func(_ *pb.PlacementReport, n *pb.PlacementNode) {
			n.WithoutQuorum, n.ShardsWithoutQuorum, n.Dead = 9, []uint64{4, 7}, true
		}), ": its 9 replicas cannot be replaced until quorum is restored for shards 4, 7 and 7 more"},
		{"no replicas", report(func(_ *pb.PlacementReport, n *pb.PlacementNode) { n.Replicas = 0 }), "for 2m10s: it has no replicas, so nothing is missing"},
		{"all replicas replaced", report(func(_ *pb.PlacementReport, n *pb.PlacementNode) { n.Replicas, n.SilentSeconds = 0, 301 }), "it has no replicas, and stays in the cluster"},
		{"placement is paused", report(func(p *pb.PlacementReport, _ *pb.PlacementNode) { p.Paused = true }), "will not be replaced, because placement is paused"},
		{"no placement driver", nil, "node 3 (a:1) is unreachable; restart it"},
	} {
		s := newView(3, nil, []uint64{3}, 1, 2, 3).withPlacement(c.p).status()
		if s.Healthy || s.NodesLive != 2 || !strings.Contains(strings.Join(s.Problems, "\n"), c.says) {
			t.Errorf("%s: %q", c.name, s.Problems)
		}
	}
	s := newView(3, map[shard.NodeID]shard.NodeState{3: shard.Removed}, nil, 1, 2).status()
	if s.Nodes != 2 || s.NodesLive != 2 {
		t.Errorf("a removed node that still runs is counted: %+v", s)
	}
}

// A transaction without an outcome blocks keys, although every shard has a leader.
func TestStatusWithOldParts(t *testing.T) {
	v := newView(3, nil, nil, 1, 2, 3)
	if s := v.status(); s.ShardsWithOldParts != 0 {
		t.Errorf("%v", s)
	}
	v.reports[1].Replicas[0].OldParts = &pb.OldParts{Count: 2}
	if s := v.status(); s.Healthy || s.ShardsWithOldParts != 1 || !strings.Contains(strings.Join(s.Problems, "\n"), "1 shard has keys blocked by an unresolved transaction") {
		t.Errorf("%v", s)
	}
}

// The meta shard is counted once, whether a replica of it reports or not.
func TestStatusWithoutTheMetaShard(t *testing.T) {
	meta := &pb.Descriptor{Id: uint64(shard.MetaID), Epoch: &pb.Epoch{Version: 1, ConfVersion: 1}}
	for name, replicas := range map[string][]*pb.ReplicaInfo{"no replica reports": nil, "one reports": {{Shard: 1, Replica: 1, Node: 1, Descriptor_: meta}},
		"one believes that it leads": {{Shard: 1, Replica: 1, Node: 1, Descriptor_: meta, Leading: true, Term: 2}}} {
		v := newView(3, nil, []uint64{2, 3}, 1, 2, 3)
		v.directory, v.metaSilent = nil, true
		v.reports[1].Replicas = append(v.reports[1].Replicas, replicas...)
		for _, r := range v.reports[1].Replicas[:1] {
			r.Leading = false
		}
		if s := v.status(); s.Healthy || s.Shards != 2 || s.Leaderless != 2 || s.UnderReplicated != 2 {
			t.Errorf("%s: %v", name, s)
		}
	}
}

func TestStatusOfAMinoritySaysWhoseViewItIs(t *testing.T) {
	for silent, want := range map[int]bool{1: false, 2: true} {
		v := newView(3, nil, []uint64{3, 2}[:silent], 1, 2, 3)
		v.self, v.metaSilent = 1, true
		if problems := v.status().Problems; strings.Contains(strings.Join(problems, "\n"), "this report comes from node 1") != want {
			t.Errorf("with %d silent nodes: %q", silent, problems)
		}
	}
}

func TestDiskProblems(t *testing.T) {
	node := func(pressure float64) *pb.NodeInfo {
		return &pb.NodeInfo{Id: 3, Live: true, CapacityBytes: 100, AvailableBytes: 4, Gauges: map[string]float64{"disk_pressure": pressure}}
	}
	for _, c := range []struct {
		pressure float64
		full     bool
		want     string // "": no problem
	}{{0, false, ""}, {30, false, "old versions are compacted sooner"}, {100, true, "reject new keys"}} {
		problems, full := diskProblems([]*pb.NodeInfo{node(0), node(c.pressure)})
		if full != c.full || len(problems) > 0 != (c.want != "") || !strings.Contains(strings.Join(problems, ""), c.want) {
			t.Errorf("pressure %v: %v, %q", c.pressure, full, problems)
		}
	}
}

func TestStatusClaimsOnlyRepairsThatRun(t *testing.T) {
	learning := withLearner(newView(4, nil, []uint64{3}, 1, 2, 3), 4)
	leader := learning.reports[1].Replicas[0]
	leader.Progress = append(leader.Progress, &pb.MemberProgress{Replica: 10, Snapshot: true})
	full := newView(3, nil, nil, 1, 2, 3)
	full.reports[3].Node.Gauges = map[string]float64{"disk_pressure": 100}
	for name, c := range map[string]struct {
		v       *clusterView
		repairs bool
	}{
		"node 3 is down":           {newView(4, nil, []uint64{3}, 1, 2, 3), false},
		"node 3 is full":           {full, false},
		"node 3 is behind":         {newView(3, nil, nil, 1, 2, 3), true},
		"node 3 is being replaced": {learning, true},
	} {
		c.v.reports[1].Replicas[0].Progress[2].Snapshot = true
		text := strings.Join(asMeta(c.v).status().Problems, "\n")
		lines := 1
		if name == "node 3 is down" {
			lines = 0 // the cause has a line, and the summary has the count
		}
		if strings.Contains(text, "are being added") != c.repairs || strings.Count(text, "caught-up voters") != lines {
			t.Errorf("%s: %s", name, text)
		}
	}
}

func TestShardsWithAnUnreachableVoterAreUnderReplicated(t *testing.T) {
	for _, c := range []struct {
		nodes       int
		unreachable []uint64
		voters      []uint64
		lacking     bool
	}{
		{1, nil, []uint64{1}, false}, {2, nil, []uint64{1, 2}, false}, {3, nil, []uint64{1, 2, 3}, false},
		{3, []uint64{3}, []uint64{1, 2, 3}, true}, {4, []uint64{4}, []uint64{1, 2, 3}, false},
	} {
		v := newView(c.nodes, nil, c.unreachable, c.voters...)
		for i, p := range v.reports[1].Replicas[0].Progress {
			p.Active = !slices.Contains(c.unreachable, c.voters[i])
		}
		s, listed := v.status(), v.listShards(&pb.ListShardsRequest{UnderReplicated: true}).GetTotal()
		// The view has no meta shard, which therefore counts as leaderless. A restore waits for the older count.
		older, lacking := s.UnderReplicated-s.Leaderless, s.ShardsLackingVoters-s.Leaderless
		if older != 0 || (lacking > 0) != c.lacking || listed != lacking {
			t.Errorf("%+v: counts %d and %d, %d listed", c, older, lacking, listed)
		}
	}
}
