package admin

import (
	"strings"
	"testing"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/shard"
)

func TestCheckChange(t *testing.T) {
	none := map[shard.NodeID]shard.NodeState{}
	for _, c := range []struct {
		name string
		v    *clusterView
		q    *pb.ChangeReplicasRequest
		says string // "": it is allowed
	}{
		{"a move", newView(4, none, nil, 1, 2, 3), &pb.ChangeReplicasRequest{Shard: 2, SourceNode: 3, TargetNode: 4}, ""},
		{"an added replica", newView(4, none, nil, 1, 2, 3), &pb.ChangeReplicasRequest{Shard: 2, TargetNode: 4}, ""},
		{"a replica beyond the setting", withReplicas(newView(4, none, nil, 1, 2, 3), 3), &pb.ChangeReplicasRequest{Shard: 2, TargetNode: 4}, "placement.replicas requires"},
		{"a move with the setting", withReplicas(newView(4, none, nil, 1, 2, 3), 3), &pb.ChangeReplicasRequest{Shard: 2, SourceNode: 3, TargetNode: 4}, ""},
		{"one of five replicas", withReplicas(newView(5, none, nil, 1, 2, 3, 4, 5), 5), &pb.ChangeReplicasRequest{Shard: 2, SourceNode: 4}, "with 4 voters"},
		{"one replica too many", newView(4, none, nil, 1, 2, 3, 4), &pb.ChangeReplicasRequest{Shard: 2, SourceNode: 4}, ""},
		{"an unknown shard", newView(4, none, nil, 1, 2, 3), &pb.ChangeReplicasRequest{Shard: 9, SourceNode: 3, TargetNode: 4}, "shard 9 does not exist"},
		{"a full target", withDisk(newView(4, none, nil, 1, 2, 3), 4, 2), &pb.ChangeReplicasRequest{Shard: 2, SourceNode: 3, TargetNode: 4}, "node 4 has 2 % of its disk free and cannot accept replicas"},
		{"a target with little space", withDisk(newView(4, none, nil, 1, 2, 3), 4, 10), &pb.ChangeReplicasRequest{Shard: 2, SourceNode: 3, TargetNode: 4}, ""},
		{"an unknown target", newView(4, none, nil, 1, 2, 3), &pb.ChangeReplicasRequest{Shard: 2, SourceNode: 3, TargetNode: 9}, "target node 9 does not exist"},
		{"an unknown source", newView(4, none, nil, 1, 2, 3), &pb.ChangeReplicasRequest{Shard: 2, SourceNode: 9, TargetNode: 4}, "source node 9 does not exist"},
		{"a source without a replica", newView(4, none, nil, 1, 2, 3), &pb.ChangeReplicasRequest{Shard: 2, SourceNode: 4, TargetNode: 3}, "source node 4 has no replica of shard 2; it has replicas on nodes 1, 2, 3"},
		{"a target with a replica", newView(4, none, nil, 1, 2, 3), &pb.ChangeReplicasRequest{Shard: 2, SourceNode: 1, TargetNode: 3}, "target node 3 already has a replica of shard 2, a voter"},
		{"the same node", newView(4, none, nil, 1, 2, 3), &pb.ChangeReplicasRequest{Shard: 2, SourceNode: 3, TargetNode: 3}, "is node 3, the same as the source"},
		{"no node", newView(4, none, nil, 1, 2, 3), &pb.ChangeReplicasRequest{Shard: 2}, "names no node"},
		{"a draining target", newView(4, map[shard.NodeID]shard.NodeState{4: shard.Draining}, nil, 1, 2, 3), &pb.ChangeReplicasRequest{Shard: 2, SourceNode: 3, TargetNode: 4}, "target node 4 is draining"},
		{"a target that is being decommissioned", newView(4, map[shard.NodeID]shard.NodeState{4: shard.Decommissioning}, nil, 1, 2, 3), &pb.ChangeReplicasRequest{Shard: 2, TargetNode: 4}, "target node 4 is decommissioning"},
		{"a removed target", newView(4, map[shard.NodeID]shard.NodeState{4: shard.Removed}, nil, 1, 2, 3), &pb.ChangeReplicasRequest{Shard: 2, TargetNode: 4}, "target node 4 does not exist"},
		{"an unreachable target", newView(4, none, []uint64{4}, 1, 2, 3), &pb.ChangeReplicasRequest{Shard: 2, TargetNode: 4}, "target node 4 is unreachable"},
		{"too few voters", newView(4, none, nil, 1, 2, 3), &pb.ChangeReplicasRequest{Shard: 2, SourceNode: 3}, "removing the replica on node 3 would leave shard 2 with 2 voters"},
		{"a lost majority", newView(4, none, []uint64{2}, 1, 2, 3), &pb.ChangeReplicasRequest{Shard: 2, SourceNode: 3}, "without quorum: it would have 2 voters, with only 1 reachable"},
		{"a move with another voter unreachable", newView(4, none, []uint64{2}, 1, 2, 3), &pb.ChangeReplicasRequest{Shard: 2, SourceNode: 3, TargetNode: 4}, "shard 2 has a voter on node 2, which is unreachable; start that node, or move that replica first"},
		{"an added replica with a voter unreachable", newView(4, none, []uint64{2}, 1, 2, 3), &pb.ChangeReplicasRequest{Shard: 2, TargetNode: 4}, "shard 2 has a voter on node 2, which is unreachable"},
		{"a move of an unreachable voter", newView(4, none, []uint64{2}, 1, 2, 3), &pb.ChangeReplicasRequest{Shard: 2, SourceNode: 2, TargetNode: 4}, ""},
		{"a move with one of five voters unreachable", newView(6, none, []uint64{2}, 1, 2, 3, 4, 5), &pb.ChangeReplicasRequest{Shard: 2, SourceNode: 3, TargetNode: 6}, ""},
		{"a move of a learner", withLearner(newView(5, none, nil, 1, 2, 3), 4), &pb.ChangeReplicasRequest{Shard: 2, SourceNode: 4, TargetNode: 5}, "node 4 has a learner of shard 2, and only voters can be moved"},
		{"a removal of a learner", withLearner(newView(5, none, nil, 1, 2, 3), 4), &pb.ChangeReplicasRequest{Shard: 2, SourceNode: 4}, ""},
		{"the only voter", newView(4, none, nil, 1), &pb.ChangeReplicasRequest{Shard: 2, SourceNode: 1}, "would leave shard 2 without a voter"},
	} {
		err := c.v.checkChange(c.q)
		if (err == nil) != (c.says == "") || err != nil && !strings.Contains(err.Error(), c.says) {
			t.Errorf("%s: %v", c.name, err)
		}
	}
}

