package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kiloraft/kiloraft/bench"
	"github.com/kiloraft/kiloraft/bench/kubernetes"
	"github.com/kiloraft/kiloraft/test/compare/load"
)

const (
	// The values are five times the memory, so most gets read the disk.
	slowDiskMemory, slowDiskKeys, slowDiskValueBytes = "64MiB", 80_000, 4 << 10
	slowDiskClients                                  = 64
	cachedGetInterval                                = 10 * time.Millisecond
)

// delaying returns a command that runs a program, and delays some of its system calls. The program keeps the ID of
// the process.
func delaying(calls string, by time.Duration) []string {
	return []string{"strace", "-D", "-f", "--seccomp-bpf", "-o", os.DevNull, "-e", "trace=" + calls,
		"-e", fmt.Sprintf("inject=%s:delay_enter=%dus", calls, by.Microseconds())}
}

func checkStrace() error {
	if _, err := exec.LookPath("strace"); err != nil {
		return fmt.Errorf("the part slow-disk needs strace; install it: %w", err)
	}
	return nil
}

// measureSlowDisk measures both stores with slow syncs, and Kiloraft with slow reads. etcd maps its file into memory.
func (c *config) measureSlowDisk(ctx context.Context, r *report, s system) error {
	err := withCluster(ctx, s.wrapped(delaying("fsync,fdatasync", c.diskDelay)), func(cluster *cluster) error {
		return c.measureSlowSyncs(ctx, r, s, cluster)
	})
	if err != nil || s.name == etcdSystem {
		return err
	}
	small := c.kiloraftSystem(1, "--memory", slowDiskMemory)
	return withCluster(ctx, small.wrapped(delaying("pread64", c.diskDelay)), func(cluster *cluster) error {
		return c.measureSlowReads(ctx, r, cluster)
	})
}

func (c *config) measureSlowSyncs(ctx context.Context, r *report, s system, cluster *cluster) error {
	for i, clients := range []int{1, slowDiskClients} {
		t := c.task(cluster, load.Guarded, clients)
		t.Keys, t.ValueBytes = c.guarded.keys, kubernetes.LeaseBytes
		t.Fill, t.Warmup, t.Duration = i == 0, c.warmup(), c.duration
		result, err := c.runFaultless(ctx, cluster, t)
		if err != nil {
			return err
		}
		r.SlowDisk.note(s.name, fmt.Sprintf("slow syncs: guarded updates/s, clients: %d", clients), result.OpsPerSec)
	}
	return nil
}

func (c *config) measureSlowReads(ctx context.Context, r *report, cluster *cluster) error {
	note := func(name string, value float64) { r.SlowDisk.note(kiloraftName, "slow reads: "+name, value) }
	t := c.task(cluster, bench.Get, 1)
	t.Keys, t.ValueBytes, t.Fill, t.Duration = slowDiskKeys, slowDiskValueBytes, true, time.Millisecond
	if err := errors.Join(errorOf(c.runFaultless(ctx, cluster, t)), cluster.awaitRest(ctx, time.Minute)); err != nil {
		return fmt.Errorf("filling: %w", err)
	}
	t.Fill, t.Warmup, t.Duration = false, c.warmup(), c.duration
	for _, workload := range []bench.Workload{bench.Get, bench.Put} {
		t.Workload, t.Clients, t.Seed = workload, 1, t.Seed+2
		one, err := c.runFaultless(ctx, cluster, t)
		if err != nil {
			return err
		}
		var many *load.Result
		t.Clients, t.Seed = slowDiskClients, t.Seed+2
		cached, err := cluster.withCachedGets(ctx, func() (err error) {
			many, err = c.runFaultless(ctx, cluster, t)
			return err
		})
		if err != nil {
			return err
		}
		note(fmt.Sprintf("%ss/s of one client", workload), one.OpsPerSec)
		note(fmt.Sprintf("%ss of %d clients, to that", workload, slowDiskClients), many.OpsPerSec/one.OpsPerSec)
		note(fmt.Sprintf("median of a cached key beside those %ss, ms", workload), cached.P50)
	}
	return nil
}

// runFaultless runs a task with Kiloraft's client, or with etcd's API. An operation that fails is an error.
func (c *config) runFaultless(ctx context.Context, cluster *cluster, t load.Task) (*load.Result, error) {
	result, err := runLoad(ctx, c.self, t)
	if err == nil && result.Errors > 0 {
		err = fmt.Errorf("%d operations have failed: %q", result.Errors, result.FirstErrors)
	}
	return result, errors.Join(cluster.exitError(), err)
}

// withCachedGets returns the latency of getting one key again and again, while work runs.
func (c *cluster) withCachedGets(ctx context.Context, work func() error) (bench.Latency, error) {
	api, err := dialEtcdAPI(c)
	if err != nil {
		return bench.Latency{}, err
	}
	defer api.close()
	key := []byte(otherPrefix + "cached")
	if _, err := api.Put(ctx, key, key); err != nil {
		return bench.Latency{}, err
	}
	var latencies bench.Histogram
	working, done := context.WithCancel(ctx)
	worked := make(chan error, 1)
	go func() {
		worked <- work()
		done()
	}()
	for err == nil && bench.Sleep(working, cachedGetInterval) {
		began := time.Now()
		_, err = api.kv().Range(ctx, &pb.RangeRequest{Key: key})
		latencies.Record(time.Since(began))
	}
	_, latency := latencies.Summary()
	return latency, errors.Join(err, <-worked)
}
