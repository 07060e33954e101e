package main

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/kiloraft/kiloraft/internal/bench"
	"github.com/kiloraft/kiloraft/test/compare/load"
)

const (
	mergePart = "merge"

	churnStep, shrinkStep = "churn", "shrink"

	// churnShards is small, so that each split and merge meets much of the load.
	churnShards  = 8
	churnClients = 64
	churnMerges  = 20

	shrinkShardBytes = 256 << 10
	shrinkValueBytes = 4 << 10
	// shrunkShards is the number of shards to fall below, with the meta shard.
	shrunkShards  = 10
	shrinkTimeout = 10 * time.Minute
	// spaceWait bounds the wait for the disk space after the last merge.
	spaceWait = time.Minute
	// shrinkPollPause is long, because `status` asks for every shard.
	shrinkPollPause = time.Second
)

// mergeConfig holds the flags of the part merge.
type mergeConfig struct {
	steps    []string
	duration time.Duration // of all splits and merges of the step churn
	shards   int           // of the step shrink
}

func unknownMergeStep(name string) bool { return name != churnStep && name != shrinkStep }

// mergeTurn is a cluster of the part merge.
type mergeTurn struct {
	*config
	figures *namedFigures
	cluster *cluster
}

func (t *mergeTurn) note(name string, value float64) { t.figures.note(kiloraftName, name, value) }

func (c *config) measureMerges(ctx context.Context, r *report) error {
	for _, step := range c.merges.steps {
		s, measure := c.kiloraftSystem(churnShards), (*mergeTurn).churn
		if step == shrinkStep {
			s, measure = c.plainKiloraft(), (*mergeTurn).shrink
		}
		err := withCluster(ctx, s, func(cluster *cluster) error {
			err := measure(&mergeTurn{config: c, figures: &r.Merge, cluster: cluster}, ctx)
			return errors.Join(cluster.exitError(), err)
		})
		if err != nil {
			return fmt.Errorf("%s: %w", step, err)
		}
	}
	return nil
}

// churn offers half the peak of puts and gets: alone, while shards are split and merged, and alone again.
func (t *mergeTurn) churn(ctx context.Context) error {
	if err := t.keepShards(ctx, t.cluster); err != nil {
		return err
	}
	task := t.task(t.cluster, bench.Mixed, churnClients)
	task.Fill, task.Warmup, task.Duration = true, t.warmup(), t.duration
	peak, err := t.runFor(ctx, task, t.duration)
	if err != nil {
		return err
	}
	task.Fill, task.Warmup, task.Rate = false, 0, peak.OpsPerSec/2
	task.Clients *= 16 // so that an operation that is due finds a client
	t.note("half load, operations/s", task.Rate)
	before, err := t.runFor(ctx, task, t.merges.duration/4)
	if err != nil {
		return err
	}
	changed := make(chan error, 1)
	go func() { changed <- t.splitAndMerge(ctx) }()
	busy, err := t.runFor(ctx, task, t.merges.duration)
	if err := errors.Join(<-changed, err); err != nil {
		return err
	}
	after, err := t.runFor(ctx, task, t.merges.duration/4)
	if err != nil {
		return err
	}
	t.note("operations during the splits and merges, none failed", float64(busy.Ops))
	t.note("p99 before, ms", before.P99Millis)
	t.note("p99 meanwhile, ms", busy.P99Millis)
	t.note("p99 afterwards, ms", after.P99Millis)
	t.note("p99 meanwhile, to the mean of before and afterwards", 2*busy.P99Millis/(before.P99Millis+after.P99Millis))
	return nil
}

// runFor runs a load. It fails if an operation does, or finds no value.
func (t *mergeTurn) runFor(ctx context.Context, task load.Task, d time.Duration) (*load.Result, error) {
	task.Duration = d
	result, err := runLoad(ctx, t.self, task)
	if err == nil && result.Errors > 0 {
		err = fmt.Errorf("%d operations have failed: %s", result.Errors, strings.Join(result.FirstErrors, "; "))
	}
	return result, err
}

// splitAndMerge splits one shard after the other in the middle, and merges it again, at even intervals.
func (t *mergeTurn) splitAndMerge(ctx context.Context) error {
	interval, began := t.merges.duration/(2*churnMerges), time.Now()
	var longest [2]time.Duration
	for i := range 2 * churnMerges {
		if !bench.Sleep(ctx, time.Until(began.Add(interval/2+time.Duration(i)*interval))) {
			return ctx.Err()
		}
		middle := fmt.Sprintf(`\x%02x`, (i/2%churnShards*256+128)/churnShards)
		asked := time.Now()
		if err := t.command(ctx, t.cluster, "shard", []string{"split", "merge"}[i%2], "--at", middle); err != nil {
			return err
		}
		longest[i%2] = max(longest[i%2], time.Since(asked))
	}
	t.note(fmt.Sprintf("%d splits and %d merges, s", churnMerges, churnMerges), time.Since(began).Seconds())
	t.note("the longest `shard split`, ms", longest[0].Seconds()*1e3)
	t.note("the longest `shard merge`, ms", longest[1].Seconds()*1e3)
	return nil
}

