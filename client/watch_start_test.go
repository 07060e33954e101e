package client

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/router"
	"github.com/kiloraft/kiloraft/router/routertest"
	"github.com/kiloraft/kiloraft/shard"
)

func TestWatchFromNowBeginsWithoutAnUnavailableShard(t *testing.T) {
	ForgetCalls()
	defer ForgetCalls()
	synctest.Test(t, func(t *testing.T) {
		cluster, denied := routertest.NewCluster(1, 3, 1), shard.UserKey([]byte("denied"))
		cluster.Answer = func(_ shard.NodeID, q *shard.Request, cmd *shard.Command) (shard.Response, bool) {
			p := shard.Response{ID: q.ID, Err: shard.ErrBusy}
			if string(cmd.Start) == string(denied) {
				p.Err = &shard.DeniedError{Reason: "no"}
			}
			return p, cmd.Kind == shard.KindWatch
		}
		o := Options{Endpoints: []string{cluster.AddressOf(1)}, Dialer: &routertest.Direct{Cluster: cluster}}
		o.Timeout = time.Second
		c, err := Open(t.Context(), o)
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()

		brief, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if _, err := c.Watch(brief, WatchOptions{}); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("with a deadline: %v", err)
		}

		began := time.Now()
		w, err := c.Watch(t.Context(), WatchOptions{})
		waited := time.Since(began)
		if err != nil || waited < router.WatchStartWaitMax || waited > router.WatchStartWaitMax+time.Second {
			t.Fatalf("after %v: %v", waited, err)
		}
		w.NextFunc(func(_ WatchResponse, err error) {
			if time.Since(began) < time.Minute {
				t.Errorf("the watch does not wait for its shard: %v", err)
			}
		})

		if _, err := c.Put(t.Context(), []byte("k"), nil); err != nil {
			t.Fatal(err)
		}
		again := time.Now()
		later, err := c.Watch(t.Context(), WatchOptions{})
		if err != nil || time.Since(again) > 100*time.Millisecond || later.From() != w.From() {
			t.Fatalf("the second watch after %v: %+v, %v", time.Since(again), later, err)
		}
		if w, err := c.Watch(t.Context(), WatchOptions{Key: denied[1:]}); err != nil {
			t.Errorf("without the permission: %v", err)
		} else if _, err := w.Next(); !errors.Is(err, ErrDenied) {
			t.Errorf("Next without the permission: %v", err)
		}
		time.Sleep(time.Minute)
	})
}

// openAnswering returns a client of a fake cluster that asks answer first.
func openAnswering(t *testing.T, version clusterversion.Version, answer func(*shard.Command) error) *Client {
	cluster := routertest.NewCluster(1, 3, 1)
	cluster.Version = version
	cluster.Answer = func(_ shard.NodeID, q *shard.Request, cmd *shard.Command) (shard.Response, bool) {
		err := answer(cmd)
		return shard.Response{ID: q.ID, Err: err}, err != nil
	}
	o := Options{Endpoints: []string{cluster.AddressOf(1)}, Dialer: &routertest.Direct{Cluster: cluster}}
	c, err := Open(t.Context(), o)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	return c
}

// A node of 0.14.0 refuses a watch of the newest revision if that is a delete, and older than the retention.
func TestWatchFromNowOutlivesACompactedStart(t *testing.T) {
	c := openAnswering(t, clusterversion.V14, func(cmd *shard.Command) error {
		switch {
		case cmd.Kind != shard.KindWatch:
			return nil
		case cmd.Watch&shard.WatchNoPuts != 0:
			return &shard.CompactedError{Threshold: cmd.Revision + 1}
		}
		return shard.ErrBusy
	})
	w, err := c.Watch(t.Context(), WatchOptions{})
	if err != nil {
		t.Fatal(err)
	}
	time.AfterFunc(50*time.Millisecond, w.Close)
	if _, err := w.Next(); !errors.Is(err, ErrClosed) {
		t.Errorf("the watch has ended with %v", err)
	}
}

func TestQueueIsReadAgainAfterACompaction(t *testing.T) {
	var compacted atomic.Bool
	c := openAnswering(t, clusterversion.Newest, func(cmd *shard.Command) error {
		if cmd.Kind == shard.KindScan && !cmd.System() && !compacted.Swap(true) {
			return shard.ErrCompacted
		}
		return nil
	})
	if _, err := c.Leader(t.Context(), "election"); !errors.Is(err, ErrNotFound) || !compacted.Load() {
		t.Errorf("compacted: %v, and the error is %v", compacted.Load(), err)
	}
}
