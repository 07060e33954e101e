package server

import (
	"fmt"
	"strings"
	"testing"

	etcdpb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kiloraft/kiloraft/access/limits"
	"github.com/kiloraft/kiloraft/api"
	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/meta/catalog"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

// TestOperatorsChangeLimits takes limits and their borders through all their changes on a real node.
func TestOperatorsChangeLimits(t *testing.T) {
	cputest.Long(t)
	t.Parallel()
	x := newRestoreTarget(t, 1)
	cluster := pb.NewClusterClient(x.conn)
	expect := func(want string) { // "!" marks a kept border
		t.Helper()
		var got string
		for _, info := range succeed(cluster.ListLimits(x.ctx, &pb.ListLimitsRequest{WithoutUse: true})).Limits {
			l := info.Limit
			got += fmt.Sprintf("%s%s=%d,%d,%d ", l.Prefix, l.User, l.Keys, l.Bytes, l.Rate)
		}
		got += "|"
		for _, s := range succeed(cluster.ListShards(x.ctx, &pb.ListShardsRequest{})).Shards[2:] {
			if got += " " + string(s.Descriptor_.Start[1:]); !s.Descriptor_.Mergeable {
				got += "!"
			}
		}
		if got != want {
			t.Fatalf("got %q, want %q", got, want)
		}
	}
	refused := func(says string) func(any, error) {
		return func(_ any, err error) {
			t.Helper()
			if text := fmt.Sprint(api.Error(err)); !strings.Contains(text, says) {
				t.Errorf("%s; want %q", text, says)
			}
		}
	}
	a, b, c, n := []byte("a"), []byte("b"), []byte("c"), func(v uint64) *uint64 { return &v }

	succeed(x.admin.SplitShard(x.ctx, &pb.SplitShardRequest{Keys: [][]byte{b}, Mergeable: true}))
	if r := succeed(x.admin.SetLimit(x.ctx, &pb.SetLimitRequest{Prefix: a, Keys: n(5), DryRun: true})); len(r.Borders) != 2 || r.Limit.Keys != 5 {
		t.Errorf("a dry run returns %v", r)
	}
	refused("would bound nothing")(x.admin.SetLimit(x.ctx, &pb.SetLimitRequest{Prefix: a}))
	refused("needs a prefix")(x.admin.RemoveLimit(x.ctx, &pb.RemoveLimitRequest{}))
	refused("has not begun")(x.admin.ImportLimits(x.ctx, &pb.ImportLimitsRequest{Limits: []*pb.Limit{{Prefix: a, Keys: 1}}}))
	expect("| b")

	succeed(x.admin.SetLimit(x.ctx, &pb.SetLimitRequest{Prefix: a, Keys: n(5), Bytes: n(6)}))
	succeed(x.admin.SetLimit(x.ctx, &pb.SetLimitRequest{Prefix: b, Keys: n(1)}))
	succeed(x.admin.SetLimit(x.ctx, &pb.SetLimitRequest{User: "u", Rate: n(9)}))
	if r := succeed(x.admin.SetLimit(x.ctx, &pb.SetLimitRequest{Prefix: a, Keys: n(0), Rate: n(7)})); len(r.Borders)+len(r.SilentNodes) > 0 || r.Previous.Keys != 5 {
		t.Errorf("a change returns %v", r)
	}
	succeed(x.admin.SplitShard(x.ctx, &pb.SplitShardRequest{Keys: [][]byte{[]byte("z")}}))
	refused(`"c" is a boundary of prefix "b"`)(x.admin.MergeShards(x.ctx, &pb.MergeShardsRequest{Key: c}))
	refused("`kiloraft limit remove a`")(x.admin.UnsplitShards(x.ctx, &pb.UnsplitShardsRequest{Keys: [][]byte{a}}))
	succeed(x.admin.UnsplitShards(x.ctx, &pb.UnsplitShardsRequest{All: true}))
	succeed(x.admin.RemoveLimit(x.ctx, &pb.RemoveLimitRequest{Prefix: a, DryRun: true}))
	auth := etcdpb.NewAuthClient(x.conn)
	succeed(auth.UserAdd(x.ctx, &etcdpb.AuthUserAddRequest{Name: "u", Password: "p"}))
	succeed(auth.UserDelete(x.ctx, &etcdpb.AuthUserDeleteRequest{Name: "u"}))
	expect("a=0,6,7 b=1,0,0 u=0,0,9 | a! b! c! z")

	succeed(x.admin.RemoveLimit(x.ctx, &pb.RemoveLimitRequest{Prefix: a}))
	expect("b=1,0,0 u=0,0,9 | a b! c! z")
	succeed(x.admin.RemoveLimit(x.ctx, &pb.RemoveLimitRequest{Prefix: b, KeepBorders: true}))
	if r := succeed(x.admin.RemoveLimit(x.ctx, &pb.RemoveLimitRequest{Prefix: b})); r.Removed != nil {
		t.Errorf("removed twice: %v", r)
	}
	expect("u=0,0,9 | a b! c! z")

	var users []limits.Limit
	for i := range limits.CountMax {
		users = append(users, limits.Limit{Target: limits.Target{User: fmt.Sprint(i)}, Rate: 1})
	}
	x.setLimits(succeed(limits.NewSet(users...)))
	refused("at most 1,000 limits")(x.admin.SetLimit(x.ctx, &pb.SetLimitRequest{Prefix: []byte("m"), Keys: n(1)}))
	x.setLimits(nil)
	expect("| a b! c! z")
}

func (x *restoreTarget) setLimits(set *limits.Set) {
	x.wait(func(done func(error)) {
		x.catalog.ChangeLimits(func(*limits.Set) (*limits.Set, error) { return set, nil }, func(_ *catalog.LimitsRecord, err error) { done(err) })
	})
}
