package admin

import (
	"fmt"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/meta/catalog"
	"github.com/kiloraft/kiloraft/placement"
	"github.com/kiloraft/kiloraft/shard"
)

var border = shard.UserKey([]byte("m"))

// newPairView returns a view of four nodes. Shard 2 has 60 bytes on nodes 1, 2 and 3. Shard 3 starts at "m", and has 30 bytes on voters.
func newPairView(states map[shard.NodeID]shard.NodeState, unreachable []uint64, voters ...uint64) *clusterView {
	v, other := newView(4, states, unreachable, 1, 2, 3), newView(4, nil, nil, voters...)
	left, right := v.reports[1].Replicas[0], other.reports[voters[0]].Replicas[0]
	left.Descriptor_.End, left.Bytes = border, 60
	right.Shard, right.Descriptor_.Id, right.Descriptor_.Start, right.Bytes = 3, 3, border, 30
	v.reports[voters[0]].Replicas = append(v.reports[voters[0]].Replicas, right)
	return v
}

func TestPlanMerge(t *testing.T) {
	for _, c := range []struct {
		name      string
		v         *clusterView
		key       string
		splitSize uint64
		says      string
	}{
		{"on the same nodes", newPairView(nil, nil, 1, 2, 3), "m", 90, "2 absorbs 3 with 90 bytes; [] []"},
		{"on other nodes", newPairView(nil, nil, 1, 2, 4), "m", 0, "[move 3 from 4 to 3] []"},
		{"with more voters", newPairView(nil, nil, 1, 2, 3, 4), "m", 0, "[remove-replica 3 from 4 to 0] []"},
		{"while a replica moves", withLearner(newPairView(nil, nil, 1, 2, 3), 4), "m", 0, "[] [waiting until the replicas of shard 2 have moved]"},
		{"no border", newPairView(nil, nil, 1, 2, 3), "n", 0, `key "n" is not a shard boundary; it is inside shard 3, which covers ["m", –)`},
		{"too large", newPairView(nil, nil, 1, 2, 3), "m", 89, "shards 2 and 3 cannot be merged: together they have about 90 B, and would be split again above 89 B"},
		{"a silent node", newPairView(nil, []uint64{4}, 1, 2, 4), "m", 0, "shard 3 has a replica on node 4, which is unreachable"},
		{"a node that leaves", newPairView(map[shard.NodeID]shard.NodeState{3: shard.Decommissioning}, nil, 1, 2, 3), "m", 0, "node 3, which is being decommissioned"},
		{"a full target", withDisk(newPairView(nil, nil, 1, 2, 4), 3, 2), "m", 0, "shard 3 has to move to node 3 first, but node 3 has only 2 % of its disk free"},
	} {
		r, err := c.v.planMerge(shard.UserKey([]byte(c.key)), placement.MergePolicy{SplitSize: c.splitSize})
		got := fmt.Sprint(err)
		if err == nil {
			var changes []string
			for _, x := range r.Forecast.Changes {
				changes = append(changes, fmt.Sprintf("%s %d from %d to %d", x.Kind, x.Shard, x.SourceNode, x.TargetNode))
			}
			got = fmt.Sprintf("%d absorbs %d with %d bytes; %v %v", r.Left.Id, r.Right.Id, r.Bytes, changes, r.Forecast.Waits)
		}
		if !strings.Contains(got, c.says) {
			t.Errorf("%s: %s", c.name, got)
		}
	}
}

func TestMergeExcludesOtherOperationsOfBothShards(t *testing.T) {
	records := []catalog.Operation{
		{ID: 7, Shard: 3, State: catalog.OperationRunning, Merge: &catalog.Merge{Left: 2, Key: border}},
		{ID: 8, Shard: 4, State: catalog.OperationDone, Target: 1},
	}
	for id, refused := range map[shard.ID]bool{2: true, 3: true, 4: false} {
		if err := checkNoOperation(records, 5, id); strings.Contains(fmt.Sprint(err), `operation 7 is running on it (merge shards 2 and 3 at "m")`) != refused {
			t.Errorf("shard %d: %v", id, err)
		}
	}
}

func TestMergeIsCancelledOnlyWhileReplicasMove(t *testing.T) {
	op := &pb.Operation{Id: 7, Kind: kindMerge, LeftShard: 2, Shard: 3}
	if apart, together := newPairView(nil, nil, 1, 2, 4).checkCancelMerge(op), newPairView(nil, nil, 1, 2, 3).checkCancelMerge(op); apart != nil || together == nil {
		t.Errorf("on other nodes: %v; on the same: %v", apart, together)
	}
}

// The directory lacks Mergeable, and is late after merges and splits.
func TestViewPrefersReportsToTheDirectory(t *testing.T) {
	v := newPairView(nil, nil, 1, 2, 3)
	left, right := v.reports[1].Replicas[0].Descriptor_, v.reports[1].Replicas[1].Descriptor_
	absorbed := proto.CloneOf(right)
	absorbed.Id = 9
	right.Epoch = &pb.Epoch{Version: 3, ConfVersion: 3}
	v.directory = []*pb.Descriptor{left, absorbed, proto.CloneOf(right)}
	right.Mergeable = true
	if shards := v.shards(); len(shards) != 2 || shards[1].Descriptor_.Id != 3 || !shards[1].Descriptor_.Mergeable {
		t.Errorf("%v", shards)
	}
}
