package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/prometheus/procfs"
	"golang.org/x/sync/errgroup"

	"github.com/kiloraft/kiloraft/bench"
	"github.com/kiloraft/kiloraft/bench/kubernetes"
	"github.com/kiloraft/kiloraft/test/compare/load"
)

const (
	// defaultRetention is that of Kiloraft's kv.retention, and twice the interval at which kube-apiserver compacts.
	defaultRetention = 10 * time.Minute
	// storeMemoryPercent of the machine's memory is the most that a store may take, so that it cannot starve its load.
	storeMemoryPercent = 60

	sustainedPeriods = 20
	standingPodBytes = 1000
	// drainTimeout bounds the wait for the watches after the load.
	drainTimeout = 2 * time.Minute
)

// sustainedConfig holds the flags of the part sustained.
type sustainedConfig struct {
	nodes       []int
	podsPerNode int
	duration    time.Duration
	reports     []string // files to read instead of measuring
}

func (s sustainedConfig) checkMachine() error {
	// A node of the store has the standing pods, and the versions of one retention.
	const bytesPerNodeAndSecond = 200
	bytesPerNode := s.podsPerNode*standingPodBytes + int(s.duration.Seconds()/2)*bytesPerNodeAndSecond
	return checkSpace("sustained", uint64(slices.Max(s.nodes))*uint64(bytesPerNode))
}

// sustainedRun is the load of some nodes of Kubernetes on a new cluster of one store.
type sustainedRun struct {
	System      string        `json:"system"`
	Nodes       int           `json:"nodes"`
	PodsPerNode int           `json:"pods_per_node"`
	Retention   time.Duration `json:"retention"` // half of the run
	Round       int           `json:"round"`     // from 1

	Version kubernetes.Version `json:"kubernetes_version,omitempty"` // of -kubernetes-version

	Result  *kubernetes.Report `json:"result"`  // nil: the load could not begin
	Failure string             `json:"failure"` // of the processes; Result has the failed requests

	// Of the measured time. CPU is in percent of one core.
	ServersCPU   float64 `json:"servers_cpu"`
	GeneratorCPU float64 `json:"generator_cpu"`
	MemoryBytes  uint64  `json:"memory_bytes"` // the most that one node had resident
}

func (run *sustainedRun) config() *kubernetes.Config {
	k := kubernetesDefaults(run.Version)
	k.Nodes, k.PodsPerNode, k.StandingBytes, k.Keep = run.Nodes, run.PodsPerNode, standingPodBytes, true
	k.Duration, k.CompactInterval = 2*run.Retention, run.Retention/2
	k.Period = k.Duration / sustainedPeriods
	k.Warmup = min(k.Interval, k.Period)
	return &k
}

// measureSustained gives each store more nodes until it falls behind. A store that fails is a result, and no error.
func (c *config) measureSustained(ctx context.Context, r *report) error {
	stores := c.pairWith(c.defaultKiloraft())
	for _, nodes := range slices.Compact(slices.Sorted(slices.Values(c.sustained.nodes))) {
		err := c.inTurns(stores, func(s system, round int) error {
			run := c.runSustained(ctx, s, nodes, round)
			if ctx.Err() == nil {
				r.addSustained(run)
				logf("%s", run.line())
			}
			return ctx.Err()
		})
		if err != nil {
			return err
		}
		stores = slices.DeleteFunc(stores, func(s system) bool { return !keptUp(r.sustainedRuns(s.name, nodes)) })
	}
	return nil
}

func (c *config) runSustained(ctx context.Context, s system, nodes, round int) sustainedRun {
	run := sustainedRun{System: s.name, Nodes: nodes, PodsPerNode: c.sustained.podsPerNode,
		Retention: c.sustained.duration / 2, Round: round + 1, Version: c.kubernetesVersion}
	syscall.Sync() // or this store's syncs wait while the disk frees the files of the last one
	err := withCluster(ctx, s, func(cluster *cluster) error {
		defer cluster.Stop(syscall.SIGKILL) // a store that is behind takes long to stop
		if run.System != etcdSystem && run.Retention != defaultRetention {
			if err := c.command(ctx, cluster, "settings", "set", "kv.retention", run.Retention.String()); err != nil {
				return err
			}
		}
		return errors.Join(run.generateLoad(ctx, cluster), cluster.exitError())
	})
	if err != nil {
		run.Failure = strings.ReplaceAll(err.Error(), "\n", "; ")
	}
	return run
}

func (run *sustainedRun) generateLoad(ctx context.Context, cluster *cluster) (err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	timeout := time.AfterFunc(loadTimeout+times(run.Nodes*(1+run.PodsPerNode), fillKeyTimeout), cancel)
	defer timeout.Stop()
	var sampling errgroup.Group
	k := run.config()
	k.Endpoints = cluster.endpoints()
	k.Ready = func() {
		timeout.Reset(k.Warmup + k.Duration + drainTimeout)
		sampling.Go(func() error { return run.sampleUsage(ctx, cluster) })
	}
	run.Result, err = kubernetes.Run(ctx, *k)
	return errors.Join(err, sampling.Wait())
}

// sampleUsage notes CPU and memory in each second of the measured time. It kills a store that takes too much memory.
func (run *sustainedRun) sampleUsage(ctx context.Context, cluster *cluster) error {
	machineBytes, err := machineMemory()
	if err != nil {
		return err
	}
	k := run.config()
	bench.Sleep(ctx, k.Warmup)
	end, lastCPU := time.Now().Add(k.Duration), map[int]time.Duration{}
	sample := func(process int, percent *float64) (memory uint64) {
		usage, err := load.ReadUsage([]int{process})
		if err != nil {
			return 0 // it has ended, which the caller reports
		}
		if last, ok := lastCPU[process]; ok {
			*percent += 100 * (usage.CPU - last).Seconds() / k.Duration.Seconds()
		}
		lastCPU[process] = usage.CPU
		return usage.Memory
	}
	for {
		sample(os.Getpid(), &run.GeneratorCPU)
		var total uint64
		for _, n := range cluster.Nodes {
			memory := sample(n.ProcessID(), &run.ServersCPU)
			total, run.MemoryBytes = total+memory, max(run.MemoryBytes, memory)
		}
		if total > machineBytes/100*storeMemoryPercent {
			cluster.Stop(syscall.SIGKILL)
			return fmt.Errorf("its nodes were killed for taking over %d %% of the machine's memory", storeMemoryPercent)
		}
		if !time.Now().Before(end) || !bench.Sleep(ctx, min(time.Second, time.Until(end))) {
			return ctx.Err()
		}
	}
}

func machineMemory() (bytes uint64, err error) {
	proc, err := procfs.NewDefaultFS()
	if err != nil {
		return 0, err
	}
	info, err := proc.Meminfo()
	if err != nil {
		return 0, err
	}
	return *info.MemTotalBytes, nil
}
