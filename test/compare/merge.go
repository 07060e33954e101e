package main

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"syscall"
	"time"

	"github.com/kiloraft/kiloraft/bench"
)

const (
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

// mergeTurn is a cluster of the part merge.
type mergeTurn struct {
	*config
	figures *namedFigures
	cluster *cluster
}

func (t *mergeTurn) note(name string, value float64) { t.figures.note(kiloraftName, name, value) }

func (c *config) measureMerges(ctx context.Context, r *report) error {
	return withCluster(ctx, c.plainKiloraft(), func(cluster *cluster) error {
		err := (&mergeTurn{config: c, figures: &r.Merge, cluster: cluster}).shrink(ctx)
		return errors.Join(cluster.exitError(), err)
	})
}

// shrink fills many mergeable shards, deletes all keys, and waits for the merges and the disk space.
func (t *mergeTurn) shrink(ctx context.Context) error {
	store, err := dialEtcdAPI(t.cluster)
	if err != nil {
		return err
	}
	defer store.close()
	f := rangeFill{keys: t.mergeShards * shrinkShardBytes / shrinkValueBytes, stride: 1, valueBytes: shrinkValueBytes}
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
	if err := t.splitRange(ctx, t.cluster, f.keys, t.mergeShards); err != nil {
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