func TestCheckDrainAndDecommission(t *testing.T) {
	joint := newView(5, nil, []uint64{4}, 1, 2, 3, 4) // 4 replaces 3
	withRoles(joint, shard.Voter, shard.Voter, shard.Outgoing, shard.Incoming)
	for _, c := range []struct {
		name                string
		v                   *clusterView
		drain, decommission string
	}{
		{"one of four nodes", newView(4, nil, nil, 1, 2, 3), "", ""},
		{"one of three nodes", newView(3, nil, nil, 1, 2, 3), "", "shard 2 needs 3 other serving nodes, and there are 2"},
		{"the fourth does not serve", newView(4, map[shard.NodeID]shard.NodeState{4: shard.Draining}, nil, 1, 2, 3), "", "and there are 2"},
		{"the fourth is unreachable", newView(4, nil, []uint64{4}, 1, 2, 3), "", "and there are 2"},
		{"a node without replicas", newView(3, nil, nil, 2, 3), "", ""},
		{"another voter is dead", newView(4, nil, []uint64{3}, 1, 2, 3), "node 1 must not be stopped now: shard 2 would lose quorum, because node 3 is unreachable; start that node first", "and there are 2"},
		{"one of five voters is dead", newView(7, nil, []uint64{3}, 1, 2, 3, 4, 5), "", ""},
		{"two of five voters are dead", newView(7, nil, []uint64{3, 4}, 1, 2, 3, 4, 5),
			"nodes 3, 4 are unreachable", ""},
		{"a dead voter of another shard", newView(4, nil, []uint64{3}, 2, 3, 4), "", ""},
		{"a joint configuration with a dead voter", joint, "would lose quorum, because node 4", ""},
		{"the only voter", newView(3, nil, nil, 1), "there are too few voters on other nodes", "or pass --shrink"},
		{"the only node", newView(1, nil, nil, 1), "no other node can take its leaders", "shard 2 would lose its last voter"},
		{"one of five nodes with five replicas", withReplicas(newView(5, nil, nil, 1, 2, 3, 4, 5), 5), "", "needs 5 other serving nodes, and there are 4"},
		{"one of six nodes with five replicas", withReplicas(newView(6, nil, nil, 1, 2, 3, 4, 5), 5), "", ""},
		{"a joiner that died as a learner", withLearner(newView(2, nil, []uint64{1}, 2), 1), "", ""},
		{"a removed node", newView(4, map[shard.NodeID]shard.NodeState{1: shard.Removed}, nil, 1, 2, 3), "node 1 does not exist", "node 1 does not exist"},
	} {
		for _, e := range []struct {
			err  error
			says string
		}{{c.v.checkDrain(1), c.drain}, {c.v.checkDecommission(1), c.decommission}} {
			if (e.err == nil) != (e.says == "") || e.err != nil && !strings.Contains(e.err.Error(), e.says) {
				t.Errorf("%s: %v, want %q", c.name, e.err, e.says)
			}
		}
	}
}

