package admin

import (
	"slices"
	"strings"
	"testing"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/node"
	"github.com/kiloraft/kiloraft/replica"
	"github.com/kiloraft/kiloraft/shard"
)

// withReplicas gives all nodes of v a value of placement.replicas, and returns v.
func withReplicas(v *clusterView, replicas uint32) *clusterView {
	for _, r := range v.reports {
		r.ReplicasSetting = replicas
	}
	return v
}

// withLocalities gives the nodes of v localities, in order of ID, and returns v.
func withLocalities(v *clusterView, localities ...string) *clusterView {
	for i, l := range localities {
		if r := v.reports[uint64(i+1)]; r != nil {
			r.Node.Locality = l
		}
	}
	return v
}

// asMeta makes the shard of v the meta shard, without which a status has an outage, and returns v.
func asMeta(v *clusterView) *clusterView {
	v.directory[0].Id = uint64(shard.MetaID)
	return v
}

func TestWhatMayFail(t *testing.T) {
	three := func() *clusterView { return newView(3, nil, nil, 1, 2, 3) }
	five := func(silent ...uint64) *clusterView { return newView(5, nil, silent, 1, 2, 3, 4, 5) }
	lagging := three()
	lagging.reports[1].Replicas[0].Progress[2].Snapshot = true
	spared := three()
	spared.reports[2].Stopping = true
	joint := five() // from {1, 2, 3} to all five
	withRoles(joint, shard.Voter, shard.Voter, shard.Voter, shard.Incoming, shard.Incoming)
	for _, c := range []struct {
		name       string
		v          *clusterView
		nodes      uint64
		localities []string
	}{
		{"one voter", newView(1, nil, nil, 1), 0, nil},
		{"two voters", withLocalities(newView(2, nil, nil, 1, 2), "zone=a", "zone=b"), 0, nil},
		{"two voters and a learner", withLearner(newView(3, nil, nil, 1, 2), 3), 0, nil},
		{"three voters", three(), 1, nil},
		{"three voters on five nodes", withReplicas(newView(5, nil, nil, 1, 2, 3), 5), 1, nil},
		{"four voters", newView(4, nil, nil, 1, 2, 3, 4), 1, nil},
		{"five voters", five(), 2, nil},
		{"five voters, one silent", five(4), 1, nil},
		{"a voter that lags", lagging, 0, nil},
		{"a voter with a full disk", spared, 0, nil},
		{"a joint configuration", joint, 1, nil},
		{"no leader", five(1), 0, nil},
		{"three zones", withLocalities(three(), "zone=a", "zone=ab", "zone=c"), 1, []string{"zone=a", "zone=ab", "zone=c"}},
		{"two zones", withLocalities(three(), "zone=a", "zone=a", "zone=b"), 1, []string{"zone=b"}},
		{"two regions", withLocalities(three(), "r=1,z=a", "r=1,z=b", "r=2,z=a"), 1, []string{"r=1,z=a", "r=1,z=b", "r=2", "r=2,z=a"}},
		{"zones with a silent voter", withLocalities(five(5), "z=a", "z=a", "z=b", "z=c", "z=c"), 1, []string{"z=b", "z=c"}},
	} {
		if got := asMeta(c.v).status().MayFail; got.Nodes != c.nodes || !slices.Equal(got.Localities, c.localities) {
			t.Errorf("%s: %v, want %d nodes and %v", c.name, got, c.nodes, c.localities)
		}
	}
}

func TestHealthFollowsTheNumberOfReplicas(t *testing.T) {
	for _, c := range []struct {
		name    string
		v       *clusterView
		healthy bool
	}{
		{"three of five voters", withReplicas(newView(4, nil, nil, 1, 2, 3), 5), false},
		{"as many voters as nodes", withReplicas(newView(4, nil, nil, 1, 2, 3, 4), 5), true},
		{"five of seven voters", withReplicas(newView(7, nil, nil, 1, 2, 3, 4, 5), 7), false},
		{"shrunk to two", newView(3, map[shard.NodeID]shard.NodeState{3: shard.Removed}, nil, 1, 2), true},
	} {
		if s := asMeta(c.v).status(); s.Healthy != c.healthy {
			t.Errorf("%s: healthy is %v: %v", c.name, s.Healthy, s.Problems)
		}
	}
}

