package kubernetes

import (
	"context"
	"fmt"
	"math/bits"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"golang.org/x/sync/errgroup"
)

const (
	// A transaction of the preload stays within etcd's limits.
	batchKeys  = 128
	batchBytes = 512 << 10
	// choreRequests is the number of requests at once before and after the load.
	choreRequests = 12
	// singlePuts is that number for a preload in random order.
	singlePuts = 384
)

// preload writes what a number of nodes needs and the store lacks. Then every slot is determined, and the number of other
// keys is known.
func (r *run) preload(ctx context.Context, nodes int) error {
	if err := r.loadStandingPods(ctx, min(uint64(nodes)*uint64(r.PodsPerNode), maxStandingPods)); err != nil {
		return err
	}
	for _, c := range r.collections[:r.written()] {
		if err := r.settleSlots(ctx, c); err != nil {
			return err
		}
		if err := r.addSlots(ctx, c, c.resource.slots(nodes)); err != nil {
			return err
		}
	}
	for _, c := range r.collections[:r.written()] {
		if !c.isPerNode() {
			continue
		}
		if err := r.countOthers(ctx, c, 0); err != nil {
			return err
		}
	}
	return r.countOthers(ctx, r.collections[pods], int64(r.manifest.Pods))
}

// countOthers counts the keys of a collection that belong to no slot. There must be at least its standing objects.
func (r *run) countOthers(ctx context.Context, c *collection, standing int64) error {
	count, err := r.admin.count(ctx, r.forChore(), c.keyRange)
	if err != nil {
		return err
	}
	inSlots, _ := c.countBounds()
	if c.others = count - inSlots; c.others < standing {
		return fmt.Errorf("the store has %d %v, and %d were written", count, c.resource, inSlots+standing)
	}
	return nil
}

func (r *run) loadStandingPods(ctx context.Context, count uint64) error {
	if count <= r.manifest.Pods {
		return nil
	}
	c, size := r.collections[pods], r.standingBytes()
	err := r.putBatches(ctx, r.manifest.Pods, count, size, func(i uint64) *pb.RequestOp {
		return putOp(c.appendPlace(nil, i), Content(i, size), 0)
	}, func(uint64, int64) {})
	if err != nil {
		return err
	}
	return r.writeManifest(ctx, count)
}

// settleSlots repeats the writes whose outcome an earlier step has not learned.
func (r *run) settleSlots(ctx context.Context, c *collection) error {
	w := writer{apiserver: r.apiservers[0]}
	for i := range c.slots {
		if c.slots[i].undetermined {
			if err := w.writeNext(ctx, c, uint32(i)); err != nil {
				return err
			}
		}
	}
	return nil
}

// addSlots gives a collection at least count slots. The pods begin at all stages of their lives.
func (r *run) addSlots(ctx context.Context, c *collection, count int) error {
	first := len(c.slots)
	if count <= first {
		return nil
	}
	c.slots = append(c.slots, make([]slot, count-first)...)
	if c.resource == events {
		return nil
	}
	return r.putBatches(ctx, uint64(first), uint64(count), c.valueBytes, func(i uint64) *pb.RequestOp {
		w := write{uint32(i), 1}
		if c.resource == pods {
			w.number = uint32(1 + i%writesPerPod)
		}
		if c.slots[i].number = w.number; c.action(w.number) == remove {
			return nil
		}
		return putOp(c.appendKey(nil, w), c.appendValue(nil, w, 0), 0)
	}, func(i uint64, revision int64) { c.slots[i].revision = revision })
}

// putBatches writes the objects from first to end, without end, by transactions of many puts, or since Version134 one
// by one in random order. put returns nil for one that does not exist. written gets the revision of each.
func (r *run) putBatches(ctx context.Context, first, end uint64, size int, put func(uint64) *pb.RequestOp, written func(uint64, int64)) error {
	perBatch := uint64(min(max(batchBytes/size, 1), batchKeys))
	requests, object := uint64(choreRequests), func(i uint64) uint64 { return i }
	if r.since134() {
		// Transactions of random keys would cross all shards, which Kubernetes' never do. Kiloraft would stop splitting.
		requests, perBatch = min(requests*perBatch, singlePuts), 1
		object = func(i uint64) uint64 { return first + shuffled(i-first, end-first) }
	}
	var done atomic.Uint64
	progress := func() Progress { return Progress{Phase: Loading, Done: done.Load(), Total: end - first} }
	batches := (end - first + perBatch - 1) / perBatch
	return r.inParallel(ctx, batches, requests, progress, func(ctx context.Context, batch uint64) error {
		start := first + batch*perBatch
		stop, txn := min(start+perBatch, end), &pb.TxnRequest{}
		for i := start; i < stop; i++ {
			if op := put(object(i)); op != nil {
				txn.Success = append(txn.Success, op)
			}
		}
		// A request that is cancelled could take effect after the keys are removed.
		answer, err := r.apiservers[batch%uint64(r.APIServers)].commit(context.WithoutCancel(ctx), r.forChore(), txn)
		if err != nil {
			return err
		}
		for i := start; i < stop; i++ {
			written(object(i), answer.Header.GetRevision())
		}
		done.Add(stop - start)
		return nil
	})
}

// shuffled returns the i-th number of a fixed random order of the numbers below count. It needs no memory: it applies a
// permutation of the numbers with as many bits, until the result is below count again.
func shuffled(i, count uint64) uint64 {
	width := bits.Len64(count)
	for {
		for range 3 {
			i = (i*0xbf58476d1ce4e5b9 + 0x9e3779b97f4a7c15) & (1<<width - 1)
			i ^= i >> (width/2 + 1)
		}
		if i < count {
			return i
		}
	}
}

// inParallel calls do with each number below count, until one call fails. It reports progress meanwhile.
func (r *run) inParallel(ctx context.Context, count, atOnce uint64, progress func() Progress,
	do func(context.Context, uint64) error) error {
	group, ctx := errgroup.WithContext(ctx)
	var next atomic.Uint64
	for range atOnce {
		group.Go(func() error {
			for i := next.Add(1) - 1; i < count; i = next.Add(1) - 1 {
				if err := ctx.Err(); err != nil {
					return err
				}
				if err := do(ctx, i); err != nil {
					return err
				}
			}
			return nil
		})
	}
	ended := make(chan error, 1)
	go func() { ended <- group.Wait() }()
	began, ticker := r.now(), time.NewTicker(reportInterval)
	defer ticker.Stop()
	for {
		p := progress()
		p.Elapsed = r.now() - began
		r.report(p)
		select {
		case err := <-ended:
			return err
		case <-ticker.C:
		}
	}
}
