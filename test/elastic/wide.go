package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/kiloraft/kiloraft/bench"
	"github.com/kiloraft/kiloraft/bench/kubernetes"
)

const (
	wideShards      = 1000
	wideStepTimeout = 10 * time.Minute
	// The load makes 14 writes a second, in a tenth of the shards. The others have standing pods under coldPrefix.
	wideKubernetesNodes = 100
	coldPrefix          = "/cold/"
	// places is the number of standing pods, and of the places over which the load spreads its pods and events.
	places = 100_000
)

// wideConfig has the flags of the part "wide".
type wideConfig struct {
	nodes       int
	steps       []string
	lastRelease bool
}

func (c *wideConfig) setFlags(nodes int, steps string) error {
	if nodes < 2*zoneCount || nodes > 99 || nodes%zoneCount != 0 {
		return fmt.Errorf("-width: it is %d and must be a multiple of %d from 6 to 99", nodes, zoneCount)
	}
	c.nodes, c.steps = nodes, append(strings.Split(steps, ","), "grow")
	for _, name := range c.steps {
		if !slices.Contains(wideStepNames(), name) {
			return fmt.Errorf("-steps: %q is not one of %s", name, strings.Join(wideStepNames(), ", "))
		}
	}
	if slices.Contains(c.steps, "restore") && !slices.Contains(c.steps, "backup") {
		return errors.New("-steps: restore needs backup")
	}
	return nil
}

// wideFigures are the results of a step.
type wideFigures struct {
	Step    string             `json:"step"`
	Seconds float64            `json:"seconds"` // for a fault, from its end until the cluster is healthy
	Cores   float64            `json:"cores"`   // of all nodes together, during the step
	MiB     int                `json:"resident_mib"`
	Load    *kubernetes.Report `json:"load"`
}

// runWide takes a cluster in three zones through wideSteps. After a failure it keeps the logs and the stores.
func runWide(ctx context.Context, p part, cfg config) *report {
	r := &report{Part: p.name, Environment: bench.CurrentEnvironment("")}
	dir, err := os.MkdirTemp("", "kiloraft-wide-")
	if err != nil {
		r.fail("not measured: %v", err)
		return r
	}
	w := &wideRun{wideConfig: cfg.wide, shards: cmp.Or(cfg.scale.Shards, wideShards)}
	w.Binary, w.Dir = cfg.binary, dir
	figures, err := w.measure(ctx, cfg.scale.Settings, r)
	w.Close()
	if err != nil {
		r.fail("%v", err)
	}
	r.setFigures(figures)
	r.Table, r.Summary = wideTable(figures), fmt.Sprintf("nodes=%d shards=%d", w.nodes, w.shards)
	r.OK = len(r.Failures) == 0
	if !r.OK && ctx.Err() == nil {
		r.fail("the logs and stores are in %s", dir)
	} else {
		_ = os.RemoveAll(dir) // it is temporary
	}
	return r
}

func (w *wideRun) measure(ctx context.Context, set settings, r *report) (all []wideFigures, err error) {
	if err := w.setUp(ctx, set); err != nil {
		return nil, fmt.Errorf("not measured: %w", err)
	}
	for _, step := range wideSteps {
		if !slices.Contains(w.steps, step.name) {
			continue
		}
		f, err := w.measureStep(ctx, step)
		if f.Load != nil {
			all = append(all, f)
			step.judge(f.Load, r)
			fmt.Fprint(os.Stderr, wideTable([]wideFigures{f}))
		}
		if err != nil {
			return all, fmt.Errorf("%s: %w", step.name, err)
		}
	}
	return all, nil
}

