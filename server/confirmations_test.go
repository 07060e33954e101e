package server_test

import (
	"fmt"
	"testing"

	etcdpb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/kiloraft/kiloraft/server"
	"github.com/kiloraft/kiloraft/test/kit/clustertest"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
	"github.com/kiloraft/kiloraft/test/kit/porttest"
)

// startCounted starts three nodes. growth returns by how much a counter of all nodes grows during a call.
func startCounted(t *testing.T) (c *clustertest.Cluster, growth func(counter string, run func()) float64) {
	c = clustertest.Start(t, clustertest.Config{Nodes: 3, Change: func(cfg *server.Config) { cfg.HTTP = porttest.Reserve(t) }})
	total := func(counter string) (sum float64) {
		for _, cfg := range c.Configs {
			sum += scrapeNode(t, cfg.HTTP).sum(counter)
		}
		return sum
	}
	return c, func(counter string, run func()) float64 {
		before := total(counter)
		run()
		return total(counter) - before
	}
}

func leasesOfLastNode(t *testing.T, c *clustertest.Cluster) etcdpb.LeaseClient {
	return leasesOf(t, c.Endpoints[len(c.Endpoints)-1])
}

func leasesOf(t *testing.T, address string) etcdpb.LeaseClient {
	conn, err := grpc.NewClient(address, grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	return etcdpb.NewLeaseClient(conn)
}

// The responses about a lease have the revision of a write through any node.
func TestLeaseResponsesHaveTheNewestRevision(t *testing.T) {
	cputest.Long(t)
	c := clustertest.Start(t, clustertest.Config{Nodes: 3})
	kvs, leases := kvOfNodes(t, c), leasesOfLastNode(t, c)
	stream, err := leases.LeaseKeepAlive(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	type response interface{ GetHeader() *etcdpb.ResponseHeader }
	for i := range int64(12) {
		for name, call := range []func() (response, error){
			func() (response, error) {
				return leases.LeaseGrant(t.Context(), &etcdpb.LeaseGrantRequest{ID: i + 1, TTL: 600})
			},
			func() (response, error) {
				return leases.LeaseTimeToLive(t.Context(), &etcdpb.LeaseTimeToLiveRequest{ID: 1 + 100*(i%2)})
			},
			func() (response, error) {
				_ = stream.Send(&etcdpb.LeaseKeepAliveRequest{ID: 1}) // Recv returns the error
				return stream.Recv()
			},
		} {
			put, err := kvs[i%3].Put(t.Context(), &etcdpb.PutRequest{Key: []byte("k")})
			if err != nil {
				t.Fatal(err)
			}
			if got, err := call(); err != nil || got.GetHeader().Revision < put.Header.Revision {
				t.Fatalf("call %d after the put at %d: %v, %v", name, put.Header.Revision, got, err)
			}
		}
	}
}

func TestKeepAliveTakesOneConfirmation(t *testing.T) {
	cputest.Long(t)
	c, growth := startCounted(t)
	leases := leasesOfLastNode(t, c)
	if _, err := leases.LeaseGrant(t.Context(), &etcdpb.LeaseGrantRequest{ID: 1, TTL: 600}); err != nil {
		t.Fatal(err)
	}
	stream, err := leases.LeaseKeepAlive(t.Context())
	const keepAlives = 1000
	confirmations := growth("kiloraft_reads_total", func() {
		for i := 0; err == nil && i < keepAlives; i++ {
			if err = stream.Send(&etcdpb.LeaseKeepAliveRequest{ID: 1}); err == nil {
				_, err = stream.Recv()
			}
		}
	})
	if err != nil || confirmations < keepAlives || confirmations >= 2*keepAlives {
		t.Errorf("%v confirmations for %d keep-alives, %v", confirmations, keepAlives, err)
	}
}

// A follower's voucher confirms the oracle, and its own replica serves an idle key.
func TestGetThroughAFollowerNeedsNoRollCall(t *testing.T) {
	cputest.Long(t)
	c, growth := startCounted(t)
	kvs := kvOfNodes(t, c)
	if _, err := kvs[0].Put(t.Context(), &etcdpb.PutRequest{Key: []byte("k")}); err != nil {
		t.Fatal(err)
	}
	const gets = 100
	clustertest.Eventually(t, "only the gets through the oracle's node make roll calls", func() error {
		var calling int
		for _, kv := range kvs {
			calls := growth("kiloraft_roll_calls_total", func() {
				for range gets {
					if _, err := kv.Range(t.Context(), &etcdpb.RangeRequest{Key: []byte("k")}); err != nil {
						t.Fatal(err)
					}
				}
			})
			if calls >= gets {
				calling++
			}
		}
		if calling != 1 {
			return fmt.Errorf("those through %d nodes do", calling)
		}
		return nil
	})
}

// The commit checks the compares again, so their reads need no confirmation.
func TestComparesOfAWriteNeedNoRollCall(t *testing.T) {
	cputest.Long(t)
	c, growth := startCounted(t)
	kv := kvOfNodes(t, c)[0]
	const transactions = 100
	rollCalls := func(compares ...*etcdpb.Compare) float64 {
		put := &etcdpb.RequestOp{Request: &etcdpb.RequestOp_RequestPut{RequestPut: &etcdpb.PutRequest{Key: []byte("k")}}}
		return growth("kiloraft_roll_calls_total", func() {
			for range transactions {
				request := &etcdpb.TxnRequest{Compare: compares, Success: []*etcdpb.RequestOp{put}}
				if _, err := kv.Txn(t.Context(), request); err != nil {
					t.Fatal(err)
				}
			}
		})
	}
	absent := func(key string) *etcdpb.Compare { return &etcdpb.Compare{Key: []byte(key)} }
	clustertest.Eventually(t, "leaders stay in place, and compares add no roll calls", func() error {
		before, guarded, after := rollCalls(), rollCalls(absent("a"), absent("b")), rollCalls()
		if guarded > min(before, after)+transactions/2 {
			return fmt.Errorf("%v roll calls with compares, and %v and %v without", guarded, before, after)
		}
		return nil
	})
}

// A follower's voucher confirms the lessor.
func TestKeepAliveThroughAFollowerNeedsNoRollCall(t *testing.T) {
	cputest.Long(t)
	c, growth := startCounted(t)
	const keepAlives = 300
	var calling int
	for i, address := range c.Endpoints {
		leases, id := leasesOf(t, address), int64(i+1)
		if _, err := leases.LeaseGrant(t.Context(), &etcdpb.LeaseGrantRequest{ID: id, TTL: 600}); err != nil {
			t.Fatal(err)
		}
		stream, err := leases.LeaseKeepAlive(t.Context())
		calls := growth("kiloraft_roll_calls_total", func() {
			for i := 0; err == nil && i < keepAlives; i++ {
				if err = stream.Send(&etcdpb.LeaseKeepAliveRequest{ID: id}); err == nil {
					_, err = stream.Recv()
				}
			}
		})
		if err != nil {
			t.Fatal(err)
		}
		if calls >= keepAlives {
			calling++
		}
	}
	if calling == len(c.Endpoints) {
		t.Error("keep-alives through every node make roll calls")
	}
}
