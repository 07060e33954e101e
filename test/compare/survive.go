package main

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/kiloraft/kiloraft/bench"
	"github.com/kiloraft/kiloraft/bench/kubernetes"
)

const (
	catchUpTimeout = 30 * time.Minute
	// logInterval is the time between two lines about a long load.
	logInterval = 15 * time.Second
	// standingKeyBytes is about what a standing pod takes beside its value.
	standingKeyBytes = 100
)

// surviveConfig holds the flags of the part survive.
type surviveConfig struct {
	objects, valueBytes int
	downtime            time.Duration
}

// measureSurvival fills a cluster with small objects, and serves the load of Kubernetes while a node is killed, returns and
// catches up.
func (c *config) measureSurvival(ctx context.Context, r *report, s system, cluster *cluster) error {
	k := c.kubernetesConfig(cluster)
	k.PodsPerNode, k.StandingBytes = (c.survive.objects+k.Nodes-1)/k.Nodes, c.survive.valueBytes
	k.Duration = 2*c.kubernetesStep() + c.survive.downtime + catchUpTimeout + time.Minute // the script ends it
	began := time.Now()
	result, err := underKubernetes(ctx, s, k, func(ctx context.Context) error {
		r.Survive.note(s.name, "loading, s", (time.Since(began) - k.Warmup).Seconds())
		return c.killAndRestart(ctx, r, s, cluster)
	})
	if result != nil {
		r.addKubernetesRun(s, result)
		r.noteSurvival(s, result)
	}
	if err := errors.Join(cluster.exitError(), err, ctx.Err()); err != nil {
		return err
	}
	peak, err := cluster.peakMemory()
	c.notePeakMemory(&r.Survive, s, peak)
	return err
}

// underKubernetes runs a script from the end of a load's warmup on, and then stops the load. The report may be nil.
func underKubernetes(ctx context.Context, s system, k kubernetes.Config,
	script func(context.Context) error) (*kubernetes.Report, error) {
	stop, measuring := make(chan struct{}), make(chan struct{})
	lastLine, startScript := time.Now(), sync.OnceFunc(func() { close(measuring) })
	k.Stop, k.Progress = stop, func(p kubernetes.Progress) {
		if p.Phase == kubernetes.Measuring {
			startScript()
		}
		if time.Since(lastLine) >= logInterval {
			lastLine = time.Now()
			logf("%-10s  %v", s.name, p)
		}
	}
	var result *kubernetes.Report
	var runErr, scriptErr error
	running, ended := context.WithCancel(ctx)
	done := make(chan struct{})
	go func() { // nodes must be started by the main goroutine
		defer close(done)
		defer ended()
		result, runErr = kubernetes.Run(ctx, k)
	}()
	select {
	case <-measuring:
		scriptErr = script(running)
	case <-done:
	}
	close(stop)
	<-done
	return result, errors.Join(runErr, scriptErr)
}

// killAndRestart kills the first node, starts it again, and waits until it has caught up. There is a step's time before and after.
func (c *config) killAndRestart(ctx context.Context, r *report, s system, cluster *cluster) error {
	if !bench.Sleep(ctx, c.kubernetesStep()) {
		return ctx.Err()
	}
	logf("%-10s  killing node 1 for %v", s.name, c.survive.downtime)
	if err := cluster.kill(0); err != nil {
		return err
	}
	if !bench.Sleep(ctx, c.survive.downtime) {
		return ctx.Err()
	}
	restarted := time.Now()
	if err := cluster.restart(0); err != nil {
		return err
	}
	// Asking takes CPU, so it is done less often than usual.
	caughtUp := func(ctx context.Context) bool { return bench.Sleep(ctx, 4*pollInterval) && s.ready(ctx, cluster) }
	if err := cluster.waitUntil(ctx, catchUpTimeout, caughtUp); err != nil {
		return fmt.Errorf("node 1 has not caught up: %w", err)
	}
	r.Survive.note(s.name, fmt.Sprintf("catching up after %v, s", c.survive.downtime), time.Since(restarted).Seconds())
	bench.Sleep(ctx, c.kubernetesStep())
	return ctx.Err()
}

func (r *report) noteSurvival(s system, result *kubernetes.Report) {
	note := func(name string, value float64) { r.Survive.note(s.name, name, value) }
	note("objects", float64(result.Objects))
	note("writes/s", result.OpsPerSec)
	note("events checked", float64(result.Events))
	note("events lost", float64(result.LostEvents))
	note("other broken promises", float64(result.Violations()-result.LostEvents))
	note("watches resumed", float64(result.WatchesResumed))
	note("failed requests", float64(result.Errors))
	note("writes never begun", float64(result.NeverBegun))
	note("lists that fell back", float64(result.ListsFellBack))
	note("write p50, ms", result.Latency.P50)
	note("write p99, ms", result.Latency.P99)
	note("slowest write, ms", result.Latency.Max)
	note("watch lag p99, ms", result.WatchLag.P99)
	note("count p99, ms", result.CountLatency.P99)
}
