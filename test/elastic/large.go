package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/kiloraft/kiloraft/bench"
	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/test/internal/localcluster"
)

const (
	largePart        = "large"
	largeStepTimeout = 30 * time.Minute
	// largeRequestTimeout is the time after which a request has failed. It is that of the command line.
	largeRequestTimeout = 10 * time.Second
	// largeResidentMiBMax is the documented bound of a node's memory: twice the default of --memory.
	largeResidentMiBMax = 1024
	// Beside each step, largeWriters clients commit a transaction of two keys every largeWriteInterval.
	largeWriters       = 4
	largeWriteInterval = 20 * time.Millisecond
)

// largeRun is three nodes with one shard, whose split is postponed because of its transactions.
type largeRun struct {
	zonedCluster
	client *client.Client
	bytes  uint64 // of keys and values
	shards int    // of users, that the cluster must have
}

// largeFigures are the results of a step.
type largeFigures struct {
	Step      string  `json:"step"`
	Seconds   float64 `json:"seconds"`
	MiB       int     `json:"resident_mib"` // the peak of any node
	Writes    int     `json:"writes"`
	Failed    int     `json:"failed"`
	LongestMS float64 `json:"longest_ms"`

	firstError error
}

// runLarge takes a large shard through largeSteps. After a failure it keeps the logs, but not the stores.
func runLarge(ctx context.Context, p part, cfg config) *report {
	r := &report{Part: p.name, Environment: bench.CurrentEnvironment("")}
	dir, err := os.MkdirTemp("", "kiloraft-large-")
	if err != nil {
		r.fail("not measured: %v", err)
		return r
	}
	l := &largeRun{bytes: cfg.scale.Bytes, shards: 1}
	l.Binary, l.Dir = cfg.binary, dir
	figures, err := l.measure(ctx, cfg.scale.Settings, r)
	l.Close()
	if err != nil {
		r.fail("%v", err)
	}
	r.setFigures(figures)
	r.Table, r.Summary = largeTable(figures), fmt.Sprintf("bytes=%dMiB keys=%d", l.bytes>>20, l.rows())
	r.OK = len(r.Failures) == 0
	if r.OK || ctx.Err() != nil {
		_ = os.RemoveAll(dir) // it is temporary
		return r
	}
	for _, n := range l.Nodes {
		_ = os.RemoveAll(n.Store)
	}
	r.fail("the logs are in %s", dir)
	return r
}

func (l *largeRun) measure(ctx context.Context, set settings, r *report) (all []largeFigures, err error) {
	if err := l.setUp(ctx, set); err != nil {
		return nil, fmt.Errorf("not measured: %w", err)
	}
	defer l.client.Close()
	for _, step := range largeSteps {
		f, err := l.measureStep(ctx, step)
		all = append(all, f)
		fmt.Fprint(os.Stderr, largeTable([]largeFigures{f}))
		if f.Failed > 0 || f.Writes == 0 {
			r.fail("%s: %d of %d writes failed; the first error: %v", f.Step, f.Failed, f.Writes, f.firstError)
		}
		if f.MiB > largeResidentMiBMax {
			r.fail("%s: a node used %d MiB, and the limit is %d MiB", f.Step, f.MiB, largeResidentMiBMax)
		}
		if err != nil {
			return all, fmt.Errorf("%s: %w", f.Step, err)
		}
	}
	return all, nil
}

// setUp chooses split.size so that the shard ends just below the size at which it is split in any case.
func (l *largeRun) setUp(ctx context.Context, set settings) (err error) {
	ctx, cancel := context.WithTimeout(ctx, largeStepTimeout)
	defer cancel()
	if err := l.createCertificates(ctx); err != nil {
		return err
	}
	if err := l.create(ctx, zoneCount); err != nil {
		return err
	}
	for _, text := range append(settings{fmt.Sprint("split.size=", l.bytes/29), "split.load=0"}, set...) {
		name, value, _ := strings.Cut(text, "=")
		if err := l.Command(ctx, nil, "settings", "set", name, value); err != nil {
			return err
		}
	}
	l.client, err = client.Open(ctx, client.Options{Endpoints: l.Endpoints(), CertsDir: l.certsDir(), CertName: "ops",
		Timeout: largeRequestTimeout})
	return err
}

// measureStep runs a step beside writes, and then checks the number of shards.
func (l *largeRun) measureStep(ctx context.Context, step largeStep) (largeFigures, error) {
	ctx, cancel := context.WithTimeout(ctx, largeStepTimeout)
	defer cancel()
	fmt.Fprintln(os.Stderr, "elastic: large:", time.Now().Format(time.TimeOnly), step.name)
	f := largeFigures{Step: step.name}
	running, stop := context.WithCancel(ctx)
	var beside sync.WaitGroup
	var mu sync.Mutex
	for range largeWriters {
		beside.Go(func() {
			for bench.Sleep(running, largeWriteInterval) {
				began := time.Now()
				err := l.writeTwoRows(ctx)
				mu.Lock()
				f.count(time.Since(began), err)
				mu.Unlock()
			}
		})
	}
	beside.Go(func() { f.MiB = l.peakMiB(running) })
	bench.Sleep(ctx, time.Second)
	began := time.Now()
	err := step.run(l, ctx)
	f.Seconds = time.Since(began).Seconds()
	bench.Sleep(ctx, 2*time.Second) // placement polls once a second
	stop()
	beside.Wait()
	if err != nil {
		return f, err
	}
	return f, l.checkShards(ctx)
}

func (f *largeFigures) count(took time.Duration, err error) {
	f.Writes, f.LongestMS = f.Writes+1, max(f.LongestMS, toMillis(took))
	if err == nil {
		return
	}
	if f.Failed++; f.firstError == nil {
		f.firstError = err
	}
}

// peakMiB returns the most resident memory that a node has had until ctx ended.
func (l *largeRun) peakMiB(ctx context.Context) (most int) {
	for bench.Sleep(ctx, 50*time.Millisecond) {
		for _, n := range l.Nodes {
			most = max(most, statOf(n.Process()).ResidentMemory()>>20)
		}
	}
	return most
}

func (l *largeRun) userShards(ctx context.Context) ([]localcluster.Shard, error) {
	var all []localcluster.Shard
	if err := l.Command(ctx, &all, "shard", "list"); err != nil {
		return nil, err
	}
	if len(all) < 2 {
		return nil, errors.New("no user shard is listed")
	}
	return all[1:], nil
}

func (l *largeRun) checkShards(ctx context.Context) error {
	shards, err := l.userShards(ctx)
	if err == nil && len(shards) != l.shards {
		err = fmt.Errorf("there are %d user shards instead of %d", len(shards), l.shards)
	}
	return err
}

func largeTable(all []largeFigures) string {
	rows := [][]string{{"step", "seconds", "peak MiB", "writes", "failed", "longest"}}
	for _, f := range all {
		rows = append(rows, []string{f.Step, fmt.Sprintf("%.1f", f.Seconds), fmt.Sprint(f.MiB), fmt.Sprint(f.Writes),
			fmt.Sprint(f.Failed), millisText(f.LongestMS)})
	}
	return formatTable(rows)
}
