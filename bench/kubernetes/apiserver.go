package kubernetes

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/status"

	"github.com/kiloraft/kiloraft/bench"
)

const (
	// avoidTime is how long an endpoint gets no requests after one has failed, unless all are avoided.
	avoidTime  = 2 * time.Second
	retryPause = 20 * time.Millisecond
	// writeAttemptTimeout ends the wait for a write that a node has forwarded to a dead leader.
	writeAttemptTimeout = 3 * time.Second
	// choreTimeouts times Config.Timeout is the time for a request before or after the load, which may be large.
	choreTimeouts = 6
)

// apiserver is a client of the store with connections of its own.
type apiserver struct {
	run       *run
	endpoints []*endpoint // the first one is preferred
	lease     sharedLease
	compactor compactor
	// clients has the client for each collection of run.watchedBy. With Version133, each is the apiserver itself.
	clients []*apiserver
}

// client returns the client that reads, writes and watches a resource.
func (a *apiserver) client(r resource) *apiserver { return a.clients[r] }

type endpoint struct {
	conn        *grpc.ClientConn
	avoidedTill atomic.Int64 // by the run's clock
}

// newAPIServer returns an apiserver that prefers the endpoint with its index. The run closes it.
func (r *run) newAPIServer(index int) (*apiserver, error) {
	a := &apiserver{run: r}
	for i := range r.Endpoints {
		conn, err := Dial(r.Endpoints[(index+i)%len(r.Endpoints)], r.Credentials, r.DialOptions...)
		if err != nil {
			return nil, err
		}
		r.conns = append(r.conns, conn)
		a.endpoints = append(a.endpoints, &endpoint{conn: conn})
	}
	return a, nil
}

// pick returns the first endpoint that is in order, or else the one that has failed longest ago.
func (a *apiserver) pick() *endpoint {
	now, oldest := int64(a.run.now()), a.endpoints[0]
	for _, e := range a.endpoints {
		till := e.avoidedTill.Load()
		if till <= now && e.conn.GetState() != connectivity.TransientFailure {
			return e
		}
		if till < oldest.avoidedTill.Load() {
			oldest = e
		}
	}
	return oldest
}

func (a *apiserver) avoid(e *endpoint) { e.avoidedTill.Store(int64(a.run.now() + avoidTime)) }

// patience is the time for one attempt of a request, and for all of them.
type patience struct{ attempt, total time.Duration }

func (r *run) forWrite() patience { return patience{writeAttemptTimeout, r.Timeout} }
func (r *run) forRead() patience  { return patience{r.Timeout, r.Timeout} }
func (r *run) forChore() patience {
	return patience{choreTimeouts * r.Timeout, choreTimeouts * r.Timeout}
}

// call repeats a request at one endpoint after the other while it fails for a reason that may pass.
func call[R any](ctx context.Context, a *apiserver, p patience, request func(context.Context, *grpc.ClientConn) (R, error)) (R, error) {
	deadline := time.Now().Add(p.total)
	for {
		e := a.pick()
		attempt, cancel := context.WithTimeout(ctx, min(p.attempt, time.Until(deadline)))
		answer, err := request(attempt, e.conn)
		cancel()
		switch {
		case err == nil:
			return answer, nil
		case ctx.Err() != nil:
			return answer, ctx.Err()
		case !isTransient(err):
			return answer, plainError(err)
		}
		a.avoid(e)
		if time.Until(deadline) < 2*retryPause || !bench.Sleep(ctx, retryPause) {
			return answer, plainError(err)
		}
		a.run.retries.Add(1)
	}
}

func isTransient(err error) bool {
	switch status.Code(err) {
	case codes.Unavailable, codes.DeadlineExceeded, codes.Canceled:
		return true
	}
	return errors.Is(err, rpctypes.ErrGRPCRequestTooManyRequests)
}

// errCompacted is the error of a read below the compacted revision.
var errCompacted = errors.New("the revision is compacted")

// plainError returns an error without gRPC's words.
func plainError(err error) error {
	switch {
	case errors.Is(err, rpctypes.ErrGRPCCompacted):
		return errCompacted
	case status.Code(err) == codes.DeadlineExceeded:
		return errors.New("no response in time (--timeout)")
	}
	return errors.New(status.Convert(err).Message())
}

func (a *apiserver) read(ctx context.Context, p patience, request *pb.RangeRequest) (*pb.RangeResponse, error) {
	return call(ctx, a, p, func(ctx context.Context, conn *grpc.ClientConn) (*pb.RangeResponse, error) {
		return pb.NewKVClient(conn).Range(ctx, request)
	})
}

// commit is for transactions that may take effect twice.
func (a *apiserver) commit(ctx context.Context, p patience, request *pb.TxnRequest) (*pb.TxnResponse, error) {
	return call(ctx, a, p, func(ctx context.Context, conn *grpc.ClientConn) (*pb.TxnResponse, error) {
		return pb.NewKVClient(conn).Txn(ctx, request)
	})
}

// revision returns the store's newest revision. Like kube-apiserver, it gets a key that does not exist.
func (a *apiserver) revision(ctx context.Context, c *collection) (int64, error) {
	answer, err := a.read(ctx, a.run.forRead(), &pb.RangeRequest{Key: c.start[:len(c.start)-1], Limit: 1})
	return answer.GetHeader().GetRevision(), err
}

func (a *apiserver) count(ctx context.Context, p patience, keys keyRange) (int64, error) {
	answer, err := a.read(ctx, p, &pb.RangeRequest{Key: keys.start, RangeEnd: keys.end, CountOnly: true})
	return answer.GetCount(), err
}

// anyKey returns the first key that is in one of some ranges, or nil.
func (a *apiserver) anyKey(ctx context.Context, ranges ...keyRange) ([]byte, error) {
	for _, keys := range ranges {
		answer, err := a.read(ctx, a.run.forChore(), &pb.RangeRequest{Key: keys.start, RangeEnd: keys.end, Limit: 1, KeysOnly: true})
		if err != nil {
			return nil, err
		}
		if len(answer.Kvs) > 0 {
			return answer.Kvs[0].Key, nil
		}
	}
	return nil, nil
}
