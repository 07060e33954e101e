package server

import (
	"context"
	"slices"
	"testing"
	"time"

	"google.golang.org/grpc/credentials/insecure"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

func TestTheLossOfAZoneWithTheQuorumIsReported(t *testing.T) {
	cputest.Long(t)
	t.Parallel()
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	first := testConfig(t)
	first.Locality = "zone=a"
	createCluster(t, &first, 1)
	<-runStoppable(t, first).ready
	var others []runningServer
	for range 2 {
		c := testConfig(t, first.Listen)
		c.Locality = "zone=b"
		others = append(others, runStoppable(t, c))
	}
	cluster := pb.NewClusterClient(dial(t, first.Listen, insecure.NewCredentials()))
	await := func(holds func(*pb.StatusResponse) bool) *pb.StatusResponse {
		for ; ; time.Sleep(50 * time.Millisecond) {
			if s := succeed(cluster.Status(ctx, &pb.StatusRequest{})); holds(s) {
				return s
			}
		}
	}
	await(func(s *pb.StatusResponse) bool { return s.MayFail.GetNodes() == 1 })
	for _, other := range others {
		other.stop()
	}
	s := await(func(s *pb.StatusResponse) bool {
		return s.NodeInfos[0].State == "" && s.NodeInfos[0].Gauges["replicas_leaderless"] == 2
	})
	if !slices.Contains(s.Problems, "all of zone=b is unreachable (nodes 2, 3)") {
		t.Errorf("the problems are %q", s.Problems)
	}
	await(func(s *pb.StatusResponse) bool {
		g := s.NodeInfos[0].Gauges
		return g["tolerated_node_failures"] == 0 && g["shards_under_replicated"] == 2
	})
}
