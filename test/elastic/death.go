package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"syscall"
	"time"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/bench"
	"github.com/kiloraft/kiloraft/client"
)

const (
	// deathGoal is the time in which all shards must be served again. It includes the 2 s for which
	// the other nodes have promised to support the one that dies.
	deathGoal = 4 * time.Second
	// deathShards is the default number of shards. Each further one adds deathGoalPerShard, so 50,000 have 10 s.
	deathShards, deathGoalPerShard = 10_000, 150 * time.Microsecond
	// deathTimeout bounds the wait for one shard, and balanceTimeout that for an even share of leaders.
	deathTimeout, balanceTimeout = time.Minute, 2 * time.Minute
)

// deathFigures are the results of death. Times are in seconds since the death of the node.
type deathFigures struct {
	Shards int     `json:"shards"`
	Led    int     `json:"led"` // by the node that died
	Median float64 `json:"median_seconds"`
	P99    float64 `json:"p99_seconds"`
	Last   float64 `json:"last_seconds"`

	Idle idleFigures `json:"idle"`
}

func runDeath(ctx context.Context, p part, cfg config) *report {
	p.shards = cmp.Or(cfg.scale.Shards, deathShards)
	return p.runInDemo(ctx, cfg)
}

// death measures what many idle shards cost. Then it kills a node that leads its part of them, and measures when each
// of those answers again.
func death(ctx context.Context, cluster *testCluster, r *report) error {
	address := cluster.endpoints[len(cluster.endpoints)-1]
	node, err := cluster.awaitLeaders(ctx, address)
	if err != nil {
		return err
	}
	idle, err := cluster.measureIdle(ctx)
	if err != nil {
		return err
	}
	all, err := cluster.shards(ctx)
	if err != nil {
		return err
	}
	var keys [][]byte
	for _, one := range all {
		if one.GetLeaderNode() == node {
			keys = append(keys, one.GetDescriptor_().GetStart()[1:]) // without the byte of the keyspace
		}
	}
	if _, err := cluster.awaitAnswers(ctx, keys); err != nil { // the client learns the routes
		return err
	}
	process, err := findNode(address)
	if err != nil {
		return err
	}
	cluster.logf("killing node %d, which leads %d of %d shards", node, len(keys), len(all))
	if err := syscall.Kill(process.PID, syscall.SIGKILL); err != nil {
		return err
	}
	seconds, err := cluster.awaitAnswers(ctx, keys)
	if err != nil {
		return err
	}
	slices.Sort(seconds)
	f := deathFigures{Shards: len(all), Led: len(keys), Median: seconds[len(seconds)/2], P99: seconds[len(seconds)*99/100], Last: seconds[len(seconds)-1]}
	f.Idle = idle
	r.setFigures(f)
	r.Summary = fmt.Sprintf("shards=%d led=%d median=%.1fs p99=%.1fs last=%.1fs", f.Shards, f.Led, f.Median, f.P99, f.Last)
	r.Summary += fmt.Sprintf(" idle_cpu=%.1f%% idle_memory=%.0fMiB", 100*slices.Max(idle.Cores), slices.Max(idle.MiB))
	if !cluster.Scale.Strict {
		return nil
	}
	goal := deathGoal + time.Duration(max(f.Shards-deathShards, 0))*deathGoalPerShard
	if f.Last > goal.Seconds() {
		r.fail("not all shards were served again within %v", goal)
	}
	idle.judge(r)
	return nil
}

// awaitLeaders waits until the node at an address leads its part of all shards. It returns its ID.
func (cluster *testCluster) awaitLeaders(ctx context.Context, address string) (uint64, error) {
	cluster.logf("waiting until leaders are spread")
	for deadline := time.Now().Add(balanceTimeout); time.Now().Before(deadline) && bench.Sleep(ctx, pollInterval); {
		nodes, err := cluster.nodes(ctx)
		if err != nil {
			return 0, err
		}
		node := nodes[slices.IndexFunc(nodes, func(n *pb.NodeInfo) bool { return n.GetAddress() == address })].GetId()
		usage, shards, err := cluster.usage(ctx)
		if err != nil {
			return 0, err
		}
		if slices.ContainsFunc(usage, func(u nodeUsage) bool {
			return u.Node == node && float64(u.Leaders*len(nodes)) >= fairShare*float64(shards)
		}) {
			return node, nil
		}
	}
	return 0, errors.Join(ctx.Err(), fmt.Errorf("the node at %s does not lead its part of the shards", address))
}

// awaitAnswers reads all keys at once, and returns after how many seconds each was answered.
func (cluster *testCluster) awaitAnswers(ctx context.Context, keys [][]byte) ([]float64, error) {
	seconds, failures := make([]float64, len(keys)), make([]error, len(keys))
	began := time.Now()
	var answered sync.WaitGroup
	for i, key := range keys {
		answered.Go(func() {
			ctx, cancel := context.WithTimeout(ctx, deathTimeout)
			defer cancel()
			if _, err := cluster.client.Get(ctx, key); !errors.Is(err, client.ErrNotFound) {
				failures[i] = err
			}
			seconds[i] = time.Since(began).Seconds()
		})
	}
	answered.Wait()
	return seconds, errors.Join(failures...)
}
