package httpport

// A proxy sends gRPC and other requests on one connection, which net/http therefore serves. Its calls of gRPC go on to gRPC's server
// over a connection in memory, which has the addresses and the certificate of the caller's.
//
// Invariant: a bridge serves one connection, and ends with it. So a call has no identity but its own caller's.
//
// etcd uses grpc.Server.ServeHTTP instead. That buffers requests without a bound, and cannot stop gracefully.

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"maps"
	"net"
	"net/http"
	"net/url"
	"strconv"
	"sync"
	"time"

	"golang.org/x/net/http2"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/test/bufconn"
)

const (
	grpcContentType = "application/grpc"
	// bridgeBytes is the size of each buffer of a bridge. A call has two for its response, which no budget counts.
	bridgeBytes = 16 << 10
)

// bridgeKey is the key of a connection's bridge in its context.
type bridgeKey struct{}

// bridge passes the calls of one connection to gRPC's server.
type bridge struct {
	server *Server
	caller *tls.Conn
	ctx    context.Context // ends with caller

	mu   sync.Mutex
	conn *http.ClientConn // nil before the first call
}

func (s *Server) withBridge(ctx context.Context, caller *tls.Conn) context.Context {
	return context.WithValue(ctx, bridgeKey{}, &bridge{server: s, caller: caller, ctx: ctx})
}

// ServeHTTP implements http.Handler. Calls have gRPC's bounds, and none of HTTP's.
func (b *bridge) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	_ = http.NewResponseController(w).SetReadDeadline(time.Time{}) // HTTP/2 has no error for it
	w.Header().Set("Content-Type", grpcContentType)
	err := b.forward(w, r)
	if err == nil {
		return
	}
	code := codes.Unavailable
	if reset := (http2.StreamError{}); errors.As(err, &reset) && reset.Code == http2.ErrCodeCancel {
		code = codes.DeadlineExceeded // gRPC's server cancels a stream for no other reason
	}
	w.Header().Set(http.TrailerPrefix+"Grpc-Status", strconv.Itoa(int(code)))
	w.Header().Set(http.TrailerPrefix+"Grpc-Message", url.PathEscape("kiloraft: the call has ended: "+err.Error()))
}

func (b *bridge) forward(w http.ResponseWriter, r *http.Request) error {
	conn, err := b.reserve()
	if err != nil {
		return err
	}
	call := r.Clone(r.Context())
	call.URL.Scheme, call.URL.Host = "http", b.caller.LocalAddr().String()
	response, err := conn.RoundTrip(call)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	maps.Copy(w.Header(), response.Header)
	w.WriteHeader(response.StatusCode)
	if response.ContentLength == 0 { // a status without a response is one frame, which ends the stream
		return nil
	}
	flushed := flushingWriter{w}
	if _, err := flushed.Write(nil); err != nil {
		return err
	}
	if _, err := io.CopyBuffer(flushed, response.Body, make([]byte, bridgeBytes)); err != nil {
		return err
	}
	for name, values := range response.Trailer {
		w.Header()[http.TrailerPrefix+name] = values
	}
	return nil
}

// reserve returns a connection that has room for one call. A node replaces its gRPC server when it joins a cluster. Then the old
// connection finishes its calls, and takes no new ones.
func (b *bridge) reserve() (*http.ClientConn, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.conn != nil && b.conn.Reserve() == nil {
		return b.conn, nil
	}
	chargeStranger(b.ctx, strangerBridgeBytes)
	transport := &http.Transport{DialContext: b.dial, Protocols: new(http.Protocols), DisableCompression: true,
		HTTP2: &http.HTTP2Config{MaxReceiveBufferPerStream: bridgeBytes}}
	transport.Protocols.SetUnencryptedHTTP2(true)
	conn, err := transport.NewClientConn(b.ctx, "http", b.caller.LocalAddr().String())
	if err != nil {
		return nil, err
	}
	b.conn = conn
	return conn, conn.Reserve()
}

// dial returns a connection once gRPC's server has accepted its other end.
func (b *bridge) dial(context.Context, string, string) (net.Conn, error) {
	near, far := bufferedPipe()
	select {
	case b.server.bridged <- bridgedConn{far, b.caller}:
		context.AfterFunc(b.ctx, func() { _ = near.Close() })
		return near, nil
	case <-b.server.diverted.closed:
		return nil, errors.New("the node is stopping")
	case <-b.ctx.Done():
		return nil, b.ctx.Err()
	}
}

// bufferedPipe is net.Pipe with buffers, which HTTP/2 needs: both ends begin with a write.
func bufferedPipe() (near, far net.Conn) {
	l := bufconn.Listen(bridgeBytes) // it is never closed, so it has no errors
	var dialing sync.WaitGroup
	dialing.Go(func() { near, _ = l.Dial() })
	far, _ = l.Accept()
	dialing.Wait()
	return near, far
}

// bridgedConn is the end of a bridge that gRPC's server gets. It is a certs.TLSConn that describes the caller's connection.
type bridgedConn struct {
	net.Conn
	caller *tls.Conn
}

func (c bridgedConn) LocalAddr() net.Addr                  { return c.caller.LocalAddr() }
func (c bridgedConn) RemoteAddr() net.Addr                 { return c.caller.RemoteAddr() }
func (c bridgedConn) ConnectionState() tls.ConnectionState { return c.caller.ConnectionState() }
func (c bridgedConn) NetConn() net.Conn                    { return c.caller.NetConn() }

type flushingWriter struct{ w http.ResponseWriter }

// Write implements io.Writer.
func (f flushingWriter) Write(p []byte) (int, error) {
	n, err := f.w.Write(p)
	if err != nil {
		return n, err
	}
	return n, http.NewResponseController(f.w).Flush()
}
