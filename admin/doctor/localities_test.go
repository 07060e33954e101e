package doctor

import (
	"strings"
	"testing"

	"github.com/kiloraft/kiloraft/api"
	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/meta/pins"
	"github.com/kiloraft/kiloraft/shard"
)

func TestMajorityInOneZone(t *testing.T) {
	d := shard.Descriptor{ID: 7, Span: shard.UserSpan(), Epoch: shard.Epoch{Version: 1, ConfVersion: 1}, NextReplica: 4}
	for id := range shard.NodeID(3) {
		d.Replicas = append(d.Replicas, shard.Replica{ID: shard.ReplicaID(id + 1), Node: id + 1, Role: shard.Voter})
	}
	s := &clusterState{now: &pb.StatusResponse{ShardInfos: []*pb.ShardInfo{{Descriptor_: api.FromDescriptor(&d)}}}}
	for i, zone := range []string{"zone=a", "zone=a", "zone=b", "zone=c"} {
		s.now.NodeInfos = append(s.now.NodeInfos, &pb.NodeInfo{Id: uint64(i + 1), Live: true, Locality: zone})
	}
	if found := checkSpread(s); len(found) != 1 || !strings.Contains(found[0].What, "zone=a would make 1 shard") {
		t.Errorf("with a third zone: %+v", found)
	}
	pin := &pins.Pin{Prefix: "a/", Nodes: []shard.NodeID{1, 2, 3}}
	d.Span = pin.Span()
	s.now.ShardInfos[0].Descriptor_, s.pins = api.FromDescriptor(&d), []*pb.PinInfo{{Pin: pin.Proto()}}
	if found := checkSpread(s); len(found) != 1 || !strings.Contains(found[0].Todo, "1,2,3 --accept-lower-tolerance") {
		t.Errorf("with a pin: %+v", found)
	}
	s.pins[0].Pin.AcceptLowerTolerance = true
	if found := checkSpread(s); len(found) != 0 {
		t.Errorf("with an accepted tolerance: %+v", found)
	}
	s.pins = nil
	s.now.NodeInfos[3].Live = false
	if found := checkSpread(s); len(found) != 0 {
		t.Errorf("while it is down: %+v", found)
	}
}

func TestFiveReplicasAreRecommendedForAWideCluster(t *testing.T) {
	for size, want := range map[[2]uint64]bool{{14, 3}: false, {15, 3}: true, {15, 5}: false} {
		found := checkReplicasOfAWideCluster(&clusterState{now: &pb.StatusResponse{Nodes: size[0], Replicas: size[1]}})
		if (found != nil) != want {
			t.Errorf("nodes and replicas %v: %+v", size, found)
		}
	}
}
