package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/kiloraft/kiloraft/bench"
	"github.com/kiloraft/kiloraft/test/compare/load"
	"github.com/kiloraft/kiloraft/test/internal/subprocess"
)

const (
	backupClients = 64
	// backupStartTime is about how long a backup takes to begin, and to copy the keys of the part.
	backupStartTime = 5 * time.Second
	// lagInterval is no divisor of the backup's intervals, so that the samples meet all of their phases.
	lagInterval = 730 * time.Millisecond
)

// backupTurn is a cluster of the part backup or restore.
type backupTurn struct {
	*config
	cluster *cluster
	figures *namedFigures
	puts    load.Task // at half the rate that the cluster can serve
}

func (t *backupTurn) note(name string, value float64) { t.figures.note(kiloraftName, name, value) }

func (c *config) measureBackupCost(ctx context.Context, r *report) error {
	for _, shards := range c.shards {
		s := c.kiloraftSystem(shards)
		err := withCluster(ctx, s, func(cluster *cluster) error {
			t := &backupTurn{config: c, cluster: cluster, figures: &r.Backup, puts: c.task(cluster, bench.Put, backupClients)}
			t.puts.Fill = true
			err := errors.Join(c.keepShards(ctx, cluster), t.findHalfLoad(ctx))
			t.note(s.name+": half load, puts/s", t.puts.Rate)
			for round := 0; err == nil && round < c.rounds; round++ {
				err = t.measureCost(ctx, s.name+": ")
			}
			return err
		})
		if err != nil {
			return fmt.Errorf("%s: %w", s.name, err)
		}
	}
	return nil
}

// findHalfLoad sets the rate of the puts.
func (t *backupTurn) findHalfLoad(ctx context.Context) error {
	t.puts.Warmup, t.puts.Duration = t.warmup(), t.duration
	result, err := t.runPuts(ctx)
	if err == nil {
		t.puts.Fill, t.puts.Warmup, t.puts.Rate = false, 0, result.OpsPerSec/2
		t.puts.Clients *= 16 // so that a put that is due finds a client
	}
	return err
}

// runPuts fails if a put does.
func (t *backupTurn) runPuts(ctx context.Context) (*load.Result, error) {
	t.puts.Seed += 2
	result, err := runLoad(ctx, t.self, t.puts)
	if err == nil && result.Errors > 0 {
		err = fmt.Errorf("%d puts have failed: %s", result.Errors, strings.Join(result.FirstErrors, "; "))
	}
	return result, errors.Join(t.cluster.exitError(), err)
}

// measureCost runs the puts without a backup, twice with one, and without again. The lag is sampled in a run of its own: `status` costs CPU.
func (t *backupTurn) measureCost(ctx context.Context, prefix string) error {
	before, err := t.runPuts(ctx)
	if err != nil {
		return err
	}
	var servers, own, lag float64
	err = t.withBackup(ctx, func(p *subprocess.Process) error {
		if err := t.cluster.waitUntil(ctx, readyTimeout, func(ctx context.Context) bool { return !t.restorableTime(ctx).IsZero() }); err != nil {
			return fmt.Errorf("the backup does not become restorable: %w", err)
		}
		for range 2 {
			began, err1 := load.ReadUsage([]int{p.ID()})
			result, err2 := t.runPuts(ctx)
			ended, err3 := load.ReadUsage([]int{p.ID()})
			if err := errors.Join(err1, err2, err3); err != nil {
				return err
			}
			servers += result.ServerMicros / 2
			own += float64(ended.Since(began).CPU.Microseconds()) / float64(result.Ops) / 2
		}
		lag, err = t.longestLag(ctx)
		return err
	})
	if err != nil {
		return err
	}
	after, err := t.runPuts(ctx)
	if err != nil {
		return err
	}
	without := (before.ServerMicros + after.ServerMicros) / 2
	t.note(prefix+"server CPU per put without a backup, µs", without)
	t.note(prefix+"more with a backup, %", 100*(servers/without-1))
	t.note(prefix+"the same with the backup's own process, %", 100*((servers+own)/without-1))
	t.note(prefix+"longest lag in `status`, s", lag)
	return nil
}

// longestLag runs the puts, and returns the largest age of the restorable time in seconds. Sampling begins after a third of the run.
// Until then the age may be that of an idle cluster's last timestamp.
func (t *backupTurn) longestLag(ctx context.Context) (float64, error) {
	sampling, stop := context.WithTimeout(ctx, t.duration)
	defer stop()
	longest := make(chan time.Duration)
	go func() {
		var lag time.Duration
		for bench.Sleep(sampling, t.duration/3); sampling.Err() == nil; bench.Sleep(sampling, lagInterval) {
			asked := time.Now()
			lag = max(lag, asked.Sub(t.restorableTime(ctx)))
		}
		longest <- lag
	}()
	_, err := t.runPuts(ctx)
	return (<-longest).Seconds(), err
}

func (t *backupTurn) restorableTime(ctx context.Context) time.Time {
	return t.readStatus(ctx, t.cluster).Backup.RestorableTime
}

// withBackup calls use while a continuous backup runs into a new repository, and removes the repository.
func (t *backupTurn) withBackup(ctx context.Context, use func(*subprocess.Process) error) error {
	repository, endpoints := filepath.Join(t.cluster.Dir, "repository"), strings.Join(t.cluster.endpoints(), ",")
	cmd := subprocess.Command(ctx, t.kiloraft, "backup", "run", "--to", repository, "--endpoints", endpoints)
	p, err := subprocess.Start(cmd, repository+".log")
	if err != nil {
		return err
	}
	if err = use(p); !p.Running() {
		err = errors.Join(err, fmt.Errorf("the backup has ended: %s", subprocess.Tail(repository+".log", 3)))
	}
	return errors.Join(err, p.Stop(syscall.SIGTERM, 10*time.Second),
		subprocess.Run(subprocess.Command(ctx, t.kiloraft, "backup", "stop", "--endpoints", endpoints)).Decode(nil), os.RemoveAll(repository))
}

// backupTable has the medians of the rounds, and their range.
func (r *report) backupTable() [][]string {
	rows := [][]string{{"backup", "median", "of the rounds"}}
	for _, f := range r.Backup {
		rounds, spread := f.Values[kiloraftName], ""
		if len(rounds) > 1 {
			spread = numberText(slices.Min(rounds)) + " to " + numberText(slices.Max(rounds))
		}
		rows = append(rows, []string{f.Name, numberText(median(rounds)), spread})
	}
	return rows
}
