package e2e

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	etcdpb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"go.etcd.io/etcd/client/pkg/v3/transport"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/emptypb"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

// etcdClientOf returns etcd's client for some nodes. It is closed with the test.
func etcdClientOf(t *testing.T, secure *tls.Config, nodes ...*process) *clientv3.Client {
	t.Helper()
	config := clientv3.Config{TLS: secure, Logger: zap.NewNop()}
	for _, p := range nodes {
		config.Endpoints = append(config.Endpoints, p.Address)
	}
	c, err := clientv3.New(config)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	return c
}

// plainConnection returns a connection that repeats no call, and takes little of a response that is not read.
func (p *process) plainConnection() *grpc.ClientConn {
	p.t.Helper()
	conn, err := grpc.NewClient(p.Address, grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithStaticStreamWindowSize(64<<10))
	if err != nil {
		p.t.Fatal(err)
	}
	p.t.Cleanup(func() { _ = conn.Close() })
	return conn
}

// beginCall sends the first request of any method, and reads nothing.
func beginCall(ctx context.Context, t *testing.T, conn *grpc.ClientConn, method string, request any) grpc.ClientStream {
	t.Helper()
	more := method == etcdpb.Watch_Watch_FullMethodName || method == etcdpb.Lease_LeaseKeepAlive_FullMethodName
	stream, err := conn.NewStream(ctx, &grpc.StreamDesc{ServerStreams: true, ClientStreams: more}, method)
	if err != nil {
		t.Fatal(err)
	}
	_ = stream.SendMsg(request) // the status tells
	return stream
}

// putAndWatchThroughEtcd writes until ctx ends. No put may fail, and a watch must see each one.
func putAndWatchThroughEtcd(ctx context.Context, t *testing.T, c *clientv3.Client) {
	calls, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()
	events := c.Watch(clientv3.WithRequireLeader(calls), "etcd", clientv3.WithRev(1))
	var written []int64
	for ctx.Err() == nil {
		put, err := c.Put(calls, "etcd", "")
		if err != nil {
			t.Errorf("a put of etcd's client: %v", err)
			return
		}
		written = append(written, put.Header.Revision)
	}
	for len(written) > 0 {
		r, open := <-events
		if !open || r.Err() != nil {
			t.Errorf("the watch of etcd's client has ended: %v", r.Err())
			return
		}
		for _, e := range r.Events {
			if len(written) == 0 || e.Kv.ModRevision != written[0] {
				t.Errorf("the watch of etcd's client has an unexpected event at revision %d", e.Kv.ModRevision)
				return
			}
			written = written[1:]
		}
	}
}

// TestEtcdClientWithCertificates loads the files of `kiloraft cert` as etcdctl and kube-apiserver do.
func TestEtcdClientWithCertificates(t *testing.T) {
	t.Parallel()
	c := startSecureCluster(t, 1, 1)
	file := func(name string) string { return filepath.Join(c.clientCerts, name) }
	secure, err := transport.TLSInfo{TrustedCAFile: file("ca.crt"), CertFile: file("client.app.crt"), KeyFile: file("client.app.key")}.ClientConfig()
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	if _, err := etcdClientOf(t, secure, c.Nodes...).Put(ctx, "k", "v"); err != nil {
		t.Fatal(err)
	}
	if o := c.as("app", "kv", "get", "k"); !strings.HasPrefix(o.Stdout, "v") {
		t.Errorf("kv get: %+v", o)
	}
}

