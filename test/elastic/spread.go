package main

import (
	"context"
	"fmt"
	"math"
	"runtime"
	"time"

	"github.com/kiloraft/kiloraft/bench"
)

const (
	// minShare is the part of all operations that every node must serve.
	minShare = 0.15
	// spreadTail is the time for which the load continues when every node serves its part.
	spreadTail = 10 * time.Second
	// spreadProcessors is what each node gets of the machine's processors. The load gets the rest.
	spreadProcessors = 0.12
	// overload is the rate of the load, as a multiple of what one shard can serve.
	overload = 2
	maxRows  = 15 // of the table
)

// spreadFigures are the results of spread.
type spreadFigures struct {
	Peak    float64            `json:"peak"`                // operations per second on one shard
	Rate    float64            `json:"rate"`                // of the load
	Final   float64            `json:"final"`               // operations per second when every node served its part
	First   map[uint64]float64 `json:"first_share_seconds"` // by node: time until it first served its part
	Samples []sample           `json:"samples"`
	Ops     uint64             `json:"ops"`
	Failed  uint64             `json:"failed"`
	Latency bench.Latency      `json:"latency_ms"`
}

// sample is the state of the cluster at one time, and its load since the sample before.
type sample struct {
	Seconds float64     `json:"seconds"`
	Shards  int         `json:"shards"`
	Nodes   []nodeShare `json:"nodes"`
}

func mean(values []float64) (mean float64) {
	for _, v := range values {
		mean += v / float64(len(values))
	}
	return mean
}

func (s *sample) opsPerSec() (sum float64) {
	for _, n := range s.Nodes {
		sum += n.OpsPerSec
	}
	return sum
}

// nodeShare is the load of a node.
type nodeShare struct {
	nodeUsage
	OpsPerSec float64 `json:"ops_per_sec"` // from its counters
	Share     float64 `json:"share"`       // part of all operations
}

// spread measures the time until a load on one shard is spread over all nodes. A split by load happens only
// where it helps. So each node has processors of its own, and the load is more than one node can serve.
func spread(ctx context.Context, cluster *testCluster, r *report) error {
	f := spreadFigures{First: map[uint64]float64{}}
	limit, err := limitProcessors(cluster.endpoints, spreadProcessors*float64(runtime.NumCPU()))
	switch {
	case err == nil:
		defer limit.Remove()
	case cluster.Scale.Strict:
		return fmt.Errorf("%w; run this as root", err)
	default:
		cluster.logf("the load will not spread: %v", err)
	}
	if f.Peak, err = cluster.measurePeak(ctx); err != nil {
		return err
	}
	c := cluster.loadConfig()
	f.Rate = math.Max(math.Floor(overload*f.Peak), 1)
	c.Rate, c.Duration = f.Rate, cluster.Scale.Spread
	cluster.logf("peak: %s/s; load of %s/s until every node serves its part, at most %v", count(f.Peak), count(f.Rate), cluster.Scale.Spread)
	nodes := 0
	load, err := cluster.withLoadUntil(ctx, c, func(ctx context.Context) (err error) {
		nodes, err = f.sampleUntilSpread(ctx, cluster)
		return err
	})
	if err != nil {
		return err
	}
	f.Ops, f.Failed, f.Latency = load.Ops, load.Errors, load.Latency
	if load.Errors > 0 { // operations that never began are expected: the load is more than the cluster can serve
		r.fail("while shards split and moved: %d operations failed; the first error: %s", load.Errors, load.FirstErrors[0])
	}
	if cluster.Scale.Strict && len(f.First) < nodes {
		r.fail("after %v, only %d of %d nodes had served %.0f %% of the operations", cluster.Scale.Spread, len(f.First), nodes, 100*minShare)
	} else if cluster.Scale.Strict && f.Final < f.Peak {
		r.fail("all nodes together serve %.0f operations per second, and one shard %.0f", f.Final, f.Peak)
	}
	f.report(r, nodes)
	return nil
}

