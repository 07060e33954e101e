package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"syscall"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/kiloraft/kiloraft/test/compare/load"
	"github.com/kiloraft/kiloraft/test/internal/localcluster"
)

type overloadConfig struct {
	lists       bool
	connections int
	factors     []int // of the peak
	quotas      []int // in percent of a core for each node; 0: none
	duration    time.Duration
}

func (c *config) addOverloadFlags(f *flags) {
	o := &c.overload
	f.BoolVar(&o.lists, "overload-lists", false, "the part overload sends lists instead of transactions")
	bounded(f, &o.connections, "overload-connections", 1, 1, 10_000, "the part overload floods `N` connections")
	f.numbers(&o.factors, "overload-factors", "1,2,4,10", 1, 100,
		"the part overload offers these `MULTIPLES` of the peak")
	f.numbers(&o.quotas, "overload-quotas", "0,25", 0, 10_000,
		"the part overload limits each node to these `PERCENTAGES` of a core (at least 10); 0 is no limit")
	f.finish("overload-quotas", func() error {
		if slices.ContainsFunc(o.quotas, func(quota int) bool { return quota > 0 && quota < 10 }) {
			return errors.New("a quota must be 0 or at least 10")
		}
		return nil
	})
	bounded(f, &o.duration, "overload-time", 10*time.Second, time.Second, time.Hour,
		"the part overload measures each flood for `DURATION`")
}

func (c *config) overloadStores() []system { return c.allStores((*config).defaultKiloraft) }

func (c *config) overloadTime() time.Duration {
	const startAndRecover = 7 * time.Second
	o := c.overload
	each := times(len(o.factors), o.duration) + c.duration + times(1+len(o.factors), floodWarmup+startAndRecover)
	return times(len(o.quotas)*len(c.overloadStores()), each)
}

// overloadFigures say what a store does under one flood.
type overloadFigures struct {
	System      string  `json:"system"`
	Quota       int     `json:"cpu_quota_percent"` // 0: none
	Lists       bool    `json:"lists"`
	Connections int     `json:"connections"`
	Factor      int     `json:"factor"` // 0: the closed loop that measures the peak
	PeakPerSec  float64 `json:"peak_per_sec"`
	floodResult
	Lost losses `json:"lost"`
	// CPU time of all servers per success; 0: none succeeded. Unlike the rates, it hardly depends on what else runs
	// on the machine.
	PeakMicros     float64 `json:"peak_server_cpu_us_per_op"`
	OverloadMicros float64 `json:"overload_server_cpu_us_per_op"`
	MemoryBefore   uint64  `json:"memory_before"` // of all nodes, in bytes
	MemoryPeak     uint64  `json:"memory_peak"`
}

var errNoCPUQuota = errors.New("CPU quotas need root on Linux, and a writable " + localcluster.CgroupRoot)

func (c *config) measureOverload(ctx context.Context, r *report) error {
	for _, quota := range c.overload.quotas {
		for _, s := range c.overloadStores() {
			err := c.measureFloods(ctx, r, s, quota)
			if errors.Is(err, errNoCPUQuota) {
				logf("skipping the runs with %d%% of a core: %v", quota, err)
				break
			}
			if err != nil {
				return fmt.Errorf("%s: %w", s.name, err)
			}
		}
	}
	return nil
}

// measureFloods measures the peak, and then its multiples. Each gets a new cluster, so that it inherits no backlog.
func (c *config) measureFloods(ctx context.Context, r *report, s system, quota int) error {
	f := overloadFigures{System: s.name, Quota: quota, Lists: c.overload.lists, Connections: c.overload.connections}
	for _, f.Factor = range append([]int{0}, c.overload.factors...) {
		err := withCluster(ctx, s, func(cluster *cluster) error {
			defer cluster.Stop(syscall.SIGKILL) // a graceful stop would wait for the backlog
			return errors.Join(c.measureFlood(ctx, cluster, &f), cluster.exitError())
		})
		if err != nil {
			return err
		}
		if f.Factor == 0 {
			f.PeakPerSec, f.PeakMicros = f.GoodPerSec, f.OverloadMicros
		}
		if f.PeakPerSec == 0 {
			return fmt.Errorf("no request succeeded in the closed loop: %q", f.FirstErrors)
		}
		r.Overload = append(r.Overload, f)
		logf("%s: %s of %s requests/s succeeded; lost %+v; errors %q", f.store(), numberText(f.GoodPerSec),
			numberText(f.OfferedPerSec), f.Lost, f.FirstErrors)
	}
	return nil
}

// measureFlood runs the flood that f describes, and fills in the results.
func (c *config) measureFlood(ctx context.Context, cluster *cluster, f *overloadFigures) error {
	ctx, cancel := context.WithTimeout(ctx, c.duration+c.overload.duration+loadTimeout)
	defer cancel()
	api, err := dialEtcdAPI(cluster)
	if err != nil {
		return err
	}
	defer api.close()
	if err := api.fill(ctx, floodFill); err != nil {
		return err
	}
	var limit localcluster.CPULimit
	defer limit.Remove()
	clients := make([]*clientv3.Client, cluster.size)
	for i, process := range cluster.processes() {
		if clients[i], err = cluster.connect(i, "", ""); err != nil {
			return err
		}
		defer clients[i].Close()
		if f.Quota > 0 {
			if err := limit.Add(process, float64(f.Quota)/100); err != nil {
				return fmt.Errorf("%w: %w", errNoCPUQuota, err)
			}
		}
	}
	t := floodTask{Lists: f.Lists, Duration: c.duration}
	if f.Factor > 0 {
		t.Rate, t.Duration = float64(f.Factor)*f.PeakPerSec, c.overload.duration
	}
	leader := max(0, slices.IndexFunc(clients, func(c *clientv3.Client) bool { return leads(ctx, c) }))
	for i := range f.Connections {
		t.Endpoints = append(t.Endpoints, cluster.Nodes[(leader+i)%cluster.size].Address)
	}
	f.Lost, err = withBystanders(ctx, clients, func() error { return c.runFlood(ctx, cluster, t, f) })
	return err
}

func (c *config) runFlood(ctx context.Context, cluster *cluster, t floodTask, f *overloadFigures) error {
	before, err := load.ReadUsage(cluster.processes())
	if err != nil {
		return err
	}
	result, err := runGenerator[floodResult](ctx, c.self, floodCommand, t)
	if err != nil {
		return err
	}
	after, err := load.ReadUsage(cluster.processes())
	f.floodResult, f.MemoryBefore, f.MemoryPeak = *result, before.Memory, after.PeakMemory
	f.OverloadMicros = 0
	if f.Successes > 0 {
		f.OverloadMicros = float64(after.Since(before).CPU.Microseconds()) / float64(f.Successes)
	}
	return err
}
