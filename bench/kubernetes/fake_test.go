package kubernetes

import (
	"bytes"
	"context"
	"maps"
	"net"
	"slices"
	"sync"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"
)

// fakeStore is as much of etcd as the benchmark uses. Hooks make it misbehave. They are called under its lock.
type fakeStore struct {
	pb.UnimplementedKVServer
	pb.UnimplementedWatchServer
	pb.UnimplementedLeaseServer

	// onGuarded is called for each transaction that compares a mod_revision, with a function that executes it.
	onGuarded func(request *pb.TxnRequest, execute func() *pb.TxnResponse) (*pb.TxnResponse, error)
	// onEvent returns what a watch sends instead of an event, or the error that ends its stream.
	onEvent func(watch int, e *mvccpb.Event) ([]*mvccpb.Event, error)
	onRange func(*pb.RangeRequest, *pb.RangeResponse)
	// beforeRange is called without the lock, so it may wait. Its error is the request's.
	beforeRange     func(context.Context, *pb.RangeRequest) error
	ignoresProgress bool
	// awaited, if it is set, keeps a run of testConfig going until it returns true.
	awaited func() bool

	mu        sync.Mutex
	changed   chan struct{} // closed and replaced by each write
	revision  int64
	compacted int64
	current   map[string]*mvccpb.KeyValue
	history   []*mvccpb.Event
	leases    map[int64]bool
	ttls      map[int64]int64
	watches   int // that were created
	streams   int // calls of RangeStream
	batchPuts int // in transactions without a compare
}

func newFakeStore() *fakeStore {
	return &fakeStore{changed: make(chan struct{}), revision: 1, current: map[string]*mvccpb.KeyValue{},
		leases: map[int64]bool{}, ttls: map[int64]int64{}}
}

// serve adds an endpoint.
func (f *fakeStore) serve(t *testing.T) (address string, server *grpc.Server) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	server = grpc.NewServer()
	pb.RegisterKVServer(server, f)
	pb.RegisterWatchServer(server, f)
	pb.RegisterLeaseServer(server, f)
	go func() { _ = server.Serve(listener) }() // ends with Stop
	t.Cleanup(server.Stop)
	return listener.Addr().String(), server
}

func (f *fakeStore) header() *pb.ResponseHeader { return &pb.ResponseHeader{Revision: f.revision} }

func (f *fakeStore) keys() []string {
	f.mu.Lock()
	defer f.mu.Unlock()
	return slices.Sorted(maps.Keys(f.current))
}

func (f *fakeStore) put(key string) {
	_, _ = f.Txn(context.Background(), &pb.TxnRequest{Success: []*pb.RequestOp{putOp([]byte(key), []byte("foreign"), 0)}}) // cannot fail
}

func inRange(key, start, end []byte) bool {
	if len(end) == 0 {
		return bytes.Equal(key, start)
	}
	return bytes.Compare(key, start) >= 0 && (string(end) == "\x00" || bytes.Compare(key, end) < 0)
}

func (f *fakeStore) find(start, end []byte, revision int64) (found []*mvccpb.KeyValue) {
	state := f.current
	if len(end) == 0 {
		state = map[string]*mvccpb.KeyValue{string(start): state[string(start)]}
	}
	if revision != 0 {
		state = maps.Clone(state)
		for _, e := range slices.Backward(f.history) {
			if e.Kv.ModRevision <= revision {
				break
			}
			state[string(e.Kv.Key)] = e.PrevKv
		}
	}
	for _, kv := range state {
		if kv != nil && inRange(kv.Key, start, end) {
			found = append(found, kv)
		}
	}
	slices.SortFunc(found, func(a, b *mvccpb.KeyValue) int { return bytes.Compare(a.Key, b.Key) })
	return found
}

