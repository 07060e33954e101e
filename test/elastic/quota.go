package main

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/bench"
	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/internal/words"
)

const (
	quotaWriters = 64
	// quotaWaitMax bounds the wait for a prefix to become full or free.
	quotaWaitMax = time.Minute
)

// overshoot is what a prefix has accepted beyond its quota of keys.
type overshoot struct {
	Quota   uint64  `json:"quota_keys"`
	Keys    uint64  `json:"overshoot_keys"`
	Seconds float64 `json:"overshoot_seconds"` // from the put that reached the quota to the last one that was accepted
	Freed   float64 `json:"freed_seconds"`     // from the answer to a delete to the next put that was accepted
}

// quota fills prefixes of three sizes as fast as it can, and frees them again.
func quota(ctx context.Context, cluster *testCluster, r *report) error {
	var all []overshoot
	var summary []string
	for _, keys := range []uint64{cluster.Scale.Keys / 100, cluster.Scale.Keys, 5 * cluster.Scale.Keys} {
		cluster.logf("filling a quota of %s keys", words.Count(keys))
		o, prefix := overshoot{Quota: keys}, fmt.Sprintf("quota/%d/", keys)
		if _, err := pb.NewAdminClient(cluster.conn).SetLimit(ctx, &pb.SetLimitRequest{Prefix: []byte(prefix), Keys: &keys}); err != nil {
			return err
		}
		if err := o.fill(ctx, cluster.client, prefix); err != nil {
			return err
		}
		if err := o.free(ctx, cluster.client, prefix); err != nil {
			return err
		}
		all, summary = append(all, o), append(summary, fmt.Sprintf("quota=%d over=%d in=%.2fs freed=%.2fs", o.Quota, o.Keys, o.Seconds, o.Freed))
	}
	r.setFigures(all)
	r.Summary = strings.Join(summary, " ")
	return nil
}

func quotaKey(prefix string, i uint64) []byte { return fmt.Appendf(nil, "%s%09d", prefix, i) }

// fill puts new keys until every writer is refused.
func (o *overshoot) fill(ctx context.Context, c *client.Client, prefix string) error {
	var next, accepted atomic.Uint64
	var reachedAt, lastAt atomic.Int64 // since began
	began, value := time.Now(), make([]byte, 100)
	writers, ctx := errgroup.WithContext(ctx)
	for range quotaWriters {
		writers.Go(func() error {
			for {
				_, err := c.Put(ctx, quotaKey(prefix, next.Add(1)), value)
				if errors.As(err, new(*client.QuotaError)) {
					return nil
				} else if err != nil {
					return err
				}
				now := time.Since(began)
				if lastAt.Store(int64(now)); accepted.Add(1) == o.Quota {
					reachedAt.Store(int64(now))
				}
				if at := time.Duration(reachedAt.Load()); at > 0 && now-at > quotaWaitMax {
					return fmt.Errorf("%s is not full with %d keys", prefix, accepted.Load())
				}
			}
		})
	}
	if err := writers.Wait(); err != nil {
		return err
	}
	if accepted.Load() < o.Quota {
		return fmt.Errorf("%s is full with %d keys", prefix, accepted.Load())
	}
	o.Keys, o.Seconds = accepted.Load()-o.Quota, time.Duration(max(lastAt.Load()-reachedAt.Load(), 0)).Seconds()
	return nil
}

// free deletes keys until the prefix is just below its quota, and waits for a put to be accepted.
func (o *overshoot) free(ctx context.Context, c *client.Client, prefix string) error {
	if _, err := c.DeleteRange(ctx, quotaKey(prefix, o.Quota), client.PrefixEnd([]byte(prefix))); err != nil {
		return err
	}
	for began := time.Now(); ; bench.Sleep(ctx, 10*time.Millisecond) {
		_, err := c.Put(ctx, quotaKey(prefix, 1), nil)
		if o.Freed = time.Since(began).Seconds(); !errors.As(err, new(*client.QuotaError)) || time.Since(began) > quotaWaitMax {
			return err
		}
	}
}
