package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"syscall"
	"time"

	"github.com/kiloraft/kiloraft/bench"
	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/internal/words"
	"github.com/kiloraft/kiloraft/test/compare/load"
	"github.com/kiloraft/kiloraft/test/internal/subprocess"
)

const (
	// copyStartTime is how long a full copy is given to reach its rate.
	copyStartTime = time.Second
	mebibyte      = 1 << 20
)

// measureRestore fills one cluster and backs it up. Then it removes the cluster, and restores the backup into another.
func (c *config) measureRestore(ctx context.Context, r *report) error {
	repository, err := os.MkdirTemp("", "kiloraft-compare-repository-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(repository)
	mebibytes := float64(c.large.bytes()) / mebibyte
	var fillSeconds float64
	err = withCluster(ctx, c.plainKiloraft(), func(cluster *cluster) error {
		t := &backupTurn{config: c, cluster: cluster, figures: &r.Backup}
		if fillSeconds, err = t.fillThroughEtcdAPI(ctx); err != nil {
			return err
		}
		t.note("filling through etcd's API, MiB/s", mebibytes/fillSeconds)
		if err := errors.Join(cluster.awaitRest(ctx, largeRestWait), t.measureCopy(ctx, repository, mebibytes)); err != nil {
			return err
		}
		return t.measurePutsDuringCopy(ctx)
	})
	if err != nil {
		return err
	}
	return withCluster(ctx, c.plainKiloraft(), func(cluster *cluster) error {
		t := &backupTurn{config: c, cluster: cluster, figures: &r.Backup}
		seconds, err := t.timeCommand(ctx, "restore", "restore", "--from", repository, "--endpoints", strings.Join(cluster.endpoints(), ","))
		if err != nil {
			return err
		}
		t.note("a restore, MiB/s", mebibytes/seconds)
		t.note("a restore, to filling", fillSeconds/seconds)
		peak, err := cluster.peakMemory()
		t.note("peak memory of a restored node, MiB", float64(peak)/mebibyte)
		return errors.Join(err, t.checkCount(ctx))
	})
}

// fillThroughEtcdAPI writes random values in a random order of the keys, 512 puts at a time. It returns the seconds.
func (t *backupTurn) fillThroughEtcdAPI(ctx context.Context) (seconds float64, err error) {
	task := t.task(t.cluster, bench.Get, 1)
	task.Fill, task.Keys, task.ValueBytes, task.Settle, task.Duration = true, t.large.keys, t.large.valueBytes, 0, time.Millisecond
	task.FillByPuts = true
	logf("%-10s  filling %s keys of %s B", kiloraftName, words.Count(task.Keys), words.Count(uint64(task.ValueBytes)))
	result, err := runLoad(ctx, t.etcd, task)
	if err := errors.Join(t.cluster.exitError(), err); err != nil {
		return 0, fmt.Errorf("filling: %w", err)
	}
	for _, rate := range result.FillRates {
		seconds += float64(task.Keys) / float64(len(result.FillRates)) / rate
	}
	return seconds, nil
}

// measureCopy makes a full backup of the idle cluster, and verifies it.
func (t *backupTurn) measureCopy(ctx context.Context, repository string, mebibytes float64) error {
	seconds, err := t.timeCommand(ctx, "backup run --once", "backup", "run", "--once", "--to", repository, "--endpoints", strings.Join(t.cluster.endpoints(), ","))
	if err != nil {
		return err
	}
	t.note("a full backup, MiB/s", mebibytes/seconds)
	seconds, err = t.timeCommand(ctx, "backup verify", "backup", "verify", "--from", repository)
	t.note("verifying it, MiB/s", mebibytes/seconds)
	return err
}

// measurePutsDuringCopy compares the p99 of puts at half load without a backup, and while a new one makes its first copy.
func (t *backupTurn) measurePutsDuringCopy(ctx context.Context) error {
	t.puts = t.task(t.cluster, bench.Put, backupClients)
	t.puts.Keys = t.large.keys
	if err := t.findHalfLoad(ctx); err != nil {
		return err
	}
	t.note("half load on the filled cluster, puts/s", t.puts.Rate)
	for range t.rounds {
		var with *load.Result
		var usage load.Usage
		without, err := t.runPuts(ctx)
		if err != nil {
			return err
		}
		err = t.withBackup(ctx, func(p *subprocess.Process) error {
			bench.Sleep(ctx, copyStartTime)
			if with, err = t.runPuts(ctx); err != nil {
				return err
			}
			if !t.restorableTime(ctx).IsZero() {
				logf("%-10s  the copy has ended before the puts: lower -seconds, or raise -large-keys", kiloraftName)
			}
			usage, err = load.ReadUsage([]int{p.ID()})
			return err
		})
		if err != nil {
			return err
		}
		t.note("p99 of these puts, ms", without.P99Millis)
		t.note("during a full copy, to that", with.P99Millis/without.P99Millis)
		t.note("peak memory of `backup run`, MiB", float64(usage.PeakMemory)/mebibyte)
	}
	return nil
}

// timeCommand runs a command of Kiloraft, notes its peak memory under a name, and returns its seconds.
func (t *backupTurn) timeCommand(ctx context.Context, name string, args ...string) (seconds float64, err error) {
	cmd := subprocess.Command(ctx, t.kiloraft, args...)
	began := time.Now()
	if err := errors.Join(subprocess.Run(cmd).Decode(nil), t.cluster.exitError()); err != nil {
		return 0, err
	}
	seconds = time.Since(began).Seconds()
	t.note("peak memory of `"+name+"`, MiB", float64(cmd.ProcessState.SysUsage().(*syscall.Rusage).Maxrss)/1024) // KiB on Linux
	return seconds, nil
}

// checkCount fails unless the cluster has as many keys as were filled.
func (t *backupTurn) checkCount(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, largeReadTimeout)
	defer cancel()
	c, err := client.Open(ctx, client.Options{Endpoints: t.cluster.endpoints()})
	if err != nil {
		return err
	}
	defer c.Close()
	count, err := c.Count(ctx, nil, nil, 0)
	if err == nil && uint64(count) != t.large.keys {
		err = fmt.Errorf("%d keys were restored, and %d were written", count, t.large.keys)
	}
	return err
}
