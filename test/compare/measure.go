package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"slices"
	"syscall"
	"time"

	"github.com/kiloraft/kiloraft/bench"
	"github.com/kiloraft/kiloraft/internal/env/child"
	"github.com/kiloraft/kiloraft/internal/words"
	"github.com/kiloraft/kiloraft/test/compare/load"
	"github.com/kiloraft/kiloraft/test/internal/subprocess"
)

const (
	valueBytes = 256
	// loadTimeout bounds a load in addition to its time: it opens a client, and may have to write all
	// keys first.
	loadTimeout = 5 * time.Minute
	fillPause   = 3 * time.Second
	// A fill has fillKeyTimeout for each key, too. The rates are for the expected time.
	fillKeyTimeout                        = 5 * time.Millisecond
	fillBytesPerSecond, fillKeysPerSecond = 15 << 20, 25_000
	// An idle cluster has settleTime to finish what its start has begun, before idleTime is measured. That includes
	// one of placement's polls for all shards.
	settleTime, idleTime = 30 * time.Second, 30 * time.Second
)

func (c *config) warmup() time.Duration { return min(time.Second, c.duration/2) }

// systems returns the stores that get a load, in the order of the table.
func (c *config) systems() []system { return c.etcdAnd(c.shards) }

// etcdAnd returns etcd, and a Kiloraft for each number of shards.
func (c *config) etcdAnd(shards []int) []system {
	list := []system{c.etcdSystem()}
	for _, n := range shards {
		list = append(list, c.kiloraftSystem(n))
	}
	return list
}

// inTurns measures each system once in each round.
func (c *config) inTurns(systems []system, measure func(s system, round int) error) error {
	return takeTurns(c.rounds, systems, func(s system, round int) error {
		if err := measure(s, round); err != nil {
			return fmt.Errorf("%s: %w", s.name, err)
		}
		return nil
	})
}

// takeTurns measures each store once in each round. Every other round has the opposite order.
func takeTurns[Store any](rounds int, stores []Store, measure func(s Store, round int) error) error {
	order := slices.Clone(stores)
	for round := range rounds {
		for _, s := range order {
			if err := measure(s, round); err != nil {
				return err
			}
		}
		slices.Reverse(order)
	}
	return nil
}

// withCluster calls use with a new cluster of a system, and removes the cluster.
func withCluster(ctx context.Context, s system, use func(*cluster) error) (err error) {
	cluster, err := newCluster()
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, cluster.stop()) }()
	if err := s.start(ctx, cluster, readyTimeout); err != nil {
		return err
	}
	return use(cluster)
}

// measurement is one figure of a turn.
type measurement struct {
	workload bench.Workload
	clients  int
	column   string
	loader   string
}

// measurements returns the figures of a system's turn. To save time, only the last Kiloraft gets a load from etcd's client,
// and not for the mix of gets and puts.
func (c *config) measurements(s system) (list []measurement) {
	last := s.name != etcdSystem && s.shards == c.shards[len(c.shards)-1]
	for _, workload := range c.workloads {
		for _, clients := range c.clients {
			list = append(list, measurement{workload, clients, s.name, s.loader})
			if last && slices.Contains([]bench.Workload{bench.Put, bench.Get, bench.Scan}, workload) {
				list = append(list, measurement{workload, clients, s.name + etcdAPISuffix, c.etcd})
			}
		}
	}
	return list
}

// turn measures everything with a new cluster of one system.
func (c *config) turn(ctx context.Context, r *report, s system, round int) (err error) {
	cluster, err := newCluster()
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, cluster.stop()) }()
	if err := s.start(ctx, cluster, readyTimeout); err != nil {
		return err
	}
	for i, m := range c.measurements(s) {
		t := c.task(cluster, m.workload, m.clients)
		t.Fill, t.Warmup, t.Duration, t.Seed = i == 0, c.warmup(), c.duration, uint64(2*round+1)
		result, err := runLoad(ctx, m.loader, t)
		if err := errors.Join(cluster.exitError(), err); err != nil {
			return fmt.Errorf("%s, %d clients: %w", m.workload, m.clients, err)
		}
		r.add(m.workload, m.clients, m.column, result)
		logf("round %d of %d  %-19s  %-5s  %5d clients  %7s/s  p99 %6.1f ms  %d errors", round+1, c.rounds, m.column, m.workload, m.clients,
			words.Count(uint64(result.OpsPerSec)), result.P99Millis, result.Errors)
	}
	return nil
}

