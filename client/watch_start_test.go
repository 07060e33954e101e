package client

import (
	"context"
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/kiloraft/kiloraft/router/routertest"
	"github.com/kiloraft/kiloraft/shard"
)

func TestWatchFromNowBeginsWithoutAnUnavailableShard(t *testing.T) {
	forgetCalls := func() { calls = sync.Pool{New: calls.New} } // see testSessions
	forgetCalls()
	defer forgetCalls()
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
		c, err := Open(t.Context(), o)
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()

		began := time.Now()
		w, err := c.Watch(t.Context(), WatchOptions{})
		waited := time.Since(began)
		if err != nil || waited < watchStartWaitMax || waited > watchStartWaitMax+time.Second {
			t.Fatalf("after %v: %v", waited, err)
		}
		w.NextFunc(func(_ WatchResponse, err error) {
			if time.Since(began) < time.Minute {
				t.Errorf("the watch does not wait for its shard: %v", err)
			}
		})

		brief, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if _, err := c.Watch(brief, WatchOptions{}); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("with a deadline: %v", err)
		}
		if w, err := c.Watch(t.Context(), WatchOptions{Key: denied[1:]}); err != nil {
			t.Errorf("without the permission: %v", err)
		} else if _, err := w.Next(); !errors.Is(err, ErrDenied) {
			t.Errorf("Next without the permission: %v", err)
		}
		time.Sleep(time.Minute)
	})
}
