package etcdapi

// A lock is a queue of keys NAME/LEASE, as in the package concurrency of etcd's client. So the two exclude each other.
//
// Invariant: the key that was created first holds the lock. A call succeeds only after a snapshot in which that is its own.
//
// A client whose connection breaks calls again with the same lease, and so the same key. The first call may still be
// about to delete it. So every call puts the key, which keeps its place, and deletes only the version that it has put.
// The other call may also have put first, and reported success meanwhile. So a key that was put twice is deleted only while
// its predecessor exists.

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/kiloraft/kiloraft/api/concurrencypb"
	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/rpc"
	"github.com/kiloraft/kiloraft/rpc/admission"
	"github.com/kiloraft/kiloraft/rpc/authn"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/shard/sharedlease"
)

// defaultLockTTL is that of the lease for a call that names none, as in etcd.
const defaultLockTTL = time.Minute

// errSessionExpired has etcd's code and text.
var errSessionExpired = status.Error(codes.Unknown, "mutex: session is expired")

type lockService struct {
	*Server
	concurrencypb.UnimplementedLockServer
	kv pb.KVServer
}

// Lock implements concurrencypb.LockServer.
func (s lockService) Lock(ctx context.Context, q *concurrencypb.LockRequest) (*concurrencypb.LockResponse, error) {
	ctx, check, err := s.beginAttach(ctx, q)
	if err != nil {
		return nil, err
	}
	own, at, err := s.acquire(ctx, q.Name, q.Lease, nil)
	if err != nil {
		return nil, check.end(ctx, err)
	}
	return &concurrencypb.LockResponse{Header: s.header(at), Key: own.Key}, nil
}

// Unlock implements concurrencypb.LockServer.
func (s lockService) Unlock(ctx context.Context, q *concurrencypb.UnlockRequest) (*concurrencypb.UnlockResponse, error) {
	res, err := s.kv.DeleteRange(ctx, &pb.DeleteRangeRequest{Key: q.Key})
	if err != nil {
		return nil, err
	}
	return &concurrencypb.UnlockResponse{Header: res.Header}, nil
}

func queuePrefix(name []byte) []byte { return slices.Concat(name, []byte("/")) }

// acquire waits until a lease holds a lock. It returns the key, and a revision at which it did.
func (s *Server) acquire(ctx context.Context, name []byte, lease int64, value []byte) (own client.KeyValue, at client.Revision, err error) {
	if len(name) == 0 { // every key that begins with a slash would be ahead in its queue
		return own, 0, &client.InvalidError{Field: "name", Reason: "is empty; give the lock or election one"}
	}
	memory := s.newWatchReservation(ctx)
	defer memory.Close()
	prefix := queuePrefix(name)
	if own, err = s.enqueue(ctx, prefix, lease, value); err != nil {
		return own, 0, err
	}
	var predecessor client.KeyValue
	for err == nil {
		if predecessor, at, err = s.predecessor(ctx, prefix, own); predecessor.Key == nil {
			break
		}
		err = s.awaitDelete(ctx, memory, predecessor.Key, at)
	}
	if err != nil {
		s.dequeue(ctx, own, predecessor)
	}
	return own, at, err
}

// enqueue puts the key of a lease. It waits for the outcome also if the caller has gone, so that dequeue can follow.
func (s *Server) enqueue(ctx context.Context, prefix []byte, lease int64, value []byte) (client.KeyValue, error) {
	ctx = context.WithoutCancel(ctx)
	switch {
	case lease < 0:
		return client.KeyValue{}, client.ErrLeaseNotFound
	case isShared(lease):
		return client.KeyValue{}, sharedlease.ErrAttach
	case lease == 0:
		l, err := s.client.Grant(forCaller(ctx), defaultLockTTL)
		if err != nil {
			return client.KeyValue{}, err
		}
		lease = int64(l.ID)
	}
	key := fmt.Appendf(nil, "%s%x", prefix, lease)
	res, err := s.client.Batch(ctx, client.BatchRequest{Then: []client.BatchOp{client.PutOp(key, value), client.GetOp(key)}}, client.WithLease(client.LeaseID(lease)))
	if err != nil {
		return client.KeyValue{}, err
	}
	return client.KeyValue{Key: key, Revision: res.Revision, KeyMeta: res.Results[1].KeyMeta}, nil
}

// dequeue deletes a key unless another call may rely on it. A key that stays goes with its lease.
func (s *Server) dequeue(ctx context.Context, own, predecessor client.KeyValue) {
	compares := []client.Compare{{Key: own.Key, If: client.IfRevision(own.Revision)}}
	if own.Version > 1 {
		if predecessor.Key == nil {
			return
		}
		exists := client.Predicate{Field: shard.FieldCreateRevision, Accepts: shard.Equal, Number: int64(predecessor.CreateRevision)}
		compares = append(compares, client.Compare{Key: predecessor.Key, If: client.If(exists)})
	}
	ctx = authn.NewContext(ctx, authn.Trusted) // also if the caller has lost its rights
	_, _ = s.client.Batch(context.WithoutCancel(ctx), client.BatchRequest{Compares: compares, Then: []client.BatchOp{client.DeleteOp(own.Key)}})
}

// predecessor returns the key just before one in its queue, and the revision at which it was. The first key has the zero value.
func (s *Server) predecessor(ctx context.Context, prefix []byte, own client.KeyValue) (before client.KeyValue, at client.Revision, err error) {
	release, err := rpc.ReserveScanSlot(ctx)
	if err != nil {
		return client.KeyValue{}, 0, err
	}
	defer release()
	queued := false
	for kv, err := range s.client.Scan(ctx, client.ScanOptions{Start: prefix, End: client.PrefixEnd(prefix), KeysOnly: true, At: &at}) {
		switch {
		case err != nil:
			return client.KeyValue{}, 0, err
		case kv.CreateRevision == own.CreateRevision:
			queued = queued || bytes.Equal(kv.Key, own.Key)
		case before.CreateRevision < kv.CreateRevision && kv.CreateRevision < own.CreateRevision:
			before = kv
		}
	}
	if !queued {
		return client.KeyValue{}, 0, errSessionExpired
	}
	return client.KeyValue{Key: bytes.Clone(before.Key), KeyMeta: before.KeyMeta}, at, nil // a waiter must not keep its page in memory
}

// awaitDelete returns nil when a key may have been deleted after a revision.
func (s *Server) awaitDelete(ctx context.Context, memory *admission.EvictableReservation, key []byte, after client.Revision) error {
	w, err := s.client.Watch(ctx, client.WatchOptions{Key: key, From: after + 1, NoPuts: true, Meter: memory.Reserve,
		IdleMeter: memory.ReserveIdle})
	if err != nil {
		return err
	}
	defer w.Close()
	if _, err = w.Next(); errors.Is(err, client.ErrCompacted) {
		return nil
	}
	return err
}
