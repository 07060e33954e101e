package server

import (
	"bytes"
	"errors"
	"fmt"
	"testing"

	etcdpb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/kiloraft/kiloraft/api"
	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/shard"
)

func TestEtcdTxnListsOfAThousandOperations(t *testing.T) {
	c, ctx := startEtcd(t, 4), t.Context()
	list := func(n int, op func(key string) clientv3.Op) (ops []clientv3.Op) {
		for i := range n {
			ops = append(ops, op(fmt.Sprint(string([]byte{byte(i)}), i)))
		}
		return ops
	}
	put := func(key string) clientv3.Op { return clientv3.OpPut(key, "v", clientv3.WithPrevKV()) }
	get := func(key string) clientv3.Op { return clientv3.OpGet(key) }
	remove := func(key string) clientv3.Op { return clientv3.OpDelete(key, clientv3.WithPrevKV()) }
	var compares []clientv3.Cmp
	for _, op := range list(1000, get) {
		compares = append(compares, clientv3.Compare(clientv3.Value(string(op.KeyBytes())), "=", "v"))
	}
	for i, txn := range []clientv3.Txn{
		c.Txn(ctx).Then(list(1000, put)...).Else(list(1000, remove)...),
		c.Txn(ctx).If(compares...).Then(list(1000, get)...).Else(list(1000, get)...),
		c.Txn(ctx).If(compares[:500]...).Then(append(list(500, put), list(500, get)...)...),
		c.Txn(ctx).Then(list(1000, remove)...),
	} {
		if res, err := txn.Commit(); err != nil || !res.Succeeded || len(res.Responses) != 1000 {
			t.Fatalf("transaction %d: %v", i, err)
		}
	}
	res, err := c.Txn(ctx).If(compares[0]).Else(list(1000, put)...).Commit()
	if err != nil || res.Succeeded || len(res.Responses) != 1000 {
		t.Errorf("a compare and 1,000 puts: %v", err)
	}
}

func TestRequestsMayBeCompressed(t *testing.T) {
	conn, ctx, gzip := startServer(t), t.Context(), grpc.UseCompressor("gzip")
	kv, key := etcdpb.NewKVClient(conn), []byte("k")
	watch := succeed(etcdpb.NewWatchClient(conn).Watch(ctx, gzip))
	succeed(0, watch.Send(&etcdpb.WatchRequest{RequestUnion: &etcdpb.WatchRequest_CreateRequest{CreateRequest: &etcdpb.WatchCreateRequest{Key: key}}}))
	succeed(watch.Recv())
	for _, size := range []int{0, 506, 507, shard.ValueBytesMax} {
		value := bytes.Repeat([]byte("v"), size)
		succeed(kv.Put(ctx, &etcdpb.PutRequest{Key: key, Value: value}, gzip))
		if got := succeed(kv.Range(ctx, &etcdpb.RangeRequest{Key: key}, gzip)); !bytes.Equal(got.Kvs[0].Value, value) {
			t.Errorf("a value of %d bytes comes back with %d", size, len(got.Kvs[0].Value))
		}
	}
	if res := succeed(watch.Recv()); len(res.Events) == 0 {
		t.Errorf("the watch gets %v", res)
	}

	// The bounds are those of the decompressed request.
	if _, err := kv.Range(ctx, &etcdpb.RangeRequest{Key: make([]byte, 8<<20)}, gzip); !errors.Is(err, rpctypes.ErrGRPCRequestTooLarge) {
		t.Errorf("a large request: %v", err)
	}
	if _, err := pb.NewClusterClient(conn).InspectKey(ctx, &pb.InspectKeyRequest{Key: make([]byte, 1<<20)}, gzip); status.Code(err) != codes.ResourceExhausted {
		t.Errorf("a large request about the cluster: %v", err)
	}
	if _, err := succeed(api.OpenOperations(ctx, conn, gzip)).Receive(shard.FrameBytesMax); !errors.As(err, new(*shard.InvalidError)) {
		t.Errorf("a stream of frames: %v", err)
	}
}