// TestEtcdCallsEndWithoutAMajority makes calls that have no deadline.
func TestEtcdCallsEndWithoutAMajority(t *testing.T) {
	cputest.Long(t)
	t.Parallel() // it mostly waits
	c := startCluster(t, 3, 2)
	conn, key := c.Nodes[0].plainConnection(), []byte("k")
	ctx, cancel := context.WithCancel(t.Context())
	defer time.AfterFunc(time.Minute, cancel).Stop()
	watch := &etcdpb.WatchRequest{RequestUnion: &etcdpb.WatchRequest_CreateRequest{CreateRequest: &etcdpb.WatchCreateRequest{Key: key}}}
	calls := map[string]grpc.ClientStream{
		"open watch":                beginCall(ctx, t, conn, etcdpb.Watch_Watch_FullMethodName, watch),
		"open watch with hasleader": beginCall(clientv3.WithRequireLeader(ctx), t, conn, etcdpb.Watch_Watch_FullMethodName, watch),
	}
	for _, stream := range calls {
		if err := stream.RecvMsg(&emptypb.Empty{}); err != nil {
			t.Fatal(err)
		}
	}
	kv, kept := etcdpb.NewKVClient(conn), []byte("kept")
	put, err := kv.Put(ctx, &etcdpb.PutRequest{Key: kept, Value: kept})
	if err != nil {
		t.Fatal(err)
	}
	c.waitFor(time.Minute, "the first node has applied the put", func() bool {
		seen, _ := pb.NewClusterClient(conn).InspectKey(ctx, &pb.InspectKeyRequest{Key: kept})
		return seen.GetLastRevision() >= uint64(put.Header.Revision)
	})
	c.Nodes[1].Kill()
	c.Nodes[2].Kill()
	if err := calls["open watch with hasleader"].RecvMsg(&emptypb.Empty{}); !errors.Is(err, rpctypes.ErrGRPCNoLeader) {
		t.Fatalf("an open watch with hasleader: %v", err)
	}
	delete(calls, "open watch with hasleader")
	for method, request := range map[string]any{
		etcdpb.KV_Range_FullMethodName:              &etcdpb.RangeRequest{Key: key},
		etcdpb.KV_RangeStream_FullMethodName:        &etcdpb.RangeRequest{Key: key, RangeEnd: []byte{0}},
		etcdpb.KV_Put_FullMethodName:                &etcdpb.PutRequest{Key: key},
		etcdpb.KV_DeleteRange_FullMethodName:        &etcdpb.DeleteRangeRequest{Key: key, RangeEnd: []byte{0}},
		etcdpb.KV_Txn_FullMethodName:                txnOf(putOperation(key, nil), putOperation([]byte{0xff}, nil)),
		etcdpb.KV_Compact_FullMethodName:            &etcdpb.CompactionRequest{Revision: 1},
		etcdpb.Watch_Watch_FullMethodName:           watch,
		etcdpb.Lease_LeaseGrant_FullMethodName:      &etcdpb.LeaseGrantRequest{TTL: 60},
		etcdpb.Lease_LeaseRevoke_FullMethodName:     &etcdpb.LeaseRevokeRequest{ID: 1},
		etcdpb.Lease_LeaseKeepAlive_FullMethodName:  &etcdpb.LeaseKeepAliveRequest{ID: 1},
		etcdpb.Lease_LeaseTimeToLive_FullMethodName: &etcdpb.LeaseTimeToLiveRequest{ID: 1},
		etcdpb.Lease_LeaseLeases_FullMethodName:     &etcdpb.LeaseLeasesRequest{},
		etcdpb.Cluster_MemberList_FullMethodName:    &etcdpb.MemberListRequest{Linearizable: true},
		etcdpb.Maintenance_HashKV_FullMethodName:    &etcdpb.HashKVRequest{},
	} {
		calls[method] = beginCall(ctx, t, conn, method, request)
		if err := beginCall(clientv3.WithRequireLeader(ctx), t, conn, method, request).RecvMsg(&emptypb.Empty{}); !errors.Is(err, rpctypes.ErrGRPCNoLeader) {
			t.Errorf("%s with hasleader: %v", method, err)
		}
	}
	stale, err := kv.Range(ctx, &etcdpb.RangeRequest{Key: kept, Serializable: true})
	if err != nil || len(stale.Kvs) != 1 || string(stale.Kvs[0].Value) != "kept" || stale.Kvs[0].Version != 1 || stale.Header.Revision != put.Header.Revision {
		t.Errorf("a serializable get: %v, %v", stale, err)
	}
	if stale, err = kv.Range(ctx, &etcdpb.RangeRequest{Key: []byte{0xfe}, Serializable: true}); err != nil || stale.Count != 0 {
		t.Errorf("a serializable get in a shard without writes: %v, %v", stale, err)
	}
	for name, stream := range calls {
		err := stream.RecvMsg(&emptypb.Empty{})
		if err == nil && (name == etcdpb.Lease_LeaseLeases_FullMethodName || name == etcdpb.Maintenance_HashKV_FullMethodName) {
			continue // the node's shards had a revision in common, so it answers alone
		}
		if !errors.Is(err, rpctypes.ErrGRPCNoLeader) && !errors.Is(err, rpctypes.ErrGRPCTimeout) {
			t.Errorf("%s: %v", name, err)
		}
	}
	c.Nodes[1].start()
	c.waitFor(time.Minute, "calls with hasleader are served again", func() bool {
		return errorOf(etcdpb.NewKVClient(conn).Put(clientv3.WithRequireLeader(ctx), &etcdpb.PutRequest{Key: key})) == nil
	})
}

