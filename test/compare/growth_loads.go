package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc/codes"
	grpcstatus "google.golang.org/grpc/status"

	"github.com/kiloraft/kiloraft/bench"
	"github.com/kiloraft/kiloraft/test/compare/load"
)

// Each load has a fixed number of calls, so that it warms the caches equally at every size and speed.
const (
	growthGets, growthPages, growthUpdates = 2000, 100, 20_000
	growthClients                          = 16
)

// measureLoads measures one round. Each load but the warm gets has a node that was just started.
func (s *growthStore) measureLoads(ctx context.Context) error {
	cost, err := s.coldLoad(ctx, "gets", growthGets, growthClients, func(ctx context.Context, _ int) error {
		return errorOf(s.get(ctx, rand.N(s.Keys)))
	})
	if err != nil {
		return err
	}
	s.note(growthGetBytes, float64(cost.DiskRead)/1024/growthGets)

	// The updates take one key from each stride, so none twice. The warm gets fetch their revisions.
	keys, revisions, stride := rand.Perm(growthUpdates), make([]int64, growthUpdates), s.Keys/growthUpdates
	cost, err = s.repeat(ctx, "warm-gets", growthUpdates, growthClients, func(ctx context.Context, i int) (err error) {
		keys[i] = keys[i]*stride + rand.N(stride)
		revisions[i], err = s.get(ctx, keys[i])
		return err
	})
	if err != nil {
		return err
	}
	s.note(growthWarmGetBytes, float64(cost.Read)/1024/growthUpdates)
	s.note(growthDescriptors, float64(cost.Descriptors))

	for _, measure := range []func(context.Context) error{
		s.measurePages,
		func(ctx context.Context) error { return s.measureUpdates(ctx, keys, revisions) },
		s.measureStart,
	} {
		if err := s.startCold(ctx); err != nil {
			return err
		}
		if err := measure(ctx); err != nil {
			return err
		}
	}
	peak, err := s.cluster.peakMemory()
	if err == nil {
		s.note(growthMemory, float64(peak)/mebibyte)
	}
	return err
}

func (s *growthStore) measurePages(ctx context.Context) error {
	cost, err := s.coldLoad(ctx, "pages", growthPages, 1, func(ctx context.Context, _ int) error {
		first := rand.N(s.Keys/growthRanges)*growthRanges + rand.N(growthRanges-1) // a whole range follows it
		return errorOf(s.page(ctx, s.growth.appendKey(nil, first)))
	})
	if err == nil {
		s.note(growthPageBytes, float64(cost.DiskRead)/1024/growthPages)
		s.note(growthPageCPU, cost.CPU.Seconds()*1e3/growthPages)
	}
	return err
}

func (s *growthStore) measureUpdates(ctx context.Context, keys []int, revisions []int64) error {
	cost, err := s.coldLoad(ctx, "updates", len(keys), growthClients, func(ctx context.Context, i int) error {
		key := s.growth.appendKey(nil, keys[i])
		guard := &pb.Compare{Key: key, Target: pb.Compare_MOD,
			TargetUnion: &pb.Compare_ModRevision{ModRevision: revisions[i]}}
		put := putRequest(key, s.growth.appendValue(nil))
		answer, err := s.api.kv().Txn(ctx, &pb.TxnRequest{Compare: []*pb.Compare{guard}, Success: []*pb.RequestOp{put}})
		if err == nil && !answer.Succeeded {
			err = fmt.Errorf("%s no longer has the revision %d", key, revisions[i])
		}
		return err
	})
	if err == nil {
		s.note(growthUpdateCPU, cost.CPU.Seconds()*1e6/float64(len(keys)))
	}
	return err
}

