package main

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"golang.org/x/sync/errgroup"

	"github.com/kiloraft/kiloraft/bench"
)

const (
	expiryClients    = 256
	expiryKeyTTL     = 3 * time.Second
	expiryPeakTime   = 20 * time.Second
	lockTTL          = 2 * time.Second
	lockPollInterval = 50 * time.Millisecond
)

// measureExpiry writes keys with a TTL at half of a system's peak rate, while abandoned locks expire.
func (c *config) measureExpiry(ctx context.Context, r *report, s system) error {
	return withCluster(ctx, s, func(cluster *cluster) error {
		if s.name != etcdSystem {
			if err := c.keepShards(ctx, cluster); err != nil {
				return err
			}
		}
		task := c.task(cluster, bench.Put, expiryClients)
		task.Warmup, task.Duration = c.warmup(), expiryPeakTime
		peak, err := runLoad(ctx, s.loader, task)
		if err != nil {
			return err
		}

		var locks errgroup.Group
		var lockDelay time.Duration
		locks.Go(func() (err error) {
			lockDelay, err = longestLockDelay(ctx, cluster, c.expiryTime)
			return err
		})
		task.Warmup, task.Duration, task.Rate, task.TTL = 0, c.expiryTime, peak.OpsPerSec/2, expiryKeyTTL
		result, err := runLoad(ctx, s.loader, task)
		if err := errors.Join(err, locks.Wait(), cluster.exitError()); err != nil {
			return err
		}

		note := func(name string, value float64) { r.Expiry.note(s.name, name, value) }
		lateness, backlog := result.Expiry.Lateness, result.Expiry.Backlog[:]
		note("puts scheduled per second", task.Rate)
		note("puts served per second", result.OpsPerSec)
		note("lateness, p50, ms", lateness.P50)
		note("lateness, p99, ms", lateness.P99)
		note("overdue keys, second tenth", float64(backlog[1]))
		note("overdue keys, last tenth", float64(backlog[len(backlog)-1]))
		note("overdue keys, worst tenth", float64(slices.Max(backlog)))
		note("lateness of a lock, max, ms", lockDelay.Seconds()*1e3)
		if result.Errors > 0 {
			return fmt.Errorf("%d errors: %q", result.Errors, result.FirstErrors)
		}
		return nil
	})
}

// longestLockDelay abandons one lock after another for some time, and returns how late the slowest one expired.
func longestLockDelay(ctx context.Context, cluster *cluster, d time.Duration) (longest time.Duration, err error) {
	store, err := dialEtcdAPI(cluster)
	if err != nil {
		return 0, err
	}
	defer store.close()
	ctx, cancel := context.WithTimeout(ctx, d+loadTimeout)
	defer cancel()
	for end := time.Now().Add(d); time.Now().Before(end); {
		due := time.Now().Add(lockTTL)
		if err := store.abandonLock(ctx); err != nil {
			return 0, fmt.Errorf("a lock: %w", err)
		}
		longest = max(longest, time.Since(due))
	}
	return longest, nil
}

// abandonLock writes a key with a lease of its own, and returns when the key has expired.
func (e *etcdAPI) abandonLock(ctx context.Context) error {
	lease, err := pb.NewLeaseClient(e.conns[0]).LeaseGrant(ctx, &pb.LeaseGrantRequest{TTL: int64(lockTTL.Seconds())})
	if err != nil {
		return err
	}
	key := []byte(otherPrefix)
	if _, err := e.kv().Put(ctx, &pb.PutRequest{Key: key, Lease: lease.ID}); err != nil {
		return err
	}
	for bench.Sleep(ctx, lockPollInterval) {
		if found, err := e.kv().Range(ctx, &pb.RangeRequest{Key: key}); err != nil || found.Count == 0 {
			return err
		}
	}
	return ctx.Err()
}

func (r *report) expiryTable() table {
	if len(r.Expiry) == 0 {
		return table{{"expiry"}}
	}
	systems := slices.Sorted(maps.Keys(r.Expiry[0].Values))
	rows := table{append([]string{"expiry"}, systems...)}
	for _, f := range r.Expiry {
		row := []string{f.Name}
		for _, name := range systems {
			row = append(row, numberText(median(f.Values[name])))
		}
		rows = append(rows, row)
	}
	return rows
}