// TestGreedyEtcdClient asks a small node for 40 GB on 1,000 streams, and reads nothing. Its calls wait for
// memory until the node closes its connection. Other clients work before and meanwhile.
func TestGreedyEtcdClient(t *testing.T) {
	cputest.Long(t)
	t.Parallel()
	const objects, objectBytes, streams = 10_000, 4 << 10, 1000
	c := startCluster(t, 1, 2, "--memory", "64MiB")
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	node, other := c.Nodes[0], etcdClientOf(t, nil, c.Nodes...)
	var callers sync.WaitGroup
	var next atomic.Int64
	for range 2048 {
		callers.Go(func() {
			for i := next.Add(1); i <= objects && !t.Failed(); i = next.Add(1) {
				if _, err := other.Put(ctx, fmt.Sprint("/pods/", i), strings.Repeat("v", objectBytes)); err != nil {
					t.Errorf("one of many callers: %v", err)
				}
			}
		})
	}
	callers.Wait()

	greedy := node.plainConnection()
	var answered, ended atomic.Int64
	for range streams {
		stream := beginCall(ctx, t, greedy, etcdpb.KV_Range_FullMethodName, &etcdpb.RangeRequest{Key: []byte{0}, RangeEnd: []byte{0}})
		callers.Go(func() {
			defer answered.Add(1)
			if header, _ := stream.Header(); header == nil && status.Code(stream.RecvMsg(&emptypb.Empty{})) == codes.Unavailable {
				ended.Add(1)
			}
		})
	}
	var slowest time.Duration
	for first := true; first || answered.Load() < streams; first = false {
		began := time.Now()
		if err := errors.Join(errorOf(other.Put(ctx, "k", "v")), errorOf(other.Get(ctx, "/pods/1"))); err != nil {
			t.Fatalf("another client: %v", err)
		}
		slowest = max(slowest, time.Since(began))
		time.Sleep(10 * time.Millisecond)
	}
	callers.Wait()
	heapMax := node.metric("go_memstats_heap_sys_bytes") // never shrinks
	t.Logf("%d calls were ended; heap at most %.0f MiB; the slowest put and get of another client took %v", ended.Load(), heapMax/(1<<20), slowest)
	if ended.Load() < streams*9/10 || heapMax > 768<<20 {
		t.Error("too few were ended, or the heap is too large")
	}
	if r, err := other.Get(ctx, "/pods/", clientv3.WithPrefix()); err != nil || len(r.Kvs) != objects {
		t.Errorf("another client's list: %v", err)
	}
	node.waitLog("closing a connection that is not reading")
	_ = greedy.Close()
	c.waitFor(time.Minute, "all memory is returned", func() bool { return node.metric("kiloraft_etcd_memory_bytes") == 0 })
}
