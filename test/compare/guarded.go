package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/kiloraft/kiloraft/bench/kubernetes"
	"github.com/kiloraft/kiloraft/internal/words"
	"github.com/kiloraft/kiloraft/test/compare/load"
)

// guardedClients replaces the default of -clients.
const guardedClients = "1,64,256"

// guardedWarmup is the same for all stores. Kiloraft moves its leaders about five seconds after a load begins.
const guardedWarmup = 8 * time.Second

// guardedConfig holds the flags of the part guarded.
type guardedConfig struct {
	clients []int // also of the part json
	keys    uint64
}

// measureGuarded measures guarded updates with each number of clients.
func (c *config) measureGuarded(ctx context.Context, r *report, s system, round int) error {
	return withCluster(ctx, s, func(cluster *cluster) error {
		if s.name != etcdSystem {
			if err := c.keepShards(ctx, cluster); err != nil {
				return err
			}
		}
		for i, clients := range c.guarded.clients {
			t := c.task(cluster, load.Guarded, clients)
			t.Keys, t.ValueBytes = c.guarded.keys, kubernetes.LeaseBytes
			t.Fill, t.Settle, t.Warmup, t.Duration, t.Seed = i == 0, c.warmup(), guardedWarmup, c.duration, uint64(2*round+1)
			result, err := runLoad(ctx, c.self, t)
			if err := errors.Join(cluster.exitError(), err); err != nil {
				return fmt.Errorf("%d clients: %w", clients, err)
			}
			r.add(load.Guarded, clients, s.name, result)
			logf("round %d of %d  %-10s  guarded  %5d clients  %7s/s  p99 %6.1f ms  %4.0f µs of the servers' CPU", round+1, c.rounds, s.name,
				clients, words.Count(uint64(result.OpsPerSec)), result.P99Millis, result.ServerMicros)
		}
		return nil
	})
}

// guardedTable has a row for each number of clients and system.
func (r *report) guardedTable() [][]string {
	rows := [][]string{{"guarded updates", "clients", "per second", "to etcd", "spread", "p99, ms", "server CPU, µs", "to etcd", "written, B"}}
	figures := slices.DeleteFunc(slices.Clone(r.Figures), func(f *figure) bool { return f.Workload != load.Guarded })
	slices.SortStableFunc(figures, func(a, b *figure) int { return a.Clients - b.Clients })
	rate := func(r *load.Result) float64 { return r.OpsPerSec }
	cpu := func(r *load.Result) float64 { return r.ServerMicros }
	for _, f := range figures {
		etcd := r.find(load.Guarded, f.Clients, etcdSystem)
		rows = append(rows, []string{f.System, words.Count(uint64(f.Clients)),
			f.text(rate), fineRatioText(f.median(rate) / etcd.median(rate)), fmt.Sprintf("±%.0f %%", 100*f.spread(rate)),
			f.text(func(r *load.Result) float64 { return r.P99Millis }),
			f.text(cpu), fineRatioText(f.median(cpu) / etcd.median(cpu)),
			f.text(func(r *load.Result) float64 { return r.BytesWritten })})
	}
	return rows
}
