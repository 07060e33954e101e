package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kiloraft/kiloraft/bench"
	"github.com/kiloraft/kiloraft/bench/kubernetes"
	"github.com/kiloraft/kiloraft/test/compare/load"
)

const (
	everydayNodes                        = 3000
	everydayObjects, everydayObjectBytes = 10_000, 2 << 10
	lightRate, lightClients              = 200, 64
	burstClients                         = 256
)

// everydayConfig holds the flags of the part everyday.
type everydayConfig struct {
	steps                             []string
	samples                           []time.Duration // ascending
	light, window, quiet, burst, rest time.Duration
}

// everydayStep gets a new cluster of each store.
type everydayStep struct {
	name string
	// together runs all stores at the same time, and once. Such a step measures no time.
	together bool
	takes    func(*config) time.Duration
	measure  func(*everydayRun, context.Context) error
}

var everydaySteps = []everydayStep{{
	name:     "kubernetes",
	together: true,
	takes:    func(c *config) time.Duration { return slices.Max(c.everyday.samples) },
	measure:  (*everydayRun).measureNodes,
}, {
	name:    "objects",
	takes:   func(c *config) time.Duration { return c.everyday.light + c.duration },
	measure: (*everydayRun).measureObjects,
}, {
	name:    "updates",
	takes:   func(c *config) time.Duration { return guardedWarmup + 2*c.everyday.window },
	measure: (*everydayRun).measureUpdates,
}, {
	name: "burst",
	takes: func(c *config) time.Duration {
		return c.everyday.quiet + c.duration + c.everyday.burst + c.everyday.rest
	},
	measure: (*everydayRun).measureBurst,
}}

func (c *config) addEverydayFlags(f *flags) {
	e := &c.everyday
	var names []string
	for _, step := range everydaySteps {
		names = append(names, step.name)
	}
	f.choices(&e.steps, "everyday", names, "measure these `STEPS` of the part everyday")
	f.text("everyday-after", "3m,15m", "the step kubernetes notes the memory after these `DURATIONS`", e.chooseSamples)
	bounded(f, &e.light, "everyday-light", time.Minute, time.Second, time.Hour, "the step objects updates for `DURATION`")
	bounded(f, &e.window, "everyday-window", 15*time.Second, time.Second, time.Hour,
		"the step updates measures CPU for `DURATION`, and then system calls")
	bounded(f, &e.quiet, "everyday-quiet", time.Minute, 0, time.Hour, "the step burst begins with `DURATION` without a load")
	bounded(f, &e.burst, "everyday-burst", 30*time.Second, 0, time.Hour,
		"the burst goes on for `DURATION` after its first -seconds")
	bounded(f, &e.rest, "everyday-rest", 5*time.Minute, 0, time.Hour, "note memory and disk `DURATION` after the burst")
}

func (e *everydayConfig) chooseSamples(text string) error {
	for one := range strings.SplitSeq(text, ",") {
		d, err := time.ParseDuration(one)
		if err != nil || d < time.Second || d > 24*time.Hour {
			return fmt.Errorf("%q is not a duration from 1s to 24h", one)
		}
		e.samples = append(e.samples, d)
	}
	slices.Sort(e.samples)
	return nil
}

func (e *everydayConfig) chosenSteps() []everydayStep {
	skipped := func(s everydayStep) bool { return !slices.Contains(e.steps, s.name) }
	return slices.DeleteFunc(slices.Clone(everydaySteps), skipped)
}

func (c *config) everydayTime() (total time.Duration) {
	for _, step := range c.everyday.chosenSteps() {
		runs := c.rounds * len(c.allStores((*config).defaultKiloraft))
		if step.together {
			runs = 1
		}
		total += times(runs, startAndStop/2+step.takes(c))
	}
	return total
}

// measureEveryday runs each step with each store. A run that fails does not stop the others.
func (c *config) measureEveryday(ctx context.Context, r *report) (failures error) {
	var mu sync.Mutex // guards r and failures
	measure := func(step everydayStep, s system) {
		note := func(name string, value float64) {
			mu.Lock()
			defer mu.Unlock()
			r.Everyday.note(s.name, step.name+": "+name, value)
		}
		err := withCluster(ctx, s, func(cluster *cluster) error {
			return errors.Join(step.measure(&everydayRun{c, cluster, note}, ctx), cluster.exitError())
		})
		if err != nil {
			logf("%-10s  %s has FAILED: %v", s.name, step.name, err)
			mu.Lock()
			defer mu.Unlock()
			failures = errors.Join(failures, fmt.Errorf("%s, %s: %w", step.name, s.name, err))
		}
	}
	stores := c.allStores((*config).defaultKiloraft)
	for _, step := range c.everyday.chosenSteps() {
		var running sync.WaitGroup
		err := c.inTurns(stores, func(s system, round int) error {
			if !step.together {
				measure(step, s)
			} else if round == 0 {
				running.Go(func() { measure(step, s) })
			}
			return ctx.Err()
		})
		running.Wait()
		if err != nil || ctx.Err() != nil {
			return errors.Join(failures, ctx.Err())
		}
	}
	return failures
}

