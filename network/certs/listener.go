package certs

import (
	"container/list"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"net"
	"runtime"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"google.golang.org/grpc/credentials"

	"github.com/kiloraft/kiloraft/network/dnscache"
)

const (
	// HandshakeTimeout bounds a handshake.
	HandshakeTimeout = 10 * time.Second
	// handshakesMax bounds the handshakes that are under way on one port, unless it is a HandshakeLimiter.
	handshakesMax = 512
	// drainTimeout is how long a refused connection is still read. If it were closed with unread
	// bytes, the other side might not get the reason.
	drainTimeout  = 3 * time.Second
	drainBytesMax = 64 << 10
)

// Protocols has functions that serve the connections of protocols beside gRPC on the same port, by
// the protocol's name. Each function owns its connection, and must not block.
type Protocols map[string]func(net.Conn)

// Listener is a port with TLS or in plaintext. Accept returns connections whose handshake is
// complete and whose certificate, if there is one, is verified; with TLS each is a TLSConn. It
// returns the errors of the port below, and net.ErrClosed at the end.
type Listener struct {
	net.Listener // the port below
	handshaker
	others   Protocols
	refusals *Refusals
	timeout  time.Duration
	max      int
	queue    handshakeQueue

	results chan accepted
	ctx     context.Context // ends with Close
	end     context.CancelCauseFunc
	running sync.WaitGroup

	mu      sync.Mutex
	closed  bool
	pending list.List // of context.CancelCauseFunc, oldest first
}

// handshaker begins the connections of a port.
type handshaker interface {
	// handshake returns the connection, and the protocol that the caller has chosen. When ctx ends it
	// closes raw and returns.
	handshake(ctx context.Context, raw net.Conn) (conn net.Conn, protocol string, err error)
	// explain tells the caller why the handshake failed, if it can.
	explain(raw net.Conn, err error)
}

type accepted struct {
	conn net.Conn
	err  error
}

var (
	errTooMany = errors.New("it was the oldest of too many handshakes")
	errClosing = errors.New("the node is stopping")
	errTooSlow = fmt.Errorf("it did not complete the handshake within %v", HandshakeTimeout)
)

// ListenGRPC returns a listener for gRPC and HTTP (see SpeaksHTTP), and serves the other protocols. Every caller must show a
// certificate. The server also needs Source.ServerCredentials.
func (s *Source) ListenGRPC(l net.Listener, others Protocols, log *slog.Logger) *Listener {
	protocols := append(slices.Sorted(maps.Keys(others)), GRPC, HTTP)
	if s.peers != nil && s.peers.SecretFile == "" {
		protocols = append(protocols, vouchedProtocol)
	}
	return listen(l, tlsHandshaker{s, tls.RequireAndVerifyClientCert, protocols}, others, log, HandshakeTimeout, handshakesMax)
}

// ListenHTTP returns a listener for HTTP. Callers may leave their certificate out: Kubernetes and
// load balancers have none when they check a node's health. The handler decides what such callers
// may do, by CallerFromTLS.
func (s *Source) ListenHTTP(l net.Listener, log *slog.Logger) *Listener {
	return listen(l, tlsHandshaker{s, tls.VerifyClientCertIfGiven, []string{HTTP}}, nil, log, HandshakeTimeout, handshakesMax)
}

func listen(port net.Listener, h handshaker, others Protocols, log *slog.Logger, timeout time.Duration, max int) *Listener {
	l := &Listener{Listener: port, handshaker: h, others: others, refusals: NewRefusals(log), timeout: timeout, max: max, results: make(chan accepted)}
	if limiter, ok := port.(HandshakeLimiter); ok {
		l.max = limiter.HandshakesMax()
	}
	l.queue.free = runnableHandshakesPerCPU * runtime.GOMAXPROCS(0)
	l.ctx, l.end = context.WithCancelCause(context.Background())
	l.running.Go(l.acceptLoop)
	return l
}

// Accept implements net.Listener.
func (l *Listener) Accept() (net.Conn, error) {
	select {
	case a := <-l.results:
		return a.conn, a.err
	case <-l.ctx.Done():
		return nil, net.ErrClosed
	}
}

