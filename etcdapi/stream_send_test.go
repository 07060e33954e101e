package etcdapi

import (
	"context"
	"io"
	"net"
	"net/http"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/test/bufconn"

	"github.com/kiloraft/kiloraft/network/certs"
	"github.com/kiloraft/kiloraft/rpc/admission"
	"github.com/kiloraft/kiloraft/rpc/gateway"
	"github.com/kiloraft/kiloraft/rpc/httpport"
)

// largeWatch sends one event of 1 MiB.
type largeWatch struct{ pb.UnimplementedWatchServer }

func (largeWatch) Watch(stream pb.Watch_WatchServer) error {
	return stream.Send(&pb.WatchResponse{Events: []*mvccpb.Event{{Kv: &mvccpb.KeyValue{Value: make([]byte, 1<<20)}}}})
}

// slowConn takes 8 s to read 1 MiB.
type slowConn struct{ net.Conn }

func (c slowConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	time.Sleep(time.Duration(n) * time.Second / (128 << 10))
	return n, err
}

func slowly(l *bufconn.Listener) (net.Conn, error) {
	conn, err := l.Dial()
	return slowConn{conn}, err
}

// watchFunc watches on a connection of its own, and returns when it has read the event or has chosen not to.
type watchFunc func(read bool) error

func serveLargeWatchByGRPC(t *testing.T, s *Server, l *bufconn.Listener) watchFunc {
	served := newGRPCServer()
	pb.RegisterWatchServer(s.calls.Registrar(served), largeWatch{})
	go func() { _ = served.Serve(closableListener{l}) }()
	t.Cleanup(served.Stop)
	return func(read bool) error {
		conn, _ := grpc.NewClient("passthrough:///node", grpc.WithTransportCredentials(insecure.NewCredentials()),
			grpc.WithStaticStreamWindowSize(64<<10),
			grpc.WithContextDialer(func(context.Context, string) (net.Conn, error) { return slowly(l) }))
		t.Cleanup(func() { _ = conn.Close() })
		stream, err := pb.NewWatchClient(conn).Watch(t.Context())
		if err == nil && read {
			_, err = stream.Recv()
		}
		return err
	}
}

func serveLargeWatchByJSON(t *testing.T, s *Server, l *bufconn.Listener) watchFunc {
	g := gateway.New(func(ctx context.Context) gateway.Reservation { return s.NewReservation(ctx) })
	pb.RegisterWatchServer(s.calls.Registrar(g), largeWatch{})
	served := httpport.New(httpport.Config{Handler: g, AuthInfo: certs.ForeignInfo, Log: s.cfg.Log})
	served.Serve(closableListener{l}, func(err error) { t.Error(err) })
	t.Cleanup(func() { served.Shutdown(t.Context()) })
	web := http.Client{Transport: &http.Transport{
		DialContext: func(context.Context, string, string) (net.Conn, error) { return slowly(l) }}}
	return func(bool) error {
		res, err := web.Post("http://node/v3/watch", "", strings.NewReader("{}"))
		if err != nil {
			return err
		}
		defer res.Body.Close()
		_, err = io.CopyN(io.Discard, res.Body, 4<<20/3)
		return err
	}
}

// Only gRPC's watchers stop reading here: the gateway ends such a stream behind a mutex, which stops a bubble's clock.
func TestResponsesOfStreamsWaitForTheBudget(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		t.Cleanup(func() { time.Sleep(time.Minute) })
		s := New(nodeConfig(t))
		s.budget = admission.NewBudget(16 << 20)
		byGRPC := serveLargeWatchByGRPC(t, s, bufconn.Listen(64<<10))
		byJSON := serveLargeWatchByJSON(t, s, bufconn.Listen(64<<10))
		var watchers sync.WaitGroup
		watch := func(count int, f watchFunc, read bool) {
			for range count {
				watchers.Go(func() {
					if err := f(read); err != nil {
						t.Error(err)
					}
				})
			}
			time.Sleep(time.Second)
		}
		watch(16, byGRPC, false)
		watch(8, byJSON, true)
		watch(8, byGRPC, true)
		put := s.budget.Connection(t.Context()).NewReservation()
		if err := put.Reserve(3 << 20); err != nil {
			t.Errorf("the request of another client: %v", err)
		}
		put.Close()
		watchers.Wait()
		time.Sleep(time.Minute)
		if held, _ := s.budget.Usage(); held != 0 {
			t.Errorf("%d bytes are held", held)
		}
	})
}
