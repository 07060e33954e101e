package admin

import (
	"errors"
	"slices"
	"testing"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/node/join"
	"github.com/kiloraft/kiloraft/router"
	"github.com/kiloraft/kiloraft/shard"
)

func TestFindJoining(t *testing.T) {
	cluster := shard.ClusterID{1}
	silent := func(address string) joinAnswer { return joinAnswer{address: address, err: errors.New("refused")} }
	empty := func(address string, list ...string) joinAnswer {
		return joinAnswer{address: address, Introduction: join.Introduction{Addresses: list}}
	}
	member := func(address string, of shard.ClusterID, id shard.NodeID) joinAnswer {
		return joinAnswer{address: address, Introduction: join.Introduction{Cluster: of, Node: id}}
	}
	for name, test := range map[string]struct {
		nodes     string // a, b and so on: L is live, D is down, R is removed
		voters    int    // of the meta shard; negative: after a recovery
		answers   []joinAnswer
		listsSelf bool
		want      []string
	}{
		"just founded":             {"L", 1, []joinAnswer{empty("b", "a", "b", "c"), silent("c")}, true, []string{"b", "c"}},
		"admitted, not registered": {"LL", 1, []joinAnswer{member("b", cluster, 2), member("c", cluster, 3)}, true, []string{"c"}},
		"registered, not serving":  {"LDD", 1, []joinAnswer{silent("b"), member("c", cluster, 3)}, true, []string{"b", "c"}},
		"down, or planned":         {"LLD", 3, []joinAnswer{silent("c"), silent("d")}, true, nil},
		"lost before a recovery":   {"LDD", -1, []joinAnswer{silent("b"), silent("c")}, true, nil},
		"a member has a new disk":  {"LDL", 3, []joinAnswer{empty("b", "a", "b")}, true, []string{"b"}},
		"removed":                  {"LLR", 2, []joinAnswer{member("b", cluster, 2), silent("c")}, true, nil},
		"removed, and still runs":  {"LLR", 2, []joinAnswer{member("c", cluster, 3)}, true, nil},
		"a list of others only":    {"LL", 2, []joinAnswer{member("b", cluster, 2), silent("c")}, false, nil},
		"nodes of other clusters":  {"L", 1, []joinAnswer{member("b", shard.ClusterID{2}, 2), empty("c", "b", "c")}, true, nil},
		"another name of a member": {"L", 1, []joinAnswer{member("alias", cluster, 1), empty("b", "alias", "b")}, false, []string{"b"}},
	} {
		meta := &pb.Descriptor{Id: uint64(shard.MetaID), Epoch: &pb.Epoch{}, Replicas: make([]*pb.Replica, max(test.voters, 1))}
		if test.voters < 0 {
			meta.Epoch.ConfVersion = shard.RecoveryJump
		}
		v := &clusterView{cluster: cluster, nodes: map[uint64]*pb.NodeAddress{}, states: map[uint64]shard.NodeState{},
			reports: map[uint64]*pb.NodeReportResponse{}, directory: []*pb.Descriptor{meta}}
		for i, state := range test.nodes {
			record := router.NodeRecord{ID: shard.NodeID(i + 1), Address: string(rune('a' + i))}
			switch state {
			case 'L':
				v.reports[uint64(record.ID)] = &pb.NodeReportResponse{}
			case 'R':
				record.State = shard.Removed
			}
			v.addNodeRecord(&record)
		}
		if got := v.findJoining(test.answers, test.listsSelf); !slices.Equal(got, test.want) {
			t.Errorf("%s: %v, want %v", name, got, test.want)
		}
	}
}
