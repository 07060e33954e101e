package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/kiloraft/kiloraft/bench"
	"github.com/kiloraft/kiloraft/internal/words"
	"github.com/kiloraft/kiloraft/test/compare/load"
)

const (
	watchClients = 256
	keyWatches   = 1000
	commonRate   = 3000   // puts per second; about half of what etcd serves on two cores
	keepUpRate   = 20_000 // puts per second
	// keepUpClients can have a fifth of a second's puts on their way. With fewer, the clients set the rate and not the store.
	keepUpClients     = 4096
	etcdKeepUpClients = 1024

	restWaitMax = time.Minute
)

// watchStep is a step of the part watch.
type watchStep struct {
	name         string
	kiloraftOnly bool
	measure      func(*watchTurn, context.Context) error
}

// watchSteps share a cluster. The first one needs it quiet, and the last one leaves it busy with compactions.
var watchSteps = []watchStep{
	{"idle", true, (*watchTurn).idle},
	{"latency", false, inRounds((*watchTurn).latency)},
	{"cost", false, (*watchTurn).cost},
	{"rate", false, inRounds((*watchTurn).rate)},
	{"catch-up", true, (*watchTurn).catchUp},
}

// inRounds repeats a step, because one flush decides a single run.
func inRounds(measure func(*watchTurn, context.Context) error) func(*watchTurn, context.Context) error {
	return func(w *watchTurn, ctx context.Context) (err error) {
		for round := 0; round < w.rounds && err == nil; round++ {
			err = measure(w, ctx)
		}
		return err
	}
}

func watchStepNames() (names []string) {
	for _, s := range watchSteps {
		names = append(names, s.name)
	}
	return names
}

// watchTurn measures the watches of one system.
type watchTurn struct {
	*config
	report  *report
	system  system
	cluster *cluster
}

func (c *config) measureWatches(ctx context.Context, r *report, s system) (err error) {
	steps := slices.DeleteFunc(slices.Clone(watchSteps), func(step watchStep) bool {
		return !slices.Contains(c.watchSteps, step.name) || step.kiloraftOnly && s.name == etcdSystem
	})
	if len(steps) == 0 {
		return nil
	}
	cluster, err := newCluster()
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, cluster.stop()) }()
	if err := s.start(ctx, cluster, readyTimeout); err != nil {
		return err
	}
	if s.name != etcdSystem {
		if err := c.keepShards(ctx, cluster); err != nil {
			return err
		}
	}
	for _, step := range steps {
		if err := errors.Join(step.measure(&watchTurn{c, r, s, cluster}, ctx), cluster.exitError()); err != nil {
			return fmt.Errorf("%s: %w", step.name, err)
		}
	}
	return nil
}

// note adds a round of a figure to the report, which shows the median.
func (w *watchTurn) note(name string, value float64) { w.report.Watch.note(w.system.name, name, value) }

// putTask returns a task of puts, with some watchers of all keys or none.
func (w *watchTurn) putTask(clients, watchers int, d time.Duration) load.Task {
	t := w.task(w.cluster, bench.Put, clients)
	if t.Warmup, t.Duration = d/5, d; watchers > 0 {
		t.Workload, t.Watchers = bench.Watch, watchers
	}
	return t
}

// run fails if a put has failed or an event is missing.
func (w *watchTurn) run(ctx context.Context, t load.Task) (*load.Result, error) {
	r, err := runLoad(ctx, w.system.loader, t)
	if err == nil && r.Errors > 0 {
		err = fmt.Errorf("%d errors: %s", r.Errors, strings.Join(r.FirstErrors, "; "))
	}
	return r, err
}

func (w *watchTurn) awaitRest(ctx context.Context) error {
	return w.cluster.awaitRest(ctx, restWaitMax)
}

// follow measures one watch over everything, in a cluster that was at rest.
func (w *watchTurn) follow(ctx context.Context, name string, clients int, rate float64, d time.Duration) error {
	if err := w.awaitRest(ctx); err != nil {
		return err
	}
	t := w.putTask(clients, 1, d)
	t.Rate = rate
	r, err := w.run(ctx, t)
	if err != nil {
		return err
	}
	w.note(name+": puts/s", r.OpsPerSec)
	w.note(name+": events/s", r.Watch.EventsPerSec)
	w.note(name+": send to event, p50, ms", r.Watch.FromSend.P50)
	w.note(name+": send to event, p99, ms", r.Watch.FromSend.P99)
	w.note(name+": answer to event, p50, ms", r.Watch.FromAnswer.P50)
	return nil
}

// latency measures with one client, at the same rate for all systems, and at half the puts that the system serves without a watch.
func (w *watchTurn) latency(ctx context.Context) error {
	if err := w.follow(ctx, "one client", 1, 0, w.duration/2); err != nil {
		return err
	}
	if err := w.follow(ctx, words.Count(commonRate)+" puts/s due", watchClients, commonRate, w.duration); err != nil {
		return err
	}
	peak, err := w.run(ctx, w.putTask(watchClients, 0, w.duration/2))
	if err != nil {
		return err
	}
	return w.follow(ctx, "half load", watchClients, peak.OpsPerSec/2, w.duration)
}

func (w *watchTurn) rate(ctx context.Context) error {
	clients := keepUpClients
	if w.system.name == etcdSystem {
		clients = etcdKeepUpClients // it refuses puts of more: "too many requests"
	}
	return w.follow(ctx, words.Count(keepUpRate)+" puts/s due", clients, keepUpRate, w.duration)
}

// cost compares puts with and without watches of single keys, in pairs of short runs whose order alternates.
// At first every put has a watcher. Then the puts go to all keys.
func (w *watchTurn) cost(ctx context.Context) error {
	for _, keys := range slices.Compact([]uint64{keyWatches, w.keys}) {
		var percents []float64
		for round := range 3 * w.rounds { // a flush halves the rate of a short run
			var rates [2]float64 // without and with watches
			for _, with := range []int{round % 2, 1 - round%2} {
				t := w.putTask(watchClients, with*keyWatches, w.duration/4)
				t.Keys, t.WatchKeys = keys, true
				r, err := w.run(ctx, t)
				if err != nil {
					return err
				}
				rates[with] = r.OpsPerSec
			}
			logf("%-10s  %s puts/s without watches, %s with them", w.system.name, numberText(rates[0]), numberText(rates[1]))
			percents = append(percents, 100*rates[1]/rates[0])
		}
		w.note(fmt.Sprintf("%s of %s keys watched: puts/s, %% of unwatched", words.Count(keyWatches), words.Count(keys)), median(percents))
	}
	return nil
}

func (r *report) watchTable() [][]string {
	rows := [][]string{append([]string{"watch"}, r.Systems...)}
	for _, f := range r.Watch {
		row := []string{f.Name}
		for _, s := range r.Systems {
			row = append(row, numberText(median(f.Values[s])))
		}
		rows = append(rows, row)
	}
	return rows
}
