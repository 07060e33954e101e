package server_test

// These tests count what one call of etcd's API costs inside the cluster. Nodes also have periodic requests, so each
// bound is far from both the expected count and one request for each shard.

import (
	"context"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"github.com/kiloraft/kiloraft/node"
	"github.com/kiloraft/kiloraft/server"
	"github.com/kiloraft/kiloraft/test/kit/clustertest"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

const countedShards, countedCalls = 32, 30

// requestsTest is three nodes that have a replica of each shard, with a client for each node.
type requestsTest struct {
	*testing.T
	nodes   []*node.Node
	clients []*clientv3.Client
}

func newRequestsTest(t *testing.T) *requestsTest {
	cputest.Long(t)
	x, started := &requestsTest{T: t}, make(chan *node.Node, 3)
	c := clustertest.Start(t, clustertest.Config{Nodes: 3, Shards: countedShards, Change: func(c *server.Config) {
		server.ObserveNode(c, func(n *node.Node) { started <- n })
	}})
	for _, address := range c.Endpoints {
		client, err := clientv3.New(clientv3.Config{Endpoints: []string{address}, Logger: zap.NewNop()})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = client.Close() })
		x.nodes, x.clients = append(x.nodes, <-started), append(x.clients, client)
	}
	return x
}

// put writes the ith of some keys that lie in different shards, through another node than the ith.
func (x *requestsTest) put(i int, options ...clientv3.OpOption) (revision int64) {
	res, err := x.clients[(i+1)%3].Put(x.Context(), string([]byte{byte(i*67 + 1)}), "v", options...)
	if err != nil {
		x.Fatal(err)
	}
	return res.Header.Revision
}

func (x *requestsTest) growth(figure func(*node.Node) uint64, run func()) (sum uint64) {
	for _, n := range x.nodes {
		sum -= figure(n)
	}
	run()
	for _, n := range x.nodes {
		sum += figure(n)
	}
	return sum
}

func routedRequests(n *node.Node) uint64 { return n.Router().Stats().Attempts }

func TestCountSendsNoRequestToEachShard(t *testing.T) {
	x := newRequestsTest(t)
	requests := x.growth(routedRequests, func() {
		for i := range countedCalls {
			x.put(i)
			option := []clientv3.OpOption{clientv3.WithCountOnly(), clientv3.WithLimit(1)}[i%2]
			res, err := x.clients[i%3].Get(t.Context(), "", clientv3.WithPrefix(), option)
			if err != nil || res.Count != int64(i+1) {
				t.Fatalf("after %d puts: %v, %v", i+1, res, err)
			}
		}
	})
	if requests > countedCalls*countedShards/2 {
		t.Errorf("%d requests for %d puts and counts", requests, countedCalls)
	}
}

func TestWatchFromNowNeedsNoSecondWatch(t *testing.T) {
	x := newRequestsTest(t)
	requests := x.growth(routedRequests, func() { // the watch itself has another router
		for i := range countedCalls {
			before := x.put(i)
			ctx, cancel := context.WithCancel(t.Context())
			w := x.clients[i%3].Watch(ctx, "", clientv3.WithPrefix(), clientv3.WithCreatedNotify())
			start, next := (<-w).Header.Revision, x.put(i)
			if got := <-w; start < before || len(got.Events) != 1 || got.Events[0].Kv.ModRevision != next {
				t.Fatalf("between the puts at %d and %d: a watch after %d gets %+v", before, next, start, got)
			}
			cancel()
		}
	})
	if requests > countedCalls*countedShards/2 {
		t.Errorf("%d requests for %d watches and their puts", requests, countedCalls)
	}
}

func TestKeysOfASmallLeaseAreReadByName(t *testing.T) {
	const keys = 8
	x := newRequestsTest(t)
	lease, err := x.clients[0].Grant(t.Context(), 600)
	if err != nil {
		t.Fatal(err)
	}
	for i := range keys {
		x.put(i, clientv3.WithLease(lease.ID))
	}
	x.put(0) // detaches the key
	gets := x.growth(func(n *node.Node) uint64 { return n.Store().Stats().Gets }, func() {
		for i := range countedCalls {
			res, err := x.clients[i%3].TimeToLive(t.Context(), lease.ID, clientv3.WithAttachedKeys())
			if err != nil || len(res.Keys) != keys-1 || res.GrantedTTL != 600 {
				t.Fatalf("%v, %v", res, err)
			}
		}
	})
	if gets < countedCalls*keys {
		t.Errorf("%d gets, so the lessor has searched all shards", gets)
	}
	if _, err := x.clients[1].Revoke(t.Context(), lease.ID); err != nil {
		t.Fatal(err)
	}
	if res, err := x.clients[2].Get(t.Context(), "", clientv3.WithPrefix()); err != nil || res.Count != 1 {
		t.Errorf("after the revoke: %v, %v", res, err)
	}
}
