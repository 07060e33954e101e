package server

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/authpb"
	etcdpb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/test/kit/clustertest/waittest"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

func TestUsageOverGRPC(t *testing.T) {
	cputest.Long(t)
	t.Parallel()
	var address string
	conn := startServerWith(t, 3, func(c *Config) { address = c.Listen })
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	kv, cluster := etcdpb.NewKVClient(conn), pb.NewClusterClient(conn)
	put := func(format string, keys, valueBytes int) {
		var ops []*etcdpb.RequestOp
		for i := range keys {
			key := fmt.Sprintf(format, i)
			ops = append(ops, &etcdpb.RequestOp{Request: &etcdpb.RequestOp_RequestPut{RequestPut: &etcdpb.PutRequest{Key: []byte(key), Value: make([]byte, valueBytes)}}})
		}
		for chunk := range slices.Chunk(ops, 100) {
			succeed(kv.Txn(ctx, &etcdpb.TxnRequest{Success: chunk}))
		}
	}
	put("app/a/%05d", 6000, 10)
	put("app/a/%05d", 100, 2000)
	put("app/b/%05d", 500, 10)
	put("app/c/%05d", 10, 10)
	put("app/flat%d", 5, 1)
	put("\xf0/%d", 3, 1)
	succeed(kv.DeleteRange(ctx, &etcdpb.DeleteRangeRequest{Key: []byte("app/b/00100"), RangeEnd: []byte("app/b0")}))
	want := &pb.PrefixUsage{Prefix: []byte("app/"), Keys: 6115, Bytes: 327_360, DirectKeys: 5, DirectBytes: 50, OtherKeys: 10, OtherBytes: 210,
		Children: []*pb.PrefixUsage{
			{Prefix: []byte("app/a/"), Keys: 6000, Bytes: 325_000, DirectKeys: 6000, DirectBytes: 325_000},
			{Prefix: []byte("app/b/"), Keys: 100, Bytes: 2100, DirectKeys: 100, DirectBytes: 2100}}}
	var admin nativeAdmin
	for i, exact := range []bool{false, false, true} {
		if i == 1 { // the first answer comes from scans
			admin = newNativeAdmin(t, loginConn(t, address, "root"))
		}
		q := &pb.UsageRequest{Prefix: []byte("app/"), Top: 2, Exact: exact}
		r := succeed(cluster.Usage(ctx, q))
		for len(r.Continuation) > 0 {
			q.Continuation = r.Continuation
			r = succeed(cluster.Usage(ctx, q))
		}
		if !r.Exact || !proto.Equal(r.Usage, want) {
			t.Errorf("exact %v: %v", exact, r)
		}
	}
	if r := succeed(cluster.Usage(ctx, &pb.UsageRequest{})); r.Usage.Keys != 6118 || len(r.Usage.Children) != 2 {
		t.Errorf("all keys: %v", r)
	}
	for _, q := range []*pb.UsageRequest{{Depth: 17}, {Top: 1001}, {Separator: make([]byte, 17)}, {Prefix: make([]byte, 9000)}, {Continuation: make([]byte, 100<<10)}} {
		if _, err := cluster.Usage(ctx, q); status.Code(err) != codes.InvalidArgument {
			t.Errorf("%.80s: %v", q.String(), err)
		}
	}

	admin.addUser("app")
	admin.grant("app", authpb.Permission_READ, "app/", "app0")
	admin.enable()
	user := pb.NewClusterClient(loginConn(t, address, "app"))
	succeed(user.Usage(ctx, &pb.UsageRequest{Prefix: []byte("app/")}))
	for prefix, caller := range map[string]pb.ClusterClient{"app": user, "": user, "app/": cluster} {
		if _, err := caller.Usage(ctx, &pb.UsageRequest{Prefix: []byte(prefix)}); status.Code(err) != codes.PermissionDenied {
			t.Errorf("prefix %q: %v", prefix, err)
		}
	}
}

// An answer has the keys of its revision, while transactions move them between shards and these split and merge.
func TestUsageWhileShardsSplitAndMerge(t *testing.T) {
	cputest.Long(t)
	t.Parallel()
	const keys, rounds = 3000, 4
	x := newRestoreTarget(t, 1)
	kv, cluster := etcdpb.NewKVClient(x.conn), pb.NewClusterClient(x.conn)
	move := func(first int, source, target string) {
		var ops []*etcdpb.RequestOp
		for i := first; i < first+50; i++ {
			ops = append(ops,
				&etcdpb.RequestOp{Request: &etcdpb.RequestOp_RequestDeleteRange{RequestDeleteRange: &etcdpb.DeleteRangeRequest{Key: fmt.Appendf(nil, "%s/%04d", source, i)}}},
				&etcdpb.RequestOp{Request: &etcdpb.RequestOp_RequestPut{RequestPut: &etcdpb.PutRequest{Key: fmt.Appendf(nil, "%s/%04d", target, i), Value: []byte("four")}}})
		}
		succeed(kv.Txn(x.ctx, &etcdpb.TxnRequest{Success: ops}))
	}
	for first := 0; first < keys; first += 50 {
		move(first, "b", "a")
	}

	changing, stop := context.WithCancel(x.ctx)
	var running sync.WaitGroup
	defer running.Wait()
	defer stop()
	running.Go(func() {
		for source, target := "a", "b"; ; source, target = target, source {
			for first := 0; first < keys; first += 50 {
				if changing.Err() != nil {
					return
				}
				move(first, source, target)
			}
		}
	})
	for _, exact := range []bool{false, true} {
		running.Go(func() {
			for changing.Err() == nil {
				q := &pb.UsageRequest{Exact: exact}
				r := succeed(cluster.Usage(x.ctx, q))
				for len(r.Continuation) > 0 {
					q.Continuation = r.Continuation
					r = succeed(cluster.Usage(x.ctx, q))
				}
				a := slices.IndexFunc(r.Usage.Children, func(c *pb.PrefixUsage) bool { return string(c.Prefix) == "a/" })
				inA := succeed(kv.Range(x.ctx, &etcdpb.RangeRequest{Key: []byte("a/"), RangeEnd: []byte("a0"), Revision: int64(r.Revision), CountOnly: true})).Count
				if r.Usage.Keys != keys || r.Exact && (r.Usage.Bytes != 10*keys || (a >= 0) != (inA > 0) || a >= 0 && r.Usage.Children[a].Keys != uint64(inA)) {
					t.Errorf("a/ has %d of %d keys, and the usage is %v", inA, keys, r)
					return
				}
			}
		})
	}
	borders := [][]byte{[]byte("a/1510"), []byte("b"), []byte("b/1510")}
	for range rounds {
		succeed(x.admin.SplitShard(x.ctx, &pb.SplitShardRequest{Keys: borders}))
		for _, key := range borders {
			id := succeed(x.admin.MergeShards(x.ctx, &pb.MergeShardsRequest{Key: key})).Operation.Id
			waittest.Until(x.t, "the merge is done", func() bool {
				return succeed(cluster.ListOperations(x.ctx, &pb.ListOperationsRequest{Id: id})).Operations[0].State == "done"
			})
		}
	}
}