// Close closes the port and the connections that Accept has not returned. It waits for the
// listener's goroutines.
func (l *Listener) Close() error {
	l.mu.Lock()
	l.closed = true
	l.mu.Unlock()
	err := l.Listener.Close()
	l.end(errClosing)
	l.running.Wait()
	return err
}

// deliver passes a result to Accept. It returns false if the listener is closed.
func (l *Listener) deliver(a accepted) bool {
	select {
	case l.results <- a:
		return true
	case <-l.ctx.Done():
		return false
	}
}

// acceptLoop starts a handshake for each connection.
func (l *Listener) acceptLoop() {
	for {
		raw, err := l.Listener.Accept()
		switch {
		case err == nil:
			l.startHandshake(raw)
		case errors.Is(err, net.ErrClosed):
			l.end(errClosing)
			return
		case !l.deliver(accepted{err: err}):
			return
		}
	}
}

func (l *Listener) startHandshake(raw net.Conn) {
	ctx, cancel := context.WithCancelCause(l.ctx)
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.closed {
		cancel(nil)
		_ = raw.Close()
		return
	}
	if l.pending.Len() >= l.max {
		oldest := l.pending.Front()
		l.pending.Remove(oldest)
		oldest.Value.(context.CancelCauseFunc)(errTooMany)
	}
	element := l.pending.PushBack(cancel)
	if l.pending.Len() > burstHandshakes {
		l.queue.burstAt.Store(new(time.Now()))
	}
	l.running.Go(func() {
		defer cancel(nil)
		l.begin(ctx, raw)
		l.mu.Lock()
		defer l.mu.Unlock()
		l.pending.Remove(element) // does nothing if it was removed as the oldest
	})
}

// begin completes the handshake of a connection and passes it on, or refuses it with a reason.
func (l *Listener) begin(ctx context.Context, raw net.Conn) {
	ctx, cancel := l.queue.withTimeout(ctx, l.timeout)
	defer cancel()
	conn, protocol, err := l.handshake(ctx, raw)
	switch {
	case err == nil:
		if serve := l.others[protocol]; serve != nil {
			serve(conn)
		} else if !l.deliver(accepted{conn: conn}) {
			_ = raw.Close() // first, so that TLS sends no alert
			_ = conn.Close()
		}
		return
	case ctx.Err() != nil:
		if cause := context.Cause(ctx); cause != errClosing {
			l.refused(raw.RemoteAddr(), cause.Error())
		}
	default:
		if !errors.Is(err, io.EOF) && !errors.Is(err, syscall.ECONNRESET) { // these only check whether the port is open
			l.refused(raw.RemoteAddr(), refusalOf(err))
		}
		l.explain(raw, err)
		drain(ctx, raw)
	}
	_ = raw.Close()
}

// HandshakeLimiter may be implemented by the port below a Listener.
type HandshakeLimiter interface {
	// HandshakesMax returns how many handshakes may be under way, at least 1.
	HandshakesMax() int
}

// RefusalObserver may be implemented by the port below a Listener.
type RefusalObserver interface {
	// HandshakeRefused is called for every refused handshake, also for those that are not logged. It must not block.
	HandshakeRefused(source net.Addr, reason string)
}

func (l *Listener) refused(source net.Addr, reason string) {
	l.refusals.Record(source, reason)
	if observer, ok := l.Listener.(RefusalObserver); ok {
		observer.HandshakeRefused(source, reason)
	}
}

// tlsHandshaker is the handshaker of a port with TLS.
type tlsHandshaker struct {
	source    *Source
	clients   tls.ClientAuthType
	protocols []string
}

func (h tlsHandshaker) handshake(ctx context.Context, raw net.Conn) (net.Conn, string, error) {
	b := h.source.bundle()
	config := b.serverConfig(h.clients, h.protocols)
	if b.peers != nil {
		b.restrictToMembers(ctx, dnscache.System(h.source.log), config, raw.RemoteAddr())
	}
	rechecked := &recheckedConn{Conn: raw, source: h.source}
	conn, protocol, err := acceptTLS(ctx, rechecked, b, config)
	if protocol == vouchedProtocol {
		return h.acceptVouched(ctx, b, vouchedConn{conn, rechecked})
	}
	return conn, protocol, err
}

