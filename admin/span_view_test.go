package admin

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/meta/catalog"
	"github.com/kiloraft/kiloraft/meta/pins"
	"github.com/kiloraft/kiloraft/placement"
	"github.com/kiloraft/kiloraft/shard"
)

// newRowView returns a view of six nodes, with a shard of 10 bytes for each list of voters. Shard 2 starts at "p0",
// shard 3 at "p1", and so on. The last one lies behind the prefix "p".
func newRowView(unreachable []uint64, voters ...[]uint64) *clusterView {
	v := newView(6, nil, unreachable, 1)
	v.reports[1].Replicas, v.directory = nil, nil
	start := func(i int) []byte { return shard.UserKey(fmt.Append(nil, "p", i)) }
	for i, nodes := range append(voters, []uint64{1, 2, 3}) {
		leader := newView(6, nil, nil, nodes...).reports[nodes[0]].Replicas[0]
		d := leader.Descriptor_
		leader.Shard, d.Id, leader.Bytes = uint64(2+i), uint64(2+i), 10
		switch {
		case i == len(voters):
			d.Start = shard.UserKey([]byte("q"))
		case i == len(voters)-1:
			d.Start, d.End = start(i), shard.UserKey([]byte("q"))
		case i == 0:
			d.End = start(1)
		default:
			d.Start, d.End = start(i), start(i+1)
		}
		v.reports[nodes[0]].Replicas = append(v.reports[nodes[0]].Replicas, leader)
	}
	return v
}

func viewOfP(t *testing.T, v *clusterView, running ...catalog.Operation) *prefixView {
	t.Helper()
	span, _ := prefixSpan([]byte("p"))
	p, err := v.newPrefixView(span, running, nil)
	if err != nil {
		t.Fatal(err)
	}
	return p
}

func TestAPrefixWithAGapIsRefused(t *testing.T) {
	v := newRowView(nil, slices.Repeat([][]uint64{{1, 2, 3}}, 3)...)
	v.reports[1].Replicas = slices.Delete(v.reports[1].Replicas, 1, 2)
	span, _ := prefixSpan([]byte("p"))
	if _, err := v.newPrefixView(span, nil, nil); err == nil {
		t.Error("no error")
	}
}

func TestPlanMerges(t *testing.T) {
	row := slices.Repeat([][]uint64{{1, 2, 3}}, 5)
	move := catalog.Operation{ID: 7, Shard: 6, Target: 4, State: catalog.OperationRunning}
	for _, c := range []struct {
		p         *prefixView
		splitSize uint64
		want      string
	}{
		{viewOfP(t, newRowView(nil, row...)), 0, "merges [2+3 4+5], removable [p1 p2 p3 p4], staying []"},
		{viewOfP(t, newRowView(nil, row...)), 30, "merges [2+3 5+6], removable [p1 p2 p4], staying [p3:false]"},
		{viewOfP(t, newRowView(nil, row...), move), 0, "merges [2+3 4+5], removable [p1 p2 p3], staying [p4:true]"},
		{viewOfP(t, newRowView([]uint64{3}, row[:2]...)), 0, "merges [], removable [], staying [p1:true]"},
	} {
		r, merges := c.p.planMerges(placement.MergePolicy{SplitSize: c.splitSize}, nil)
		var pairs, staying []string
		for _, op := range merges {
			pairs = append(pairs, fmt.Sprintf("%d+%d", op.Merge.Left, op.Shard))
		}
		for _, b := range r.Staying {
			staying = append(staying, fmt.Sprintf("%s:%v", b.Key, b.Blocked))
		}
		if got := fmt.Sprintf("merges %s, removable %s, staying %s", pairs, r.Removable, staying); got != c.want {
			t.Errorf("%s, want %s", got, c.want)
		}
	}
}

