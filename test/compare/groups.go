package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"syscall"
	"time"

	"github.com/kiloraft/kiloraft/bench"
	"github.com/kiloraft/kiloraft/test/compare/load"
)

// The steps of the part groups. They share a cluster, in this order.
const putsStep, lagStep, deathStep = "puts", "watch", "death"

const (
	groupsClients = 256
	// In groupsWarmup the client learns its routes, and the groups wake. Placement needs gatherWarmup to gather the
	// leaders of up to gatheredShardsMax shards.
	groupsWarmup, gatherWarmup = 2 * time.Second, 8 * time.Second
	gatheredShardsMax          = 256
	// groupsRestWait bounds the wait for the work that a cluster's start has left.
	groupsRestWait = 10 * time.Second
	// usualFullRate is for the expected time. The puts may take putsPatience times as long.
	usualFullRate, putsPatience = 8000, 20
)

// groupsConfig holds the flags of the part groups.
type groupsConfig struct {
	steps         []string
	shards, rates []int
	puts          int
}

func (g *groupsConfig) putsTime(rate int) time.Duration {
	return times(g.puts, time.Second/time.Duration(min(cmp.Or(rate, usualFullRate), usualFullRate)))
}

// groupsRun is the load on one new cluster.
type groupsRun struct {
	Store   string             `json:"store"`
	Shards  int                `json:"shards"` // 0 for etcd
	Rate    int                `json:"rate"`   // 0: full load
	Round   int                `json:"round"`
	Figures map[string]float64 `json:"figures"` // by the keys of groupsRows

	binary string
}

// planGroups returns the runs in their order. Those that are compared follow one another.
func (c *config) planGroups(releaseBinary string) (runs []groupsRun) {
	binaries := slices.Clone(c.binaries)
	if slices.Contains(c.stores, "kiloraft") {
		binaries = slices.Insert(binaries, 0, namedBinary{kiloraftName, c.kiloraft})
	}
	if c.withRelease(true) {
		binaries = append(binaries, namedBinary{lastRelease, releaseBinary})
	}
	var order []groupsRun
	for _, rate := range c.groups.rates {
		for _, shards := range c.groups.shards {
			for _, b := range binaries {
				order = append(order, groupsRun{Store: b.name, Shards: shards, Rate: rate, binary: b.path})
			}
		}
		if slices.Contains(c.stores, "etcd") {
			order = append(order, groupsRun{Store: etcdSystem, Rate: rate})
		}
	}
	for round := range c.rounds {
		for _, run := range order {
			run.Round, run.Figures = round+1, map[string]float64{}
			runs = append(runs, run)
		}
		slices.Reverse(order)
	}
	return runs
}

func (c *config) groupsTime() (total time.Duration) {
	for _, run := range c.planGroups("") {
		total += times(len(c.groups.steps), startAndStop/2)
		if slices.Contains(c.groups.steps, putsStep) {
			total += c.groups.putsTime(run.Rate)
		}
	}
	return total
}

// measureGroups makes all runs. One that fails keeps the figures of its earlier steps, and does not stop the others.
func (c *config) measureGroups(ctx context.Context, r *report) (err error) {
	var releaseBinary string
	if c.withRelease(true) {
		if releaseBinary, err = buildCommit(lastRelease); err != nil {
			return err
		}
	}
	for _, run := range c.planGroups(releaseBinary) {
		own, began := *c, time.Now()
		own.kiloraft = run.binary
		failure := (&groupsCluster{config: &own, run: run}).measure(ctx)
		r.Groups = append(r.Groups, run)
		name := fmt.Sprintf("round %d of %d, %s, %s", run.Round, c.rounds, run.condition(), run.Store)
		logf("%s: %s (%.0f s)", name, run.line(), time.Since(began).Seconds())
		if failure != nil {
			logf("%s: FAILED: %v", name, failure)
			err = errors.Join(err, fmt.Errorf("%s: %w", name, failure))
		}
		if ctx.Err() != nil {
			return cmp.Or(err, ctx.Err())
		}
	}
	return err
}

