package admin

import (
	"fmt"
	"strings"
	"testing"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/placement/pins"
	"github.com/kiloraft/kiloraft/shard"
)

func TestOnlyNodesThatAPinNeedsAreNotDecommissioned(t *testing.T) {
	v := &clusterView{nodes: map[uint64]*pb.NodeAddress{}, reports: map[uint64]*pb.NodeReportResponse{}}
	for i, locality := range []string{"zone=a,disk=ssd", "zone=b,disk=ssd", "zone=c,disk=ssd", "zone=c,disk=ssd",
		"zone=a,disk=hdd", "zone=b,disk=hdd"} {
		id := uint64(i + 1)
		v.nodes[id], v.reports[id] = &pb.NodeAddress{}, &pb.NodeReportResponse{Node: &pb.NodeInfo{Locality: locality}}
	}
	set, _ := pins.NewSet(&pins.Pin{Prefix: "fast/", Locality: "disk=ssd"},
		&pins.Pin{Prefix: "named/", Nodes: []shard.NodeID{2, 3, 5}},
		&pins.Pin{Prefix: "unmet/", Locality: "disk=hdd"})
	for id, want := range map[uint64]string{
		1: `prefix "fast/" is pinned to locality disk=ssd; first start another node`,
		2: "other pins need the node as well",
		4: "<nil>",
		5: "or run `kiloraft placement unpin --prefix named/`",
		6: "<nil>",
	} {
		if got := fmt.Sprint(v.checkNoPinNeeds(set, id)); !strings.Contains(got, want) {
			t.Errorf("node %d: got %s, want %s", id, got, want)
		}
	}
}
