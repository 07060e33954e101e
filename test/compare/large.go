package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"syscall"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/kiloraft/kiloraft/bench"
	"github.com/kiloraft/kiloraft/bench/kubernetes"
	"github.com/kiloraft/kiloraft/internal/words"
	"github.com/kiloraft/kiloraft/test/compare/load"
)

const (
	// smallValueBytes is what etcd gets, which holds at most 8 GiB.
	smallValueBytes  = 64
	fillKeyBytes     = 32
	largeReadTimeout = 5 * time.Minute
	restartTimeout   = 10 * time.Minute
	// largeRestWait bounds the wait for the compactions that filling has left.
	largeRestWait = 5 * time.Minute
)

// largeConfig holds the flags of the parts large and restore.
type largeConfig struct {
	keys       uint64
	valueBytes int
}

// bytes returns the size of all keys and values.
func (l largeConfig) bytes() uint64 { return l.keys * uint64(fillKeyBytes+l.valueBytes) }

// largeRuns returns the stores in the order of their runs. Only a comparison with other binaries has several rounds.
func (c *config) largeRuns() (runs []system) {
	stores := c.allStores((*config).plainKiloraft)
	if len(c.otherBinaries()) == 0 {
		return stores
	}
	for range c.rounds {
		runs = append(runs, stores...)
		slices.Reverse(stores)
	}
	return runs
}

// largeRead is a read over all keys. Its answer has their number.
type largeRead struct {
	name  string
	limit int64 // 0: only the count
}

var largeReads = []largeRead{{"a count", 0}, {"a first page of 1", 1}, {"a first page of 500", 500}}

// largeTurn measures the part large for one system.
type largeTurn struct {
	*config
	figures *namedFigures
	system  system
	cluster *cluster
}

func (l *largeTurn) note(name string, value float64) { l.figures.note(l.system.name, name, value) }

func (l *largeTurn) measure(ctx context.Context) error {
	if err := l.fill(ctx); err != nil {
		return err
	}
	if err := l.timeRead(ctx, largeReads[0], 0, " for the first time"); err != nil {
		return err
	}
	for _, read := range largeReads {
		for node := range clusterNodes {
			if err := l.timeRead(ctx, read, node, ""); err != nil {
				return err
			}
		}
	}
	// Each node has read its own replicas, and so from its disk. Now the values are cached.
	for node := range clusterNodes {
		if err := l.timeRead(ctx, largeReads[len(largeReads)-1], node, ", repeated"); err != nil {
			return err
		}
	}
	if err := l.getAtRandom(ctx); err != nil {
		return err
	}
	for _, read := range largeReads {
		if err := l.restartAll(ctx); err != nil {
			return err
		}
		if err := l.timeRead(ctx, read, 0, " right after a restart"); err != nil {
			return err
		}
	}
	peak, err := l.cluster.peakMemory()
	l.notePeakMemory(l.figures, l.system, peak)
	return err
}

// fill writes random values in a random order of the keys, with the store's own client. Only Kiloraft's figures are
// noted: etcd's are those of other values.
func (l *largeTurn) fill(ctx context.Context) error {
	t := l.task(l.cluster, bench.Get, 1)
	t.Fill, t.Keys, t.ValueBytes, t.Settle, t.Duration = true, l.large.keys, l.large.valueBytes, 0, time.Millisecond
	if l.system.name == etcdSystem {
		t.ValueBytes = smallValueBytes
	}
	logf("%-10s  filling %s keys of %s B", l.system.name, words.Count(t.Keys), words.Count(uint64(t.ValueBytes)))
	before, err := load.ReadCosts(t.Servers, t.Folder)
	if err != nil {
		return err
	}
	result, err := runLoad(ctx, l.system.loader, t)
	if err := errors.Join(l.cluster.exitError(), err); err != nil {
		return fmt.Errorf("filling: %w", err)
	}
	filled, err := load.ReadCosts(t.Servers, t.Folder)
	if err := errors.Join(err, l.cluster.awaitRest(ctx, largeRestWait)); err != nil || l.system.name == etcdSystem {
		return err
	}
	rested, err := load.ReadCosts(t.Servers, t.Folder)
	if err != nil {
		return err
	}
	keyBytes := float64(fillKeyBytes + t.ValueBytes)
	first, last := result.FillRates[0], result.FillRates[len(result.FillRates)-1]
	secondsPerKey := 0.0
	for _, rate := range result.FillRates {
		secondsPerKey += 1 / rate / float64(len(result.FillRates))
	}
	l.note("filling, MiB/s", keyBytes/secondsPerKey/mebibyte)
	l.note("filling the first tenth, MiB/s", first*keyBytes/(1<<20))
	l.note("filling the last tenth, MiB/s", last*keyBytes/(1<<20))
	l.note("the last tenth, to the first", last/first)
	_, _, written := filled.PerOperation(before, t.Keys)
	l.note("bytes written per byte on each node, while filling", written/keyBytes/clusterNodes)
	_, _, written = rested.PerOperation(before, t.Keys)
	l.note("the same until the nodes are at rest", written/keyBytes/clusterNodes)
	l.note("shards", float64(l.readStatus(ctx, l.cluster).Shards))
	return nil
}

