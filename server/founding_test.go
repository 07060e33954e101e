package server_test

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	etcdpb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"

	"github.com/kiloraft/kiloraft/api"
	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/test/kit/clustertest"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

// listed is a cluster whose nodes have one --join list. Node 0 has the lowest address, so it founds.
type listed struct {
	*clustertest.Cluster
	t     *testing.T
	conns []*grpc.ClientConn
}

// foundWithoutTheLast lets a list found a cluster, and stops the last node before it can join.
func foundWithoutTheLast(t *testing.T, nodes int) *listed {
	t.Parallel()
	c := &listed{Cluster: clustertest.New(t, clustertest.Config{Nodes: nodes}), t: t}
	for i, address := range c.Endpoints {
		c.Configs[i].Join = c.Endpoints
		conn, err := grpc.NewClient("passthrough:///"+address,
			append(api.DialOptions(), grpc.WithTransportCredentials(insecure.NewCredentials()))...)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = conn.Close() })
		c.conns = append(c.conns, conn)
	}
	for i := 1; i < nodes; i++ {
		c.StartNode(i)
	}
	c.Configs[0].Logger = slog.New(slog.NewTextHandler(onLine{"bootstrapped a new cluster", func() { c.StopNode(nodes - 1) }}, nil))
	c.StartNode(0)
	clustertest.Eventually(t, "all nodes but one have joined", func() error {
		s, err := pb.NewClusterClient(c.conns[1]).Status(t.Context(), &pb.StatusRequest{})
		if err == nil && int(s.NodesLive) < nodes-1 {
			return errors.New(s.String())
		}
		return err
	})
	return c
}

// onLine is a log that calls a function at a line, while its writer waits.
type onLine struct {
	text string
	call func()
}

func (l onLine) Write(line []byte) (int, error) {
	if bytes.Contains(line, []byte(l.text)) {
		l.call()
	}
	return io.Discard.Write(line)
}

func (c *listed) loseStore(i int) {
	c.StopNode(i)
	if err := os.RemoveAll(c.Configs[i].Store); err != nil {
		c.t.Fatal(err)
	}
	c.StartNode(i)
}

func (c *listed) put(i int) error {
	_, err := etcdpb.NewKVClient(c.conns[i]).Put(c.t.Context(), &etcdpb.PutRequest{Key: []byte("k"), Value: []byte("v")})
	return api.Error(err)
}

// writes returns a write of each kind at a node.
func (c *listed) writes(i int) map[string]func() error {
	ctx, conn := c.t.Context(), c.conns[i]
	errorOf := func(_ any, err error) error { return api.Error(err) }
	return map[string]func() error{
		"put": func() error { return c.put(i) },
		"grant": func() error {
			return errorOf(etcdpb.NewLeaseClient(conn).LeaseGrant(ctx, &etcdpb.LeaseGrantRequest{TTL: 60}))
		},
		"role": func() error {
			return errorOf(etcdpb.NewAuthClient(conn).RoleAdd(ctx, &etcdpb.AuthRoleAddRequest{Name: "r"}))
		},
		"setting": func() error {
			q := &pb.SetSettingRequest{Name: "placement.rebalance", Value: "false"}
			return errorOf(pb.NewAdminClient(conn).SetSetting(ctx, q))
		},
		"the Go client's put": func() error {
			opened, err := client.Open(ctx, client.Options{Endpoints: c.Configs[i].Join[i : i+1], Timeout: 5 * time.Second,
				Logger: slog.New(slog.DiscardHandler)})
			if err != nil {
				return err
			}
			defer opened.Close()
			return errorOf(opened.Put(ctx, []byte("k"), []byte("v")))
		},
	}
}

func TestANewClusterServesOnlyOnceItIsReplicated(t *testing.T) {
	cputest.Long(t)
	c := foundWithoutTheLast(t, 3)
	c.StopNode(1) // it must remember that it waits
	c.StartNode(1)
	clustertest.Eventually(t, "the node has restarted", func() error {
		_, err := pb.NewClusterClient(c.conns[1]).ListNodes(t.Context(), &pb.ListNodesRequest{})
		return err
	})
	var calls sync.WaitGroup
	for i := range 2 {
		for name, write := range c.writes(i) {
			calls.Go(func() {
				if err := write(); err == nil || !strings.Contains(err.Error(), "to receive their replicas") {
					t.Errorf("%s at node %d: %v", name, i, err)
				}
			})
		}
		health, err := healthpb.NewHealthClient(c.conns[i]).Check(t.Context(), &healthpb.HealthCheckRequest{})
		if health.GetStatus() != healthpb.HealthCheckResponse_NOT_SERVING {
			t.Errorf("node %d is %v, %v", i, health, err)
		}
	}
	calls.Wait()

	c.StartNode(2)
	clustertest.Eventually(t, "a put is acknowledged", func() error { return c.put(0) })
	c.loseStore(0)
	clustertest.Eventually(t, "the put has survived the founder", func() error {
		r, err := etcdpb.NewKVClient(c.conns[1]).Range(t.Context(), &etcdpb.RangeRequest{Key: []byte("k")})
		if err == nil && r.Count != 1 {
			t.Fatalf("the key is gone: %v", r)
		}
		return err
	})
}

func TestNodesSayThatTheirFounderIsLost(t *testing.T) {
	cputest.Long(t)
	c := foundWithoutTheLast(t, 3)
	c.loseStore(0)
	clustertest.Eventually(t, "a client learns what to do", func() error {
		err := c.put(1)
		if waits, ok := errors.AsType[*shard.NoClusterError](err); ok && strings.Contains(waits.WaitsFor, "empty their stores") {
			return nil
		}
		return fmt.Errorf("a put returns %v", err)
	})
}

func TestAListOfFiveWaitsForFiveVoters(t *testing.T) {
	cputest.Long(t)
	c := foundWithoutTheLast(t, 5)
	if err := c.put(0); !errors.As(err, new(*shard.NoClusterError)) {
		t.Errorf("with four nodes a put returns %v", err)
	}
	c.StartNode(4)
	clustertest.Eventually(t, "a put is acknowledged", func() error { return c.put(0) })
	shards, err := pb.NewClusterClient(c.conns[0]).ListShards(t.Context(), &pb.ListShardsRequest{})
	if err != nil || len(shards.Shards) != 2 {
		t.Fatal(shards, err)
	}
	for _, s := range shards.Shards {
		if len(s.Descriptor_.Replicas) != 5 {
			t.Errorf("a shard has the replicas %v", s.Descriptor_.Replicas)
		}
	}
}
