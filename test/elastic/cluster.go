package main

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/kiloraft/kiloraft/api"
	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/bench"
	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/internal/words"
	"github.com/kiloraft/kiloraft/shard"
)

const (
	// callTimeout bounds a call to the cluster, operationTimeout an operation of the load.
	callTimeout      = 10 * time.Second
	operationTimeout = 10 * time.Second
	// pollInterval is the time between two requests for the state of the cluster.
	pollInterval = time.Second
)

// testCluster is the demo's cluster, on which a part is measured.
type testCluster struct {
	task
	endpoints []string
	client    *client.Client
	gapClient *gapClient // client, with gaps measured; for loads
	conn      *grpc.ClientConn
	began     time.Time
}

func openCluster(ctx context.Context, t task) (*testCluster, error) {
	cluster := &testCluster{task: t, endpoints: strings.Split(os.Getenv("KILORAFT_ENDPOINTS"), ","), began: time.Now()}
	var err error
	// No part stops the first node.
	cluster.conn, err = grpc.NewClient("passthrough:///"+cluster.endpoints[0], append(api.DialOptions(), grpc.WithTransportCredentials(insecure.NewCredentials()))...)
	if err != nil {
		return nil, err
	}
	if cluster.client, err = client.Open(ctx, client.Options{Endpoints: cluster.endpoints}); err != nil {
		cluster.close()
		return nil, err
	}
	cluster.gapClient = &gapClient{Client: cluster.client}
	for _, text := range t.Scale.Settings {
		name, value, _ := strings.Cut(text, "=")
		if err := cluster.setSetting(ctx, name, value); err != nil {
			cluster.close()
			return nil, err
		}
	}
	return cluster, nil
}

func (cluster *testCluster) close() {
	if cluster.client != nil {
		_ = cluster.client.Close() // all calls have ended
	}
	_ = cluster.conn.Close()
}

// logf writes a line of progress to standard error.
func (cluster *testCluster) logf(format string, args ...any) {
	fmt.Fprintf(os.Stderr, "elastic: %s: %4.0fs  %s\n", cluster.Part, time.Since(cluster.began).Seconds(), fmt.Sprintf(format, args...))
}

func (cluster *testCluster) setSetting(ctx context.Context, name, value string) error {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	_, err := pb.NewAdminClient(cluster.conn).SetSetting(ctx, &pb.SetSettingRequest{Name: name, Value: value})
	return api.Error(err)
}

func (cluster *testCluster) nodes(ctx context.Context) ([]*pb.NodeInfo, error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	answer, err := pb.NewClusterClient(cluster.conn).ListNodes(ctx, &pb.ListNodesRequest{})
	return answer.GetNodes(), api.Error(err)
}

// shards returns the user shards, in order of key.
func (cluster *testCluster) shards(ctx context.Context) ([]*pb.ShardInfo, error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	answer, err := pb.NewClusterClient(cluster.conn).ListShards(ctx, &pb.ListShardsRequest{})
	users := slices.DeleteFunc(answer.GetShards(), func(i *pb.ShardInfo) bool {
		start := i.GetDescriptor_().GetStart()
		return len(start) == 0 || start[0] != shard.UserKeyspace
	})
	return users, api.Error(err)
}

// nodeUsage is what a node has of the user shards.
type nodeUsage struct {
	Node     uint64 `json:"node"`
	Replicas int    `json:"replicas"`
	Leaders  int    `json:"leaders"`
	Bytes    uint64 `json:"bytes"` // estimated size of its replicas
	Disk     uint64 `json:"disk"`  // bytes in use on its disk
	ops      float64
}

// usage returns what each node has, in order of ID, and the number of shards.
func (cluster *testCluster) usage(ctx context.Context) (list []nodeUsage, shards int, err error) {
	nodes, err := cluster.nodes(ctx)
	if err != nil {
		return nil, 0, err
	}
	all, err := cluster.shards(ctx)
	if err != nil {
		return nil, 0, err
	}
	for _, n := range nodes {
		h := nodeUsage{Node: n.GetId(), Disk: n.GetBytes(), ops: n.GetCounters()["operations_total"] + n.GetCounters()["reads_total"]}
		for _, one := range all {
			if one.GetLeaderNode() == h.Node {
				h.Leaders++
			}
			for _, r := range one.GetDescriptor_().GetReplicas() {
				if r.GetNode() == h.Node {
					h.Replicas++
					h.Bytes += one.GetBytes()
				}
			}
		}
		list = append(list, h)
	}
	slices.SortFunc(list, func(a, b nodeUsage) int { return cmp.Compare(a.Node, b.Node) })
	return list, len(all), nil
}

// loadConfig returns the load that all parts have in common.
func (cluster *testCluster) loadConfig() bench.Config {
	return bench.Config{Workload: bench.Mixed, Clients: 256, Keys: cluster.Scale.Keys, ValueBytes: 256, Distribution: bench.Uniform, Timeout: operationTimeout, Seed: 1}
}

const (
	warmup = 2 * time.Second
	// rateClients is high, so that an operation that is due rarely waits for a free client.
	rateClients = 1024
)

// measurePeak writes all keys, then returns the highest number of operations per second.
func (cluster *testCluster) measurePeak(ctx context.Context) (float64, error) {
	cluster.logf("writing %s keys, then measuring the peak for %v", words.Count(cluster.Scale.Keys), cluster.Scale.Peak)
	c := cluster.loadConfig()
	c.Load, c.Warmup, c.Duration = true, warmup, cluster.Scale.Peak
	r, err := bench.Run(ctx, cluster.gapClient, c)
	switch {
	case err != nil:
		return 0, err
	case r.Errors > 0:
		return 0, fmt.Errorf("measuring the peak: %d operations failed; the first error: %s", r.Errors, r.FirstErrors[0])
	}
	return r.OpsPerSec, nil
}

// withLoad runs a load, and calls do when the warmup of the load is over. It returns when both have
// ended.
func (cluster *testCluster) withLoad(ctx context.Context, c bench.Config, do func(context.Context) error) (*bench.Report, error) {
	c.Clients = rateClients
	var during errgroup.Group
	during.Go(func() error {
		if !bench.Sleep(ctx, c.Warmup) {
			return nil
		}
		return do(ctx)
	})
	r, err := bench.Run(ctx, cluster.gapClient, c)
	return r, cmp.Or(err, during.Wait())
}

// withLoadUntil is withLoad, but the load also ends when do returns. The context of do ends with
// the load.
func (cluster *testCluster) withLoadUntil(ctx context.Context, c bench.Config, do func(context.Context) error) (*bench.Report, error) {
	ctx, stop := context.WithTimeout(ctx, c.Warmup+c.Duration)
	defer stop()
	return cluster.withLoad(ctx, c, func(ctx context.Context) error {
		defer stop()
		return do(ctx)
	})
}
