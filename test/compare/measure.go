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

	"github.com/kiloraft/kiloraft/internal/bench"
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

// expectedTime returns about how long everything takes.
func (c *config) expectedTime() time.Duration {
	const startAndStop, idleStart = 20 * time.Second, 30 * time.Second
	var total time.Duration
	if len(c.workloads) > 0 {
		for _, s := range c.systems() {
			turn := startAndStop + time.Duration(len(c.measurements(s)))*(c.warmup()+c.duration+300*time.Millisecond)
			total += time.Duration(c.rounds) * turn
		}
	}
	if n := len(c.guarded.clients); n > 0 {
		total += time.Duration(c.rounds*len(c.systems())) * (startAndStop/2 + time.Duration(n)*(c.warmup()+c.duration))
	}
	if n := len(c.jsonClients) * len(jsonWorkloads); n > 0 {
		total += time.Duration(c.rounds*len(c.jsonSystems())) * (startAndStop + time.Duration(n)*(c.warmup()+c.duration))
	}
	if c.users {
		total += c.usersTime()
	}
	if c.eventRate > 0 {
		total += c.ratesTime()
	}
	if c.backupCost {
		total += startAndStop + time.Duration(c.rounds)*4*(c.duration+backupStartTime)
	}
	if c.restore.keys > 0 {
		total += 4*startAndStop + time.Duration(c.rounds)*4*c.duration + 2*time.Duration(c.restore.bytes()/fillBytesPerSecond)*time.Second
	}
	stores := time.Duration(len(c.pair()))
	if c.kubernetes {
		total += time.Duration(c.rounds) * stores * (startAndStop + (searchSteps+2)*(c.kubernetesStep()+c.duration))
	}
	turn := 2 * c.sustained.retention
	if c.list {
		turn += startAndStop
	}
	if c.roundTrip > 0 {
		turn += distanceTurnTime
	}
	if c.diskDelay > 0 {
		turn += 3*startAndStop + 6*c.duration
	}
	total += time.Duration(c.rounds) * stores * turn
	if c.large.keys > 0 {
		total += stores*3*startAndStop + time.Duration(c.large.keys*uint64(c.large.valueBytes)/fillBytesPerSecond+c.large.keys/fillKeysPerSecond)*time.Second
	}
	if c.survive.objects > 0 {
		total += stores * (startAndStop + 2*c.kubernetesStep() + 2*c.survive.downtime + time.Duration(c.survive.objects/fillKeysPerSecond)*time.Second)
	}
	if c.deletes.keys > 0 {
		total += time.Duration(c.rounds) * stores * (startAndStop + c.duration + time.Duration((c.deletes.keys+c.deletes.leasedKeys)/fillKeysPerSecond)*time.Second)
	}
	if c.usageKeys > 0 {
		total += 2*startAndStop + time.Duration(c.usageKeys/fillKeysPerSecond)*time.Second
	}
	total += time.Duration(len(c.merges.steps)) * (startAndStop + 2*c.merges.duration)
	total += time.Duration(len(c.systems())*len(c.watchSteps)) * 12 * c.duration
	total += stores * c.faults.expectedTime()
	if c.faults.withRelease {
		total += c.faults.expectedTime()
	}
	if c.overload {
		total += time.Duration(len(c.systems())) * (startAndStop + c.duration + overloadTime + 5*time.Second)
	}
	if c.idle {
		total += time.Duration(1+len(c.idleShards)) * (idleStart + settleTime + idleTime)
	}
	return total
}

// measure fills the report. After an error the report has what was measured before.
func (c *config) measure(ctx context.Context, r *report) error {
	if len(c.workloads) > 0 {
		if err := c.inTurns(c.systems(), func(s system, round int) error { return c.turn(ctx, r, s, round) }); err != nil {
			return err
		}
	}
	if len(c.guarded.clients) > 0 {
		if err := c.inTurns(c.systems(), func(s system, round int) error { return c.measureGuarded(ctx, r, s, round) }); err != nil {
			return fmt.Errorf("guarded, %w", err)
		}
	}
	if len(c.jsonClients) > 0 {
		if err := c.inTurns(c.jsonSystems(), func(s system, round int) error { return c.measureJSON(ctx, r, s, round) }); err != nil {
			return fmt.Errorf("json, %w", err)
		}
	}
	if c.users {
		if err := c.measureUsers(ctx, r); err != nil {
			return fmt.Errorf("users, %w", err)
		}
	}
	if c.eventRate > 0 {
		if err := c.measureRates(ctx, r); err != nil {
			return fmt.Errorf("rates, %w", err)
		}
	}
	if c.backupCost {
		if err := c.measureBackupCost(ctx, r); err != nil {
			return fmt.Errorf("backup, %w", err)
		}
	}
	if c.kubernetes {
		if err := c.inTurns(c.pair(), func(s system, _ int) error { return c.measureKubernetes(ctx, r, s) }); err != nil {
			return fmt.Errorf("kubernetes, %w", err)
		}
	}
	if err := c.measureConditions(ctx, r); err != nil {
		return err
	}
	for _, s := range c.systems() {
		if err := c.measureWatches(ctx, r, s); err != nil {
			return fmt.Errorf("%s, watch: %w", s.name, err)
		}
	}
	if c.overload {
		for _, s := range c.systems() {
			if err := c.measureOverload(ctx, r, s); err != nil {
				return fmt.Errorf("%s: %w", s.name, err)
			}
		}
	}
	if c.idle {
		for _, s := range c.etcdAnd(c.idleShards) {
			if err := c.measureIdle(ctx, r, s); err != nil {
				return fmt.Errorf("%s, idle: %w", s.name, err)
			}
		}
	}
	if err := c.measureFaults(ctx, r); err != nil {
		return fmt.Errorf("faults, %w", err)
	}
	return c.measureLongParts(ctx, r)
}

