package server

import (
	"fmt"
	"strings"
	"testing"

	"github.com/kiloraft/kiloraft/api"
	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/test/kit/clustertest/waittest"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

// TestOperatorsAndPlacementMerge takes borders through all their changes on a real node.
func TestOperatorsAndPlacementMerge(t *testing.T) {
	cputest.Long(t)
	t.Parallel()
	x := newRestoreTarget(t, 1)
	cluster := pb.NewClusterClient(x.conn)
	borders := func() (text string) { // "!" marks a kept one
		for _, s := range succeed(cluster.ListShards(x.ctx, &pb.ListShardsRequest{})).Shards[2:] {
			if text += " " + string(s.Descriptor_.Start[1:]); !s.Descriptor_.Mergeable {
				text += "!"
			}
		}
		return text
	}
	expect := func(want string) {
		t.Helper()
		waittest.Until(x.t, "the borders are"+want, func() bool { return borders() == want })
	}
	refused := func(err error, says string) {
		t.Helper()
		if text := fmt.Sprint(api.Error(err)); !strings.Contains(text, says) {
			t.Errorf("%s; want %q", text, says)
		}
	}
	keys := func(text string) (keys [][]byte) {
		for _, key := range strings.Fields(text) {
			keys = append(keys, []byte(key))
		}
		return keys
	}

	succeed(x.admin.SplitShard(x.ctx, &pb.SplitShardRequest{Keys: keys("b c"), Mergeable: true}))
	succeed(x.admin.SplitShard(x.ctx, &pb.SplitShardRequest{Keys: keys("c d e")}))
	succeed(x.admin.UnsplitShards(x.ctx, &pb.UnsplitShardsRequest{All: true, DryRun: true}))
	succeed(x.admin.MergeShards(x.ctx, &pb.MergeShardsRequest{Key: []byte("b"), DryRun: true}))
	_, err := x.admin.UnsplitShards(x.ctx, &pb.UnsplitShardsRequest{Keys: keys("c dd")})
	refused(err, `key "dd" is not a shard boundary`)
	_, err = x.admin.MergeShards(x.ctx, &pb.MergeShardsRequest{})
	refused(err, "is empty")
	expect(" b c! d! e!")

	id := succeed(x.admin.MergeShards(x.ctx, &pb.MergeShardsRequest{Key: []byte("d")})).Operation.Id
	waittest.Until(x.t, "the merge is done", func() bool {
		return succeed(cluster.ListOperations(x.ctx, &pb.ListOperationsRequest{Id: id})).Operations[0].State == "done"
	})
	succeed(x.admin.UnsplitShards(x.ctx, &pb.UnsplitShardsRequest{Keys: keys("e")}))
	expect(" b c! e")

	succeed(x.admin.SetSetting(x.ctx, &pb.SetSettingRequest{Name: "merge.after", Value: "1s"}))
	expect(" c!")
}
