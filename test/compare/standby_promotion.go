package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"syscall"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"golang.org/x/sync/errgroup"

	"github.com/kiloraft/kiloraft/bench"
	"github.com/kiloraft/kiloraft/test/internal/subprocess"
)

const (
	promotionValueBytes = 4 << 10
	promotionTimeout    = 2 * time.Minute
	// promotionMargin is how long the writer runs before a promotion, and after it.
	promotionMargin = 2 * time.Second
	drainedInterval = 50 * time.Millisecond

	writerPrefix   = "/promotion/"
	writerInterval = 10 * time.Millisecond
)

func (r *standbyRun) measurePromotion(ctx context.Context, sizeMiB int) error {
	fill := r.task(r.source, bench.Get, 1)
	fill.Keys, fill.ValueBytes = uint64(sizeMiB)*mebibyte/promotionValueBytes, promotionValueBytes
	fill.Fill, fill.Settle, fill.Duration = true, 0, time.Millisecond
	if _, err := runLoad(ctx, r.etcd, fill); err != nil {
		return fmt.Errorf("filling: %w", err)
	}
	began := time.Now()
	if err := r.follow(ctx); err != nil {
		return err
	}
	r.note("the copy, s", time.Since(began).Seconds())
	if err := errors.Join(r.verify(ctx), r.noteFollowerMemory()); err != nil {
		return err
	}
	return r.measurePause(ctx)
}

func (r *standbyRun) measurePause(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, promotionTimeout)
	defer cancel()
	both := slices.Concat(r.source.endpoints(), r.target.endpoints())
	client, err := clientv3.New(clientv3.Config{Endpoints: both, Logger: zap.NewNop()})
	if err != nil {
		return err
	}
	defer client.Close()
	writer := pauseWriter{client: client, revisions: map[string]int64{}}
	var stopping time.Duration
	promoted := make(chan struct{})
	running, ctx := errgroup.WithContext(ctx)
	running.Go(func() error { return writer.run(ctx, promoted) })
	running.Go(func() (err error) {
		defer close(promoted)
		bench.Sleep(ctx, promotionMargin)
		stopping, err = r.promote(ctx)
		bench.Sleep(ctx, promotionMargin)
		return err
	})
	if err := errors.Join(running.Wait(), r.target.exitError()); err != nil {
		return err
	}
	r.note("pause of writes, s", writer.longestPause.Seconds())
	if r.system.name == etcdSystem {
		r.note("of that, to stop etcd, s", stopping.Seconds())
	}
	return nil
}

// promote runs `standby promote`, and returns how long it took to stop etcd.
func (r *standbyRun) promote(ctx context.Context) (stopping time.Duration, err error) {
	promotion, err := r.spawn(ctx, "promote", "--yes")
	if err != nil {
		return 0, err
	}
	defer promotion.Kill()
	if r.system.name == etcdSystem {
		if stopping, err = r.stopDrainedEtcd(ctx, promotion); err != nil {
			return 0, err
		}
	}
	if err := promotion.Wait(); err != nil {
		return 0, fmt.Errorf("promoting: %w", endError(promotion))
	}
	return stopping, nil
}

// stopDrainedEtcd kills etcd. An orderly stop takes seconds, which could overlap the rest of the promotion and hide it.
func (r *standbyRun) stopDrainedEtcd(ctx context.Context, promotion *subprocess.Process) (time.Duration, error) {
	for s := (standbyStatus{}); s.State != "drained"; {
		bench.Sleep(ctx, drainedInterval)
		var err error
		if s, err = r.status(ctx, promotion); err != nil {
			return 0, err
		}
	}
	began := time.Now()
	r.source.Stop(syscall.SIGKILL)
	took := time.Since(began)
	// The promotion waits for refused connections, and an open proxy accepts them.
	bench.Sleep(ctx, r.roundTrip)
	r.link.Close()
	return took, nil
}

// pauseWriter puts one new key after the other, through a client that lists both clusters.
type pauseWriter struct {
	client       *clientv3.Client
	revisions    map[string]int64 // of the acknowledged puts
	longestPause time.Duration    // between two of them
}

// run ends with the first success after stop is closed. It fails if an acknowledged put is lost.
func (w *pauseWriter) run(ctx context.Context, stop <-chan struct{}) error {
	var failure error
	for i, last := 0, time.Now(); bench.Sleep(ctx, writerInterval); i++ {
		key := fmt.Sprint(writerPrefix, i)
		put, err := w.client.Put(ctx, key, "")
		if err != nil {
			failure = err
			continue
		}
		w.revisions[key] = put.Header.Revision
		w.longestPause, last = max(w.longestPause, time.Since(last)), time.Now()
		select {
		case <-stop:
			return w.check(ctx)
		default:
		}
	}
	return fmt.Errorf("writes have not resumed: %w", errors.Join(ctx.Err(), failure))
}

func (w *pauseWriter) check(ctx context.Context) error {
	stored, err := w.client.Get(ctx, writerPrefix, clientv3.WithPrefix())
	if err != nil {
		return err
	}
	missing := len(w.revisions)
	for _, kv := range stored.Kvs {
		if w.revisions[string(kv.Key)] == kv.ModRevision {
			missing--
		}
	}
	if missing > 0 {
		return fmt.Errorf("%d of %d acknowledged puts are lost, or have another revision", missing, len(w.revisions))
	}
	return nil
}
