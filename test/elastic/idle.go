package main

import (
	"context"
	"slices"
	"time"

	"github.com/prometheus/procfs"

	"github.com/kiloraft/kiloraft/bench"
)

const (
	// idleCoresMax and idleMiBMax are the goals for each idle node.
	idleCoresMax, idleMiBMax = 0.05, 1024
	// settleTime lets the work end that follows the creation of shards.
	settleTime = 30 * time.Second
)

// idleFigures have a value for each node.
type idleFigures struct {
	Cores []float64 `json:"cores"`
	MiB   []float64 `json:"resident_mib"` // the most of any second
}

// measureIdle watches the nodes' processes while nothing is asked of them.
func (cluster *testCluster) measureIdle(ctx context.Context) (idleFigures, error) {
	f := idleFigures{Cores: make([]float64, len(cluster.endpoints)), MiB: make([]float64, len(cluster.endpoints))}
	var processes []procfs.Proc
	for _, address := range cluster.endpoints {
		p, err := findNode(address)
		if err != nil {
			return f, err
		}
		processes = append(processes, p)
	}
	cluster.logf("leaving the nodes idle for %v, and measuring for %v more", settleTime, cluster.Scale.Busy)
	bench.Sleep(ctx, settleTime)
	began, first := time.Now(), make([]float64, len(processes))
	for round := 0; time.Since(began) <= cluster.Scale.Busy+pollInterval/2 && ctx.Err() == nil; round++ {
		for i, p := range processes {
			stat, err := p.Stat()
			if err != nil {
				return f, err
			}
			if round == 0 {
				first[i] = stat.CPUTime()
			}
			f.Cores[i] = (stat.CPUTime() - first[i]) / time.Since(began).Seconds()
			f.MiB[i] = max(f.MiB[i], float64(stat.ResidentMemory()>>20))
		}
		bench.Sleep(ctx, pollInterval)
	}
	cluster.logf("the nodes took %.3f cores and %.0f MiB", f.Cores, f.MiB)
	return f, ctx.Err()
}

func (f idleFigures) judge(r *report) {
	if slices.Max(f.Cores) > idleCoresMax {
		r.fail("an idle node took more than %.0f %% of a core", 100*idleCoresMax)
	}
	if slices.Max(f.MiB) > idleMiBMax {
		r.fail("an idle node took more than %d MiB", idleMiBMax)
	}
}
