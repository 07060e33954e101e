package server_test

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	etcdpb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/node"
	"github.com/kiloraft/kiloraft/server"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/test/kit/clustertest"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

// kvOfNodes returns a client of etcd's API for each node.
func kvOfNodes(t testing.TB, c *clustertest.Cluster) (all []etcdpb.KVClient) {
	for _, address := range c.Endpoints {
		conn, err := grpc.NewClient(address, grpc.WithTransportCredentials(insecure.NewCredentials()),
			grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(1<<30)))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = conn.Close() })
		all = append(all, etcdpb.NewKVClient(conn))
	}
	return all
}

func allKeys(serializable bool) *etcdpb.RangeRequest {
	return &etcdpb.RangeRequest{Key: []byte{0}, RangeEnd: []byte{0}, Serializable: serializable}
}

// A serializable read has the writes through its node, and a linearizable one those through all.
func TestReadsHaveEarlierWrites(t *testing.T) {
	cputest.Long(t)
	kvs := kvOfNodes(t, clustertest.Start(t, clustertest.Config{Nodes: 3, Shards: 4}))
	for i := range 60 {
		key, own, other := []byte{byte(i*67 + 1)}, kvs[i%3], kvs[(i+1)%3]
		put, err := own.Put(t.Context(), &etcdpb.PutRequest{Key: key})
		if err != nil {
			t.Fatal(err)
		}
		reads := []struct {
			kv    etcdpb.KVClient
			r     *etcdpb.RangeRequest
			count int
		}{
			{own, &etcdpb.RangeRequest{Key: key, Serializable: true}, 1},
			{own, allKeys(true), i + 1},
			{other, &etcdpb.RangeRequest{Key: key}, 1},
			{other, &etcdpb.RangeRequest{Key: key, CountOnly: true}, 1},
			{other, allKeys(false), i + 1},
		}
		for j := range reads {
			x := reads[(i+j)%len(reads)] // each is the first after some put
			got, err := x.kv.Range(t.Context(), x.r)
			if err != nil || got.Count != int64(x.count) || got.Header.Revision < put.Header.Revision {
				t.Fatalf("%v after the put at %d: %v, %v", x.r, put.Header.Revision, got, err)
			}
		}
	}
}

func TestReadsWithoutAMajority(t *testing.T) {
	cputest.Long(t)
	var nodes []chan *node.Node
	c := clustertest.Start(t, clustertest.Config{Nodes: 3, Shards: 4, Change: func(c *server.Config) {
		started := make(chan *node.Node, 1)
		nodes = append(nodes, started)
		server.ObserveNode(c, func(n *node.Node) { started <- n })
	}})
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	kv, native := kvOfNodes(t, c)[0], c.Client()
	var revisions []int64
	for _, key := range []string{"\x01", "\x50", "\xf0"} { // one shard stays unwritten
		revision, err := native.Put(ctx, []byte(key), []byte("v"))
		if err != nil {
			t.Fatal(err)
		}
		revisions = append(revisions, int64(revision))
	}
	last := revisions[2]
	// A range alone does not show it: leaders serve the shards whose replicas are late.
	reader := (<-nodes[0]).Store().LocalReader()
	clustertest.Eventually(t, "the first node has caught up with each shard", func() error {
		if got, err := kv.Range(ctx, allKeys(true)); err != nil || got.Count != 3 {
			return fmt.Errorf("%v, %v", got, err)
		}
		if local := reader.State(shard.UserSpan()); !local.Complete || int64(local.Closed) < last {
			return fmt.Errorf("%+v", local)
		}
		return nil
	})
	c.StopNode(1)
	c.StopNode(2)
	clustertest.Eventually(t, "the leases of the first node have ended", func() error {
		brief, cancel := context.WithTimeout(ctx, 500*time.Millisecond)
		defer cancel()
		if _, err := kv.Range(brief, allKeys(false)); err == nil {
			return errors.New("a linearizable range is served")
		}
		return nil
	})

	page, old := allKeys(true), allKeys(true)
	page.Limit, old.Revision = 1, revisions[1]
	for _, x := range []struct {
		r           *etcdpb.RangeRequest
		rows, count int
	}{{allKeys(true), 3, 3}, {page, 1, 3}, {old, 2, 2}, {&etcdpb.RangeRequest{Key: []byte{1}, Serializable: true}, 1, 1}} {
		got, err := kv.Range(ctx, x.r)
		if err != nil || len(got.Kvs) != x.rows || got.Count != int64(x.count) || got.Header.Revision < last {
			t.Errorf("%v: %v, %v", x.r, got, err)
		}
	}

	var at client.Revision
	if _, err := native.Get(ctx, []byte{0x90}, client.Stale(), client.ReportRevision(&at)); !errors.Is(err, client.ErrNotFound) ||
		int64(at) < last {
		t.Errorf("a stale get at %d: %v", at, err)
	}
	for _, reverse := range []bool{false, true} {
		at = 0
		rows, _, err := native.ScanPage(ctx, client.ScanOptions{Stale: true, Reverse: reverse, At: &at})
		if err != nil || len(rows) != 3 || int64(at) < last {
			t.Errorf("a stale scan at %d: %v, %v", at, rows, err)
		}
	}
}

