package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"runtime"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// startTimeout is how long the cluster may take to become healthy at first.
	startTimeout = 90 * time.Second
	// healTimeout is how long it may take to become healthy after the faults.
	healTimeout = 90 * time.Second
	// checkTimeout bounds all reads of the final check, and porcupineTimeout the search for one
	// key.
	checkTimeout     = 5 * time.Minute
	porcupineTimeout = time.Minute
)

// run runs a cluster with faults. It reports whether all checks passed.
func run(ctx context.Context, cfg config) bool {
	started := time.Now()
	logf := newLog(started)
	fmt.Printf("chaos: %d nodes for %v, seed %d; faults: %s\n", cfg.nodes, cfg.duration, cfg.seed, cfg.faultMeans())
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	fs := &failures{logf: logf, stop: cancel}
	dir, err := os.MkdirTemp("", "kiloraft-chaos-")
	if err != nil {
		fmt.Fprintln(os.Stderr, "chaos:", err)
		return false
	}
	r := report{cfg: cfg}
	err = runCluster(ctx, cfg, dir, fs, started, &r)
	if err != nil {
		fs.abort(err)
	}
	ok := !fs.failed()
	r.print(fs, time.Since(started))
	if (ok || errors.Is(err, errInterrupted)) && !cfg.keepDir {
		if err := os.RemoveAll(dir); err != nil {
			fmt.Fprintln(os.Stderr, "chaos:", err)
		}
	} else {
		fmt.Printf("chaos: logs and stores are in %s\n", dir)
	}
	if !ok {
		fmt.Printf("chaos: to inject the same faults again: make %s DURATION=%v SEED=%d NODES=%d SHARDS=%d PROCS=%d\n",
			cfg.target(), cfg.duration, cfg.seed, cfg.nodes, cfg.shards, runtime.GOMAXPROCS(0))
	}
	fmt.Println(r.summary(ok))
	return ok
}

var (
	errInterrupted = errors.New("interrupted")
	// errFailed: the failures are already recorded.
	errFailed = errors.New("a check failed")
)

// target returns the make target of the run.
func (c config) target() string {
	if c.old != nil {
		return "chaos-upgrade"
	}
	return "chaos"
}

// faultMeans describes how faults are injected.
func (c config) faultMeans() string {
	if c.noNamespaces == "" {
		return "network namespaces, small disks, and proxies"
	}
	return "proxies alone (no namespaces and mounts: " + c.noNamespaces + ")"
}

// newLog returns a function that prints lines with the time since the start.
func newLog(started time.Time) func(string, ...any) {
	var mu sync.Mutex
	return func(format string, args ...any) {
		mu.Lock()
		defer mu.Unlock()
		fmt.Printf("%6.1f s  %s\n", time.Since(started).Seconds(), fmt.Sprintf(format, args...))
	}
}

// runCluster starts the cluster and the workload, injects faults, heals them, and checks
// everything. It returns an error if the run could not continue. Failed checks are recorded in
// fs.
func runCluster(ctx context.Context, cfg config, dir string, fs *failures, started time.Time, r *report) error {
	c, err := newCluster(cfg, dir, fs, rand.New(rand.NewPCG(cfg.seed, 0)))
	defer func() {
		fs.close()
		c.close(fs.failed())
	}()
	if err != nil {
		return err
	}
	for _, n := range c.Nodes {
		if err := c.start(n); err != nil {
			return err
		}
	}
	if err := c.runCLIAt(ctx, startTimeout, c.Endpoints()[:1], nil, "init", "--shards", fmt.Sprint(keyRanges)); err != nil {
		return err
	}
	if err := c.awaitHealthy(ctx, startTimeout); ctx.Err() != nil && !fs.failed() {
		return errInterrupted
	} else if err != nil {
		return fmt.Errorf("the cluster does not become healthy: %w", err)
	}
	if err := c.splitBusyShards(ctx); err != nil {
		return err
	}
	if err := c.configure(ctx); err != nil {
		return err
	}
	if cfg.old == nil { // the stages of an upgrade do not accompany a backup
		r.backup, err = startBackup(ctx, c)
		defer r.backup.close()
		if err != nil {
			return err
		}
	}
	a := newAvailability(keyRanges, time.Now(), func(keyRange int, d time.Duration) {
		fs.logf("%-10s no operation succeeded in range %d for %.1f s", "", keyRange, d.Seconds())
	})
	wl, err := openWorkload(ctx, c, a, cfg.seed, started)
	if err != nil {
		return err
	}
	defer func() {
		wl.stop()
		wl.close()
	}()
	if cfg.old != nil {
		if wl.old, err = startOldClient(c, cfg.old.client); err != nil {
			return err
		}
	}
	if err := wl.openAccounts(ctx, c); err != nil {
		return fmt.Errorf("the accounts cannot be written: %w", err)
	}
	fs.logf("the cluster is healthy; %d clients start", wl.start())
	watchCtx, stopWatchers := context.WithCancel(ctx)
	defer wl.watchers.running.Wait()
	defer stopWatchers()
	wl.startWatchers(watchCtx)
	err = injectFaults(ctx, cfg, c, wl, r.backup)
	switch {
	case fs.failed():
		return errFailed
	case ctx.Err() != nil:
		return errInterrupted
	case err != nil:
		return err
	}
	fs.logf("everything is healed")
	healed := time.Now()
	err = c.awaitHealthy(ctx, healTimeout)
	r.healing = time.Since(healed)
	if err == nil {
		wl.slowed.Store(true)
		err = (&nemesis{cluster: c, ctx: ctx, availability: a, kinds: cfg.kinds, logf: fs.logf}).injectLasting(cfg)
	}
	a.finish(time.Now())
	wl.stop()
	r.workload, r.availability = wl, a
	switch {
	case ctx.Err() != nil && !fs.failed():
		return errInterrupted
	case err != nil:
		return fmt.Errorf("the cluster does not recover: %w", err)
	}
	fs.logf("the cluster is healthy; everything is read and compared")
	checkCtx, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()
	return check(checkCtx, c, wl, r)
}

// injectFaults returns when the run's duration is over, and all faults are healed.
func injectFaults(ctx context.Context, cfg config, c *cluster, wl *workload, b *backup) error {
	if cfg.old != nil {
		u := upgrade{cluster: c, cfg: cfg, workload: wl, rnd: rand.New(rand.NewPCG(cfg.seed, 4))}
		return u.run(ctx)
	}
	ctx, over := context.WithTimeout(ctx, cfg.duration)
	defer over()
	defer b.accompany(ctx, wl.clients[0], cfg.seed)()
	f := nemesis{cluster: c, ctx: ctx, availability: wl.availability, kinds: cfg.kinds, logf: c.failures.logf}
	f.run(cfg.seed)
	return nil
}

// inParallel calls functions for 0 to n-1 on a few goroutines. Each goroutine creates its own
// function with worker. It returns the first error.
func inParallel(n int, worker func(int) func(int) error) error {
	const goroutines = 12
	var next atomic.Int64
	var all sync.WaitGroup
	errs := make([]error, goroutines)
	for g := range goroutines {
		do := worker(g)
		all.Go(func() {
			for errs[g] == nil {
				i := int(next.Add(1)) - 1
				if i >= n {
					return
				}
				errs[g] = do(i)
			}
		})
	}
	all.Wait()
	return cmp.Or(errs...)
}
