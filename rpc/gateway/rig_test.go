package gateway

import (
	"bufio"
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/mem"
	"google.golang.org/grpc/status"
	"google.golang.org/grpc/test/bufconn"
	"google.golang.org/protobuf/proto"

	"github.com/kiloraft/kiloraft/network/certs"
	"github.com/kiloraft/kiloraft/rpc/httpport"
)

// budget refuses what does not fit.
type budget struct {
	bytesMax int64
	bytes    atomic.Int64
}

type reservation struct {
	budget *budget
	bytes  int
}

func (b *budget) newReservation(context.Context) Reservation { return &reservation{budget: b} }

func (r *reservation) Reserve(bytes int) error {
	if r.budget.bytes.Load()+int64(bytes) > r.budget.bytesMax {
		return rpctypes.ErrGRPCRequestTooManyRequests
	}
	r.Release(-bytes)
	return nil
}

func (r *reservation) Release(bytes int) {
	r.bytes -= bytes
	r.budget.bytes.Add(-int64(bytes))
}

func (r *reservation) Close() { r.Release(r.bytes) }

// receive and send use a stream as package rpc does.
func receive(stream grpc.ServerStream, request proto.Message) error {
	t, prefix := grpc.ServerTransportStreamFromContext(stream.Context()).(transport), make([]byte, 5)
	if err := t.ReadMessageHeader(prefix); stream.Context().Err() != nil {
		return status.FromContextError(stream.Context().Err()).Err()
	} else if err != nil {
		return err
	}
	encoded, _ := t.Read(int(binary.BigEndian.Uint32(prefix[1:])))
	return proto.Unmarshal(encoded.Materialize(), request)
}

func send(stream grpc.ServerStream, response proto.Message) error {
	encoded, _ := proto.Marshal(response)
	return stream.SendMsg(mem.SliceBuffer(encoded))
}

// newTestGateway returns a gateway with four methods. Range answers with a value of Limit bytes after Revision seconds,
// Txn with nothing, and LeaseKeepAlive with each ID, or an error for a negative one. Watch fails after a second, while it sends 1 MiB.
func newTestGateway(b *budget) *Gateway {
	g := New(b.newReservation)
	g.RegisterService(&grpc.ServiceDesc{ServiceName: "etcdserverpb.KV", Streams: []grpc.StreamDesc{
		{StreamName: "Range", Handler: func(_ any, stream grpc.ServerStream) error {
			var q pb.RangeRequest
			if err := receive(stream, &q); err != nil {
				return err
			}
			select {
			case <-time.After(time.Duration(q.Revision) * time.Second):
			case <-stream.Context().Done():
				return stream.Context().Err()
			}
			return send(stream, &pb.RangeResponse{Kvs: []*mvccpb.KeyValue{{Value: make([]byte, q.Limit)}}})
		}},
		{StreamName: "Txn", Handler: func(_ any, stream grpc.ServerStream) error {
			if err := receive(stream, &pb.TxnRequest{}); err != nil {
				return err
			}
			return send(stream, &pb.TxnResponse{})
		}},
	}}, nil)
	g.RegisterService(&grpc.ServiceDesc{ServiceName: "etcdserverpb.Lease", Streams: []grpc.StreamDesc{
		{StreamName: "LeaseKeepAlive", ClientStreams: true, ServerStreams: true, Handler: func(_ any, stream grpc.ServerStream) error {
			for {
				var q pb.LeaseKeepAliveRequest
				switch err := receive(stream, &q); {
				case err == io.EOF:
					return nil
				case err != nil:
					return err
				case q.ID < 0:
					return rpctypes.ErrGRPCPermissionDenied
				}
				if err := send(stream, &pb.LeaseKeepAliveResponse{ID: q.ID}); err != nil {
					return err
				}
			}
		}},
	}}, nil)
	g.RegisterService(&grpc.ServiceDesc{ServiceName: "etcdserverpb.Watch", Streams: []grpc.StreamDesc{
		{StreamName: "Watch", ClientStreams: true, ServerStreams: true, Handler: func(_ any, stream grpc.ServerStream) error {
			go func() { _ = send(stream, &pb.WatchResponse{CancelReason: strings.Repeat("x", 1<<20)}) }()
			time.Sleep(time.Second)
			return rpctypes.ErrGRPCStopped
		}},
	}}, nil)
	return g
}

