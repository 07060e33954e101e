package etcdapi

import (
	"context"
	"errors"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/test/bufconn"

	"github.com/kiloraft/kiloraft/access/overload"
	"github.com/kiloraft/kiloraft/api"
	"github.com/kiloraft/kiloraft/rpc"
)

// slowStore serves 200 puts per second in the order of their arrival, and reports its backlog as a shard does.
type slowStore struct {
	pb.UnimplementedKVServer
	monitor *overload.Monitor
	serving chan struct{} // has an element while a put is served
}

func (s *slowStore) Put(ctx context.Context, _ *pb.PutRequest) (*pb.PutResponse, error) {
	began := time.Now()
	select {
	case s.serving <- struct{}{}:
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	if time.Since(began) >= overload.LongWait {
		s.monitor.NoteCongestion()
	}
	time.Sleep(5 * time.Millisecond)
	<-s.serving
	return &pb.PutResponse{}, nil
}

// memoryPort gives its connections the local address that those of a node's port have.
type memoryPort struct {
	*bufconn.Listener
	closed context.Context
}

func (p memoryPort) Accept() (net.Conn, error) {
	conn, err := p.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return memoryConn{conn, memoryAddress{conn.LocalAddr(), p.closed}}, nil
}

type memoryConn struct {
	net.Conn
	local rpc.UnreadConnection
}

func (c memoryConn) LocalAddr() net.Addr { return c.local }

type memoryAddress struct {
	net.Addr
	closed context.Context
}

func (a memoryAddress) Closed() context.Context { return a.closed }
func (a memoryAddress) Unread() time.Duration   { return 0 }

// dialSlowStore serves a slowStore over the path of all calls, as a node does.
func dialSlowStore(t *testing.T) *grpc.ClientConn {
	s := New(nodeConfig(t))
	monitor := s.cfg.Overload
	served := grpc.NewServer(append(api.ServerOptions(), rpc.CodecOption(), grpc.InTapHandle(s.Shed))...)
	pb.RegisterKVServer(s.calls.Registrar(served), &slowStore{monitor: monitor, serving: make(chan struct{}, 1)})
	port := memoryPort{bufconn.Listen(1 << 20), t.Context()}
	go func() { _ = served.Serve(port) }()
	conn, err := grpc.NewClient("passthrough:node", grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) { return port.DialContext(ctx) }))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = conn.Close()
		served.Stop()
		time.Sleep(time.Minute) // the timers of the window end
	})
	return conn
}

func TestFloodIsHeldBackAndShed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const rate, seconds, timeout = 600, 6, 2 * time.Second
		conn := dialSlowStore(t)
		var served, rejected, shed atomic.Int64
		put := func(ctx context.Context) {
			switch _, err := pb.NewKVClient(conn).Put(ctx, &pb.PutRequest{Key: []byte("k")}); {
			case err == nil:
				served.Add(1)
			case errors.Is(err, rpctypes.ErrGRPCRequestTooManyRequests):
				rejected.Add(1)
			}
		}
		// Only shedding rejects a call whose request never arrives.
		sendHeader := func(ctx context.Context) {
			stream, err := conn.NewStream(ctx, &grpc.StreamDesc{ClientStreams: true}, pb.KV_Put_FullMethodName)
			if err == nil && errors.Is(stream.RecvMsg(&pb.PutResponse{}), rpctypes.ErrGRPCRequestTooManyRequests) {
				shed.Add(1)
			}
		}
		var calls sync.WaitGroup
		for i := range rate * seconds {
			call := put
			if i%100 == 0 {
				call = sendHeader
			}
			calls.Go(func() {
				ctx, cancel := context.WithTimeout(t.Context(), timeout)
				defer cancel()
				call(ctx)
			})
			time.Sleep(time.Second / rate)
		}
		calls.Wait()
		t.Logf("%d served, %d rejected, %d shed", served.Load(), rejected.Load(), shed.Load())
		if served.Load() < 150*seconds || rejected.Load() < 200*seconds {
			t.Error("want most of the store's capacity to be served, and most of the excess to be rejected")
		}
		if shed.Load() == 0 {
			t.Error("no call was rejected at its header")
		}
	})
}