// task returns a task without its times.
func (c *config) task(cluster *cluster, workload bench.Workload, clients int) load.Task {
	return load.Task{Endpoints: cluster.endpoints(), Servers: cluster.processes(), Folder: cluster.Dir, Workload: workload, Clients: clients, Keys: c.keys,
		ValueBytes: valueBytes, Settle: fillPause}
}

// runLoad lets another process carry out a task.
func runLoad(ctx context.Context, binary string, t load.Task) (*load.Result, error) {
	timeout := t.Settle + t.Warmup + t.Duration + loadTimeout
	if t.CountSyscalls {
		timeout += t.Duration
	}
	if t.Fill {
		timeout += time.Duration(t.Keys) * fillKeyTimeout
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	return runGenerator[load.Result](ctx, binary, loadCommand, t)
}

// runGenerator runs a process that reads a task and prints a result, both as JSON.
func runGenerator[Result any](ctx context.Context, binary, command string, t any) (*Result, error) {
	task, err := json.Marshal(t)
	if err != nil {
		return nil, err
	}
	cmd := subprocess.Command(ctx, binary, command)
	cmd.Stdin, cmd.Stderr = bytes.NewReader(task), os.Stderr
	cmd.SysProcAttr = &syscall.SysProcAttr{}
	child.DieWithParent(cmd.SysProcAttr)
	text, err := cmd.Output()
	if err != nil {
		return nil, errors.Join(ctx.Err(), err)
	}
	result := new(Result)
	return result, json.Unmarshal(text, result)
}

// idleFigures are the costs of a cluster without a load.
type idleFigures struct {
	System      string  `json:"system"`
	Shards      int     `json:"shards"`
	FormSeconds float64 `json:"form_seconds"` // from the start until every shard was replicated
	CorePercent float64 `json:"core_percent"` // processor time of all nodes, in percent of one core
	MemoryBytes uint64  `json:"memory_bytes"` // resident, of all nodes
	HeapBytes   float64 `json:"heap_bytes"`   // live, of all nodes; 0 for etcd
	Failure     string  `json:"failure"`      // "": it was measured
}

// measureIdle measures a new cluster without any load. A cluster that does not become ready in time
// is a result, not an error.
func (c *config) measureIdle(ctx context.Context, r *report, s system) (err error) {
	cluster, err := newCluster()
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, cluster.stop()) }()
	logf("%s, idle", s.name)
	f := idleFigures{System: s.name, Shards: s.shards}
	began := time.Now()
	if err := s.start(ctx, cluster, formTimeout); err != nil {
		if ctx.Err() != nil {
			return ctx.Err()
		}
		f.Failure = err.Error()
		if errors.Is(err, context.DeadlineExceeded) {
			f.Failure = fmt.Sprintf("not ready after %v", formTimeout)
		}
		r.Idle = append(r.Idle, f)
		return nil
	}
	f.FormSeconds = time.Since(began).Seconds()
	if !bench.Sleep(ctx, settleTime) {
		return ctx.Err()
	}
	before, err := load.ReadUsage(cluster.processes())
	if err != nil {
		return err
	}
	if !bench.Sleep(ctx, idleTime) {
		return ctx.Err()
	}
	after, err := load.ReadUsage(cluster.processes())
	if err != nil {
		return err
	}
	f.CorePercent = 100 * after.Since(before).CPU.Seconds() / idleTime.Seconds()
	f.MemoryBytes = after.Memory
	if s.name != etcdSystem {
		heaps, err := cluster.liveHeaps(ctx, 2)
		if err != nil {
			return err
		}
		for _, heap := range heaps {
			f.HeapBytes += heap
		}
	}
	r.Idle = append(r.Idle, f)
	return nil
}
