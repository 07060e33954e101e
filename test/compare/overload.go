package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/kiloraft/kiloraft/internal/bench"
	"github.com/kiloraft/kiloraft/internal/words"
	"github.com/kiloraft/kiloraft/test/compare/load"
)

const (
	peakClients = 1024
	// overloadFactor times the peak is due per second while a store is overloaded. Nothing can begin as
	// much on the stores' own machine: overloadClients operations are always under way.
	overloadFactor  = 10
	overloadClients = 50_000
	overloadTime    = time.Minute
	// A store has recovered when it serves recoveredShare of its peak again. It has recoveryTimeout.
	recoveredShare  = 0.8
	recoveryTimeout = 30 * time.Second
)

// overloadFigures say what a store does when far more is asked of it than it can serve.
type overloadFigures struct {
	System      string   `json:"system"`
	PeakPerSec  float64  `json:"peak_per_sec"`
	GoodPerSec  float64  `json:"good_per_sec"` // answered without an error while overloaded
	Errors      uint64   `json:"errors"`
	FirstErrors []string `json:"first_errors"`
	P99Millis   float64  `json:"p99_ms"`
	// Processor time of all servers per put. Unlike the rates, it hardly depends on what else runs on the
	// machine.
	PeakMicros      float64 `json:"peak_server_cpu_us_per_op"`
	OverloadMicros  float64 `json:"overload_server_cpu_us_per_op"`
	MemoryBefore    uint64  `json:"memory_before"` // of all nodes, in bytes
	MemoryPeak      uint64  `json:"memory_peak"`
	RecoverySeconds float64 `json:"recovery_seconds"` // -1: not within recoveryTimeout
}

// measureOverload measures the peak of puts, overloads the store, and waits until it has recovered.
func (c *config) measureOverload(ctx context.Context, r *report, s system) (err error) {
	cluster, err := newCluster()
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, cluster.stop()) }()
	if err := s.start(ctx, cluster, readyTimeout); err != nil {
		return err
	}
	puts := func(clients int, d time.Duration, change func(*load.Task)) (*load.Result, error) {
		t := c.task(cluster, bench.Put, clients)
		t.Duration = d
		change(&t)
		result, err := runLoad(ctx, s.loader, t)
		return result, errors.Join(cluster.exitError(), err)
	}
	peak, err := puts(peakClients, c.duration, func(t *load.Task) { t.Fill, t.Warmup = true, c.warmup() })
	if err != nil {
		return err
	}
	before, err := load.ReadUsage(cluster.processes())
	if err != nil {
		return err
	}
	over, err := puts(overloadClients, overloadTime, func(t *load.Task) { t.Rate = overloadFactor * peak.OpsPerSec })
	if err != nil {
		return fmt.Errorf("overloaded: %w", err)
	}
	ended := time.Now()
	f := overloadFigures{System: s.name, PeakPerSec: peak.OpsPerSec, GoodPerSec: over.OpsPerSec, Errors: over.Errors, FirstErrors: over.FirstErrors,
		P99Millis: over.P99Millis, PeakMicros: peak.ServerMicros, OverloadMicros: over.ServerMicros, MemoryBefore: before.Memory, RecoverySeconds: -1}
	for f.RecoverySeconds < 0 && time.Since(ended) < recoveryTimeout {
		now, err := puts(peakClients, time.Second, func(*load.Task) {})
		if err != nil {
			return err
		}
		logf("%s, %.0f s after the overload: %s/s", s.name, time.Since(ended).Seconds(), numberText(now.OpsPerSec))
		if now.OpsPerSec >= recoveredShare*peak.OpsPerSec {
			f.RecoverySeconds = time.Since(ended).Seconds()
		}
	}
	after, err := load.ReadUsage(cluster.processes())
	if err != nil {
		return err
	}
	f.MemoryPeak = after.PeakMemory
	r.Overload = append(r.Overload, f)
	logf("%s, overloaded: %s/s of %s/s, %d errors", s.name, numberText(f.GoodPerSec), numberText(f.PeakPerSec), f.Errors)
	return nil
}

func (r *report) overloadTable() [][]string {
	rows := [][]string{{"overload", "peak, puts/s", "overloaded, puts/s", "share", "errors", "p99, ms", "server CPU, µs", "memory, MiB", "recovered after"}}
	for _, f := range r.Overload {
		recovered := fmt.Sprintf("%.0f s", f.RecoverySeconds)
		if f.RecoverySeconds < 0 {
			recovered = "never"
		}
		rows = append(rows, []string{f.System, numberText(f.PeakPerSec), numberText(f.GoodPerSec), fmt.Sprintf("%.0f %%", 100*f.GoodPerSec/f.PeakPerSec),
			words.Count(f.Errors), numberText(f.P99Millis), numberText(f.PeakMicros) + " → " + numberText(f.OverloadMicros),
			numberText(float64(f.MemoryBefore)/(1<<20)) + " → " + numberText(float64(f.MemoryPeak)/(1<<20)), recovered})
	}
	return rows
}
