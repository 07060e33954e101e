package main

import (
	"context"
	"errors"
	"fmt"

	"github.com/kiloraft/kiloraft/bench"
	"github.com/kiloraft/kiloraft/internal/words"
)

var jsonWorkloads = []bench.Workload{bench.Put, bench.Get}

// jsonSystems returns etcd and the last Kiloraft.
func (c *config) jsonSystems() []system { return c.etcdAnd(c.shards[len(c.shards)-1:]) }

// measureJSON measures puts and gets through a system's JSON gateway. They become rows of the table with loads.
func (c *config) measureJSON(ctx context.Context, r *report, s system, round int) error {
	return withCluster(ctx, s, func(cluster *cluster) error {
		filled := false
		for _, workload := range jsonWorkloads {
			for _, clients := range c.guarded.clients {
				t := c.task(cluster, workload, clients)
				t.JSON, t.Fill, t.Warmup, t.Duration, t.Seed = true, !filled, c.warmup(), c.duration, uint64(2*round+1)
				result, err := runLoad(ctx, c.self, t)
				if err := errors.Join(cluster.exitError(), err); err != nil {
					return fmt.Errorf("%s, %d clients: %w", workload, clients, err)
				}
				filled = true
				r.add("JSON "+workload, clients, s.name, result)
				logf("round %d of %d  %-10s  JSON %s  %5d clients  %7s/s  p99 %6.1f ms  %d errors", round+1, c.rounds, s.name, workload, clients,
					words.Count(uint64(result.OpsPerSec)), result.P99Millis, result.Errors)
			}
		}
		return nil
	})
}
