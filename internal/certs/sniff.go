package certs

// A port serves HTTP/1.1 beside gRPC. gRPC's clients offer h2 alone in ALPN, and their connections are passed on as they are. curl
// and browsers offer h2 and http/1.1, and the port prefers http/1.1. But so does a gRPC client whose tls.Config is shared with
// net/http, and it speaks HTTP/2 whatever was negotiated. So without h2 the first bytes decide, as they do in plaintext.

import (
	"context"
	"crypto/tls"
	"net"
)

// HTTP is the name of HTTP/1.1 in ALPN. A port that serves it lists it before GRPC.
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

// sniffTLS completes the handshaker's handshake of a connection with TLS, so that SpeaksHTTP knows it.
func sniffTLS(ctx context.Context, conn *tls.Conn) (net.Conn, string, error) {
	protocol := conn.ConnectionState().NegotiatedProtocol
	if protocol != "" && protocol != HTTP {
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