func TestAPrefixIsScatteredOnce(t *testing.T) {
	for seed := range uint64(20) {
		intN := rand.New(rand.NewPCG(seed, 0)).IntN
		row := slices.Repeat([][]uint64{{1, 2, 3}}, 9)
		_, targets, _ := viewOfP(t, newRowView(nil, row...)).planScatter(intN)
		if len(targets) < 5 {
			t.Fatalf("seed %d: only %v move", seed, targets)
		}
		for _, target := range targets {
			var nodes []uint64
			for _, n := range target.Nodes {
				nodes = append(nodes, uint64(n))
			}
			row[target.Shard-2] = nodes // panics for the shard behind the prefix
		}
		r, targets, err := viewOfP(t, newRowView(nil, row...)).planScatter(intN)
		if err != nil || len(targets)+len(r.Refused) > 0 {
			t.Errorf("seed %d: %v is scattered again: %v, %v, %v", seed, row, targets, r, err)
		}
	}
}

// withMoves gives the first shards that node 1 leads a learner on node 4, 5 or 6, as rebalancing does.
func withMoves(v *clusterView, shards int) *clusterView {
	for i, r := range v.reports[1].Replicas[:shards] {
		d := r.Descriptor_
		d.Replicas = append(d.Replicas, &pb.Replica{Id: 9, Node: uint64(4 + i%3), Role: uint32(shard.Learner)})
	}
	return v
}

func TestTheScatterOfAPrefixIsNotDoneWhileSkippedShardsMatter(t *testing.T) {
	crowded := slices.Repeat([][]uint64{{1, 2, 3}}, 6)
	even := slices.Repeat([][]uint64{{1, 2, 3}, {4, 5, 6}}, 3)
	paused := withMoves(newRowView(nil, crowded...), 6)
	paused.reports[1].Placement = &pb.PlacementReport{Term: 1, Paused: true}
	learners := withMoves(newRowView(nil, crowded...), 6)
	for id := shard.NodeID(4); id <= 6; id++ {
		learners.roster = append(learners.roster, catalog.Member{ID: id, Role: catalog.Learning})
	}
	for _, c := range []struct {
		name string
		v    *clusterView
		want string
	}{
		{"the learners are those of etcd's members", learners, "fail"},
		{"all shards move", withMoves(newRowView(nil, crowded...), 6), "wait"},
		{"most shards move", withMoves(newRowView(nil, crowded...), 5), "repeat"},
		{"the moves are paused", paused, "fail"},
		{"their targets are down", withMoves(newRowView([]uint64{4, 5, 6}, crowded...), 6), "fail"},
		{"a voter is down", newRowView([]uint64{3}, crowded...), "fail"},
		{"a voter of an even prefix is down", newRowView([]uint64{3}, even...), "done"},
		{"a shard of an even prefix moves", withMoves(newRowView(nil, even...), 1), "done"},
	} {
		r, _, err := viewOfP(t, c.v).planScatter(rand.New(rand.NewPCG(1, 0)).IntN)
		got := "done"
		if _, wait := errors.AsType[*shard.NotReadyError](err); wait {
			got = "wait"
		} else if err != nil {
			got = "fail"
		} else if len(r.Refused) > 0 {
			got = "repeat"
		}
		if got != c.want {
			t.Errorf("%s: %s, want %s: %v, %v", c.name, got, c.want, r, err)
		}
	}
	one := catalog.Operation{ID: 7, Shard: 2, Nodes: []shard.NodeID{4, 5, 6}, State: catalog.OperationRunning}
	r := viewOfP(t, newRowView(nil, crowded...), one).runningScatter(rand.New(rand.NewPCG(1, 0)).IntN)
	if len(r.Operations) != 1 || len(r.Refused) != 5 {
		t.Errorf("beside the scatter of one shard: %v", r)
	}
}

