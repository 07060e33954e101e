package certs

// A port serves HTTP beside gRPC. With TLS, the caller's offer in ALPN decides who gets its connection:
//
//	h2 alone          gRPC's server: these are gRPC's clients
//	h2 and http/1.1   net/http, as HTTP/2: curl, browsers, and proxies, which send both HTTP and gRPC on one connection
//	no h2             the first bytes decide, as they do in plaintext

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"net"
	"slices"
)

// HTTP is the name of HTTP/1.1 in ALPN. A port that serves it lists it after GRPC.
const HTTP = "http/1.1"

// http2Preface is the beginning of what a client of HTTP/2 sends first. No request of HTTP/1 begins so.
const http2Preface = "PRI "

// TLSConn is a connection of a Listener with TLS. It is not always a *tls.Conn.
type TLSConn interface {
	net.Conn
	ConnectionState() tls.ConnectionState
	NetConn() net.Conn
}

// SpeaksHTTP reports whether a connection from the Accept of a port for gRPC is for net/http instead.
func SpeaksHTTP(conn net.Conn) bool {
	started, ok := conn.(interface{ speaksHTTP() bool })
	return ok && started.speaksHTTP()
}

// SharedHTTP2 returns the connection for net/http if conn speaks HTTP/2, and may have requests of both HTTP and gRPC.
// Otherwise it returns nil.
func SharedHTTP2(conn net.Conn) *tls.Conn {
	shared, _ := conn.(sharedConn)
	return shared.Conn
}

// sharedConn is the connection of a caller that has offered both h2 and http/1.1.
type sharedConn struct{ *tls.Conn }

func (sharedConn) speaksHTTP() bool { return true }

// mayBegin reports whether read and prefix agree as far as both go.
func mayBegin(read []byte, prefix string) bool {
	known := min(len(read), len(prefix))
	return string(read[:known]) == prefix[:known]
}

// firstBytes are what was read of a connection to find out its protocol.
type firstBytes struct {
	unread []byte
	http   bool
}

// undecided reports whether more bytes are needed to tell HTTP/1 from HTTP/2.
func undecided(read []byte) bool {
	return len(read) < len(http2Preface) && mayBegin(read, http2Preface)
}

func (f *firstBytes) speaksHTTP() bool { return f.http }

// readFrom reads the first bytes again, and then conn.
func (f *firstBytes) readFrom(conn net.Conn, p []byte) (int, error) {
	if len(f.unread) == 0 {
		return conn.Read(p)
	}
	n := copy(p, f.unread)
	f.unread = f.unread[n:]
	return n, nil
}

// acceptTLS completes the handshake of a connection with TLS, so that SpeaksHTTP knows it. config is of b, and
// is changed. The caller closes raw after an error, and else the result.
func acceptTLS(ctx context.Context, raw *recheckedConn, b *bundle, config *tls.Config) (net.Conn, string, error) {
	raw.source.refuseRevoked(config)
	conn, protocol, err := sniffTLS(ctx, raw, config)
	if err == nil {
		raw.verified(conn.ConnectionState(), b, x509.ExtKeyUsageClientAuth)
	}
	return conn, protocol, err
}

func sniffTLS(ctx context.Context, raw net.Conn, config *tls.Config) (TLSConn, string, error) {
	// TLS answers a callback's error with an alert, and races that against its Close when ctx ends. The caller of an
	// abandoned handshake should connect again, and would take the alert for a refusal.
	closeIfAbandoned := func(err error) error {
		if ctx.Err() != nil {
			_ = raw.Close()
		}
		return err
	}
	if verify := config.VerifyConnection; verify != nil {
		config.VerifyConnection = func(s tls.ConnectionState) error { return closeIfAbandoned(verify(s)) }
	}
	offersHTTP := false
	config.GetConfigForClient = func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
		offersHTTP = slices.Contains(hello.SupportedProtos, HTTP)
		return nil, closeIfAbandoned(awaitCPU(ctx))
	}
	conn := tls.Server(raw, config)
	if err := conn.HandshakeContext(ctx); err != nil {
		return nil, "", err
	}
	protocol := conn.ConnectionState().NegotiatedProtocol
	switch {
	case protocol == GRPC && offersHTTP:
		return sharedConn{conn}, protocol, nil
	case protocol != "" && protocol != HTTP:
		return conn, protocol, nil
	}
	stop := context.AfterFunc(ctx, func() { _ = conn.NetConn().Close() })
	read := make([]byte, 0, len(http2Preface))
	for undecided(read) {
		n, err := conn.Read(read[len(read):cap(read)])
		if read = read[:len(read)+n]; err != nil && undecided(read) {
			return nil, "", err
		}
	}
	if !stop() {
		return nil, "", net.ErrClosed
	}
	return &startedTLSConn{conn, firstBytes{unread: read, http: !mayBegin(read, http2Preface)}}, protocol, nil
}

// startedTLSConn is a TLSConn whose first bytes were read to find out its protocol.
type startedTLSConn struct {
	*tls.Conn
	firstBytes
}

// Read implements net.Conn.
func (c *startedTLSConn) Read(p []byte) (int, error) { return c.readFrom(c.Conn, p) }