func (f *fakeStore) Range(ctx context.Context, request *pb.RangeRequest) (*pb.RangeResponse, error) {
	if f.beforeRange != nil {
		if err := f.beforeRange(ctx, request); err != nil {
			return nil, err
		}
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if request.Revision != 0 && request.Revision < f.compacted {
		return nil, rpctypes.ErrGRPCCompacted
	}
	kvs := f.find(request.Key, request.RangeEnd, request.Revision)
	answer := &pb.RangeResponse{Header: f.header(), Count: int64(len(kvs))}
	if answer.More = request.Limit > 0 && answer.Count > request.Limit; answer.More {
		kvs = kvs[:request.Limit]
	}
	if !request.CountOnly {
		answer.Kvs = kvs
	}
	if f.onRange != nil {
		f.onRange(request, answer)
	}
	return answer, nil
}

// RangeStream sends one key in each chunk.
func (f *fakeStore) RangeStream(request *pb.RangeRequest, stream pb.KV_RangeStreamServer) error {
	f.mu.Lock()
	f.streams++
	f.mu.Unlock()
	answer, err := f.Range(stream.Context(), request)
	for ; err == nil && len(answer.Kvs) > 1; answer.Kvs = answer.Kvs[1:] {
		err = stream.Send(&pb.RangeStreamResponse{RangeResponse: &pb.RangeResponse{Kvs: answer.Kvs[:1]}})
	}
	if err != nil {
		return err
	}
	return stream.Send(&pb.RangeStreamResponse{RangeResponse: answer})
}

// expire deletes all keys that have a lease, at one revision. The caller holds the lock.
func (f *fakeStore) expire() (deleted int) {
	txn := &pb.TxnRequest{}
	for _, kv := range f.current {
		if kv.Lease != 0 {
			txn.Success = append(txn.Success, deleteOp(kv.Key))
		}
	}
	f.execute(txn)
	return len(txn.Success)
}

func (f *fakeStore) DeleteRange(_ context.Context, request *pb.DeleteRangeRequest) (*pb.DeleteRangeResponse, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	var ops []*pb.RequestOp
	for _, kv := range f.find(request.Key, request.RangeEnd, 0) {
		ops = append(ops, deleteOp(kv.Key))
	}
	return &pb.DeleteRangeResponse{Header: f.execute(&pb.TxnRequest{Success: ops}).Header, Deleted: int64(len(ops))}, nil
}

func (f *fakeStore) Txn(_ context.Context, request *pb.TxnRequest) (*pb.TxnResponse, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	switch {
	case len(request.Compare) == 0:
		f.batchPuts += len(request.Success)
	case f.onGuarded != nil && request.Compare[0].Target == pb.Compare_MOD:
		return f.onGuarded(request, func() *pb.TxnResponse { return f.execute(request) })
	}
	return f.execute(request), nil
}

func (f *fakeStore) execute(request *pb.TxnRequest) *pb.TxnResponse {
	for _, c := range request.Compare {
		kv := f.current[string(c.Key)]
		if c.Target == pb.Compare_MOD && kv.GetModRevision() != c.GetModRevision() || c.Target == pb.Compare_VERSION && kv.GetVersion() != c.GetVersion() {
			answer := &pb.TxnResponse{Header: f.header()}
			for _, op := range request.Failure {
				get := &pb.RangeResponse{Kvs: f.find(op.GetRequestRange().Key, nil, 0)}
				answer.Responses = append(answer.Responses, &pb.ResponseOp{Response: &pb.ResponseOp_ResponseRange{ResponseRange: get}})
			}
			return answer
		}
	}
	f.revision++
	for _, op := range request.Success {
		e := &mvccpb.Event{Type: mvccpb.Event_DELETE, Kv: &mvccpb.KeyValue{Key: op.GetRequestDeleteRange().GetKey()}}
		if put := op.GetRequestPut(); put != nil {
			e = &mvccpb.Event{Kv: &mvccpb.KeyValue{Key: put.Key, Value: put.Value, Lease: put.Lease, Version: f.current[string(put.Key)].GetVersion() + 1}}
		}
		e.Kv.ModRevision, e.PrevKv = f.revision, f.current[string(e.Kv.Key)]
		if f.current[string(e.Kv.Key)] = e.Kv; e.Type == mvccpb.Event_DELETE {
			delete(f.current, string(e.Kv.Key))
		}
		f.history = append(f.history, e)
	}
	close(f.changed)
	f.changed = make(chan struct{})
	return &pb.TxnResponse{Header: f.header(), Succeeded: true}
}

func (f *fakeStore) Compact(_ context.Context, request *pb.CompactionRequest) (*pb.CompactionResponse, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.compacted = max(f.compacted, request.Revision)
	return &pb.CompactionResponse{Header: f.header()}, nil
}

func (f *fakeStore) LeaseGrant(_ context.Context, request *pb.LeaseGrantRequest) (*pb.LeaseGrantResponse, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	id := int64(len(f.leases) + 1)
	f.leases[id], f.ttls[id] = true, request.TTL
	return &pb.LeaseGrantResponse{ID: id}, nil
}

func (f *fakeStore) LeaseRevoke(_ context.Context, request *pb.LeaseRevokeRequest) (*pb.LeaseRevokeResponse, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.leases[request.ID] = false
	return &pb.LeaseRevokeResponse{}, nil
}

// fakeWatch is the one watch of a stream.
type fakeWatch struct {
	*pb.WatchCreateRequest
	number, next int // next is an index of the history
}

func (f *fakeStore) Watch(stream pb.Watch_WatchServer) error {
	first, err := stream.Recv()
	if err != nil {
		return err
	}
	f.mu.Lock()
	f.watches++
	w := &fakeWatch{WatchCreateRequest: first.GetCreateRequest(), number: f.watches}
	f.mu.Unlock()
	requested := make(chan struct{}, 1)
	go func() {
		for _, err := stream.Recv(); err == nil; _, err = stream.Recv() {
			select {
			case requested <- struct{}{}:
			default:
			}
		}
	}()
	if err := stream.Send(&pb.WatchResponse{Created: true}); err != nil {
		return err
	}
	for progress := false; ; {
		responses, changed, err := f.poll(w, progress)
		for _, response := range responses {
			if err := stream.Send(response); err != nil {
				return err
			}
		}
		if err != nil {
			return err
		}
		select {
		case <-changed:
			progress = false
		case <-requested:
			progress = true
		case <-stream.Context().Done():
			return nil
		}
	}
}

// poll returns what a watch has to send, and a channel that says when there is more.
func (f *fakeStore) poll(w *fakeWatch, progress bool) (responses []*pb.WatchResponse, changed <-chan struct{}, err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for ; w.next < len(f.history) && err == nil; w.next++ {
		events := f.history[w.next : w.next+1]
		if kv := events[0].Kv; kv.ModRevision < w.StartRevision || !inRange(kv.Key, w.Key, w.RangeEnd) {
			continue
		}
		if f.onEvent != nil {
			events, err = f.onEvent(w.number, proto.CloneOf(events[0]))
		}
		if len(events) > 0 {
			responses = append(responses, &pb.WatchResponse{Header: f.header(), Events: events})
		}
	}
	if progress && err == nil && !f.ignoresProgress {
		responses = append(responses, &pb.WatchResponse{Header: f.header(), WatchId: -1})
	}
	return responses, f.changed, err
}

// silentStream is a stream of a watch that takes requests and never answers.
type silentStream struct{ pb.Watch_WatchClient }

func (silentStream) Send(*pb.WatchRequest) error { return nil }