// sampleUntilSpread takes samples until every node has served its part, and for spreadTail after
// that. It returns the number of nodes.
func (f *spreadFigures) sampleUntilSpread(ctx context.Context, cluster *testCluster) (nodes int, err error) {
	began := time.Now()
	before, _, err := cluster.usage(ctx)
	if err != nil {
		return 0, err
	}
	at, nodes := time.Now(), len(before)
	var enough time.Time
	var tail []float64 // operations per second since enough
	defer func() { f.Final = mean(tail) }()
	for bench.Sleep(ctx, pollInterval) {
		now, shards, err := cluster.usage(ctx)
		switch {
		case ctx.Err() != nil: // the load has ended
			return nodes, nil
		case err != nil:
			return nodes, err
		case len(now) != nodes:
			return nodes, fmt.Errorf("the number of nodes has changed from %d to %d", nodes, len(now))
		}
		one := newSample(before, now, time.Since(at))
		one.Seconds, one.Shards = time.Since(began).Seconds(), shards
		before, at = now, time.Now()
		f.Samples = append(f.Samples, one)
		for _, n := range one.Nodes {
			if _, had := f.First[n.Node]; !had && n.Share >= minShare {
				f.First[n.Node] = one.Seconds
				cluster.logf("node %d serves %.0f %% of the operations; %d shards", n.Node, 100*n.Share, shards)
			}
		}
		if len(f.First) == nodes {
			if enough.IsZero() {
				enough = time.Now()
			}
			tail = append(tail, one.opsPerSec())
			if time.Since(enough) >= spreadTail {
				break
			}
		}
	}
	return nodes, nil
}

// newSample returns the load of the nodes between two states, d apart.
func newSample(before, now []nodeUsage, d time.Duration) (s sample) {
	var all float64
	for i, h := range now {
		n := nodeShare{nodeUsage: h, OpsPerSec: math.Max(h.ops-before[i].ops, 0) / d.Seconds()}
		all += n.OpsPerSec
		s.Nodes = append(s.Nodes, n)
	}
	for i := range s.Nodes {
		s.Nodes[i].Share = s.Nodes[i].OpsPerSec / math.Max(all, 1)
	}
	return s
}

func (f *spreadFigures) report(r *report, nodes int) {
	r.setFigures(f)
	rows := [][]string{{"time", "shards"}}
	least, last := 0.0, 0.0
	for i, s := range f.Samples {
		if i == 0 {
			for _, n := range s.Nodes {
				rows[0] = append(rows[0], fmt.Sprintf("node %d: leaders, ops/s, share", n.Node))
			}
		}
		if i == len(f.Samples)-1 {
			least = 1
			for _, n := range s.Nodes {
				least = math.Min(least, n.Share)
			}
		} else if i%max(len(f.Samples)/maxRows, 1) != 0 {
			continue
		}
		row := []string{fmt.Sprintf("%.0f s", s.Seconds), fmt.Sprint(s.Shards)}
		for _, n := range s.Nodes {
			row = append(row, fmt.Sprintf("%d  %6s  %3.0f %%", n.Leaders, count(n.OpsPerSec), 100*n.Share))
		}
		rows = append(rows, row)
	}
	for _, at := range f.First {
		last = math.Max(last, at)
	}
	all := "never"
	if nodes > 0 && len(f.First) == nodes {
		all = fmt.Sprintf("%.0fs", last)
	}
	shards := 0
	if n := len(f.Samples); n > 0 {
		shards = f.Samples[n-1].Shards
	}
	r.Table = formatTable(rows)
	r.Summary = fmt.Sprintf("peak=%.0f final=%.0f ops=%d failed=%d shards=%d all_nodes_after=%s least_share=%.0f%% p99=%.1fms", f.Peak, f.Final, f.Ops, f.Failed, shards, all, 100*least, f.Latency.P99)
}
