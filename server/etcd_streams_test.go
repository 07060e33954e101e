package server

import (
	"context"
	"fmt"
	"io"
	"iter"
	"net"
	"sync"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/status"

	"github.com/kiloraft/kiloraft/api/concurrencypb"
	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/etcdapi"
	"github.com/kiloraft/kiloraft/rpc/authn"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

// streamsTest has a connection of its own, and a native client.
type streamsTest struct {
	*testing.T
	ctx    context.Context
	etcd   *clientv3.Client
	native *client.Client
}

// succeed returns the result of a call that the test relies on.
func succeed[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func TestEtcdWatchesLeasesAndLocks(t *testing.T) {
	cputest.Long(t)
	endpoints := startEtcd(t, 4).Endpoints()
	native := succeed(client.Open(t.Context(), client.Options{Endpoints: endpoints}))
	defer native.Close()
	for name, test := range map[string]func(*streamsTest){
		"UnreadEvents": unreadEvents, "SharedWatches": sharedWatches, "ProgressUnderWrites": progressUnderWrites,
		"KeepAlives": keepAlivesInOrder, "RevokeUnderWrites": revokeUnderWrites, "LockWaiters": lockWaiters, "LockOfTwoCalls": lockOfTwoCalls, "Election": electionTerms,
	} {
		t.Run(name, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			test(&streamsTest{t, ctx, etcdClient(t, endpoints...), native})
		})
	}
}

// watch opens a stream with n watches of each key.
func (t *streamsTest) watch(n int, keys ...string) etcdserverpb.Watch_WatchClient {
	s := succeed(etcdserverpb.NewWatchClient(t.etcd.ActiveConnection()).Watch(t.ctx))
	for i := range n * len(keys) {
		create := &etcdserverpb.WatchCreateRequest{Key: []byte(keys[i/n])}
		succeed(0, s.Send(&etcdserverpb.WatchRequest{RequestUnion: &etcdserverpb.WatchRequest_CreateRequest{CreateRequest: create}}))
	}
	return s
}

// copyEtcdConfig makes a node store its etcdapi.Config before it is ready.
func copyEtcdConfig(c *Config, target *etcdapi.Config) {
	c.observe = func(_ *grpc.Server, s any) { *target = s.(*server).etcdConfig() }
}

// serveEtcdAPI serves a changed copy of a node's etcdapi.Config to everybody, on a port of its own.
func serveEtcdAPI(t *testing.T, cfg etcdapi.Config) *clientv3.Client {
	cfg.Identify = func(context.Context, string) (authn.Caller, error) { return authn.Trusted, nil }
	rpc, l := grpc.NewServer(), succeed(net.Listen("tcp", "127.0.0.1:0"))
	etcdapi.New(cfg).Register(rpc)
	go func() { _ = rpc.Serve(l) }()
	t.Cleanup(rpc.Stop)
	return etcdClient(t, l.Addr().String())
}

// The bulk client is closed, so a watch that uses it fails.
func TestOnlyConnectionsWithManyWatchesUseTheBulkClient(t *testing.T) {
	var cfg etcdapi.Config
	address := addressOf(startServerWith(t, 1, func(c *Config) { copyEtcdConfig(c, &cfg) }))
	bulk := succeed(client.Open(t.Context(), client.Options{Endpoints: []string{address}}))
	succeed(0, bulk.Close())
	cfg.BulkClient = func() *client.Client { return bulk }
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	x := &streamsTest{t, ctx, serveEtcdAPI(t, cfg), cfg.Client}
	for i := range 16 {
		succeed(x.watch(1, fmt.Sprint("key", i)).Recv())
	}
	_, watchErr := x.watch(1, "key").Recv()
	_, observeErr := succeed(concurrencypb.NewElectionClient(x.etcd.ActiveConnection()).Observe(ctx, &concurrencypb.LeaderRequest{Name: []byte("name")})).Recv()
	if rpctypes.Error(watchErr) != rpctypes.ErrStopped || rpctypes.Error(observeErr) != rpctypes.ErrStopped {
		t.Errorf("the next watch: %v; an observer: %v", watchErr, observeErr)
	}
}

func unreadEvents(t *streamsTest) {
	const watches = 150 // their events exceed the budget
	unread, other := t.watch(watches, "large"), t.watch(1, "large")
	for range watches {
		succeed(unread.Recv())
	}
	succeed(other.Recv())
	succeed(0, other.CloseSend()) // which ends no watch
	for range 2 {
		put := succeed(t.native.Put(t.ctx, []byte("large"), make([]byte, 1<<20)))
		if res := succeed(other.Recv()); res.Header.Revision != int64(put) {
			t.Fatalf("the other stream gets revision %d, want %d", res.Header.Revision, put)
		}
	}
	for events := 0; events < 2*watches; { // it was in nobody's way, so its events have waited
		events += len(succeed(unread.Recv()).Events)
	}
}

// sharedWatches has three streams on one subscription. One of them reads nothing until the writes are done, and they are
// more than its buffers hold.
func sharedWatches(t *streamsTest) {
	stopped := *t
	stopped.etcd = etcdClient(t.T, t.etcd.Endpoints()...)
	streams := []etcdserverpb.Watch_WatchClient{stopped.watch(1, "shared"), t.watch(1, "shared"), t.watch(1, "shared")}
	for _, s := range streams {
		succeed(s.Recv())
	}
	t.awaitSubscriptions(1)
	expect := func(s etcdserverpb.Watch_WatchClient, revisions ...client.Revision) {
		for len(revisions) > 0 {
			for _, e := range succeed(s.Recv()).Events {
				if e.Kv.ModRevision != int64(revisions[0]) {
					t.Fatalf("an event at %d, want %d", e.Kv.ModRevision, revisions[0])
				}
				revisions = revisions[1:]
			}
		}
	}
	var revisions []client.Revision
	for i := range 24 {
		revisions = append(revisions, succeed(t.native.Put(t.ctx, []byte("shared"), make([]byte, 512<<10))))
		expect(streams[1], revisions[i])
		expect(streams[2], revisions[i])
	}
	expect(streams[0], revisions...)
	t.awaitSubscriptions(1)
}

func (t *streamsTest) awaitSubscriptions(n float64) {
	cluster := pb.NewClusterClient(t.etcd.ActiveConnection())
	for succeed(cluster.Status(t.ctx, &pb.StatusRequest{})).NodeInfos[0].Gauges["watches"] != n {
		time.Sleep(5 * time.Millisecond)
	}
}

// progressUnderWrites checks that each request is answered, between the right events.
func progressUnderWrites(t *streamsTest) {
	keys := []string{"\x01busy", "\xffbusy", "idle"}
	s := t.watch(1, keys...)
	for _, key := range keys[:2] {
		go func() {
			for t.ctx.Err() == nil {
				_, _ = t.native.Put(t.ctx, []byte(key), nil)
			}
		}()
	}
	var progress, newest int64
	for events := 0; events < 200; {
		newest = max(newest, int64(succeed(t.native.Revision(t.ctx))))
		succeed(0, s.Send(&etcdserverpb.WatchRequest{RequestUnion: &etcdserverpb.WatchRequest_ProgressRequest{ProgressRequest: &etcdserverpb.WatchProgressRequest{}}}))
		res := succeed(s.Recv())
		for ; res.WatchId != -1; res = succeed(s.Recv()) {
			if len(res.Events) > 0 && res.Events[0].Kv.ModRevision <= progress {
				t.Fatalf("%v after progress at %d", res, progress)
			}
			newest, events = max(newest, res.Header.Revision), events+len(res.Events)
		}
		if progress = res.Header.Revision; progress < newest {
			t.Fatalf("progress at %d after revision %d", progress, newest)
		}
	}
}

func (t *streamsTest) lease() int64 { return int64(succeed(t.etcd.Grant(t.ctx, 600)).ID) }

func keepAlivesInOrder(t *streamsTest) {
	const requests = 12_000
	ids, ttls := []int64{t.lease(), 0, -1, 12345}, []int64{600, 0, 0, 0}
	s := succeed(etcdserverpb.NewLeaseClient(t.etcd.ActiveConnection()).LeaseKeepAlive(t.ctx))
	for i := range requests {
		succeed(0, s.Send(&etcdserverpb.LeaseKeepAliveRequest{ID: ids[i%4]}))
	}
	succeed(0, s.CloseSend())
	for i := range requests {
		if res := succeed(s.Recv()); res.ID != ids[i%4] || res.TTL != ttls[i%4] {
			t.Fatalf("answer %d is %v", i, res)
		}
	}
	if _, err := s.Recv(); err != io.EOF {
		t.Errorf("the stream ends with %v", err)
	}
	for _, id := range ids[1:] {
		_, err := t.etcd.Revoke(t.ctx, clientv3.LeaseID(id))
		if l := succeed(t.etcd.TimeToLive(t.ctx, clientv3.LeaseID(id), clientv3.WithAttachedKeys())); l.TTL != -1 || err != rpctypes.ErrLeaseNotFound {
			t.Errorf("lease %d: TTL %d; revoke: %v", id, l.TTL, err)
		}
	}
}

func revokeUnderWrites(t *streamsTest) {
	ctx, stop := context.WithCancel(t.ctx)
	var writers sync.WaitGroup
	defer writers.Wait()
	defer stop()
	for range 4 {
		writers.Go(func() {
			for ctx.Err() == nil {
				_, _ = t.etcd.Put(ctx, "revoke/other", "")
			}
		})
	}
	events := t.etcd.Watch(ctx, "revoke/leased", clientv3.WithFilterPut(), clientv3.WithCreatedNotify())
	<-events
	for range 10 {
		id := clientv3.LeaseID(t.lease())
		succeed(t.etcd.Put(t.ctx, "revoke/leased", "", clientv3.WithLease(id)))
		answered := succeed(t.etcd.Revoke(t.ctx, id)).Header.Revision
		if deleted := (<-events).Events[0].Kv.ModRevision; answered != deleted {
			t.Fatalf("the key was deleted at revision %d, and the revoke answers with %d", deleted, answered)
		}
	}
}

func lockWaiters(t *streamsTest) {
	locks := concurrencypb.NewLockClient(t.etcd.ActiveConnection())
	holder := succeed(locks.Lock(t.ctx, &concurrencypb.LockRequest{Name: []byte("lock")}))
	waiters := 0.0
	wait := func(ctx context.Context, lease int64) chan error {
		t.awaitSubscriptions(waiters)
		result := make(chan error, 1)
		go func() {
			_, err := locks.Lock(ctx, &concurrencypb.LockRequest{Name: []byte("lock"), Lease: lease})
			result <- err
		}()
		waiters++
		t.awaitSubscriptions(waiters)
		return result
	}
	broken, disconnect := context.WithCancel(t.ctx)
	revoked, repeated := t.lease(), t.lease()
	lost := wait(t.ctx, revoked)
	wait(broken, t.lease()) // must leave the queue
	wait(broken, repeated)  // must not take the next call with it
	last := wait(t.ctx, repeated)
	disconnect()
	t.awaitSubscriptions(2)
	succeed(t.etcd.Revoke(t.ctx, clientv3.LeaseID(revoked)))
	if len(last) > 0 {
		t.Fatalf("a waiter returns while the lock is held: %v", <-last)
	}
	succeed(locks.Unlock(t.ctx, &concurrencypb.UnlockRequest{Key: holder.Key}))
	if lost, last := <-lost, <-last; status.Convert(lost).Message() != "mutex: session is expired" || last != nil {
		t.Errorf("with a revoked lease: %v; the repeated call: %v", lost, last)
	}
}

// lockOfTwoCalls cancels a repeated call while the lock passes to its key. The first call may have reported success by then.
func lockOfTwoCalls(t *streamsTest) {
	locks, lease := concurrencypb.NewLockClient(t.etcd.ActiveConnection()), t.lease()
	var holders []string
	for i := range 40 {
		name := fmt.Appendf(nil, "twice%d", i)
		before := succeed(locks.Lock(t.ctx, &concurrencypb.LockRequest{Name: name}))
		key := fmt.Sprintf("%s/%x", name, lease)
		succeed(t.etcd.Put(t.ctx, key, "", clientv3.WithLease(clientv3.LeaseID(lease)))) // as the first call does
		t.awaitSubscriptions(0)
		ctx, cancel := context.WithCancel(t.ctx)
		go func() { _, _ = locks.Lock(ctx, &concurrencypb.LockRequest{Name: name, Lease: lease}) }()
		t.awaitSubscriptions(1)
		time.AfterFunc(time.Duration(i)*20*time.Microsecond, cancel)
		released := succeed(locks.Unlock(t.ctx, &concurrencypb.UnlockRequest{Key: before.Key})).Header.Revision
		if succeed(t.etcd.Get(t.ctx, key, clientv3.WithRev(released))).Count == 1 {
			holders = append(holders, key)
		}
	}
	for _, key := range holders {
		if succeed(t.etcd.Get(t.ctx, key)).Count == 0 {
			t.Errorf("%s was deleted while it held the lock", key)
		}
	}
}

func electionTerms(t *streamsTest) {
	elections, name := concurrencypb.NewElectionClient(t.etcd.ActiveConnection()), &concurrencypb.LeaderRequest{Name: []byte("election")}
	first := succeed(elections.Campaign(t.ctx, &concurrencypb.CampaignRequest{Name: name.Name, Lease: t.lease(), Value: []byte("a")})).Leader
	observer := succeed(elections.Observe(t.ctx, name))
	nextNative, stop := iter.Pull2(t.native.ObserveLeader(t.ctx, "election"))
	defer stop()
	observe := func(want string) {
		native, err, _ := nextNative()
		if err == nil && native.Revision == 0 { // no candidate
			native, err, _ = nextNative()
		}
		if kv := succeed(observer.Recv()).Kv; string(kv.Value) != want || string(native.Value) != want || int64(native.Revision) != kv.CreateRevision {
			t.Fatalf("observed %v, and natively %+v, %v; want %s", kv, native, err, want)
		}
	}
	observe("a")
	second := clientv3.LeaseID(t.lease())
	succeed(t.etcd.Put(t.ctx, fmt.Sprintf("election/%x", second), "c", clientv3.WithLease(second)))
	succeed(elections.Proclaim(t.ctx, &concurrencypb.ProclaimRequest{Leader: first, Value: []byte("b")}))
	succeed(elections.Resign(t.ctx, &concurrencypb.ResignRequest{Leader: first}))
	succeed(t.etcd.Revoke(t.ctx, second))
	if _, err := elections.Leader(t.ctx, name); status.Convert(err).Message() != "election: no leader" {
		t.Errorf("without a candidate: %v", err)
	}
	succeed(elections.Campaign(t.ctx, &concurrencypb.CampaignRequest{Name: name.Name, Lease: first.Lease, Value: []byte("d")}))
	for _, want := range []string{"b", "c", "d"} {
		observe(want)
	}
	succeed(elections.Resign(t.ctx, &concurrencypb.ResignRequest{Leader: first}))
	for leader, want := range map[*concurrencypb.LeaderKey]string{first: "election: not leader", nil: `"leader" field must be provided`} {
		if _, err := elections.Proclaim(t.ctx, &concurrencypb.ProclaimRequest{Leader: leader}); status.Convert(err).Message() != want {
			t.Errorf("%v, want %s", err, want)
		}
	}
	if kv := succeed(elections.Leader(t.ctx, name)).Kv; string(kv.Value) != "d" {
		t.Errorf("an earlier term has changed the leader to %v", kv)
	}
}
