package httpport

import (
	"context"
	"crypto/tls"
	"io"
	"log/slog"
	"net"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"
	"google.golang.org/grpc/test/bufconn"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/kiloraft/kiloraft/network/certs"
	"github.com/kiloraft/kiloraft/network/certs/certstest"
	"github.com/kiloraft/kiloraft/rpc/authn"
)

// sharedPort is a port in memory whose callers offer both h2 and http/1.1.
type sharedPort struct {
	t         *testing.T
	authority *certstest.Certificate
	socket    *bufconn.Listener
	web       *Server
	rpc       *grpc.Server
}

// closingListener gives its connections the local addresses that a node's have.
type closingListener struct{ net.Listener }

type closingConn struct {
	net.Conn
	address closingAddress
	end     context.CancelFunc
}

type closingAddress struct {
	authn.Connection
	closed  context.Context
	charged *atomic.Int64
}

func (a closingAddress) ChargeStranger(bytes int) { a.charged.Add(int64(bytes)) }

func (l closingListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	closed, end := context.WithCancel(context.Background())
	return closingConn{conn, closingAddress{closed: closed, charged: new(atomic.Int64)}, end}, nil
}

func (c closingConn) LocalAddr() net.Addr        { return c.address }
func (c closingConn) Close() error               { c.end(); return c.Conn.Close() }
func (a closingAddress) Closed() context.Context { return a.closed }
func (closingAddress) Network() string           { return "tcp" }
func (closingAddress) String() string            { return "127.0.0.1:2379" }

func check[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func openSharedPort(t *testing.T, web http.HandlerFunc, calls grpc.StreamHandler) *sharedPort {
	log := slog.New(slog.DiscardHandler)
	p := &sharedPort{t: t, authority: certstest.NewAuthority(t, "ca"), socket: bufconn.Listen(64 << 10)}
	own := p.authority.Issue("node", certstest.Options{Server: true})
	files := certs.ForeignPortConfig{CertFile: own.CertFile, KeyFile: own.KeyFile, AuthoritiesFile: p.authority.CertFile}
	l := check(certs.OpenForeignPort(files, log)).Listen(closingListener{p.socket}, log)
	p.web = New(Config{Handler: web, AuthInfo: certs.ForeignInfo, Log: log})
	p.rpc = grpc.NewServer(grpc.Creds(certs.ForeignServerCredentials()), grpc.UnknownServiceHandler(calls),
		grpc.MaxRecvMsgSize(2<<20), grpc.StaticStreamWindowSize(64<<10))
	go func() { _ = p.rpc.Serve(p.web.Divert(l)) }()
	t.Cleanup(func() {
		p.rpc.Stop()
		p.web.Shutdown(context.Background())
	})
	return p
}

func (p *sharedPort) config(name string) *tls.Config {
	config := p.authority.ClientConfig(p.authority.Issue(name, certstest.Options{}))
	config.NextProtos = []string{certs.GRPC, certs.HTTP}
	return config
}

func (p *sharedPort) dial(name string) *grpc.ClientConn {
	conn := check(grpc.NewClient("passthrough:127.0.0.1", grpc.WithTransportCredentials(credentials.NewTLS(p.config(name))),
		grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) { return p.socket.DialContext(ctx) })))
	p.t.Cleanup(func() { _ = conn.Close() })
	return conn
}

// transport connects as a proxy does: it speaks what was negotiated.
func (p *sharedPort) transport() *http.Transport {
	transport := &http.Transport{TLSClientConfig: p.config("proxy"), ForceAttemptHTTP2: true,
		DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) { return p.socket.DialContext(ctx) }}
	p.t.Cleanup(transport.CloseIdleConnections)
	return transport
}

func open(ctx context.Context, conn *grpc.ClientConn) grpc.ClientStream {
	return check(conn.NewStream(ctx, &grpc.StreamDesc{ClientStreams: true, ServerStreams: true}, "/test.Test/Call"))
}

// echo answers each request with its caller's name and itself.
func echo(_ any, stream grpc.ServerStream) error {
	caller, _ := peer.FromContext(stream.Context())
	name := caller.AuthInfo.(credentials.TLSInfo).State.PeerCertificates[0].Subject.CommonName
	stream.SetTrailer(metadata.Pairs("local", caller.LocalAddr.String()))
	for {
		var request wrapperspb.StringValue
		if err := stream.RecvMsg(&request); err == io.EOF {
			return nil
		} else if err != nil {
			return err
		}
		if err := stream.SendMsg(wrapperspb.String(name + request.Value)); err != nil {
			return err
		}
	}
}

func expectEcho(t *testing.T, stream grpc.ClientStream, name, request string) {
	t.Helper()
	var response wrapperspb.StringValue
	_ = stream.SendMsg(wrapperspb.String(request)) // RecvMsg returns the error
	if err := stream.RecvMsg(&response); err != nil || response.Value != name+request {
		t.Errorf("%s: %.20q, %v", name, response.Value, err)
	}
}