// serverConfig returns the configuration of one accepted connection.
func (b *bundle) serverConfig(clients tls.ClientAuthType, protocols []string) *tls.Config {
	return &tls.Config{
		MinVersion:             tls.VersionTLS13,
		Certificates:           []tls.Certificate{b.cert},
		ClientAuth:             clients,
		ClientCAs:              b.roots,
		NextProtos:             protocols,
		SessionTicketsDisabled: true, // a resumed session would skip the check of certificates
		// Small first records only help browsers.
		DynamicRecordSizingDisabled: true,
	}
}

// refusalOf returns the reason of a failed handshake, as text.
func refusalOf(err error) string {
	var verify *tls.CertificateVerificationError
	var record tls.RecordHeaderError
	var alert *net.OpError
	var worded *wordedError
	switch {
	case errors.As(err, &worded):
		return worded.reason
	case errors.As(err, &verify) && len(verify.UnverifiedCertificates) > 0:
		c := verify.UnverifiedCertificates[0]
		return fmt.Sprintf("its certificate, of %v, %s", IdentityOf(c), problemOf(verify.Err, c, time.Now()))
	case errors.As(err, &record):
		return "it does not speak TLS; clients need --certs-dir"
	case errors.As(err, &alert) && alert.Op == "remote error":
		return "it refuses this node: " + alert.Err.Error()
	}
	return strings.TrimPrefix(err.Error(), "tls: ")
}

// explain answers a caller that sent plaintext: HTTP with an HTTP response, and others, such as gRPC,
// with a TLS alert, which shows them that the port has TLS.
func (tlsHandshaker) explain(raw net.Conn, err error) {
	var record tls.RecordHeaderError
	if !errors.As(err, &record) || record.Conn == nil {
		return
	}
	_ = raw.SetWriteDeadline(time.Now().Add(drainTimeout))
	answer := "\x15\x03\x03\x00\x02\x02\x0a" // fatal, unexpected message
	switch string(record.RecordHeader[:]) {
	case "GET /", "HEAD ", "POST ", "PUT /", "OPTIO", "DELET", "PATCH":
		answer = "HTTP/1.0 400 Bad Request\r\nContent-Type: text/plain\r\nConnection: close\r\n\r\nThis port speaks TLS: use https://, with a client certificate if it asks for one.\n"
	}
	_, _ = io.WriteString(raw, answer) // if it fails, the caller has left
}

// drain reads the rest of a refused connection for a moment.
func drain(ctx context.Context, raw net.Conn) {
	t, ok := raw.(interface{ CloseWrite() error })
	if !ok || t.CloseWrite() != nil || raw.SetReadDeadline(time.Now().Add(drainTimeout)) != nil {
		return
	}
	stop := context.AfterFunc(ctx, func() { _ = raw.Close() })
	defer stop()
	_, _ = io.CopyN(io.Discard, raw, drainBytesMax)
}

// ServerCredentials returns the credentials of a gRPC server whose port is a Listener. With them
// handlers can call CallerFromContext.
func (s *Source) ServerCredentials() credentials.TransportCredentials { return serverCredentials{s} }

type serverCredentials struct{ source *Source }

func (c serverCredentials) ServerHandshake(conn net.Conn) (net.Conn, credentials.AuthInfo, error) {
	t, ok := conn.(TLSConn)
	if !ok {
		return nil, nil, errors.New("the connection is not from a listener with certificates")
	}
	state := t.ConnectionState()
	if !state.HandshakeComplete || SpeaksHTTP(conn) {
		return nil, nil, errors.New("the connection is not for gRPC")
	}
	if caller, shown := c.source.Caller(&state); shown {
		return forGRPC(t), caller, nil
	}
	if c.source.peers == nil {
		return nil, nil, errors.New("the connection has no certificate")
	}
	return conn, nil, nil
}

func (serverCredentials) ClientHandshake(context.Context, string, net.Conn) (net.Conn, credentials.AuthInfo, error) {
	return nil, nil, errors.New("these credentials are for servers")
}

func (serverCredentials) Info() credentials.ProtocolInfo {
	return credentials.ProtocolInfo{SecurityProtocol: "tls"}
}
func (c serverCredentials) Clone() credentials.TransportCredentials { return c }

// OverrideServerName implements credentials.TransportCredentials. It does nothing.
func (serverCredentials) OverrideServerName(string) error { return nil }
