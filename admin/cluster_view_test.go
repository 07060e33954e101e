package admin

import (
	"maps"
	"slices"
	"testing"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/node"
	"github.com/kiloraft/kiloraft/router"
	"github.com/kiloraft/kiloraft/shard"
)

// newView returns a view of a cluster with one shard. The first of voters leads it. Nodes in
// unreachable have sent no report.
func newView(nodes int, states map[shard.NodeID]shard.NodeState, unreachable []uint64, voters ...uint64) *clusterView {
	v := &clusterView{nodes: map[uint64]*pb.NodeAddress{}, states: map[uint64]shard.NodeState{}, reports: map[uint64]*pb.NodeReportResponse{}}
	d := &pb.Descriptor{Id: 2, Start: shard.UserSpan().Start, End: shard.UserSpan().End, Epoch: &pb.Epoch{Version: 1, ConfVersion: 1}, NextReplica: 10}
	leader := &pb.ReplicaInfo{Shard: 2, Replica: 1, Node: voters[0], Leading: true, Term: 3, Commit: 20, Descriptor_: d}
	for i, n := range voters {
		d.Replicas = append(d.Replicas, &pb.Replica{Id: uint64(i + 1), Node: n, Role: uint32(shard.Voter)})
		leader.Progress = append(leader.Progress, &pb.MemberProgress{Replica: uint64(i + 1), Match: 20, Active: true})
	}
	for id := shard.NodeID(1); id <= shard.NodeID(nodes); id++ {
		v.addNodeRecord(&router.NodeRecord{ID: id, Address: "a:1", State: states[id]})
		v.reports[uint64(id)] = &pb.NodeReportResponse{Node: &pb.NodeInfo{Id: uint64(id), Live: true}}
	}
	v.reports[voters[0]].Replicas = []*pb.ReplicaInfo{leader}
	for _, id := range unreachable {
		delete(v.reports, id)
	}
	v.directory = []*pb.Descriptor{d}
	return v
}

// withLearner gives the shard of v a learner on a node, and returns v.
func withLearner(v *clusterView, node uint64) *clusterView {
	d := v.directory[0]
	d.Replicas = append(d.Replicas, &pb.Replica{Id: d.NextReplica, Node: node, Role: uint32(shard.Learner)})
	d.NextReplica++
	return v
}

// withDisk gives a node of v a disk with free percent of available space, and returns v.
func withDisk(v *clusterView, node, free uint64) *clusterView {
	n := v.reports[node].Node
	n.CapacityBytes, n.AvailableBytes = 100<<30, free<<30
	v.reports[1].Placement = &pb.PlacementReport{Term: 1, LowSpace: 80, FullSpace: 95}
	return v
}

// withRoles returns the shard of v with these roles of its replicas.
func withRoles(v *clusterView, roles ...shard.Role) *pb.ShardInfo {
	for i, role := range roles {
		v.directory[0].Replicas[i].Role = uint32(role)
	}
	return v.shards()[0]
}

// withPlacement adds the report of a placement driver to v, and returns v.
func (v *clusterView) withPlacement(p *pb.PlacementReport) *clusterView {
	for _, r := range v.reports {
		r.Placement = p
		break
	}
	return v
}

func TestPlacementReportWithTheHighestTermWins(t *testing.T) {
	v := newView(3, nil, nil, 1, 2, 3)
	v.reports[1].Placement, v.reports[2].Placement = &pb.PlacementReport{Term: 5}, &pb.PlacementReport{Term: 7}
	if p := v.placement(); p.GetTerm() != 7 {
		t.Errorf("%v", p)
	}
}

