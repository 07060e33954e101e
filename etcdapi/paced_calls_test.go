package etcdapi

import (
	"context"
	"net"
	"sync/atomic"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/kiloraft/kiloraft/access/overload"
	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/rpc/admission"
)

// blockingPacer lets no read pass. It calls waits for each of them.
type blockingPacer struct{ waits func() }

func (p blockingPacer) Reserve(ctx context.Context, _ time.Time) (func(), error) {
	p.waits()
	<-ctx.Done()
	return nil, ctx.Err()
}

// scanningService scans the keys of each range, without asking for a revision.
type scanningService struct {
	pb.UnimplementedKVServer
	kv *kvService
}

func (s scanningService) Range(ctx context.Context, r *pb.RangeRequest) (*pb.RangeResponse, error) {
	_, err := (&kvView{s: s.kv}).scan(ctx, scanInKeyOrder(r), func([]client.KeyValue, bool) error { return nil })
	return &pb.RangeResponse{}, err
}

func TestPacedListLimitsOnlyTheWindowOfItsPacer(t *testing.T) {
	var now atomic.Int64
	monitor := &overload.Monitor{Now: func() time.Duration { return time.Duration(now.Load()) }}
	cfg := nodeConfig(t)
	cfg.Overload = monitor
	s, kv := New(cfg), newServiceWithManyKeys(t)
	ctx, giveUp := context.WithCancel(t.Context())
	kv.pacers[admission.LargePages] = blockingPacer{func() {
		now.Add(int64(time.Second))
		time.AfterFunc(2*overload.LongWait, giveUp)
	}}
	served := newGRPCServer()
	pb.RegisterKVServer(s.calls.Registrar(served), scanningService{kv: kv})
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	go func() { _ = served.Serve(l) }()
	conn, err := grpc.NewClient(l.Addr().String(), grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		t.Fatal(err)
	}

	_, err = pb.NewKVClient(conn).Range(ctx, &pb.RangeRequest{Key: []byte("k"), RangeEnd: []byte("l")})
	_ = conn.Close()
	served.GracefulStop()
	if limits := s.CallLimits(); limits["large_pages"] == 0 || limits["calls"] < 64<<10 {
		t.Errorf("after a list has ended with %v, the limits are %v", err, limits)
	}
	now.Add(int64(time.Minute)) // the window opens, and its timer ends
}
