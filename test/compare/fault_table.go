package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/kiloraft/kiloraft/test/internal/probe"
)

// faultsConfig holds the flags of the part faults.
type faultsConfig struct {
	chosen   []fault
	duration time.Duration
	atOnce   int
}

// slots returns how much of the machine a run takes. The whole has atOnce.
func (c faultsConfig) slots(f fault) int64 {
	if f.prepare != nil {
		return int64(c.atOnce)
	}
	return 1
}

// expectedTime is that for one store.
func (c faultsConfig) expectedTime() (total time.Duration) {
	const start = 15 * time.Second
	for _, f := range c.chosen {
		total += (start + c.duration) * time.Duration(c.slots(f)) / time.Duration(c.atOnce)
	}
	return total
}

// faultFigures say what one store has served while a fault lasted.
type faultFigures struct {
	Fault string `json:"fault"`
	Store string `json:"store"`
	// Seconds is the longest time without a put, list, watch event, revoke and expiry, on any node that must serve.
	Seconds [probe.Calls]float64 `json:"seconds"`
	// BestSeconds is that of puts on the best of these nodes.
	BestSeconds float64 `json:"best_seconds"`
	Serving     int     `json:"serving"` // nodes, at the end
	Nodes       int     `json:"nodes"`
}

// faultStores returns a run without its fault for each store.
func (c *config) faultStores() (runs []faultRun) {
	for _, s := range c.pair() {
		runs = append(runs, faultRun{config: c, store: s.name})
	}
	if !c.withRelease(false) {
		return runs
	}
	released := c.withBinary(namedBinary{lastRelease, c.releaseBinary})
	return append(runs, faultRun{config: released, store: lastRelease})
}

// measureFaults runs each fault with each store. A run that fails does not stop the others.
func (c *config) measureFaults(ctx context.Context, r *report) (err error) {
	stores := c.faultStores()
	var mu sync.Mutex
	var running sync.WaitGroup
	machine := semaphore.NewWeighted(int64(c.faults.atOnce))
	for _, f := range c.faults.chosen {
		for _, run := range stores {
			if machine.Acquire(ctx, c.faults.slots(f)) != nil {
				break
			}
			running.Go(func() {
				defer machine.Release(c.faults.slots(f))
				run.fault = f
				figures, failure := run.measure(ctx)
				mu.Lock()
				defer mu.Unlock()
				if failure != nil {
					err = errors.Join(err, fmt.Errorf("%s, %s: %w", f.name, run.store, failure))
					return
				}
				r.Faults = append(r.Faults, figures)
				logf("%-10s  %s: %s", run.store, f.name, strings.Join(figures.cells(), "; "))
			})
		}
	}
	running.Wait()
	return errors.Join(err, ctx.Err())
}

func (f faultFigures) cells() []string {
	var seconds []string
	for _, s := range f.Seconds {
		seconds = append(seconds, fmt.Sprintf("%.1f", s))
	}
	return []string{strings.Join(seconds, " / "), fmt.Sprintf("%.1f", f.BestSeconds),
		fmt.Sprintf("%d of %d", f.Serving, f.Nodes)}
}

// faultsTable has a row for each fault that was measured.
func (r *report) faultsTable() [][]string {
	rows := [][]string{{"seconds without put / list / event / revoke / expiry"}}
	stores := []string{etcdSystem, kiloraftName}
	if slices.ContainsFunc(r.Faults, func(f faultFigures) bool { return f.Store == lastRelease }) {
		stores = append(stores, lastRelease)
	}
	for _, store := range stores {
		rows[0] = append(rows[0], store+", worst node", "best node, put", "serve at the end")
	}
	for _, fault := range allFaults {
		row, measured := []string{fault.text}, false
		for _, store := range stores {
			cells := []string{"–", "–", "–"}
			i := slices.IndexFunc(r.Faults, func(f faultFigures) bool { return f.Fault == fault.name && f.Store == store })
			if i >= 0 {
				cells, measured = r.Faults[i].cells(), true
			}
			row = append(row, cells...)
		}
		if measured {
			rows = append(rows, row)
		}
	}
	return rows
}
