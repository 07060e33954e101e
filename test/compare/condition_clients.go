package main

// Some conditions have clients beside the load of Kubernetes. Their failures count, but their latencies do not.

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kiloraft/kiloraft/bench"
	"github.com/kiloraft/kiloraft/bench/kubernetes"
)

const (
	// At half this rate, a store that allows only 2,000 keys in flight would fail only in some runs.
	batchesPerSecond, batchKeys, batchValueBytes = 45, 50, 64

	// listersPerNode clients list without a pause. Each has a connection of its own.
	listersPerNode = 100
	// listerPause follows a list that has failed.
	listerPause          = 100 * time.Millisecond
	smallRangesPerSecond = 30
)

// listedKeys make a list of 3 MB.
var listedKeys = rangeFill{keys: 300, stride: 1, valueBytes: 10_000}

// writeBatches creates keys until ctx ends. That tests whether a slow sync can cover thousands of keys. The load of
// Kubernetes cannot, because an apiserver has at most 200 writes in flight.
func (r *conditionRun) writeBatches(ctx context.Context) error {
	api, err := dialEtcdAPI(r.cluster)
	if err != nil {
		return err
	}
	defer api.close()
	var batches outcomes
	batches.atRate(ctx, batchesPerSecond, func(ctx context.Context, batch int) error {
		return errorOf(api.kv().Txn(ctx, guardedBatch(batch)))
	})
	r.figures.Failed += batches.failed.Load()
	r.figures.Effect = fmt.Sprintf("batches: %v", &batches)
	return nil
}

// guardedBatch returns a transaction that creates batchKeys keys if none of them exists.
func guardedBatch(batch int) *pb.TxnRequest {
	txn := &pb.TxnRequest{}
	for i := batch * batchKeys; i < (batch+1)*batchKeys; i++ {
		one := kubernetes.GuardedPut(rangeKey(i), kubernetes.Content(uint64(i), batchValueBytes), 0)
		txn.Compare, txn.Success = append(txn.Compare, one.Compare...), append(txn.Success, one.Success...)
	}
	return txn
}

func (r *conditionRun) fillListedKeys(ctx context.Context) error {
	api, err := dialEtcdAPI(r.cluster)
	if err != nil {
		return err
	}
	defer api.close()
	return api.fill(ctx, listedKeys)
}

// runListers lists until ctx ends, while another client reads a range with one key. A store may reject the lists, so
// they do not count as failed requests.
func (r *conditionRun) runListers(ctx context.Context) error {
	api, err := dialEtcdAPI(r.cluster)
	if err != nil {
		return err
	}
	defer api.close()
	listers, err := dialEndpoints(slices.Repeat(r.cluster.endpoints(), listersPerNode))
	if err != nil {
		return err
	}
	defer listers.close()
	var listing sync.WaitGroup
	var lists, smallRanges outcomes
	all := &pb.RangeRequest{Key: []byte(rangeStart), RangeEnd: []byte(rangeEnd)}
	for _, conn := range listers.conns {
		list := func(ctx context.Context) error { return errorOf(pb.NewKVClient(conn).Range(ctx, all)) }
		listing.Go(func() {
			for ctx.Err() == nil {
				if err := lists.call(ctx, list); err != nil {
					bench.Sleep(ctx, listerPause)
				}
			}
		})
	}
	smallRanges.atRate(ctx, smallRangesPerSecond, func(ctx context.Context, _ int) error {
		return errorOf(api.kv().Range(ctx, &pb.RangeRequest{Key: rangeKey(0), RangeEnd: rangeKey(1)}))
	})
	listing.Wait()
	r.figures.Failed += smallRanges.failed.Load()
	r.figures.Effect = fmt.Sprintf("lists: %v; small ranges: %v", &lists, &smallRanges)
	return nil
}

// outcomes counts the requests of some clients. It is safe for concurrent use.
type outcomes struct{ succeeded, failed atomic.Uint64 }

// call makes a request with conditionDeadline. It does not count a request that ctx has canceled.
func (o *outcomes) call(ctx context.Context, request func(context.Context) error) error {
	attempt, cancel := context.WithTimeout(ctx, conditionDeadline)
	defer cancel()
	err := request(attempt)
	switch {
	case err == nil:
		o.succeeded.Add(1)
	case ctx.Err() == nil:
		o.failed.Add(1)
	}
	return err
}

// atRate begins numbered requests until ctx ends, whether or not earlier ones have ended. It then waits for them.
func (o *outcomes) atRate(ctx context.Context, perSecond int, request func(ctx context.Context, number int) error) {
	var calls sync.WaitGroup
	defer calls.Wait()
	began, interval := time.Now(), time.Second/time.Duration(perSecond)
	for i := 0; bench.Sleep(ctx, times(i, interval)-time.Since(began)) && ctx.Err() == nil; i++ {
		calls.Go(func() {
			_ = o.call(context.WithoutCancel(ctx), func(ctx context.Context) error { return request(ctx, i) })
		})
	}
}

func (o *outcomes) String() string {
	return fmt.Sprintf("%d succeeded, %d failed", o.succeeded.Load(), o.failed.Load())
}