// shrink fills many mergeable shards, deletes all keys, and waits for the merges and the disk space.
func (t *mergeTurn) shrink(ctx context.Context) error {
	store, err := dialEtcdAPI(t.cluster)
	if err != nil {
		return err
	}
	defer store.close()
	f := rangeFill{keys: t.merges.shards * shrinkShardBytes / shrinkValueBytes, stride: 1, valueBytes: shrinkValueBytes}
	if err := t.grow(ctx, store, f); err != nil {
		return err
	}
	filled := t.cluster.diskSpace()
	t.note("shards before the delete", float64(t.shardCount(ctx)))
	began := time.Now()
	if err := store.deleteRange(ctx, f.keys); err != nil {
		return err
	}
	t.note("the delete is answered after, s", time.Since(began).Seconds())
	// The defaults would add ten minutes for the deleted values, and for each round of merges.
	if err := errors.Join(t.set(ctx, "kv.retention", "1s"), t.set(ctx, "merge.after", "1s")); err != nil {
		return err
	}
	if err := t.awaitShrunk(ctx); err != nil {
		return err
	}
	t.note(fmt.Sprintf("fewer than %d shards after, s", shrunkShards), time.Since(began).Seconds())
	// Space that does not come back is a result.
	_ = t.cluster.waitUntil(ctx, spaceWait, func(context.Context) bool { return t.cluster.diskSpace().data <= filled.data/10 })
	left := t.cluster.diskSpace()
	t.note("tables and blob files of all nodes before the delete, MiB", float64(filled.data)/mebibyte)
	t.note("tables and blob files at the end, MiB", float64(left.data)/mebibyte)
	t.note("other files before the delete, MiB", float64(filled.other)/mebibyte)
	t.note("other files at the end, MiB", float64(left.other)/mebibyte)
	t.note("the end, after the delete, s", time.Since(began).Seconds())
	t.note("shards at the end", float64(t.shardCount(ctx)))
	return store.expectEmptyRange(ctx)
}

// grow fills the range, and divides it at borders that are not kept. Splits by size would leave the same, and take minutes.
func (t *mergeTurn) grow(ctx context.Context, store *etcdAPI, f rangeFill) error {
	logf("%-10s  filling %v", kiloraftName, f)
	if err := store.fill(ctx, f); err != nil {
		return err
	}
	if err := t.splitRange(ctx, t.cluster, f.keys, t.merges.shards); err != nil {
		return err
	}
	if err := t.command(ctx, t.cluster, "shard", "unsplit", "--all", "--timeout", formTimeout.String()); err != nil {
		return err
	}
	return t.cluster.awaitRest(ctx, deleteRestWait)
}

func (t *mergeTurn) set(ctx context.Context, name, value string) error {
	return t.command(ctx, t.cluster, "settings", "set", name, value)
}

// shardCount returns 0 if the cluster does not answer.
func (t *mergeTurn) shardCount(ctx context.Context) int {
	return t.readStatus(ctx, t.cluster).Shards
}

func (t *mergeTurn) awaitShrunk(ctx context.Context) error {
	const pollsPerLine = 10
	shards, polls := 0, 0
	err := t.cluster.waitUntil(ctx, shrinkTimeout, func(ctx context.Context) bool {
		if !bench.Sleep(ctx, shrinkPollPause) {
			return false
		}
		shards = t.shardCount(ctx)
		if polls++; polls%pollsPerLine == 0 {
			logf("%-10s  %d shards", kiloraftName, shards)
		}
		return shards > 0 && shards < shrunkShards
	})
	if err != nil {
		return fmt.Errorf("with %d shards: %w", shards, err)
	}
	return nil
}

// diskSpace is what the stores of all nodes take, in bytes.
type diskSpace struct {
	data  int64 // tables and blob files
	other int64 // mostly write-ahead logs and ballast, whose size follows from --memory
}

// diskSpace leaves out files that vanish meanwhile.
func (c *cluster) diskSpace() (s diskSpace) {
	const blockBytes = 512
	for i := range c.Nodes {
		_ = filepath.WalkDir(c.store(i), func(path string, entry fs.DirEntry, err error) error {
			if err != nil {
				return nil
			}
			sum := &s.other
			if kind := filepath.Ext(path); kind == ".sst" || kind == ".blob" {
				sum = &s.data
			}
			if info, err := entry.Info(); err == nil {
				*sum += info.Sys().(*syscall.Stat_t).Blocks * blockBytes
			}
			return nil
		})
	}
	return s
}

func (r *report) mergeTable() [][]string {
	rows := [][]string{{"merge", kiloraftName}}
	for _, f := range r.Merge {
		rows = append(rows, []string{f.Name, numberText(median(f.Values[kiloraftName]))})
	}
	return rows
}
