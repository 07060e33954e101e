package main

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"sync/atomic"
	"time"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/bench"
	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/client/clienttest"
	"github.com/kiloraft/kiloraft/node"
	"github.com/kiloraft/kiloraft/server"
	"github.com/kiloraft/kiloraft/shard"
)

var _ = server.Config{InitialShards: 2, Raft: node.RaftConfig{Workers: 1}}

// countingDialer counts the streams that a client opens.
type countingDialer struct {
	client.Dialer
	streams atomic.Int64
}

func (d *countingDialer) Open(address string, h client.StreamHandler) client.Stream {
	d.streams.Add(1)
	return d.Dialer.Open(address, h)
}

func useClient(ctx context.Context, address string) {
	dialer := &countingDialer{Dialer: client.NewGRPCDialer(nil)}
	c := must(client.Open(ctx, client.Options{Endpoints: []string{address}, Dialer: dialer, DialTimeout: time.Minute, Logger: slog.New(slog.DiscardHandler)}))
	defer c.Close()
	useOperations(ctx, c)
	useCore(ctx, c.Core(), address)
	useFakeCluster()
	fmt.Println("the dialer was used:", dialer.streams.Load() > 0)

	done := must(c.Batch(ctx, client.BatchRequest{Then: []client.BatchOp{client.GetOp(b("order")), client.PutOp(b("other"), nil)}}))
	fmt.Println("batch:", done.Held, string(done.Results[0].Value), done.Results[1].Revision == done.Revision)
	report := must(bench.Run(ctx, c, bench.Config{Workload: bench.Put, Distribution: bench.Uniform, Clients: 2, Keys: 10, Duration: 300 * time.Millisecond, Timeout: time.Minute}))
	fmt.Println("bench:", report.Errors, bench.Workloads, bench.Count(1234))
	fmt.Println("constants:", shard.DrawMax, shard.RangeStepsMax, shard.FarthestPlaces, uint8(shard.KindDraw), uint8(shard.KindFloor), uint8(shard.Leaving))
	fmt.Println("getters:", (*pb.Operation)(nil).GetFromNode(), (*pb.ShardSplit)(nil).GetLeft() == nil)
}

// useOperations repeats a write with an operation that was stored.
func useOperations(ctx context.Context, c *client.Client) {
	op := must(c.NewOperation(ctx))
	first := must(c.Put(ctx, b("order"), b("paid"), client.WithOperation(op)))
	must(c.Put(ctx, b("order"), b("shipped")))
	var stored client.Operation
	must(0, json.Unmarshal(fmt.Appendf(nil, `{"ID":{"Session":%d,"Sequence":%d},"Birth":%d}`, op.ID.Session, op.ID.Sequence, op.Birth), &stored))
	for _, again := range []client.Operation{stored, {ID: op.ID, Birth: op.Birth}} {
		second := must(c.Put(ctx, b("order"), b("paid"), client.WithOperation(again)))
		fmt.Println("a repeated write:", op.Birth > 0, second == first, string(must(c.Get(ctx, b("order"))).Value))
	}
}

func useCore(ctx context.Context, core *client.Core, address string) {
	results := make(chan shard.Result, 1)
	done := func(r shard.Result, err error) { results <- must(r, err) }
	core.DoWith(shard.Command{Kind: shard.KindPut, Key: shard.UserKey(b("core")), Value: b("v")}, client.DoOptions{Timeout: time.Minute, MaxRetries: 3}, done)
	written := <-results
	core.Do(shard.Command{Kind: shard.KindGet, Key: shard.UserKey(b("core"))}, time.Minute, done)
	fmt.Println("core:", (<-results).Revision == written.Revision, string(must(client.FromCore(core).Get(ctx, b("core"))).Value))
	core.AddNodes(map[shard.NodeID]string{1: address})
	meta, _, known := core.Meta()
	var stats client.Stats = core.Stats()
	fmt.Println("core knows:", meta.ID, known, core.Nodes()[1] == address, core.Cluster().IsZero(), stats.Operations > 2)
}

// useFakeCluster drives a core of its own, without a node.
func useFakeCluster() {
	env, cluster := clienttest.NewEnv(1), clienttest.NewCluster(1, 3, 2)
	core := client.NewCore(client.CoreConfig{Env: env, Dialer: clienttest.NewNetwork(env, cluster), Endpoints: []string{cluster.AddressOf(1)}, Logger: slog.New(slog.DiscardHandler)})
	defer core.Close()
	core.Do(shard.Command{Kind: shard.KindPut, Key: shard.UserKey(b("k")), Value: b("v")}, 0, func(_ shard.Result, err error) { fmt.Println("a fake put:", err) })
	env.Pass(time.Second)
	var info client.Info = cluster.Info(1)
	fmt.Println("a fake cluster:", len(info.Nodes), core.Cluster() == info.Cluster)
}