func TestBridgedCallsAreTheirCallers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := openSharedPort(t, nil, echo)
		var all sync.WaitGroup
		for _, name := range []string{"a", "b"} {
			conn := p.dial(name)
			for range 150 { // more than a connection takes before it has its server's settings
				all.Go(func() { expectEcho(t, open(t.Context(), conn), name, "") })
			}
		}
		all.Wait()

		stream := open(t.Context(), p.dial("c"))
		expectEcho(t, stream, "c", strings.Repeat("x", 1<<20))
		time.Sleep(2 * idleTimeout) // above all bounds of HTTP
		expectEcho(t, stream, "c", "later")
		_ = stream.CloseSend()
		if err := stream.RecvMsg(nil); err != io.EOF || stream.Trailer()["local"][0] != "127.0.0.1:2379" {
			t.Errorf("the end: %v, %v", err, stream.Trailer())
		}

		stream = open(t.Context(), p.dial("d"))
		_ = stream.SendMsg(wrapperspb.String(strings.Repeat("x", 3<<20)))
		if err := stream.RecvMsg(nil); status.Code(err) != codes.ResourceExhausted {
			t.Errorf("a request that is too large: %v", err)
		}
	})
}

func TestBridgeEndsCalls(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ended := make(chan error)
		p := openSharedPort(t, nil, func(_ any, stream grpc.ServerStream) error {
			<-stream.Context().Done()
			ended <- stream.Context().Err()
			return nil
		})
		request := check(http.NewRequest(http.MethodPost, "https://127.0.0.1/test.Test/Call", nil))
		request.Header = http.Header{"Content-Type": {grpcContentType}, "Grpc-Timeout": {"5S"}}
		began := time.Now()
		response := check(p.transport().RoundTrip(request))
		check(io.ReadAll(response.Body))
		if <-ended; response.Trailer.Get("Grpc-Status") != "4" || time.Since(began) != 5*time.Second {
			t.Errorf("after %v: %+v", time.Since(began), response)
		}

		conn := p.dial("a")
		ctx, cancel := context.WithCancel(t.Context())
		stream, sent := open(ctx, conn), 0
		time.AfterFunc(time.Second, cancel)
		for ; sent < 1000 && stream.SendMsg(wrapperspb.String(strings.Repeat("x", 16<<10))) == nil; sent++ {
		}
		if err := <-ended; err != context.Canceled || sent*16<<10 > 1<<20 {
			t.Errorf("a call that reads nothing has taken %d requests, and ends with %v", sent, err)
		}

		open(t.Context(), conn)
		synctest.Wait()
		_ = conn.Close()
		<-ended
	})
}

func TestAStopWaitsForBridgedCalls(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := openSharedPort(t, nil, echo)
		conn := p.dial("a")
		stream := open(t.Context(), conn)
		expectEcho(t, stream, "a", "before")
		var stopped sync.WaitGroup
		stopped.Go(p.rpc.GracefulStop)
		synctest.Wait()
		late := open(t.Context(), conn)
		synctest.Wait()
		stopped.Go(func() { p.web.Shutdown(context.Background()) })
		if err := late.RecvMsg(nil); status.Code(err) != codes.Unavailable {
			t.Errorf("a call during the stop: %v", err)
		}
		expectEcho(t, stream, "a", "during")
		_ = stream.CloseSend()
		stopped.Wait()
	})
}

func TestOnlyAStalledStreamOfHTTP2Ends(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var handled atomic.Bool
		stalled := make(chan time.Time)
		p := openSharedPort(t, func(w http.ResponseWriter, r *http.Request) {
			check(io.WriteString(w, r.Proto))
			_ = http.NewResponseController(w).Flush()
			time.Sleep(2 * StallTimeout)
			if _, err := w.Write(make([]byte, 8<<20)); err != nil {
				stalled <- time.Now()
				time.Sleep(time.Minute)
				handled.Store(true)
			}
		}, nil)
		client, began := &http.Client{Transport: p.transport()}, time.Now()
		defer check(client.Get("https://127.0.0.1/unread")).Body.Close()
		body := check(io.ReadAll(check(client.Get("https://127.0.0.1/read")).Body))
		if waited := (<-stalled).Sub(began); waited != 3*StallTimeout || string(body[:8]) != "HTTP/2.0" {
			t.Errorf("a response of %s stalls until %v", body[:8], waited)
		}
		if p.web.Shutdown(context.Background()); !handled.Load() {
			t.Error("Shutdown has not waited for the handler")
		}
	})
}

func TestStreamsAndBridgesAreChargedToStrangers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var charged *atomic.Int64
		p := openSharedPort(t, nil, func(_ any, stream grpc.ServerStream) error {
			caller, _ := peer.FromContext(stream.Context())
			charged = caller.LocalAddr.(closingAddress).charged
			return echo(nil, stream)
		})
		ctx, cancel := context.WithCancel(t.Context())
		open(ctx, p.dial("proxy"))
		synctest.Wait()
		during := charged.Load()
		cancel()
		synctest.Wait()
		if during != strangerBridgeBytes+strangerStreamBytes || charged.Load() != strangerBridgeBytes {
			t.Errorf("%d bytes during the call, and %d after it", during, charged.Load())
		}
	})
}
