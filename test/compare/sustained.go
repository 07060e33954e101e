package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/prometheus/procfs"

	"github.com/kiloraft/kiloraft/internal/bench"
	"github.com/kiloraft/kiloraft/internal/bench/kubernetes"
	"github.com/kiloraft/kiloraft/test/compare/load"
)

const (
	// defaultRetention is that of Kiloraft's kv.retention, and twice the interval at which kube-apiserver compacts.
	defaultRetention = 10 * time.Minute
	// storeMemoryPercent of the machine's memory is the most that one store may take, so that it cannot starve the other.
	storeMemoryPercent = 40
)

// sustainedConfig holds the flags of the part sustained.
type sustainedConfig struct {
	nodes, sides []int
	podsPerNode  int
	retention    time.Duration
	reports      []string // files to read instead of measuring
}

func (s sustainedConfig) checkMachine() error {
	// A node of each store has the standing pods, and the versions of one retention.
	const bytesPerNodeAndSecond = 200
	bytesPerNode := s.podsPerNode*standingPodBytes + int(s.retention.Seconds())*bytesPerNodeAndSecond
	return errors.Join(errorOf(coreHalves()), checkSpace("sustained", 2*uint64(slices.Max(s.nodes))*uint64(bytesPerNode)))
}

// sustainedRun is the load of some nodes of Kubernetes on a new cluster of one store.
type sustainedRun struct {
	sustainedLoad
	Side    int                `json:"side"` // 1: etcd has the first half of the cores; 2: Kiloraft has
	CPUs    string             `json:"cpus"`
	Result  *kubernetes.Report `json:"result"`  // nil: the load could not begin
	Failure string             `json:"failure"` // of the processes; Result has the failed requests

	// Of the measured time. CPU is in percent of one core.
	ServersCPU   float64 `json:"servers_cpu"`
	GeneratorCPU float64 `json:"generator_cpu"`
	MemoryBytes  uint64  `json:"memory_bytes"` // the most that one node had resident
}

// measureSustained runs each number of nodes on each side. What a store does never ends it: that is a result.
func (c *config) measureSustained(ctx context.Context, r *report) error {
	halves, err := coreHalves()
	if err != nil {
		return err
	}
	for _, side := range c.sustained.sides {
		for _, nodes := range c.sustained.nodes {
			runs := c.sustainBoth(ctx, nodes, side, halves)
			if ctx.Err() != nil {
				return ctx.Err()
			}
			for _, run := range runs {
				r.addSustained(run)
				logf("%s", run.line())
			}
		}
	}
	return nil
}

// sustainBoth runs both stores. Their loads begin when each has its objects, or has failed.
func (c *config) sustainBoth(ctx context.Context, nodes, side int, halves [2]string) (runs [2]sustainedRun) {
	var loading, running sync.WaitGroup
	loading.Add(len(runs))
	for i, s := range []system{c.etcdSystem(), c.defaultKiloraft()} {
		run := &runs[i]
		run.System, run.Side, run.CPUs = s.name, side, halves[(i+side-1)%2]
		run.Nodes, run.PodsPerNode, run.Retention = nodes, c.sustained.podsPerNode, c.sustained.retention
		awaitOther := sync.OnceFunc(func() {
			loading.Done()
			loading.Wait()
		})
		running.Go(func() {
			defer awaitOther()
			err := withCluster(ctx, s.wrapped(run.pinned()), func(cluster *cluster) error {
				defer cluster.Stop(syscall.SIGKILL) // an orderly stop would take the disk from the other store
				return errors.Join(c.sustain(ctx, run, cluster, awaitOther), cluster.exitError())
			})
			if err != nil {
				run.Failure = strings.ReplaceAll(err.Error(), "\n", "; ")
			}
		})
	}
	running.Wait()
	return runs
}

// pinned returns a command line that runs on the store's CPUs.
func (run *sustainedRun) pinned(command ...string) []string {
	return append([]string{"taskset", "-c", run.CPUs}, command...)
}

func (c *config) sustain(ctx context.Context, run *sustainedRun, cluster *cluster, awaitOther func()) error {
	if run.System != etcdSystem && run.Retention != defaultRetention {
		if err := c.command(ctx, cluster, "settings", "set", "kv.retention", run.Retention.String()); err != nil {
			return err
		}
	}
	run.Endpoints = cluster.endpoints()
	g, err := startGenerator(ctx, run.pinned(c.self, generatorCommand), run.sustainedLoad)
	if err != nil {
		return err
	}
	defer g.close()
	awaitOther()
	g.begin()
	usageErr := run.sampleUsage(ctx, cluster, g.process.ID())
	run.Result, err = g.result()
	return errors.Join(usageErr, err)
}

// sampleUsage notes CPU and memory in each second of the measured time. It kills a store that takes too much memory.
func (run *sustainedRun) sampleUsage(ctx context.Context, cluster *cluster, generator int) error {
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
		sample(generator, &run.GeneratorCPU)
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