// everydayRun is a step on one cluster.
type everydayRun struct {
	*config
	cluster *cluster
	note    func(name string, value float64)
}

// noteSize notes the resident memory of the largest node, and the allocated blocks of the mean store.
func (e *everydayRun) noteSize(when string) error {
	var most uint64
	for _, process := range e.cluster.processes() {
		usage, err := load.ReadUsage([]int{process})
		if err != nil {
			return err
		}
		most = max(most, usage.Memory)
	}
	space := e.cluster.diskSpace()
	e.note("a node's memory "+when+", MiB", float64(most)/mebibyte)
	e.note("a node's disk "+when+", MiB", float64(space.data+space.other)/clusterNodes/mebibyte)
	return nil
}

// measureNodes runs `kiloraft bench kubernetes` with kubernetesDefaults.
func (e *everydayRun) measureNodes(ctx context.Context) error {
	samples := e.everyday.samples
	k := kubernetesDefaults(e.kubernetesVersion)
	k.Endpoints, k.Nodes, k.Keep, k.Duration = e.cluster.endpoints(), everydayNodes, true, slices.Max(samples)
	var sampleErr error
	k.Progress = func(p kubernetes.Progress) {
		for len(samples) > 0 && (p.Phase == kubernetes.Checking || (p.Phase == kubernetes.Measuring && p.Elapsed >= samples[0])) {
			sampleErr = errors.Join(sampleErr, e.noteSize("after "+durationText(samples[0])))
			samples = samples[1:]
		}
	}
	result, err := kubernetes.Run(ctx, k)
	if err := errors.Join(err, sampleErr, ctx.Err()); err != nil {
		return err
	}
	e.note("writes/s", result.OpsPerSec)
	return result.Err()
}

// objectsTask returns a task that writes all objects, and then updates them.
func (e *everydayRun) objectsTask(clients int, rate float64, d time.Duration) load.Task {
	t := e.task(e.cluster, load.Guarded, clients)
	t.Keys, t.ValueBytes, t.Fill = everydayObjects, everydayObjectBytes, true
	t.Rate, t.PacedWarmup, t.Duration = rate, true, d
	return t
}

func (e *everydayRun) measureObjects(ctx context.Context) error {
	result, err := runLoad(ctx, e.self, e.objectsTask(lightClients, lightRate, e.everyday.light))
	if err != nil {
		return err
	}
	e.note("updates/s", result.OpsPerSec)
	if err := e.noteSize("after " + durationText(e.everyday.light)); err != nil {
		return err
	}
	all := &pb.RangeRequest{Key: []byte{0}, RangeEnd: []byte{0}}
	rate, cpuMillis, err := e.repeatList(ctx, e.cluster, all, everydayObjects)
	if err != nil {
		return err
	}
	e.note("lists/s just after the updates", rate)
	e.note("servers' CPU per list, ms", cpuMillis)
	return nil
}

func (e *everydayRun) measureUpdates(ctx context.Context) error {
	t := e.objectsTask(lightClients, lightRate, e.everyday.window)
	t.ValueBytes, t.Warmup, t.CountSyscalls = kubernetes.LeaseBytes, min(guardedWarmup, t.Duration), true
	result, err := runLoad(ctx, e.self, t)
	if err != nil {
		return err
	}
	e.note("per second", result.OpsPerSec)
	e.note("p50, ms", result.P50Millis)
	e.note("p99, ms", result.P99Millis)
	e.note("servers' CPU for each, µs", result.ServerMicros)
	e.note("thread switches for each", result.Switches)
	if result.SyscallsError != "" {
		logf("system calls are not counted: %s", result.SyscallsError)
		e.note("system calls for each (install perf, and run as root)", notMeasured)
		return nil
	}
	e.note("system calls for each", result.Syscalls)
	return nil
}

func (e *everydayRun) measureBurst(ctx context.Context) error {
	t := e.objectsTask(burstClients, 0, e.duration)
	t.Settle = e.everyday.quiet
	if err := e.runBurst(ctx, t, "first"); err != nil {
		return err
	}
	if e.everyday.burst > 0 {
		t.Fill, t.Duration, t.Seed = false, e.everyday.burst, t.Seed+2
		if err := e.runBurst(ctx, t, "next"); err != nil {
			return err
		}
	}
	peak, err := e.cluster.peakMemory()
	if err != nil {
		return err
	}
	e.note("a node's peak memory, MiB", float64(peak)/mebibyte)
	if !bench.Sleep(ctx, e.everyday.rest) {
		return ctx.Err()
	}
	return e.noteSize(durationText(e.everyday.rest) + " later")
}

func (e *everydayRun) runBurst(ctx context.Context, t load.Task, which string) error {
	result, err := runLoad(ctx, e.self, t)
	if err != nil {
		return err
	}
	when := fmt.Sprintf(" in the %s %s", which, durationText(t.Duration))
	e.note("updates/s"+when, result.OpsPerSec)
	e.note("p99"+when+", ms", result.P99Millis)
	return nil
}

func durationText(d time.Duration) string {
	if d >= time.Minute && d%time.Minute == 0 {
		return fmt.Sprintf("%g min", d.Minutes())
	}
	return fmt.Sprintf("%g s", d.Seconds())
}