func TestOnlyASplitAtOneKeyLeavesHalves(t *testing.T) {
	for ids, want := range map[[3]uint64]bool{{7, 9, 8}: true, {7, 8, 9}: false, {9, 8, 7}: false} {
		v := newRowView(nil, slices.Repeat([][]uint64{{1, 2, 3}}, 2)...)
		for i, r := range v.reports[1].Replicas {
			r.Shard, r.Descriptor_.Id, r.Descriptor_.Epoch.Version = ids[i], ids[i], uint64(5-i/2)
		}
		for _, sh := range v.shards()[:2] {
			if left, _ := v.halvesOfLastSplit(sh); (left != nil) != want {
				t.Errorf("shard %d of %v is a half: %v", sh.Descriptor_.Id, ids, !want)
			}
		}
	}
}

func TestUnevenLeadersOfAPrefixMoveNoReplicas(t *testing.T) {
	row := slices.Repeat([][]uint64{{1, 2, 3}, {4, 5, 6}}, 3)
	p := viewOfP(t, newRowView(nil, row...))
	_, targets, _ := p.planScatter(rand.New(rand.NewPCG(1, 0)).IntN)
	for _, target := range targets {
		first := shard.NodeID(row[target.Shard-2][0])
		if slices.Min(target.Nodes) != first || slices.Max(target.Nodes) != first+2 {
			t.Errorf("%v is copied", target)
		}
	}
	if leaders := spreadOf(p.ofPrefix(p.placementView().Shards), targets).leaders; leaders.most() > 2 {
		t.Errorf("the leaders are %v", leaders)
	}
}

// withPin pins a prefix to nodes, and returns p. Placement has not reported the pin.
func withPin(p *prefixView, prefix string, leader shard.NodeID, nodes ...shard.NodeID) *prefixView {
	p.pins, _ = p.pins.With(&pins.Pin{Prefix: prefix, Nodes: nodes, Leader: leader})
	return p
}

// The ends of a pin stay for good, so they must not count as blocked, whatever else is the matter with their shards.
func TestTheMergeOfAPrefixKeepsTheEndsOfAPin(t *testing.T) {
	row := slices.Repeat([][]uint64{{1, 2, 3}}, 3)
	move := catalog.Operation{ID: 7, Shard: 3, Target: 4, State: catalog.OperationRunning}
	for name, p := range map[string]*prefixView{
		"at rest":        viewOfP(t, newRowView(nil, row...)),
		"a move":         viewOfP(t, newRowView(nil, row...), move),
		"a node is down": viewOfP(t, newRowView([]uint64{3}, row...)),
	} {
		r, merges := withPin(p, "p1", 0, 1, 2, 3).planMerges(placement.MergePolicy{}, nil)
		isWrong := func(b *pb.StayingBorder) bool { return b.Blocked || !strings.Contains(b.Reason, `"p1" is pinned`) }
		if len(merges) > 0 || len(r.Staying) != 2 || slices.ContainsFunc(r.Staying, isWrong) {
			t.Errorf("%s: %v", name, r)
		}
	}
	r, _ := withPin(viewOfP(t, newRowView(nil, row...)), "p", 0, 1, 2, 3).planMerges(placement.MergePolicy{}, nil)
	if fmt.Sprintf("%s", r.Removable) != "[p2]" { // the first shard begins before the pin
		t.Errorf("within a pin: %v", r)
	}
}

func TestTheScatterOfAPrefixKeepsTheNodesAndTheLeaderOfAPin(t *testing.T) {
	for name, row := range map[string][][]uint64{
		"replicas move": slices.Repeat([][]uint64{{1, 2, 3}}, 6),
		"leaders move":  {{4, 5, 6}, {1, 2, 3}, {1, 2, 3}, {1, 2, 3}, {4, 5, 6}, {4, 5, 6}},
	} {
		for seed := range uint64(20) {
			p := withPin(viewOfP(t, newRowView(nil, row...)), "p1", 1, 1, 2, 3, 4, 5)
			_, targets, _ := p.planScatter(rand.New(rand.NewPCG(seed, 0)).IntN)
			nodes := nodesByShard(targets)[3]
			if len(targets) == 0 || (nodes != nil && (nodes[0] != 1 || slices.Contains(nodes, 6))) {
				t.Errorf("%s, seed %d: %v", name, seed, targets)
			}
		}
	}
}
