package etcdapi

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/kiloraft/kiloraft/access/ratelimit"
	"github.com/kiloraft/kiloraft/api"
	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/rpc"
	"github.com/kiloraft/kiloraft/rpc/admission"
	"github.com/kiloraft/kiloraft/rpc/authn"
	"github.com/kiloraft/kiloraft/shard"
)

// callRig serves services without a store, over the path of all calls.
type callRig struct {
	*Server
	pb.UnimplementedKVServer
	pb.UnimplementedWatchServer
	pb.UnimplementedLeaseServer
	t    *testing.T
	ctx  context.Context
	conn *grpc.ClientConn
}

// Range answers with a value of Limit bytes.
func (r *callRig) Range(_ context.Context, q *pb.RangeRequest) (*pb.RangeResponse, error) {
	return &pb.RangeResponse{Kvs: []*mvccpb.KeyValue{{Value: make([]byte, q.Limit)}}}, nil
}

// Watch answers each request with its key.
func (r *callRig) Watch(stream pb.Watch_WatchServer) error {
	for {
		q, err := stream.Recv()
		if err == nil {
			err = stream.Send(&pb.WatchResponse{CancelReason: string(q.GetCreateRequest().GetKey())})
		}
		if err != nil {
			return err
		}
	}
}

func startCallRig(t *testing.T) *callRig {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	r := &callRig{Server: New(nodeConfig(t)), t: t, ctx: ctx}
	r.budget = admission.NewBudget(8 << 20)
	served := newGRPCServer()
	pb.RegisterKVServer(r.calls.Registrar(served), r)
	pb.RegisterLeaseServer(r.calls.Registrar(served), r)
	pb.RegisterWatchServer(r.calls.Registrar(served), r)
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	go func() { _ = served.Serve(l) }()
	if r.conn, err = grpc.NewClient(l.Addr().String(), grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithStaticStreamWindowSize(64<<10)); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		cancel()
		r.waitForUsage("all memory is returned", func(bytes int) bool { return bytes == 0 })
		_ = r.conn.Close()
		served.GracefulStop()
		r.Wait()
	})
	return r
}

func (r *callRig) waitForUsage(what string, reached func(bytes int) bool) {
	r.t.Helper()
	for end := time.Now().Add(20 * time.Second); ; time.Sleep(time.Millisecond) {
		if bytes, _ := r.budget.Usage(); reached(bytes) {
			return
		} else if time.Now().After(end) {
			r.t.Fatalf("%d bytes are held; want that %s", bytes, what)
		}
	}
}

// exhaust reserves the last byte of a budget, by connections that end with the test.
func exhaust(t *testing.T, b *admission.Budget) {
	for bytes := 1 << 20; bytes > 0; {
		memory := b.Connection(context.WithValue(t.Context(), t, bytes)).NewReservation()
		if memory.Reserve(bytes) != nil {
			bytes /= 2
		}
	}
}

// ask sends a request, and does not read.
func (r *callRig) ask(ctx context.Context, method string, request proto.Message) grpc.ClientStream {
	r.t.Helper()
	stream, err := r.conn.NewStream(ctx, &grpc.StreamDesc{ServerStreams: true, ClientStreams: method == pb.Watch_Watch_FullMethodName}, method)
	if err != nil {
		r.t.Fatal(err)
	}
	_ = stream.SendMsg(request) // the status tells
	return stream
}

// finalStatus reads a stream to its end.
func finalStatus(stream grpc.ClientStream) error {
	for {
		if err := stream.RecvMsg(&emptypb.Empty{}); err != nil {
			return err
		}
	}
}

func echoRequest(bytes int) *pb.WatchRequest {
	return &pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: &pb.WatchCreateRequest{Key: make([]byte, bytes)}}}
}