// measureStart is called when the node has just become ready.
func (s *growthStore) measureStart(ctx context.Context) error {
	ready := time.Since(s.startedAt)
	if err := s.awaitFirstPage(ctx); err != nil {
		return err
	}
	answered := time.Since(s.startedAt)
	cost, err := s.activity()
	if err == nil {
		s.note(growthReady, ready.Seconds())
		s.note(growthFirstPage, answered.Seconds())
		s.note(growthPageWait, (answered - ready).Seconds())
		s.note(growthStartBytes, float64(cost.DiskRead)/mebibyte)
	}
	return err
}

// measureIdling is called when the node has just become ready.
func (s *growthStore) measureIdling(ctx context.Context) error {
	logf("%s  idling for %v", s.heading(), s.growth.idle)
	cost, err := s.costOf("idle", func() error {
		bench.Sleep(ctx, s.growth.idle)
		return ctx.Err()
	})
	if err == nil {
		s.note(growthIdleTime, s.growth.idle.Seconds())
		s.note(growthIdleCPU, cost.CPU.Seconds())
		s.note(growthIdleBytes, float64(cost.DiskRead)/mebibyte)
	}
	return err
}

// growthCall makes the i-th call of a load.
type growthCall func(ctx context.Context, i int) error

// coldLoad is repeat, after the work of the start is over and what it has read is evicted.
func (s *growthStore) coldLoad(ctx context.Context, name string, calls, clients int,
	call growthCall) (load.Activity, error) {
	if err := errors.Join(s.settle(ctx), load.EvictFiles(s.cluster.store(0))); err != nil {
		return load.Activity{}, err
	}
	return s.repeat(ctx, name, calls, clients, call)
}

func (s *growthStore) repeat(ctx context.Context, name string, calls, clients int,
	call growthCall) (load.Activity, error) {
	ctx, cancel := context.WithTimeout(ctx, growthTimeout)
	defer cancel()
	return s.costOf(name, func() error {
		group, ctx := errgroup.WithContext(ctx)
		for first := range clients {
			group.Go(func() error {
				for i := first; i < calls; i += clients {
					if err := call(ctx, i); err != nil {
						return fmt.Errorf("%s: %w", name, err)
					}
				}
				return nil
			})
		}
		return group.Wait()
	})
}

// get returns the revision of the i-th key.
func (s *growthStore) get(ctx context.Context, i int) (int64, error) {
	key := s.growth.appendKey(nil, i)
	answer, err := s.api.kv().Range(ctx, &pb.RangeRequest{Key: key})
	if err != nil {
		return 0, err
	}
	if len(answer.Kvs) != 1 || len(answer.Kvs[0].Value) != s.growth.valueBytes {
		return 0, fmt.Errorf("%s is missing, or its value has another length", key)
	}
	return answer.Kvs[0].ModRevision, nil
}

// page reads a page as Kubernetes does, and returns the count of all keys from first on.
func (s *growthStore) page(ctx context.Context, first []byte) (int64, error) {
	answer, err := s.api.kv().Range(ctx, &pb.RangeRequest{Key: first, RangeEnd: []byte(rangeEnd), Limit: pageKeys})
	if err == nil && len(answer.Kvs) != pageKeys {
		err = fmt.Errorf("the page from %s has %d keys, and must have %d", first, len(answer.Kvs), pageKeys)
	}
	return answer.GetCount(), err
}

// awaitFirstPage asks again if the store gives the call up, and checks the count.
func (s *growthStore) awaitFirstPage(ctx context.Context) (err error) {
	var count int64
	waitErr := s.cluster.waitUntil(ctx, growthTimeout, func(ctx context.Context) bool {
		if count, err = s.page(ctx, []byte(rangeStart)); err != nil {
			logf("%s  the first page has FAILED: %v", s.heading(), err)
		}
		return grpcstatus.Code(err) != codes.Unavailable && grpcstatus.Code(err) != codes.DeadlineExceeded
	})
	if err == nil && count != int64(s.Keys) {
		err = fmt.Errorf("the first page has the count %d, and %d keys were written", count, s.Keys)
	}
	return errors.Join(err, waitErr)
}