func TestNoCheckCountsOnADrainedNode(t *testing.T) {
	view := func(voters int, unreachable []uint64, drained ...shard.NodeID) *clusterView {
		states := map[shard.NodeID]shard.NodeState{}
		for _, id := range drained {
			states[id] = shard.Draining
		}
		return newView(6, states, unreachable, []uint64{1, 2, 3, 4, 5}[:voters]...)
	}
	unknown, shrinking, paused := view(3, nil), view(3, nil), view(3, nil, 2)
	unknown.metaSilent, shrinking.shrinking = true, []uint64{3}
	paused.reports[1].Placement = &pb.PlacementReport{Term: 1, Paused: true}
	const undo = "node 2 is drained and may be stopped at any time; first restart that node, " +
		"or run `kiloraft node drain 2 --undo`"
	for _, c := range []struct {
		name string
		err  error
		says string // "": it is allowed
	}{
		{"a second drain of three", view(3, nil, 2).checkDrain(1), undo},
		{"the same drain again", view(3, nil, 1).checkDrain(1), ""},
		{"a drain beside one that has stopped", view(3, []uint64{2}, 2).checkDrain(1), "start that node first"},
		{"a drain beside one without a voter", view(3, nil, 6).checkDrain(1), ""},
		{"a second drain of five", view(5, nil, 2).checkDrain(1), ""},
		{"a third drain of five", view(5, nil, 2, 3).checkDrain(1), "nodes 2, 3 are drained"},
		{"a second drain of five, with a node down", view(5, []uint64{3}, 2).checkDrain(1), undo},
		{"a drain without the nodes' states", unknown.checkDrain(1), "other nodes may be drained"},
		{"a drain while the shard shrinks", shrinking.checkDrain(1), "wait until that decommission has ended"},
		{"a shrink of three", view(3, nil, 2).checkShrink(1), undo},
		{"a shrink by the drained node", view(3, nil, 1).checkShrink(1), ""},
		{"a shrink of five", view(5, nil, 2).checkShrink(1), ""},
		{"a removal", paused.checkChange(&pb.ChangeReplicasRequest{Shard: 2, SourceNode: 3}), undo},
		{"a removal of its replica", paused.checkChange(&pb.ChangeReplicasRequest{Shard: 2, SourceNode: 2}), ""},
		{"a move", view(3, nil, 2).checkChange(&pb.ChangeReplicasRequest{Shard: 2, SourceNode: 3, TargetNode: 4}), ""},
	} {
		if (c.err == nil) != (c.says == "") || (c.err != nil && !strings.Contains(c.err.Error(), c.says)) {
			t.Errorf("%s: %v, want %q", c.name, c.err, c.says)
		}
	}
	if got := asMeta(view(5, nil, 2)).status().MayFail.Nodes; got != 1 {
		t.Errorf("beside a drained node, %d of five may fail", got)
	}
	both := view(3, nil, 2, 3)
	both.drains = map[uint64]uint64{2: 7, 3: 8}
	if !both.dependsOnLaterDrain(2) || both.dependsOnLaterDrain(3) || both.dependsOnUnheard(3) {
		t.Error("of two drains, only the earlier one must wait")
	}
}

func TestCheckShrink(t *testing.T) {
	for _, c := range []struct {
		name string
		v    *clusterView
		says string // about node 1; "": it is allowed
	}{
		{"three to two", newView(3, nil, nil, 1, 2, 3), ""},
		{"two to one", newView(2, nil, nil, 1, 2), ""},
		{"a silent one of three", newView(3, nil, []uint64{1}, 2, 1, 3), ""},
		{"one of two silent ones of five", newView(5, nil, []uint64{1, 5}, 2, 1, 3, 4, 5), ""},
		{"the only voter, with a free node", newView(2, nil, nil, 1), ""},
		{"the only node", newView(1, nil, nil, 1), "would lose its last voter"},
		{"the other leaves too", newView(2, map[shard.NodeID]shard.NodeState{2: shard.Decommissioning}, nil, 1, 2), "its last voter"},
		{"another is silent", newView(3, nil, []uint64{3}, 1, 2, 3), "lose quorum, because node 3 is unreachable"},
		{"two others of five are silent", newView(5, nil, []uint64{4, 5}, 1, 2, 3, 4, 5), "would lose quorum"},
		{"a silent one of two", newView(2, nil, []uint64{1}, 2, 1), "has lost quorum, so its voters cannot be changed"},
	} {
		if err := c.v.checkShrink(1); (err == nil) != (c.says == "") || (err != nil && !strings.Contains(err.Error(), c.says)) {
			t.Errorf("%s: %v, want %q", c.name, err, c.says)
		}
	}
}

