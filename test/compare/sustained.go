package main

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/kiloraft/kiloraft/internal/bench/kubernetes"
	"github.com/kiloraft/kiloraft/internal/words"
)

const (
	// defaultRetention is that of Kiloraft's kv.retention, and twice the interval at which kube-apiserver compacts.
	defaultRetention = 10 * time.Minute
	// A run lasts twice the retention, so by default a period is a minute.
	sustainedPeriods = 20
	// slowPeriodsMax ends a run early.
	slowPeriodsMax   = 3
	standingPodBytes = 1000
)

// sustainedConfig holds the flags of the part sustained.
type sustainedConfig struct {
	nodes       []int
	podsPerNode int
	retention   time.Duration
}

// dataBytes returns about how much a node stores: the standing pods, and the versions of one retention.
func (s sustainedConfig) dataBytes() uint64 {
	const bytesPerNodeAndSecond = 200
	return uint64(slices.Max(s.nodes)) * uint64(s.podsPerNode*standingPodBytes+int(s.retention.Seconds())*bytesPerNodeAndSecond)
}

// sustainedRun is the load of some nodes of Kubernetes on a new cluster.
type sustainedRun struct {
	System string `json:"system"`
	Nodes  int    `json:"nodes"`
	// Held is true if both p99 were below the threshold in every period, and nothing has failed.
	Held      bool                `json:"held"`
	OpsPerSec float64             `json:"ops_per_sec"`
	Periods   []kubernetes.Period `json:"periods"`
}

// measureSustained runs the loads from the largest down, until one holds.
func (c *config) measureSustained(ctx context.Context, r *report, s system) error {
	for _, nodes := range slices.Backward(slices.Sorted(slices.Values(c.sustained.nodes))) {
		err := withCluster(ctx, s, func(cluster *cluster) error { return c.sustain(ctx, r, s, cluster, nodes) })
		if err != nil || r.Sustained[len(r.Sustained)-1].Held {
			return err
		}
	}
	return nil
}

func (c *config) sustain(ctx context.Context, r *report, s system, cluster *cluster, nodes int) error {
	retention := c.sustained.retention
	if s.name != etcdSystem && retention != defaultRetention {
		if err := c.command(ctx, cluster, "settings", "set", "kv.retention", retention.String()); err != nil {
			return err
		}
	}
	k := c.kubernetesConfig(cluster)
	k.Nodes, k.PodsPerNode, k.StandingBytes = nodes, c.sustained.podsPerNode, standingPodBytes
	k.Warmup, k.Duration, k.CompactInterval = k.Interval, 2*retention, retention/2
	k.Period = k.Duration / sustainedPeriods
	stop := make(chan struct{})
	giveUp := sync.OnceFunc(func() { close(stop) })
	seen, slow := 0, 0
	k.Stop, k.Progress = stop, func(p kubernetes.Progress) {
		for ; seen < len(p.Periods); seen++ {
			period := p.Periods[seen]
			logf("%-10s  %s nodes  %5.0f s  p99 %7.1f ms, of watch lag %7.1f ms", s.name, words.Count(nodes),
				period.EndSeconds, period.WriteP99Millis, period.LagP99Millis)
			if !period.Within(k.Threshold) {
				slow++
			}
		}
		if slow >= slowPeriodsMax {
			giveUp()
		}
	}
	result, err := kubernetes.Run(ctx, k)
	if err := errors.Join(cluster.exitError(), err, ctx.Err()); err != nil {
		return err
	}
	r.addKubernetesRun(s, result)
	isSlow := func(p kubernetes.Period) bool { return !p.Within(k.Threshold) }
	held := len(result.Periods) == sustainedPeriods && !slices.ContainsFunc(result.Periods, isSlow) &&
		result.Errors+result.NeverBegun == 0
	r.Sustained = append(r.Sustained, sustainedRun{s.name, nodes, held, result.OpsPerSec, result.Periods})
	return nil
}

func (r *report) sustainedTable() [][]string {
	rows := [][]string{{"sustained", "nodes", "writes/s", "held", "p99 of writes in each period, ms: lowest",
		"median", "highest", "second half, to the first"}}
	for _, run := range r.Sustained {
		var p99 []float64
		for _, p := range run.Periods {
			p99 = append(p99, p.WriteP99Millis)
		}
		if len(p99) == 0 {
			continue
		}
		held, rise := "no", "–"
		if run.Held {
			held = "yes"
		}
		if half := sustainedPeriods / 2; len(p99) == sustainedPeriods {
			rise = fineRatioText(median(p99[half:]) / median(p99[:half]))
		}
		rows = append(rows, []string{run.System, words.Count(run.Nodes), numberText(run.OpsPerSec), held,
			numberText(slices.Min(p99)), numberText(median(p99)), numberText(slices.Max(p99)), rise})
	}
	return rows
}