func TestAResponseCountsUntilItIsRead(t *testing.T) {
	r := startCallRig(t)
	large := &pb.RangeRequest{Limit: 3 << 20}
	unread := r.ask(r.ctx, pb.KV_Range_FullMethodName, large)
	r.waitForUsage("the response counts", func(bytes int) bool { return bytes > 3<<20 })
	if _, err := pb.NewKVClient(r.conn).Range(r.ctx, large); !errors.Is(err, rpc.ErrResponseDropped) {
		t.Errorf("beside an unread response: %v", err)
	}
	if err := finalStatus(unread); err != io.EOF {
		t.Error(err)
	}
	r.waitForUsage("nothing is", func(bytes int) bool { return bytes == 0 })
	if _, err := pb.NewKVClient(r.conn).Range(r.ctx, large); err != nil {
		t.Errorf("after it was read: %v", err)
	}
}

// Calls are reset before, while and after their responses are queued. The rig checks the memory at its end.
func TestCancelledCallsReturnTheirMemory(t *testing.T) {
	r := startCallRig(t)
	for i := range 200 {
		ctx, cancel := context.WithCancel(r.ctx)
		r.ask(ctx, pb.KV_Range_FullMethodName, &pb.RangeRequest{Limit: 200 << 10})
		r.ask(ctx, pb.Watch_Watch_FullMethodName, echoRequest(100<<10))
		time.Sleep(time.Duration(i) * time.Microsecond)
		cancel()
	}
}

func TestAStreamEndsOnlyIfItsClientDoesNotRead(t *testing.T) {
	r := startCallRig(t)
	request := echoRequest(100 << 10)
	stream := r.ask(r.ctx, pb.Watch_Watch_FullMethodName, request)
	for range 100 { // more than the budget
		if err := errors.Join(stream.SendMsg(request), stream.RecvMsg(&pb.WatchResponse{})); err != nil {
			t.Fatal(err)
		}
	}
	for range 60 {
		_ = stream.SendMsg(request)
	}
	watch := r.calls.Methods()[len(r.calls.Methods())-1]
	r.waitForUsage("the stream has ended", func(bytes int) bool {
		return bytes < 1<<20 && watch.Ended[codes.ResourceExhausted].Load()+watch.Ended[codes.Unavailable].Load() == 1
	})
}

func TestHostileRequestsAreRefused(t *testing.T) {
	r := startCallRig(t)
	nested := func(depth int) []byte {
		txn := &pb.TxnRequest{}
		for range depth {
			txn = &pb.TxnRequest{Success: []*pb.RequestOp{{Request: &pb.RequestOp_RequestTxn{RequestTxn: txn}}}}
		}
		encoded, _ := proto.Marshal(txn)
		return encoded
	}
	_, decoded := r.Txn(r.ctx, nil)
	for name, c := range map[string]struct {
		encoded []byte
		want    error
	}{
		"too large":                     {make([]byte, requestBytesMax+1), rpctypes.ErrGRPCRequestTooLarge},
		"above the budget":              {make([]byte, 5<<20), rpctypes.ErrGRPCRequestTooManyRequests},
		"above the budget once decoded": {bytes.Repeat([]byte{0x0a, 0}, 50_000), rpctypes.ErrGRPCRequestTooManyRequests},
		"a million empty compares":      {bytes.Repeat([]byte{0x0a, 0}, 1_000_000), rpctypes.ErrGRPCRequestTooLarge},
		"as deep as etcd allows":        {nested(128), decoded},
		"deeper":                        {nested(1000), rpctypes.ErrGRPCTooManyOps},
		"nested groups":                 {bytes.Repeat([]byte{0x0b}, 100_000), rpc.ErrMalformed},
		"cut short":                     {[]byte{0x0a, 9}, rpc.ErrMalformed},
	} {
		request := &emptypb.Empty{}
		request.ProtoReflect().SetUnknown(c.encoded)
		if err := finalStatus(r.ask(r.ctx, pb.KV_Txn_FullMethodName, request)); !errors.Is(err, c.want) {
			t.Errorf("%s: %v, want %v", name, err, c.want)
		}
	}
}

