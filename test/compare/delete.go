package main

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/codes"
	grpcstatus "google.golang.org/grpc/status"

	"github.com/kiloraft/kiloraft/bench"
	"github.com/kiloraft/kiloraft/test/compare/load"
)

const (
	// otherClients is enough for every put that is due while a store stands still for two seconds, at the default rate.
	otherClients = 2000
	// otherPutsMargin is how long the puts run before a delete and after it. Those that have waited for it need the time to end.
	otherPutsMargin = 100 * time.Millisecond
	deleteTimeout   = 2 * time.Minute
	deleteRestWait  = 20 * time.Second
	memoryInterval  = 20 * time.Millisecond
	leaseSeconds    = 3600
)

// deleteConfig holds the flags of the part delete.
type deleteConfig struct {
	keys, leasedKeys int
	shards           int
	rate             int // of puts to other keys, per second
}

// deleteTurn measures the part delete for one system. All calls use etcd's API.
type deleteTurn struct {
	*config
	figures *namedFigures
	system  system
	cluster *cluster
	store   *etcdAPI

	putsFailed bool // the latency of the others says nothing then
}

func (t *deleteTurn) note(name string, value float64) { t.figures.note(t.system.name, name, value) }

func (c *config) measureDeletes(ctx context.Context, r *report, s system) error {
	return withCluster(ctx, s, func(cluster *cluster) error {
		store, err := dialEtcdAPI(cluster)
		if err != nil {
			return err
		}
		defer store.close()
		t := &deleteTurn{config: c, figures: &r.Delete, system: s, cluster: cluster, store: store}
		if s.name != etcdSystem {
			err = t.split(ctx)
		}
		if err == nil {
			err = t.measureRange(ctx)
		}
		if err == nil {
			err = t.measureLease(ctx)
		}
		return errors.Join(cluster.exitError(), err)
	})
}

// split divides the range evenly, waits until the leaders have spread, and keeps the shards.
func (t *deleteTurn) split(ctx context.Context) error {
	if err := t.splitRange(ctx, t.cluster, t.deletes.keys, t.deletes.shards); err != nil {
		return err
	}
	_ = t.cluster.waitUntil(ctx, balanceTimeout, func(ctx context.Context) bool { return t.readStatus(ctx, t.cluster).balanced() })
	return t.keepShards(ctx, t.cluster)
}

// splitRange divides the first keys of the range evenly among some shards.
func (c *config) splitRange(ctx context.Context, cluster *cluster, keys, shards int) error {
	return c.splitInto(ctx, cluster, shards, func(i int) string { return string(rangeKey(i * keys / shards)) })
}

// splitInto splits at the start of each shard but the first.
func (c *config) splitInto(ctx context.Context, cluster *cluster, shards int, start func(i int) string) error {
	const keysPerCommand = 100
	for first := 1; first < shards; first += keysPerCommand {
		args := []string{"shard", "split", "--timeout", formTimeout.String()}
		for i := first; i < min(first+keysPerCommand, shards); i++ {
			args = append(args, "--at", start(i))
		}
		if err := c.command(ctx, cluster, args...); err != nil {
			return err
		}
	}
	return nil
}

// measureRange deletes the range with one call, while other keys are written.
func (t *deleteTurn) measureRange(ctx context.Context) error {
	if err := t.fill(ctx, rangeFill{keys: t.deletes.keys, stride: 1, valueBytes: valueBytes}); err != nil {
		return err
	}
	quiet, err := t.withOtherPuts(ctx, func() error {
		bench.Sleep(ctx, t.duration)
		return ctx.Err()
	})
	if err != nil {
		return err
	}
	var added uint64
	busy, err := t.withOtherPuts(ctx, func() (err error) {
		added, err = t.cluster.memoryAddedBy(func() error {
			return t.timeRemoval(ctx, "a delete", func(ctx context.Context) error { return t.store.deleteRange(ctx, t.deletes.keys) })
		})
		return err
	})
	if err != nil {
		return err
	}
	t.note("most resident memory added on a node, MiB", float64(added)/mebibyte)
	t.note("p99 of puts to other keys before, ms", quiet.P99)
	if t.putsFailed {
		return t.cluster.awaitRest(ctx, deleteTimeout)
	}
	t.note("p99 of these puts meanwhile, ms", busy.P99)
	t.note("p99 meanwhile, to before", busy.P99/quiet.P99)
	t.note("the longest of these puts, ms", busy.Max)
	return nil
}