// measureStep runs a step under load. The load goes on until it has written each object once more, because the
// compare of that write is what finds a lost one.
func (w *wideRun) measureStep(ctx context.Context, step wideStep) (f wideFigures, err error) {
	ctx, cancel := context.WithTimeout(ctx, wideStepTimeout)
	defer cancel()
	fmt.Fprintln(os.Stderr, "elastic: wide:", time.Now().Format(time.TimeOnly), step.name)
	f.Step = step.name
	run := func() {
		began, before := time.Now(), w.cpuSeconds()
		w.timedFrom = began
		err = step.run(w, ctx)
		f.Seconds = time.Since(w.timedFrom).Seconds()
		f.Cores, f.MiB = (w.cpuSeconds()-before)/time.Since(began).Seconds(), w.residentMiBMax()
	}
	if step.beforeLoad {
		if run(); err != nil {
			return f, err
		}
		run = func() {}
	}
	load, stop, started := w.loadConfig(), make(chan struct{}), false
	if step.keepsHistory {
		load.Compaction = kubernetes.CompactNever
	}
	load.Stop, load.Ready = stop, func() {
		started = true
		go func() {
			defer close(stop)
			bench.Sleep(ctx, load.Warmup)
			run()
			bench.Sleep(ctx, load.Interval)
		}()
	}
	result, loadErr := kubernetes.Run(ctx, load)
	if started {
		<-stop
	}
	f.Load = result
	return f, cmp.Or(err, loadErr, w.checkColdPods(ctx))
}

// loadConfig returns a load whose apiservers call the first node of each zone. Those nodes stay to the end.
func (w *wideRun) loadConfig() kubernetes.Config {
	c := kubernetes.DefaultConfig()
	c.Version = kubernetes.Version133 // the goals of the steps are tuned to this light load
	c.Endpoints, c.Credentials = w.Endpoints()[:zoneCount], w.credentials
	c.Nodes, c.Compaction = wideKubernetesNodes, kubernetes.CompactAlways
	c.Duration, c.Keep = wideStepTimeout, true
	return c
}

// writeColdPods writes the standing pods.
func (w *wideRun) writeColdPods(ctx context.Context) error {
	c := w.loadConfig()
	c.Prefix, c.Nodes, c.PodsPerNode, c.StandingBytes = coldPrefix, 1, places, 200
	c.Warmup, c.Duration = 0, time.Millisecond
	_, err := kubernetes.Run(ctx, c)
	return err
}

func (w *wideRun) checkColdPods(ctx context.Context) error {
	var found []struct{}
	err := w.Command(ctx, &found, "kv", "scan", "--keys-only", "--prefix", coldPrefix+"pods/")
	if err == nil && len(found) < places {
		err = fmt.Errorf("%d of %d standing pods are left", len(found), places)
	}
	return err
}

// borders returns the keys that divide the pods and events into a number of shards.
func borders(shards int) (keys []string) {
	divide := func(prefix string, count int) {
		for i := range count {
			place := i * places / count
			keys = append(keys, fmt.Sprintf("%snamespace-%07d/pod-%03d", prefix, place/1000, place%1000))
		}
	}
	loaded := kubernetes.DefaultConfig().Prefix
	divide(loaded+"events/", shards/20)
	divide(loaded+"pods/", shards/20)
	divide(coldPrefix+"pods/", shards-1-len(keys))
	return keys
}

func (s wideStep) judge(load *kubernetes.Report, r *report) {
	switch {
	case load.Violations() > 0, load.Errors > 0 && !s.outage:
		r.fail("%s: %v", s.name, load.Err())
	case load.WatchesCompacted > 0 && !s.outage:
		r.fail("%s: %d watches ended as compacted", s.name, load.WatchesCompacted)
	}
}

func wideTable(all []wideFigures) string {
	rows := [][]string{{
		"step", "seconds", "cores", "MiB", "writes", "failed", "retried", "compacted", "write p99", "longest", "lag p99",
	}}
	for _, f := range all {
		l := f.Load
		rows = append(rows, []string{
			f.Step, fmt.Sprintf("%.0f", f.Seconds), fmt.Sprintf("%.2f", f.Cores), fmt.Sprint(f.MiB),
			fmt.Sprint(l.Ops), fmt.Sprint(l.Errors), fmt.Sprint(l.Retries), fmt.Sprint(l.WatchesCompacted),
			millisText(l.Latency.P99), millisText(l.Latency.Max), millisText(l.WatchLag.P99),
		})
	}
	return formatTable(rows)
}