// groupsCluster measures the figures of a run.
type groupsCluster struct {
	*config
	run     groupsRun
	system  system
	cluster *cluster
	warmup  time.Duration // of the next step
}

func (g *groupsCluster) measure(ctx context.Context) (err error) {
	if g.cluster, err = newCluster(); err != nil {
		return err
	}
	defer func() {
		g.cluster.Stop(syscall.SIGKILL) // an orderly stop would hand over every leader
		err = errors.Join(err, g.cluster.stop())
	}()
	if err := g.start(ctx); err != nil {
		return fmt.Errorf("starting: %w", err)
	}
	for _, step := range []struct {
		name    string
		measure func(context.Context) error
	}{{putsStep, g.measurePuts}, {lagStep, g.measureLag}, {deathStep, g.measureDeath}} {
		if !slices.Contains(g.groups.steps, step.name) {
			continue
		}
		if err := errors.Join(step.measure(ctx), g.cluster.exitError()); err != nil {
			return fmt.Errorf("%s: %w", step.name, err)
		}
		g.warmup = groupsWarmup
	}
	return nil
}

// start returns when the cluster is at its newest version, has spread its leaders, and rests.
func (g *groupsCluster) start(ctx context.Context) error {
	g.warmup = groupsWarmup
	if g.run.Store == etcdSystem {
		g.system = g.etcdSystem()
		return g.system.start(ctx, g.cluster, readyTimeout)
	}
	if g.run.Shards > 1 && g.run.Shards <= gatheredShardsMax {
		g.warmup = gatherWarmup
	}
	g.system = g.kiloraftSystem(g.run.Shards)
	if err := g.system.start(ctx, g.cluster, formTimeout); err != nil {
		return err
	}
	if err := g.keepShards(ctx, g.cluster); err != nil {
		return err
	}
	if err := g.cluster.waitUntil(ctx, formTimeout, g.isSettled); err != nil {
		return fmt.Errorf("waiting for all shards, spread leaders and the newest cluster version: %w", err)
	}
	return g.cluster.awaitRest(ctx, groupsRestWait)
}

func (g *groupsCluster) isSettled(ctx context.Context) bool {
	if s := g.readStatus(ctx, g.cluster); s.Shards <= g.run.Shards || !s.balanced() { // it counts the meta shard
		return false
	}
	return g.cluster.hasNewestVersion(ctx)
}

// runTask runs a task at the run's rate. It fails if a put does, or an event is missing.
func (g *groupsCluster) runTask(ctx context.Context, t load.Task) (*load.Result, error) {
	t.Rate, t.PacedWarmup, t.Warmup, t.Seed = float64(g.run.Rate), true, g.warmup, uint64(2*g.run.Round)
	return (&watchTurn{system: g.system}).run(ctx, t)
}

func (g *groupsCluster) measurePuts(ctx context.Context) error {
	t := g.task(g.cluster, bench.Put, groupsClients)
	t.Puts, t.Duration = int64(g.groups.puts), time.Minute+putsPatience*g.groups.putsTime(g.run.Rate)
	for _, n := range g.cluster.Nodes {
		t.Metrics = append(t.Metrics, "http://"+cmp.Or(n.HTTP, n.Address)+"/metrics")
	}
	result, err := g.runTask(ctx, t)
	if err != nil {
		return err
	}
	if result.Ops < uint64(t.Puts) {
		return fmt.Errorf("only %d puts were answered in %v", result.Ops, t.Duration)
	}
	peak, err := g.cluster.peakMemory()
	if err != nil {
		return err
	}
	g.run.notePuts(result, peak)
	return nil
}

func (g *groupsCluster) measureLag(ctx context.Context) error {
	t := g.task(g.cluster, bench.Watch, groupsClients)
	t.Watchers, t.Duration = 1, g.duration
	result, err := g.runTask(ctx, t)
	if err == nil {
		f := g.run.Figures
		f["watched_rate"], f["lag_p50"], f["lag_p99"] = result.OpsPerSec, result.Watch.FromSend.P50, result.Watch.FromSend.P99
	}
	return err
}
