package admin

import (
	"fmt"
	"strings"
	"testing"

	"github.com/kiloraft/kiloraft/api"
	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/meta/pins"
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

// europeanView has a shard on the three nodes of region=eu, and nodes in two more regions.
func europeanView(version clusterversion.Version, pin *pins.Pin) *clusterView {
	v := withLocalities(newView(5, nil, nil, 1, 2, 3), "region=eu", "region=eu", "region=eu", "region=us", "region=asia")
	v.self, v.directory[0].Start, v.directory[0].End = 1, pin.Span().Start, pin.Span().End
	v.reports[1].Node.ClusterVersions = api.FromClusterVersions(
		clusterversion.State{Newest: version, Minimum: version, Active: version})
	v.reports[1].Placement = &pb.PlacementReport{Pins: []*pb.PinInfo{{Pin: pin.Proto(), Known: true, Shards: 1}}}
	return v
}

// A new pin would be refused here without --accept-lower-tolerance, but a stored one binds all the same.
func TestADecommissionNeedsANodeInThePinnedLocality(t *testing.T) {
	pin := &pins.Pin{Prefix: "eu/", Locality: "region=eu"}
	v := europeanView(clusterversion.V16, pin)
	if err := v.checkVotersMayLeave(v.reportedPins(), 3); !strings.Contains(fmt.Sprint(err), "another node there") {
		t.Errorf("without a spare node: %v", err)
	}
	if err := v.checkVotersMayLeave(v.reportedPins(), 4); err != nil {
		t.Errorf("a node outside: %v", err)
	}
	v.reports[5].Node.Locality = "region=eu"
	if err := v.checkVotersMayLeave(v.reportedPins(), 3); err != nil {
		t.Errorf("with a spare node: %v", err)
	}
	v = europeanView(clusterversion.V15, pin)
	if err := v.checkVotersMayLeave(v.reportedPins(), 3); err != nil {
		t.Errorf("before the finalization: %v", err)
	}
}

func TestOnlyAnAcceptedToleranceLowersTheNumberOfReplicas(t *testing.T) {
	for accepts, want := range map[bool]int{false: 5, true: 3} {
		pin := &pins.Pin{Prefix: "eu/", Locality: "region=eu", AcceptLowerTolerance: accepts}
		v := withReplicas(europeanView(clusterversion.V16, pin), 5)
		if got := v.wantedVotersOf(v.shards()[0]); got != want {
			t.Errorf("%s: %d voters, want %d", pin.Command(), got, want)
		}
	}
}