// The nodes' records may know more than this node: a node that has moved, one that has joined, and one that was
// decommissioned, and still answers.
func TestRecordsCorrectWhoIsAsked(t *testing.T) {
	v := &clusterView{nodes: map[uint64]*pb.NodeAddress{}, states: map[uint64]shard.NodeState{}, reports: map[uint64]*pb.NodeReportResponse{1: {}, 4: {}}}
	for _, id := range []uint64{1, 2, 3, 4} {
		v.nodes[id] = &pb.NodeAddress{NodeId: id, Address: "old:1"}
	}
	asked := maps.Clone(v.nodes)
	for _, r := range []router.NodeRecord{{ID: 1, Address: "late:1"}, {ID: 2, Address: "new:1"}, {ID: 3, Address: "old:1"}, {ID: 4, State: shard.Removed}, {ID: 5, Address: "new:1"}} {
		v.addNodeRecord(&r)
	}
	if rest := slices.Sorted(maps.Keys(v.notAsked(asked))); !slices.Equal(rest, []uint64{2, 5}) {
		t.Errorf("nodes %v are asked again", rest)
	}
	if len(v.reports) != 1 {
		t.Error("the report of a decommissioned node counts")
	}
}

// Without a gap, every shard is known.
func TestGapsBetweenShards(t *testing.T) {
	const a, m, z = "\x01", "\x02m", "\x03"
	for name, c := range map[string]struct {
		bounds []string // start and end of each shard
		want   bool
	}{
		"no shard":                {nil, true},
		"all keys":                {[]string{a, m, m, z}, false},
		"an old span covers more": {[]string{a, z, m, z}, false},
		"at the start":            {[]string{m, z}, true},
		"in the middle":           {[]string{a, "\x02", m, z}, true},
		"at the end":              {[]string{a, m, "\x02", m}, true},
	} {
		var shards []*pb.ShardInfo
		for i := 0; i < len(c.bounds); i += 2 {
			shards = append(shards, &pb.ShardInfo{Descriptor_: &pb.Descriptor{Start: []byte(c.bounds[i]), End: []byte(c.bounds[i+1])}})
		}
		if got := hasGap(shards); got != c.want {
			t.Errorf("%s: %v", name, got)
		}
	}
}

// The directory has thousands of records, and is read only if a shard may be missing in the reports.
func TestReportsCoverTheCluster(t *testing.T) {
	const a, m, z = "\x01", "\x02m", "\x03" // the bounds of two shards
	all, one := allShards, replicasOfShards(2)
	byKey := node.ReportQuery{Replicas: true, Key: shard.UserKey([]byte("x"))}
	info := func(id uint64, start, end string, lease bool) *pb.ReplicaInfo {
		return &pb.ReplicaInfo{Shard: id, Node: 1, Leading: true, Term: 1, Lease: lease, Descriptor_: &pb.Descriptor{Id: id, Start: []byte(start), End: []byte(end), Epoch: &pb.Epoch{}}}
	}
	for name, c := range map[string]struct {
		query    node.ReportQuery
		replicas []*pb.ReplicaInfo
		want     bool
	}{
		"all keys":                        {all, []*pb.ReplicaInfo{info(2, m, z, true), info(1, a, m, true)}, true},
		"no report":                       {all, nil, false},
		"a gap at the start":              {all, []*pb.ReplicaInfo{info(2, m, z, true)}, false},
		"a gap at the end":                {all, []*pb.ReplicaInfo{info(1, a, m, true)}, false},
		"a gap in the middle":             {all, []*pb.ReplicaInfo{info(1, a, "\x02", true), info(2, m, z, true)}, false},
		"another replica may lead":        {all, []*pb.ReplicaInfo{info(1, a, m, true), info(2, m, z, false)}, false},
		"the shard":                       {one, []*pb.ReplicaInfo{info(2, m, z, true)}, true},
		"the shard is not reported":       {one, nil, false},
		"the shard may be led by another": {one, []*pb.ReplicaInfo{info(2, m, z, false)}, false},
		"the shard of a key":              {byKey, []*pb.ReplicaInfo{info(2, m, z, true)}, true},
		"two shards with the key":         {byKey, []*pb.ReplicaInfo{info(2, m, z, true), info(1, a, z, true)}, false},
	} {
		v := &clusterView{reports: map[uint64]*pb.NodeReportResponse{1: {Node: &pb.NodeInfo{Id: 1}, Replicas: c.replicas}}}
		if got := v.covers(&c.query); got != c.want {
			t.Errorf("%s: %v", name, got)
		}
	}
}