// measureLease revokes a lease whose keys are spread over the range.
func (t *deleteTurn) measureLease(ctx context.Context) error {
	leases := pb.NewLeaseClient(t.store.conns[0])
	lease, err := leases.LeaseGrant(ctx, &pb.LeaseGrantRequest{TTL: leaseSeconds})
	if err != nil {
		return fmt.Errorf("granting a lease: %w", err)
	}
	if err := t.fill(ctx, rangeFill{keys: t.deletes.leasedKeys, stride: max(1, t.deletes.keys/t.deletes.leasedKeys), valueBytes: valueBytes, lease: lease.ID}); err != nil {
		return err
	}
	return t.timeRemoval(ctx, "a revoke", func(ctx context.Context) error {
		_, err := leases.LeaseRevoke(ctx, &pb.LeaseRevokeRequest{ID: lease.ID})
		return err
	})
}

func (t *deleteTurn) fill(ctx context.Context, f rangeFill) error {
	logf("%-10s  filling %v", t.system.name, f)
	if err := t.store.fill(ctx, f); err != nil {
		return err
	}
	return t.cluster.awaitRest(ctx, deleteRestWait)
}

// timeRemoval notes when a call that empties the range is answered, and when a count of the range is. Kiloraft answers before its
// shards have swept the keys, and the count waits for them.
func (t *deleteTurn) timeRemoval(ctx context.Context, name string, remove func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, deleteTimeout)
	defer cancel()
	began := time.Now()
	switch err := remove(ctx); {
	case t.system.name == etcdSystem && timedOut(err): // it still carries the call out
		t.note(name+" is answered as timed out after, s", time.Since(began).Seconds())
	case err != nil:
		return fmt.Errorf("%s: %w", name, err)
	default:
		t.note(name+" is answered after, s", time.Since(began).Seconds())
	}
	err := t.store.expectEmptyRange(ctx)
	for timedOut(err) {
		err = t.store.expectEmptyRange(ctx)
	}
	if err != nil {
		return fmt.Errorf("after %s: %w", name, err)
	}
	t.note(name+" and a count of its range, s", time.Since(began).Seconds())
	return nil
}

// timedOut reports whether a server has ended a call at its own limit of 7 s.
func timedOut(err error) bool { return grpcstatus.Code(err) == codes.Unavailable }

// withOtherPuts returns the latency of puts outside the range, in an open loop, while work runs. It fails if a put to Kiloraft does.
func (t *deleteTurn) withOtherPuts(ctx context.Context, work func() error) (bench.Latency, error) {
	putCtx, stop := context.WithCancel(ctx)
	defer stop()
	c := bench.Config{Workload: bench.Put, Clients: otherClients, Rate: float64(t.deletes.rate), Keys: t.keys, ValueBytes: valueBytes,
		Distribution: bench.Uniform, Prefix: otherPrefix, Warmup: t.warmup(), Duration: time.Hour, Timeout: deleteTimeout}
	worked := make(chan error, 1)
	go func() {
		defer stop()
		bench.Sleep(putCtx, c.Warmup+otherPutsMargin)
		worked <- work()
		bench.Sleep(putCtx, otherPutsMargin)
	}()
	report, err := bench.Run(putCtx, t.store, c)
	if err := errors.Join(<-worked, err); err != nil {
		return bench.Latency{}, err
	}
	if report.Errors > 0 && t.system.name == etcdSystem {
		t.putsFailed = true
		t.note("puts to other keys that have failed", float64(report.Errors))
	} else if report.Errors > 0 {
		err = fmt.Errorf("%d puts to other keys have failed: %s", report.Errors, strings.Join(report.FirstErrors, "; "))
	}
	return report.Latency, err
}

// memoryAddedBy returns the most bytes by which a node's resident memory was seen to have grown while work ran.
func (c *cluster) memoryAddedBy(work func() error) (most uint64, err error) {
	before, err := c.residentBytes()
	if err != nil {
		return 0, err
	}
	done := make(chan error, 1)
	go func() { done <- work() }()
	for ended := false; !ended && err == nil; {
		time.Sleep(memoryInterval)
		ended = len(done) > 0
		var now [clusterNodes]uint64
		now, err = c.residentBytes()
		for i := range now {
			most = max(most, now[i]-min(now[i], before[i]))
		}
	}
	return most, errors.Join(<-done, err)
}

func (c *cluster) residentBytes() (bytes [clusterNodes]uint64, err error) {
	for i, process := range c.processes() {
		usage, err := load.ReadUsage([]int{process})
		if err != nil {
			return bytes, err
		}
		bytes[i] = usage.Memory
	}
	return bytes, nil
}