func TestTheMonitorEndsStreams(t *testing.T) {
	r := startCallRig(t)
	withLeader := clientv3.WithRequireLeader(r.ctx)
	open := func(ctx context.Context) grpc.ClientStream {
		t.Helper()
		stream := r.ask(ctx, pb.Watch_Watch_FullMethodName, echoRequest(1))
		if err := stream.RecvMsg(&pb.WatchResponse{}); err != nil {
			t.Fatal(err)
		}
		return stream
	}
	expect := func(stream grpc.ClientStream, want error) {
		t.Helper()
		if err := finalStatus(stream); !errors.Is(err, want) {
			t.Fatalf("%v, want %v", err, want)
		}
	}
	if r.monitor.tick(true) {
		t.Error("an idle node asks the meta shard")
	}
	plain := open(r.ctx)
	for range noLeaderTicks - 1 {
		r.monitor.tick(false)
	}
	needy := open(withLeader)
	r.monitor.tick(false)
	expect(r.ask(withLeader, pb.KV_Range_FullMethodName, &pb.RangeRequest{}), rpctypes.ErrGRPCNoLeader)
	open(r.ctx)
	for range 4*time.Second/monitorTick - noLeaderTicks {
		r.monitor.tick(false)
	}
	if err := errors.Join(needy.SendMsg(echoRequest(1)), needy.RecvMsg(&pb.WatchResponse{})); err != nil {
		t.Fatalf("a slow election ends a watch: %v", err)
	}

	r.monitor.answered()
	for range 5 * time.Second / monitorTick { // the node believes in a leader that does not answer
		r.monitor.tick(true)
	}
	expect(needy, rpctypes.ErrGRPCNoLeader)
	expect(plain, rpctypes.ErrGRPCTimeout)
	plain = open(r.ctx) // a client that comes back has to wait
	r.monitor.tick(true)
	expect(plain, rpctypes.ErrGRPCTimeout)

	r.monitor.answered()
	plain = open(r.ctx)
	r.monitor.stop()
	expect(plain, rpctypes.ErrGRPCStopped)
	expect(r.ask(withLeader, pb.KV_Range_FullMethodName, &pb.RangeRequest{}), io.EOF) // calls under way are served
}

// There is a leader, so a watch with hasleader is resumed on another node.
func TestAPartitionedNodeEndsStreams(t *testing.T) {
	r := startCallRig(t)
	r.cfg.Partitioned, r.cfg.Stopping = func() bool { return true }, t.Context().Done()
	go r.Monitor()
	stream := r.ask(clientv3.WithRequireLeader(r.ctx), pb.Watch_Watch_FullMethodName, echoRequest(1))
	if err := finalStatus(stream); !errors.Is(err, rpctypes.ErrGRPCTimeout) {
		t.Error(err)
	}
}

func TestStatusOf(t *testing.T) {
	root := authn.NewContext(t.Context(), authn.Trusted)
	for _, c := range []struct {
		err  error
		code codes.Code
		text string
	}{
		{&shard.CompactedError{}, codes.OutOfRange, "etcdserver: mvcc: required revision has been compacted"},
		{client.ErrFutureRevision, codes.OutOfRange, "etcdserver: mvcc: required revision is a future revision"},
		{&client.DiskFullError{}, codes.ResourceExhausted, "etcdserver: mvcc: database space exceeded"},
		{client.ErrLeaseNotFound, codes.NotFound, "etcdserver: requested lease not found"},
		{client.ErrLeaseExists, codes.FailedPrecondition, "etcdserver: lease already exists"},
		{client.ErrBusy, codes.ResourceExhausted, "etcdserver: too many requests"},
		{client.ErrClosed, codes.Unavailable, "etcdserver: server stopped"},
		{shard.ErrNoRevision, codes.Unavailable, "etcdserver: no leader"},
		{&client.GaveUpError{Cause: context.DeadlineExceeded}, codes.Unavailable, "etcdserver: request timed out"},
		{shard.CheckValue(make([]byte, shard.ValueBytesMax+1)), codes.InvalidArgument, "etcdserver: request is too large"},
		{&client.InvalidError{Field: "key", Reason: "is long"}, codes.InvalidArgument, "put: key is long"},
		{&shard.InternalError{Reason: "a bug"}, codes.Unavailable, "put: internal: a bug"},
	} {
		if got := status.Convert(statusOf(root, fmt.Errorf("put: %w", c.err))); got.Code() != c.code || got.Message() != c.text {
			t.Errorf("%v becomes %v", c.err, got)
		}
		if got := statusOf(root, errors.Join(c.err, client.ErrUndetermined)); status.Code(got) != codes.Unavailable {
			t.Errorf("%v after an attempt with an open outcome becomes %v", c.err, got)
		}
	}
}