// getAtRandom measures gets of all keys. Like filling, it is noted only for Kiloraft.
func (l *largeTurn) getAtRandom(ctx context.Context) error {
	if l.system.name == etcdSystem {
		return nil
	}
	t := l.task(l.cluster, bench.Get, 64)
	t.Keys, t.ValueBytes, t.Warmup, t.Duration = l.large.keys, l.large.valueBytes, 5*time.Second, l.duration
	result, err := runLoad(ctx, l.system.loader, t)
	if err := errors.Join(l.cluster.exitError(), err); err != nil {
		return fmt.Errorf("random gets: %w", err)
	}
	if result.Errors > 0 {
		return fmt.Errorf("%d random gets have failed", result.Errors)
	}
	l.note("random gets of 64 clients, per second", result.OpsPerSec)
	return nil
}

// timeRead makes a read at a node, through etcd's API. One that fails is a result, and leaves its cell empty.
func (l *largeTurn) timeRead(ctx context.Context, read largeRead, node int, when string) error {
	conn, err := kubernetes.Dial(l.cluster.Nodes[node].Address, insecure.NewCredentials())
	if err != nil {
		return err
	}
	defer conn.Close()
	readCtx, cancel := context.WithTimeout(ctx, largeReadTimeout)
	defer cancel()
	kv, all := pb.NewKVClient(conn), []byte{0}
	// This key is outside the range. Its put connects, and keeps a store from repeating what it has answered at the last revision.
	if _, err := kv.Put(readCtx, &pb.PutRequest{Key: all}, grpc.WaitForReady(true)); err != nil {
		return fmt.Errorf("a put before %s: %w", read.name+when, err)
	}
	began := time.Now()
	answer, err := kv.Range(readCtx, &pb.RangeRequest{Key: []byte{0, 0}, RangeEnd: all, Limit: read.limit, CountOnly: read.limit == 0})
	switch {
	case err != nil:
		logf("%-10s  %s has FAILED after %.1f s: %v", l.system.name, read.name+when, time.Since(began).Seconds(), err)
		return errors.Join(l.cluster.exitError(), ctx.Err())
	case uint64(answer.Count) != l.large.keys || int64(len(answer.Kvs)) != read.limit:
		return fmt.Errorf("%s has %d keys and the count %d, and %d were written", read.name+when, len(answer.Kvs), answer.Count, l.large.keys)
	}
	l.note(read.name+when+", ms", time.Since(began).Seconds()*1e3)
	return nil
}

// restartAll stops all nodes, starts them, and waits until they serve. The operating system keeps its cache.
func (l *largeTurn) restartAll(ctx context.Context) error {
	if _, err := l.cluster.peakMemory(); err != nil {
		return err
	}
	l.cluster.Stop(syscall.SIGTERM)
	began := time.Now()
	for i := range l.cluster.Nodes {
		if err := l.cluster.restart(i); err != nil {
			return err
		}
	}
	if err := l.cluster.waitUntil(ctx, restartTimeout, func(ctx context.Context) bool { return l.system.ready(ctx, l.cluster) }); err != nil {
		return fmt.Errorf("restarting: %w", err)
	}
	l.note("a restart of all nodes, s", time.Since(began).Seconds())
	return nil
}
