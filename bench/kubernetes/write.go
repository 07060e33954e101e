package kubernetes

import (
	"context"
	"fmt"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
)

// kube-apiserver's defaults.
const (
	writersPerAPIServer = 200 // --max-mutating-requests-inflight
	eventTTL            = time.Hour
	leaseReuseTime      = time.Minute
	leaseReuseObjects   = 1000
)

// writer makes one write after the other, with the same buffers.
type writer struct {
	*apiserver
	key, value []byte
}

// conflictError says that a key is not as its only writer has left it.
type conflictError struct {
	key         string
	want, found int64 // mod_revision; 0: there is no key
}

func (e *conflictError) Error() string {
	const reason = "the store has lost a write, or another run uses the same prefix"
	if e.want == 0 {
		return fmt.Sprintf("%q exists before it was created: %s", e.key, reason)
	}
	return fmt.Sprintf("the mod_revision of %q is %d instead of %d: %s", e.key, e.found, e.want, reason)
}

// writeNext makes the next write of a slot, whose lock the caller holds.
//
// A write whose answer is lost is sent again. Its compare lets only one attempt take effect, and the get of the others
// shows whether one has. If that is still unknown in the end, the slot's next write is the same one.
func (w *writer) writeNext(ctx context.Context, c *collection, index uint32) error {
	s := &c.slots[index]
	next := write{index, s.number + 1}
	client := w.client(c.resource)
	if c.action(next.number) == remove && w.run.since134() {
		w.key = c.appendKey(w.key[:0], next)
		if _, err := client.read(ctx, w.run.forWrite(), &pb.RangeRequest{Key: w.key}); err != nil {
			return fmt.Errorf("the get before a delete: %w", err)
		}
	}
	txn, err := w.transaction(ctx, c, next)
	if err != nil {
		return err
	}
	repeated := false
	p := w.run.forWrite()
	answer, err := call(ctx, client, p, func(ctx context.Context, conn *grpc.ClientConn) (*pb.TxnResponse, error) {
		repeated, s.undetermined = s.undetermined, true
		request := txn
		if c.action(next.number) == create && !repeated { // kube-apiserver creates without a get
			request = &pb.TxnRequest{Compare: txn.Compare, Success: txn.Success}
		}
		return pb.NewKVClient(conn).Txn(ctx, request)
	})
	if err != nil {
		return err
	}
	s.undetermined = false
	if answer.Succeeded {
		s.position = position{next.number, answer.Header.GetRevision()}
		return nil
	}
	current := currentKeyValue(answer)
	found, _, ok := c.identify(current.GetValue())
	if repeated && (ok && found == next || current == nil && c.action(next.number) == remove) {
		s.position = position{next.number, current.GetModRevision()}
		return nil
	}
	conflict := &conflictError{string(w.key), txn.Compare[0].GetModRevision(), current.GetModRevision()}
	s.revision = current.GetModRevision()
	return conflict
}

func (w *writer) transaction(ctx context.Context, c *collection, next write) (*pb.TxnRequest, error) {
	s, now := &c.slots[next.slot], w.run.now()
	w.key = c.appendKey(w.key[:0], next)
	if c.action(next.number) == remove {
		s.removedAt.Store(int64(now))
		return guarded(w.key, s.revision, deleteOp(w.key)), nil
	}
	w.value = c.appendValue(w.value[:0], next, now)
	switch {
	case c.action(next.number) == update:
		return GuardedPut(w.key, w.value, s.revision), nil
	case c.resource == events:
		lease, err := w.client(events).eventLease(ctx)
		return guarded(w.key, 0, putOp(w.key, w.value, lease)), err
	}
	return GuardedPut(w.key, w.value, 0), nil
}

// sharedLease is the lease on keys that an apiserver gives to its events.
type sharedLease struct {
	mu struct {
		sync.Mutex
		granted []grant // those that have not expired; the last one is in use
		objects int     // of the last one
	}
}

type grant struct {
	id int64
	at time.Duration
}

// eventLease returns the lease for an event. As in kube-apiserver, all events wait while a new one is granted.
func (a *apiserver) eventLease(ctx context.Context) (int64, error) {
	now, mu := a.run.now(), &a.lease.mu
	mu.Lock()
	defer mu.Unlock()
	reuseTime := min(leaseReuseTime, a.run.eventLifetime()/4)
	if n := len(mu.granted); n > 0 && now-mu.granted[n-1].at < reuseTime && mu.objects < leaseReuseObjects {
		mu.objects++
		return mu.granted[n-1].id, nil
	}
	ttl := (a.run.eventLifetime() + reuseTime + time.Second - 1).Truncate(time.Second)
	p := a.run.forWrite()
	p.total -= a.run.now() - now // the wait for the lock counts
	answer, err := call(ctx, a, p, func(ctx context.Context, conn *grpc.ClientConn) (*pb.LeaseGrantResponse, error) {
		return pb.NewLeaseClient(conn).LeaseGrant(ctx, &pb.LeaseGrantRequest{TTL: int64(ttl / time.Second)})
	})
	if err != nil {
		return 0, fmt.Errorf("granting a lease: %w", err)
	}
	for len(mu.granted) > 0 && now-mu.granted[0].at > ttl {
		mu.granted = mu.granted[1:]
	}
	mu.granted, mu.objects = append(mu.granted, grant{answer.ID, now}), 1
	return answer.ID, nil
}
