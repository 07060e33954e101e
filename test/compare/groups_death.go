package main

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"strings"
	"time"

	"github.com/kiloraft/kiloraft/bench"
	"github.com/kiloraft/kiloraft/client"
)

const (
	// deathDowntime is how long puts begin while the node is dead. It returns when all of them are answered.
	deathDowntime = 6 * time.Second
	// restartPollInterval is the resolution of the time to restart.
	restartPollInterval = 20 * time.Millisecond
)

// measureDeath kills the meta shard's leader under load, and starts it again. The pause is the time of the slowest put.
// etcd's client does not repeat a put, so etcd has no such figure.
func (g *groupsCluster) measureDeath(ctx context.Context) error {
	if g.run.Store == etcdSystem {
		return nil
	}
	fault := &faultRun{config: g.config, store: g.run.Store, cluster: g.cluster}
	if err := fault.findRoles(ctx); err != nil {
		return err
	}
	store, err := client.Open(ctx, client.Options{Endpoints: g.cluster.endpoints(), Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		return err
	}
	defer store.Close()
	const lead = time.Second // so that the puts that the death meets are measured
	dead, err := g.putsBeside(ctx, store, g.warmup, lead+deathDowntime, func() error {
		bench.Sleep(ctx, g.warmup+lead)
		return g.cluster.kill(fault.roles[leader])
	})
	if err != nil {
		return err
	}
	g.run.Figures["pause"] = dead.Latency.Max
	restarting, stop := context.WithTimeout(ctx, formTimeout)
	_, err = g.putsBeside(restarting, store, 0, formTimeout, func() error {
		defer stop()
		return g.measureRestart(restarting, fault.roles[leader])
	})
	return err
}

// putsBeside runs the load beside an action, and waits for both. It fails if a put does.
func (g *groupsCluster) putsBeside(ctx context.Context, store bench.Client, warmup, duration time.Duration,
	action func() error) (result *bench.Report, err error) {
	done := make(chan struct{})
	go func() { // nodes must be started by the main goroutine
		defer close(done)
		result, err = bench.Run(ctx, store, bench.Config{Workload: bench.Put, Clients: groupsClients, Keys: g.keys,
			ValueBytes: valueBytes, Distribution: bench.Uniform, Rate: float64(g.run.Rate), Timeout: readyTimeout,
			Warmup: warmup, Duration: duration})
	}()
	actionErr := action()
	<-done
	if err == nil && result.Errors > 0 {
		err = fmt.Errorf("%d puts have failed: %s", result.Errors, strings.Join(result.FirstErrors, "; "))
	}
	return result, errors.Join(err, actionErr)
}

// measureRestart starts a node, and waits until it serves, and then until it has caught up.
func (g *groupsCluster) measureRestart(ctx context.Context, i int) error {
	n, began := g.cluster.Nodes[i], time.Now()
	if err := g.cluster.restart(i); err != nil {
		return err
	}
	for _, state := range []struct{ key, path string }{{"restart", "/readyz?exclude=non_learner"}, {"caught_up", "/readyz"}} {
		for !answersOK(ctx, http.DefaultClient, "http://"+n.HTTP+state.path) {
			if !n.Running() || !bench.Sleep(ctx, restartPollInterval) {
				return fmt.Errorf("node %d is not ready: %w", i+1, errors.Join(n.ExitError(), ctx.Err()))
			}
		}
		g.run.Figures[state.key] = time.Since(began).Seconds() * 1e3
	}
	return nil
}