// A serializable list has the node's last put, or it fails: while a leader is missing, without a majority, and after
// a restart.
func TestSerializableListHasOwnWritesOrFails(t *testing.T) {
	cputest.Long(t)
	c := clustertest.Start(t, clustertest.Config{Nodes: 3, Shards: 4})
	kv := kvOfNodes(t, c)[0]
	var acknowledged int64
	put := func(key byte) {
		got, err := kv.Put(t.Context(), &etcdpb.PutRequest{Key: []byte{key}})
		if err != nil {
			t.Fatal(err)
		}
		acknowledged = got.Header.Revision
	}
	list := func(when string) {
		ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
		defer cancel()
		got, err := kv.Range(ctx, allKeys(true), grpc.WaitForReady(true))
		if err == nil && got.Header.Revision < acknowledged {
			t.Errorf("%s: revision %d was acknowledged, and the list is %v", when, acknowledged, got)
		}
	}
	put(0xf0)
	list("on three nodes")
	c.StopNode(2)
	put(1)
	list("on two nodes")
	put(2)
	c.StopNode(1)
	list("on the last node")
	c.StopNode(0)
	c.StartNode(0)
	list("after its restart")
}

func TestSerializableReadAtARefusedRevision(t *testing.T) {
	kv := kvOfNodes(t, clustertest.Start(t, clustertest.Config{}))[0]
	put, err := kv.Put(t.Context(), &etcdpb.PutRequest{Key: []byte("k")})
	if err == nil {
		_, err = kv.Compact(t.Context(), &etcdpb.CompactionRequest{Revision: put.Header.Revision})
	}
	if err != nil {
		t.Fatal(err)
	}
	for offset, want := range map[int64]error{-1: rpctypes.ErrGRPCCompacted, 1: rpctypes.ErrGRPCFutureRev} {
		r := allKeys(true)
		r.Revision = put.Header.Revision + offset
		if _, err := kv.Range(t.Context(), r); !errors.Is(err, want) {
			t.Errorf("at revision %d: %v", r.Revision, err)
		}
	}
}

// BenchmarkWholeList lists 50,000 small keys. Its time includes the client's.
func BenchmarkWholeList(b *testing.B) {
	c := clustertest.Start(b, clustertest.Config{Nodes: 3, Shards: 12})
	pairs := make([]client.KeyValue, 50_000)
	for i := range pairs {
		pairs[i] = client.KeyValue{Key: fmt.Appendf([]byte{byte(i)}, "/small/%08d", i), Value: make([]byte, 16)}
	}
	if _, errs := c.Client().MultiPut(b.Context(), pairs); errs != nil {
		b.Fatal(errors.Join(errs...))
	}
	kv := kvOfNodes(b, c)[0]
	b.ReportAllocs()
	for b.Loop() {
		if got, err := kv.Range(b.Context(), allKeys(false)); err != nil || len(got.Kvs) != len(pairs) {
			b.Fatal(len(got.GetKvs()), err)
		}
	}
}