// socketListener makes writes fail after their deadline, as on a socket. Those of bufconn fail only if they have to wait.
type socketListener struct{ net.Listener }

type socket struct {
	net.Conn
	deadline atomic.Pointer[time.Time]
}

func (l socketListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	return &socket{Conn: conn}, err
}

func (s *socket) SetWriteDeadline(deadline time.Time) error {
	s.deadline.Store(&deadline)
	return s.Conn.SetWriteDeadline(deadline)
}

func (s *socket) Write(p []byte) (int, error) {
	if deadline := s.deadline.Load(); deadline != nil && !deadline.IsZero() && !time.Now().Before(*deadline) {
		return 0, os.ErrDeadlineExceeded
	}
	return s.Conn.Write(p)
}

// rig is one connection to a gateway, in a bubble of package synctest.
type rig struct {
	*testing.T
	budget  *budget
	conn    net.Conn
	reader  *bufio.Reader
	writers sync.WaitGroup
}

// inRig runs a test. All memory must be returned at its end.
func inRig(t *testing.T, budgetBytes int64, test func(*rig)) {
	synctest.Test(t, func(t *testing.T) {
		r, l := &rig{T: t, budget: &budget{bytesMax: budgetBytes}}, bufconn.Listen(64<<10)
		server := httpport.New(httpport.Config{Handler: newTestGateway(r.budget), AuthInfo: certs.ForeignInfo,
			Log: slog.New(slog.DiscardHandler)})
		server.Serve(socketListener{l}, func(err error) { t.Error(err) })
		r.conn, _ = l.Dial()
		r.reader = bufio.NewReader(r.conn)
		defer func() {
			_ = r.conn.Close()
			r.writers.Wait()
			server.Shutdown(context.Background())
			r.expectHeld(0, 0)
		}()
		test(r)
	})
}

// write sends text while the test goes on.
func (r *rig) write(text string) {
	r.writers.Wait()
	r.writers.Go(func() { _, _ = io.WriteString(r.conn, text) }) // the node may close the connection first
}

func head(path string, length int) string {
	if length < 0 {
		return "POST " + path + " HTTP/1.1\r\nHost: node\r\nTransfer-Encoding: chunked\r\n\r\n"
	}
	return fmt.Sprintf("POST %s HTTP/1.1\r\nHost: node\r\nContent-Length: %d\r\n\r\n", path, length)
}

func chunk(text string) string { return fmt.Sprintf("%x\r\n%s\r\n", len(text), text) }

func (r *rig) response(code int) *http.Response {
	r.Helper()
	response, err := http.ReadResponse(r.reader, nil)
	if err != nil || response.StatusCode != code {
		r.Fatalf("%+v, %v; want %d", response, err, code)
	}
	return response
}

// expect reads a whole response, which must have a text.
func (r *rig) expect(code int, text string) *http.Response {
	r.Helper()
	response := r.response(code)
	if body, err := io.ReadAll(response.Body); err != nil || !strings.Contains(string(body), text) {
		r.Fatalf("%.300s, %v; want %s", body, err, text)
	}
	return response
}

func (r *rig) expectClosed() {
	r.Helper()
	if rest, err := io.ReadAll(r.reader); len(rest) > 0 || err != nil {
		r.Fatalf("%.300q, %v; want the end of the connection", rest, err)
	}
}

func (r *rig) expectHeld(least, most int64) {
	r.Helper()
	synctest.Wait()
	if held := r.budget.bytes.Load(); held < least || held > most {
		r.Errorf("%d bytes are held, want %d to %d", held, least, most)
	}
}
