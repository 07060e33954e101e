package e2e

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"

	"github.com/kiloraft/kiloraft/api/concurrencypb"
	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

// lockFunc acquires one lock for a session, which releases it by its end.
type lockFunc func(context.Context, *client.Session) error

// lockKinds returns the native lock, the mutex of etcd's client, and etcd's service, all with one name.
func lockKinds(etcd *clientv3.Client) []lockFunc {
	return []lockFunc{
		func(ctx context.Context, s *client.Session) error {
			_, err := s.Lock(ctx, "lock")
			return err
		},
		func(ctx context.Context, s *client.Session) error {
			session, err := concurrency.NewSession(etcd, concurrency.WithLease(clientv3.LeaseID(s.Lease())))
			if err != nil {
				return err
			}
			defer session.Orphan()
			return concurrency.NewMutex(session, "lock").Lock(ctx)
		},
		func(ctx context.Context, s *client.Session) error {
			_, err := concurrencypb.NewLockClient(etcd.ActiveConnection()).Lock(ctx, &concurrencypb.LockRequest{Name: []byte("lock"), Lease: int64(s.Lease())})
			return err
		},
	}
}

func TestLocksOfAllKindsExcludeEachOtherWhileANodeDies(t *testing.T) {
	cputest.Long(t)
	t.Parallel()
	c := startCluster(t, 3, 1)
	native := c.client()
	etcd := etcdClientOf(t, nil, c.Nodes...)
	var all sync.WaitGroup
	defer all.Wait()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	var holders atomic.Int64
	var turns [6]atomic.Int64
	for i := range turns {
		all.Go(func() {
			for lock := lockKinds(etcd)[i%3]; ctx.Err() == nil; {
				s, err := native.NewSession(ctx, time.Hour)
				if err != nil {
					continue
				}
				if lock(ctx, s) == nil { // a call fails with its node
					if n := holders.Add(1); n != 1 {
						t.Errorf("caller %d is one of %d holders", i, n)
					}
					time.Sleep(10 * time.Millisecond)
					holders.Add(-1)
					turns[i].Add(1)
				}
				for s.Close(ctx) != nil && ctx.Err() == nil {
				}
			}
		})
	}
	awaitTurns := func() {
		for i := range turns {
			turns[i].Store(0)
		}
		for i := range turns {
			c.waitFor(time.Minute, fmt.Sprint("turns of caller ", i), func() bool { return turns[i].Load() >= 3 })
		}
	}
	awaitTurns()
	shards := c.shardList()
	c.leaderProcess(shards[len(shards)-1]).Kill()
	awaitTurns()
}