// measureConditions measures the parts list, distance, slow-disk and sustained.
func (c *config) measureConditions(ctx context.Context, r *report) error {
	for _, part := range []struct {
		name    string
		chosen  bool
		measure func(context.Context, *report, system) error
	}{
		{listPart, c.list, c.measureList},
		{distancePart, c.roundTrip > 0, c.measureDistance},
		{slowDiskPart, c.diskDelay > 0, c.measureSlowDisk},
		{sustainedPart, c.sustained.retention > 0, c.measureSustained},
	} {
		if !part.chosen {
			continue
		}
		if err := c.inTurns(c.pair(), func(s system, _ int) error { return part.measure(ctx, r, s) }); err != nil {
			return fmt.Errorf("%s, %w", part.name, err)
		}
	}
	return nil
}

// measureLongParts measures the parts large and survive, once for each store, and the parts delete, merge and restore.
func (c *config) measureLongParts(ctx context.Context, r *report) error {
	if c.deletes.keys > 0 {
		if err := c.inTurns(c.pair(), func(s system, _ int) error { return c.measureDeletes(ctx, r, s) }); err != nil {
			return fmt.Errorf("delete, %w", err)
		}
	}
	if c.usageKeys > 0 {
		if err := c.measureUsage(ctx, r); err != nil {
			return fmt.Errorf("usage, %w", err)
		}
	}
	if err := c.measureMerges(ctx, r); err != nil {
		return fmt.Errorf("merge, %w", err)
	}
	if c.restore.keys > 0 {
		if err := c.measureRestore(ctx, r); err != nil {
			return fmt.Errorf("restore, %w", err)
		}
	}
	for _, s := range c.pair() {
		if c.large.keys > 0 {
			err := withCluster(ctx, s, func(cluster *cluster) error { return (&largeTurn{c, &r.Large, s, cluster}).measure(ctx) })
			if err != nil {
				return fmt.Errorf("%s, large: %w", s.name, err)
			}
		}
		if c.survive.objects > 0 {
			if err := withCluster(ctx, s, func(cluster *cluster) error { return c.measureSurvival(ctx, r, s, cluster) }); err != nil {
				return fmt.Errorf("%s, survive: %w", s.name, err)
			}
		}
	}
	return nil
}

// checkLongParts returns an error if the machine lacks what they need.
func (c *config) checkLongParts() (err error) {
	if c.large.keys > 0 {
		err = checkSpace(largePart, c.large.bytes())
	}
	if c.sustained.retention > 0 {
		err = errors.Join(err, checkSpace(sustainedPart, c.sustained.dataBytes()))
	}
	if c.diskDelay > 0 {
		err = errors.Join(err, checkStrace())
	}
	if c.restore.keys > 0 {
		err = errors.Join(err, checkSpace(restorePart, c.restore.bytes()*(clusterNodes+1)/clusterNodes)) // and the repository
	}
	if c.survive.objects > 0 {
		err = errors.Join(err, checkSpace(survivePart, uint64(c.survive.objects)*uint64(standingKeyBytes+c.survive.valueBytes)))
	}
	return err
}

// inTurns measures each system once in each round. Every other round has the opposite order.
func (c *config) inTurns(systems []system, measure func(s system, round int) error) error {
	order := slices.Clone(systems)
	for round := range c.rounds {
		for _, s := range order {
			if err := measure(s, round); err != nil {
				return fmt.Errorf("%s: %w", s.name, err)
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
	systems := c.systems()
	last := s.name == systems[len(systems)-1].name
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
	task, err := json.Marshal(t)
	if err != nil {
		return nil, err
	}
	timeout := t.Warmup + t.Duration + loadTimeout
	if t.Fill {
		timeout += time.Duration(t.Keys) * fillKeyTimeout
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	cmd := subprocess.Command(ctx, binary, loadCommand)
	cmd.Stdin, cmd.Stderr = bytes.NewReader(task), os.Stderr
	cmd.SysProcAttr = &syscall.SysProcAttr{}
	child.DieWithParent(cmd.SysProcAttr)
	text, err := cmd.Output()
	if err != nil {
		return nil, errors.Join(ctx.Err(), err)
	}
	result := &load.Result{}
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
