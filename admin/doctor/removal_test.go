package doctor

import (
	"strings"
	"testing"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/shard"
)

// withDeadNode returns a cluster with a node for each locality, in which node 3 is dead and has replicas.
func withDeadNode(pin *pb.PinInfo, localities ...string) *clusterState {
	s := healthyState()
	s.now.NodeInfos = nil
	for i, locality := range localities {
		s.now.NodeInfos = append(s.now.NodeInfos,
			&pb.NodeInfo{Id: uint64(i + 1), Live: i != 2, Dead: i == 2, State: "serving", Locality: locality})
	}
	s.now.NodeInfos[2].Address = "n3:1"
	if pin != nil {
		pin.Pin.Prefix, s.pins = []byte("a b/"), []*pb.PinInfo{pin}
	}
	return s
}

func TestAdviceToRemoveANodeBeginsWithWhatThatNeeds(t *testing.T) {
	const eu, us = "region=eu,zone=a", "region=us,zone=a"
	named := func(leader uint64, nodes ...uint64) *pb.PinInfo {
		return &pb.PinInfo{Pin: &pb.Pin{Nodes: nodes, Leader: leader, AcceptLowerTolerance: true}, Nodes: nodes}
	}
	inEurope := func(nodes ...uint64) *pb.PinInfo {
		return &pb.PinInfo{Pin: &pb.Pin{Locality: "region=eu"}, Nodes: nodes}
	}
	for name, c := range map[string]struct {
		state *clusterState
		want  string
	}{
		"nothing":       {withDeadNode(nil, "", "", "", ""), "lost, run `kiloraft node decommission 3`"},
		"too few nodes": {withDeadNode(nil, "", "", ""), "lost, first add a node (start it with"},
		"a substitute": {withDeadNode(named(3, 1, 2, 3), "", "", "", ""),
			"`kiloraft placement pin --prefix 'a b/' --nodes 1,2,4 --accept-lower-tolerance`, and then run"},
		"the nearest substitute": {withDeadNode(named(1, 1, 2, 3), eu, eu, eu, us, "region=eu,zone=b", eu),
			"--nodes 1,2,6 --leader 1 "},
		"none outside the region": {withDeadNode(named(0, 1, 2, 3), eu, eu, eu, us),
			"`kiloraft placement unpin --prefix 'a b/'`, and then run"},
		"enough other nodes": {withDeadNode(named(0, 1, 2, 3, 4), "", "", "", ""), "--nodes 1,2,4 "},
		"a full locality":    {withDeadNode(inEurope(1, 2, 3), eu, eu, eu, us), "first start another node in locality region=eu,"},
		"a spare inside":     {withDeadNode(inEurope(1, 2, 3, 4), eu, eu, eu, eu), "lost, run `kiloraft node decommission 3`"},
	} {
		if f := checkNodesAnswer(c.state, c.state.now.NodeInfos[2]); !strings.Contains(f.Todo, c.want) {
			t.Errorf("%s: %s", name, f.Todo)
		}
	}
}

func TestLostQuorumNamesKeysAndOffersNoDecommission(t *testing.T) {
	s := withDeadNode(nil, "", "", "", "")
	s.now.ShardInfos, s.now.Leaderless = s.now.ShardInfos[:1], 4
	bounds := []string{"\x02", "\x02a", "\x02b", "\x02c", "\x02d", string(shard.UserSpan().End)}
	for i := range 5 {
		sh := healthyShard(uint64(i+2), 1, 2, 3)
		sh.Descriptor_.Start, sh.Descriptor_.End = []byte(bounds[i]), []byte(bounds[i+1])
		if i != 2 {
			sh.LeaderNode, sh.Replicas = 0, sh.Replicas[:1]
		}
		s.now.ShardInfos = append(s.now.ShardInfos, sh)
	}
	found := checkLeaders(s)
	if len(found) != 1 || found[0].What != noLeaderText+` from the first key up to "b", from "c" up to the end` {
		t.Errorf("%+v", found)
	}
	if todo := checkNodesAnswer(s, s.now.NodeInfos[2]).Todo; strings.Contains(todo, "decommission") {
		t.Error(todo)
	}
}