func TestShardWithoutRevisionsDoesNotServe(t *testing.T) {
	v := asMeta(newView(3, nil, nil, 1, 2, 3))
	v.reports[1].NoRevisions = true
	s := v.status()
	says := slices.ContainsFunc(s.Problems, func(p string) bool { return strings.Contains(p, "from node 1, so") })
	if s.Healthy || s.ShardsWithoutRevisions != 1 || s.MayFail.Nodes != 0 || !says {
		t.Errorf("%v", s)
	}
}

// leadingNode has a leader, and gets revisions or waits for them for ever.
type leadingNode struct {
	Node
	replica.RevisionClient
	answered bool
}

func (n leadingNode) Report(node.ReportQuery) *pb.NodeReportResponse {
	return &pb.NodeReportResponse{Node: &pb.NodeInfo{Leaders: 1}}
}

func (n leadingNode) Explain(_ node.ReportQuery, r *pb.NodeReportResponse, done func(*pb.NodeReportResponse)) {
	done(r)
}

func (n leadingNode) Revisions() replica.RevisionClient { return n }

func (n leadingNode) Newest(done func(shard.Revision, error)) {
	if n.answered {
		done(1, nil)
	}
}

func TestReportSaysWhetherRevisionsArrive(t *testing.T) {
	t.Parallel()
	for _, answered := range []bool{true, false} {
		r, err := Report(t.Context(), leadingNode{answered: answered}, node.ReportQuery{Revisions: true})
		if err != nil || r.NoRevisions == answered {
			t.Errorf("answered %v: %v, %v", answered, r, err)
		}
	}
}

// Status must not wait for voters that placement does not add.
func TestTheMetaShardsWantedVotersFollowTheZones(t *testing.T) {
	for _, c := range []struct {
		zones  string
		silent []uint64
		want   int
	}{{"abcaa", nil, 3}, {"abcaaa", []uint64{3}, 3}, {"abcab", nil, 5}, {"aaaaa", nil, 5}} {
		v := newView(len(c.zones), nil, c.silent, 1, 2, 3)
		for i, zone := range c.zones {
			v.recordedLocalities[uint64(i+1)] = shard.Locality("zone=" + string(zone))
		}
		d := v.directory[0]
		d.Id, d.Start, d.End = uint64(shard.MetaID), shard.SystemSpan().Start, shard.SystemSpan().End
		if got := v.wantedVotersOf(&pb.ShardInfo{Descriptor_: d}); got != c.want {
			t.Errorf("%+v: %d voters", c, got)
		}
	}
}

func TestStatusNamesLostLocalities(t *testing.T) {
	localities := []string{"r=1,z=a", "r=1,z=ab", "r=1,z=ab", "r=2,z=a", "r=2,z=b", "", "r=3,z=a"}
	for want, unreachable := range map[string][]uint64{
		"":                  {2, 6, 7},
		"r=1,z=a ":          {1},
		"r=1,z=ab r=2,z=a ": {2, 3, 4},
		"r=2 ":              {4, 5},
	} {
		v := newView(len(localities), map[shard.NodeID]shard.NodeState{7: shard.Decommissioning}, unreachable, 1, 2, 3)
		for i, l := range localities {
			v.recordedLocalities[uint64(i+1)] = shard.Locality(l)
		}
		got := ""
		for _, problem := range withLocalities(v, localities...).status().Problems {
			if rest, ok := strings.CutPrefix(problem, "all of "); ok {
				got += strings.Fields(rest)[0] + " "
			} else if _, area, ok := strings.Cut(problem, "it is the only node in "); ok {
				got += area + " "
			}
		}
		if got != want {
			t.Errorf("without nodes %v: got %q, want %q", unreachable, got, want)
		}
	}
}
