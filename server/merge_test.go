package server

import (
	"bytes"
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

func TestASplitCanBeRepeated(t *testing.T) {
	t.Parallel()
	x := newRestoreTarget(t, 1)
	split := func(id uint64, dryRun bool, keys string) (made string, err error) {
		q := &pb.SplitShardRequest{Shard: id, DryRun: dryRun, Keys: bytes.Fields([]byte(keys))}
		r, err := x.admin.SplitShard(x.ctx, q)
		for _, s := range r.GetSplits() {
			if s.Parent != nil {
				made += string(s.Key)
			}
		}
		return made, api.Error(err)
	}
	for _, c := range []struct {
		id         uint64
		keys, made string
	}{{2, "g n", "gn"}, {2, "g n", ""}, {0, "g n", ""}, {2, "c g n", "c"}, {0, "c g n t", "t"}} {
		for _, dryRun := range []bool{true, false} {
			if made, err := split(c.id, dryRun, c.keys); made != c.made || err != nil {
				t.Errorf("%+v, dry run %v: split at %q, %v", c, dryRun, made, err)
			}
		}
	}
	if _, err := split(2, false, "g h"); !strings.Contains(fmt.Sprint(err), `split key "h" lies outside shard 2`) {
		t.Errorf("a key of another shard: %v", err)
	}
}
