package bench

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/shard"
)

const (
	// maxLoadPairs is the number of keys that one call writes, maxLoadWorkers the number of calls at a
	// time. Together they fill the batches of all shards.
	maxLoadPairs   = 32
	maxLoadWorkers = 64
	// With large values a call has fewer keys, and there are fewer calls, so that each ends within the timeout.
	loadCallBytes  = 128 << 10
	loadTotalBytes = 8 << 20
)

// load writes every key. A write with a temporary error is repeated until the timeout, also if its
// outcome is undetermined: writing a key twice does no harm here.
func load(ctx context.Context, store Client, c *Config, data *dataset) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	valueBytes := max(c.ValueBytes, 1)
	l := &loader{config: c, client: store, values: data.values,
		pairs: min(max(loadCallBytes/valueBytes, 1), maxLoadPairs)}
	finished := make(chan struct{})
	var workers sync.WaitGroup
	for i := range min(maxLoadWorkers, c.Clients, max(loadTotalBytes/(l.pairs*valueBytes), 1)) {
		workers.Go(func() {
			if err := l.worker(ctx, i); err != nil {
				cancel(err)
			}
		})
	}
	go func() {
		workers.Wait()
		close(finished)
	}()
	l.reportProgress(finished)
	if err := context.Cause(ctx); err != nil {
		return fmt.Errorf("load: %d of %d keys written: %w", l.written.Load(), c.Keys, err)
	}
	return nil
}

type loader struct {
	config  *Config
	client  Client
	values  values
	pairs   int           // of one call
	claimed atomic.Uint64 // keys that a worker writes or has written
	written atomic.Uint64 // keys
}

// reportProgress reports progress until all workers have finished.
func (l *loader) reportProgress(finished chan struct{}) {
	start, last, lastWritten := time.Now(), time.Now(), uint64(0)
	report := func(now time.Time) {
		written := l.written.Load()
		l.config.report(Progress{Phase: "load", Elapsed: now.Sub(start), Done: written, Keys: l.config.Keys,
			OpsPerSec: float64(written-lastWritten) / now.Sub(last).Seconds()})
		last, lastWritten = now, written
	}
	tick := time.NewTicker(l.config.progressInterval())
	defer tick.Stop()
	for {
		select {
		case <-finished:
			report(time.Now())
			return
		case now := <-tick.C:
			report(now)
		}
	}
}

// worker writes consecutive keys, l.pairs at a time, until none are left.
func (l *loader) worker(ctx context.Context, number int) error {
	random := rand.New(rand.NewPCG(l.config.Seed, uint64(number)+2))
	keys := newKeyBuilder(l.config)
	pairs := make([]client.KeyValue, 0, l.pairs)
	count, size := uint64(l.pairs), l.config.keyBytes()
	buffer := make([]byte, l.pairs*size)
	for {
		first := l.claimed.Add(count) - count
		if first >= l.config.Keys || ctx.Err() != nil {
			return nil
		}
		pairs = pairs[:0]
		for i := first; i < min(first+count, l.config.Keys); i++ {
			key := buffer[len(pairs)*size:][:size:size]
			copy(key, keys.key(i))
			pairs = append(pairs, client.KeyValue{Key: key, Value: l.values.pick(random)})
		}
		if err := l.write(ctx, pairs); err != nil {
			return err
		}
	}
}

// write writes pairs, and repeats those with a temporary error. It changes the order of pairs.
func (l *loader) write(ctx context.Context, pairs []client.KeyValue) error {
	ctx, cancel := context.WithTimeout(ctx, l.config.Timeout)
	defer cancel()
	var wait sleeper
	for pause := 5 * time.Millisecond; ; pause = min(2*pause, time.Second) {
		_, errs := l.client.MultiPut(ctx, pairs)
		left := 0
		var failure error
		for i, err := range errs {
			if err == nil {
				continue
			}
			if failure = err; !retryable(err) {
				return err
			}
			pairs[left], pairs[i] = pairs[i], pairs[left]
			left++
		}
		l.written.Add(uint64(len(pairs) - left))
		if left == 0 {
			return nil
		}
		pairs = pairs[:left]
		if !wait.until(ctx, time.Now().Add(pause)) {
			return failure
		}
	}
}

// retryable reports whether a write may succeed if it is repeated after err.
func retryable(err error) bool {
	return errors.Is(err, shard.ErrBusy) || errors.Is(err, shard.ErrUnavailable) ||
		errors.Is(err, shard.ErrUndetermined) || errors.Is(err, shard.ErrDropped)
}