func TestErrorsNameKeysOnlyToReadersOfAll(t *testing.T) {
	border := shard.Descriptor{Span: shard.Span{Start: shard.UserKey([]byte("secret")), End: shard.UserSpan().End}}
	for _, cause := range []error{
		&shard.WrongShardError{Descriptors: []shard.Descriptor{border}},
		&shard.NotReadyError{Reason: `the shard of key "secret" has not answered`},
		shard.InputBatch.Invalidf(`writes key "secret" twice in one list`),
		&shard.InternalError{Reason: "secret"},
		&client.InvalidError{Field: "key", Reason: "is long"},
		shard.ErrRestoring,
	} {
		err := &client.OpError{Op: "scan", Key: []byte("secret"), Err: cause}
		whole := status.Convert(statusOf(authn.NewContext(t.Context(), authn.Trusted), err))
		got := status.Convert(statusOf(t.Context(), err))
		if got.Code() != whole.Code() || !strings.Contains(whole.Message(), "secret") || strings.Contains(got.Proto().String(), "secret") {
			t.Errorf("root gets %v, and another caller %v", whole, got.Proto())
		}
	}
}

func TestOverloadEndsAWatchSoThatItsClientResumes(t *testing.T) {
	for m, want := range map[*rpc.Method]error{{ClientStreams: true}: rpctypes.ErrGRPCTimeout, {Unary: true}: rpctypes.ErrGRPCRequestTooManyRequests} {
		if err := new(Server).statusOfCall(&rpc.Call{Context: t.Context(), Method: m}, client.ErrBusy); err != want {
			t.Errorf("%v, want %v", err, want)
		}
	}
}

// clientv3 gives up its watches after any other code (isHaltErr).
func TestAFullBudgetRefusesLastingStreamsAsUnavailable(t *testing.T) {
	r := startCallRig(t)
	established := r.ask(r.ctx, pb.Watch_Watch_FullMethodName, echoRequest(1))
	if err := established.RecvMsg(&pb.WatchResponse{}); err != nil {
		t.Fatal(err)
	}
	r.waitForUsage("an idle stream holds nothing", func(bytes int) bool { return bytes == 0 })
	exhaust(t, r.budget)
	_ = established.SendMsg(echoRequest(1)) // the status tells
	if err := finalStatus(established); status.Code(err) != codes.Unavailable {
		t.Errorf("an established stream: %v", err)
	}
	exhaust(t, r.budget)
	for method, want := range map[string]codes.Code{
		pb.Watch_Watch_FullMethodName: codes.Unavailable, pb.Lease_LeaseKeepAlive_FullMethodName: codes.Unavailable, pb.KV_Range_FullMethodName: codes.ResourceExhausted,
	} {
		if err := finalStatus(r.ask(r.ctx, method, echoRequest(1))); status.Code(err) != want {
			t.Errorf("%s: %v, want %v", method, err, want)
		}
	}
}

func TestTheRefusalOfARateNamesItsLimit(t *testing.T) {
	err := statusOf(t.Context(), &ratelimit.Refusal{RateLimitError: shard.RateLimitError{Prefix: "a/", Rate: 10}})
	named := status.Convert(err).Details()[0].(*errdetails.QuotaFailure).Violations[0]
	if rpctypes.Error(err) != rpctypes.ErrTooManyRequests || !strings.Contains(named.Description, `prefix "a/" is limited to 10 per second`) {
		t.Errorf("%v with %v", err, named)
	}
}

func newGRPCServer() *grpc.Server {
	return grpc.NewServer(append(api.ServerOptions(), rpc.CodecOption())...)
}