func TestCheckTransfer(t *testing.T) {
	draining := map[shard.NodeID]shard.NodeState{2: shard.Draining}
	for _, c := range []struct {
		name  string
		v     *clusterView
		q     *pb.TransferLeaderRequest
		first bool
		says  string
	}{
		{"to a voter", newView(4, nil, nil, 1, 2, 3), &pb.TransferLeaderRequest{Shard: 2, TargetNode: 2}, true, ""},
		{"to the leader", newView(4, nil, nil, 1, 2, 3), &pb.TransferLeaderRequest{Shard: 2, TargetNode: 1}, true, ""},
		{"of an unknown shard", newView(4, nil, nil, 1, 2, 3), &pb.TransferLeaderRequest{Shard: 9, TargetNode: 1}, true, "shard 9 does not exist"},
		{"to a node without a replica", newView(4, nil, nil, 1, 2, 3), &pb.TransferLeaderRequest{Shard: 2, TargetNode: 4}, true, "node 4 has no replica"},
		{"to a learner", withLearner(newView(4, nil, nil, 1, 2, 3), 4), &pb.TransferLeaderRequest{Shard: 2, TargetNode: 4}, true, "does not vote"},
		{"to a node that drains", newView(4, draining, nil, 1, 2, 3), &pb.TransferLeaderRequest{Shard: 2, TargetNode: 2}, true, "node 2 is draining"},
		{"to an unreachable node", newView(4, nil, []uint64{2}, 1, 2, 3), &pb.TransferLeaderRequest{Shard: 2, TargetNode: 2}, true, "node 2 is unreachable"},
		{"to a node that is unreachable on a later attempt", newView(4, nil, []uint64{2}, 1, 2, 3), &pb.TransferLeaderRequest{Shard: 2, TargetNode: 2}, false, ""},
	} {
		_, _, err := c.v.checkTransfer(c.q, c.first)
		if (err == nil) != (c.says == "") || err != nil && !strings.Contains(err.Error(), c.says) {
			t.Errorf("%s: %v", c.name, err)
		}
	}
}

func TestCheckCancel(t *testing.T) {
	const voter, learner, incoming, outgoing = shard.Voter, shard.Learner, shard.Incoming, shard.Outgoing
	move, add, remove := &pb.Operation{Id: 7, SourceNode: 3, TargetNode: 4}, &pb.Operation{Id: 7, TargetNode: 4}, &pb.Operation{Id: 7, SourceNode: 4}
	for _, c := range []struct {
		name string
		sh   *pb.ShardInfo
		op   *pb.Operation
		says string // "": allowed
	}{
		{"a move that has not begun", newView(4, nil, nil, 1, 2, 3).shards()[0], move, ""},
		{"a move whose learner catches up", withRoles(newView(4, nil, nil, 1, 2, 3, 4), voter, voter, voter, learner), move, ""},
		{"a move in its joint configuration", withRoles(newView(4, nil, nil, 1, 2, 3, 4), voter, voter, outgoing, incoming), move, "operation 7 has already changed the shard's voters"},
		{"a move whose old replica is a learner", withRoles(newView(4, nil, nil, 1, 2, 3, 4), voter, voter, learner, voter), move, "the replica on node 4 is a voter"},
		{"a replica that is being added", withRoles(newView(4, nil, nil, 1, 2, 3, 4), voter, voter, voter, learner), add, ""},
		{"a replica that was added", newView(4, nil, nil, 1, 2, 3, 4).shards()[0], add, "has already changed the shard's voters"},
		{"a removal that has not begun", newView(4, nil, nil, 1, 2, 3, 4).shards()[0], remove, ""},
		{"a removal in its joint configuration", withRoles(newView(4, nil, nil, 1, 2, 3, 4), voter, voter, voter, outgoing), remove, "the replica on node 4 no longer votes"},
		{"a removal that is done", newView(4, nil, nil, 1, 2, 3).shards()[0], remove, "no longer votes"},
		{"a removal of a learner", withRoles(newView(4, nil, nil, 1, 2, 3, 4), voter, voter, voter, learner), remove, ""},
	} {
		err := checkCancel(c.sh, c.op)
		if (err == nil) != (c.says == "") || err != nil && !strings.Contains(err.Error(), c.says) {
			t.Errorf("%s: %v", c.name, err)
		}
	}
}
