package httpport

import (
	"context"
	"crypto/tls"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"sync"
	"time"

	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/peer"

	"github.com/kiloraft/kiloraft/internal/require"
	"github.com/kiloraft/kiloraft/network/certs"
	"github.com/kiloraft/kiloraft/rpc/authn"
)

const (
	// RequestTimeout bounds the time from the first byte of a request to its last.
	RequestTimeout = 10 * time.Second
	// idleTimeout is above that of Go's and nginx's clients. So they close first, and send no request into a closing connection.
	idleTimeout    = 2 * time.Minute
	headerBytesMax = 64 << 10
)

// Config configures a Server.
type Config struct {
	Handler http.Handler
	// AuthInfo returns what gRPC's server on the port tells its handlers of a connection with TLS. It may return nil.
	AuthInfo func(*tls.ConnectionState) credentials.AuthInfo
	Log      *slog.Logger
}

// Server serves the HTTP connections of one port. It is safe for concurrent use.
type Server struct {
	cfg      Config
	http     *http.Server
	diverted *queue
	serving  sync.WaitGroup

	bridged chan net.Conn // for gRPC's server; see bridge
	streams streams

	closed     context.Context // ends with the context of Shutdown
	markClosed context.CancelFunc
}

// New returns a server. The caller ends it with Shutdown.
func New(cfg Config) *Server {
	require.Fields(cfg)
	s := &Server{cfg: cfg, diverted: &queue{conns: make(chan net.Conn), closed: make(chan struct{})}}
	s.bridged = make(chan net.Conn)
	s.closed, s.markClosed = context.WithCancel(context.Background())
	s.http = &http.Server{
		Handler: dismissLeaving(s.byProtocol()), ConnContext: s.connContext,
		ErrorLog:    slog.NewLogLogger(cfg.Log.Handler(), slog.LevelWarn),
		ReadTimeout: RequestTimeout, IdleTimeout: idleTimeout, MaxHeaderBytes: headerBytesMax, HTTP2: &http2Config,
	}
	s.Serve(s.diverted, func(error) {}) // a queue has no error but its end
	return s
}

// Serve starts to serve all connections of a port. failed is called if that ends before Shutdown.
func (s *Server) Serve(l net.Listener, failed func(error)) {
	s.serving.Go(func() {
		if err := s.http.Serve(stallListener{l}); !errors.Is(err, http.ErrServerClosed) {
			failed(err)
		}
	})
}

// Divert returns the listener for gRPC's server. Its Accept serves those connections of l that speak HTTP (certs.SpeaksHTTP), and
// returns the others as they are. It also returns those of bridges. One goroutine may call it. To close the listener ends no
// connection.
func (s *Server) Divert(l net.Listener) net.Listener {
	return &divertingListener{Listener: l, diverted: s.diverted, bridged: s.bridged}
}

// Shutdown closes the idle connections, and the others after their response. It returns when no handler runs. When ctx ends it
// closes all connections and returns at once, or after a second with WebSockets. It may be called again.
func (s *Server) Shutdown(ctx context.Context) {
	defer s.markClosed()
	defer context.AfterFunc(ctx, s.markClosed)()
	if s.http.Shutdown(ctx) != nil {
		_ = s.http.Close() // the error is that of a port which is closed already
	} else {
		s.streams.wait()
	}
	s.serving.Wait()
}

func (s *Server) connContext(ctx context.Context, conn net.Conn) context.Context {
	p := &peer.Peer{Addr: conn.RemoteAddr(), LocalAddr: conn.LocalAddr()}
	if secure, ok := conn.(interface{ ConnectionState() tls.ConnectionState }); ok {
		p.AuthInfo = s.cfg.AuthInfo(new(secure.ConnectionState()))
	}
	ctx = context.WithValue(peer.NewContext(ctx, p), connKey{}, conn)
	// net/http notices the end of a connection only while somebody reads it.
	if local, ok := p.LocalAddr.(authn.Connection); ok {
		bound, cancel := context.WithCancel(ctx)
		context.AfterFunc(local.Closed(), cancel)
		ctx = bound
	}
	switch conn := conn.(type) {
	case *tls.Conn:
		ctx = s.withBridge(ctx, conn)
	case *stallConn:
		ctx = conn.addTo(ctx)
	case tlsStallConn:
		ctx = conn.addTo(ctx)
	}
	return ctx
}

type divertingListener struct {
	net.Listener
	diverted *queue
	bridged  <-chan net.Conn
	next     chan accepted // nil unless a goroutine waits for the port's next connection
}

type accepted struct {
	conn net.Conn
	err  error
}

// Accept implements net.Listener.
func (l *divertingListener) Accept() (net.Conn, error) {
	if l.next == nil {
		l.next = make(chan accepted, 1)
		go func(next chan<- accepted) { next <- l.acceptGRPC() }(l.next)
	}
	select {
	case a := <-l.next:
		l.next = nil
		return a.conn, a.err
	case conn := <-l.bridged:
		return conn, nil
	}
}

func (l *divertingListener) acceptGRPC() accepted {
	for {
		conn, err := l.Listener.Accept()
		if err != nil || !certs.SpeaksHTTP(conn) {
			return accepted{conn, err}
		}
		select {
		case l.diverted.conns <- conn:
		case <-l.diverted.closed:
			_ = conn.Close()
		}
	}
}

// queue is a net.Listener for connections that another one has accepted.
type queue struct {
	conns  chan net.Conn
	closed chan struct{}
}

// Accept implements net.Listener.
func (q *queue) Accept() (net.Conn, error) {
	select {
	case conn := <-q.conns:
		return conn, nil
	case <-q.closed:
		return nil, net.ErrClosed
	}
}

// Close implements net.Listener. net/http calls it once.
func (q *queue) Close() error {
	close(q.closed)
	return nil
}

// Addr implements net.Listener.
func (q *queue) Addr() net.Addr { return &net.TCPAddr{} }
