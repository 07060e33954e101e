package server_test

import (
	"testing"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/test/kit/clustertest"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

// A split is answered before the new shards have elected their leaders.
func TestListRightAfterASplitHasLeaders(t *testing.T) {
	cputest.Long(t)
	t.Parallel()
	conn := clustertest.Start(t, clustertest.Config{Nodes: 3}).Conn()
	for key := range byte(4) {
		split := &pb.SplitShardRequest{Keys: [][]byte{{'a', key, 1}, {'a', key, 2}}}
		if _, err := pb.NewAdminClient(conn).SplitShard(t.Context(), split); err != nil {
			t.Fatal(err)
		}
		list, err := pb.NewClusterClient(conn).ListShards(t.Context(), &pb.ListShardsRequest{})
		if err != nil {
			t.Fatal(err)
		}
		for _, s := range list.Shards {
			if s.LeaderNode == 0 {
				t.Fatalf("shard %d has no leader", s.Descriptor_.Id)
			}
		}
	}
}
