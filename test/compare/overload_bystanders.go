package main

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"

	"github.com/kiloraft/kiloraft/bench"
)

const (
	bystanderTTLSeconds = 10
	// These are the defaults of Kubernetes' leader election.
	renewInterval, renewTimeout, renewDeadline = 2 * time.Second, 5 * time.Second, 10 * time.Second
)

// losses are what the bystanders lost.
type losses struct {
	Sessions  int32 `json:"sessions"`
	Elections int32 `json:"elections"`
	Watches   int32 `json:"watches"`
}

// withBystanders calls during while each client holds a session, an election and a watch.
func withBystanders(ctx context.Context, clients []*clientv3.Client, during func() error) (losses, error) {
	var sessions, elections, watches atomic.Int32
	var holders sync.WaitGroup
	defer holders.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel() // ends the holders, after their losses were read
	for i, c := range clients {
		session, err := concurrency.NewSession(c, concurrency.WithTTL(bystanderTTLSeconds),
			concurrency.WithContext(ctx))
		if err != nil {
			return losses{}, err
		}
		key := fmt.Sprint(otherPrefix, i)
		events := c.Watch(clientv3.WithRequireLeader(ctx), key, clientv3.WithCreatedNotify())
		created := <-events
		if err := created.Err(); err != nil {
			return losses{}, err
		}
		holders.Go(func() {
			<-session.Done()
			sessions.Add(1)
		})
		holders.Go(func() {
			holdElection(ctx, func(ctx context.Context) bool { return renewElection(ctx, c, key) })
			elections.Add(1)
		})
		holders.Go(func() {
			for range events { // until the watch ends
			}
			watches.Add(1)
		})
	}
	err := during()
	return losses{sessions.Load(), elections.Load(), watches.Load()}, err
}

// holdElection returns when renew has failed for renewDeadline, or ctx ends.
func holdElection(ctx context.Context, renew func(context.Context) bool) {
	for leading := true; leading; {
		attempts, cancel := context.WithTimeout(ctx, renewDeadline)
		for leading && !renew(attempts) {
			leading = bench.Sleep(attempts, renewInterval)
		}
		cancel()
		leading = leading && bench.Sleep(ctx, renewInterval)
	}
}

// renewElection reads a key and updates it if it is unchanged, as kube-apiserver does with a Lease object.
func renewElection(ctx context.Context, c *clientv3.Client, key string) bool {
	ctx, cancel := context.WithTimeout(ctx, renewTimeout)
	defer cancel()
	read, err := c.Get(ctx, key)
	if err != nil {
		return false
	}
	var revision int64
	if len(read.Kvs) > 0 {
		revision = read.Kvs[0].ModRevision
	}
	unchanged := clientv3.Compare(clientv3.ModRevision(key), "=", revision)
	update, err := c.Txn(ctx).If(unchanged).Then(clientv3.OpPut(key, "leader")).Commit()
	return err == nil && update.Succeeded
}
