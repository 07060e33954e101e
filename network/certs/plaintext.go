package certs

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"strings"
	"time"

	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/kiloraft/kiloraft/shard"
)

// Plaintext returns the credentials of gRPC connections without certificates. They are only for
// loopback addresses. The remote address of the connection decides, not the name that was dialled.
func Plaintext() credentials.TransportCredentials {
	return plaintext{insecure.NewCredentials(), GRPC}
}

type plaintext struct {
	credentials.TransportCredentials
	protocol string
}

func (c plaintext) forProtocol(protocol string) credentials.TransportCredentials {
	return plaintext{c.TransportCredentials, protocol}
}

func (c plaintext) ClientHandshake(ctx context.Context, authority string, conn net.Conn) (net.Conn, credentials.AuthInfo, error) {
	if a, ok := conn.RemoteAddr().(*net.TCPAddr); ok && !a.IP.IsLoopback() {
		return nil, nil, notLoopback(a.String())
	}
	if c.protocol != GRPC {
		stop := context.AfterFunc(ctx, func() { _ = conn.Close() })
		if _, err := io.WriteString(conn, c.protocol+"\n"); !stop() || err != nil {
			return nil, nil, fmt.Errorf("connecting to %s: %w", authority, errors.Join(ctx.Err(), err))
		}
	}
	return c.TransportCredentials.ClientHandshake(ctx, authority, &plaintextClientConn{Conn: conn, address: authority})
}

func (c plaintext) Clone() credentials.TransportCredentials {
	return plaintext{c.TransportCredentials.Clone(), c.protocol}
}

// CheckLoopback returns an InvalidError if an address has an IP address that is not loopback. It
// spares the caller the wait for a connection that Plaintext would refuse.
func CheckLoopback(address string) error {
	host, _, err := net.SplitHostPort(address)
	if err != nil {
		return &shard.InvalidError{Field: "endpoint", Reason: fmt.Sprintf("%q is not host:port", address)}
	}
	if ip := net.ParseIP(host); ip != nil && !ip.IsLoopback() {
		return notLoopback(address)
	}
	return nil
}

func notLoopback(address string) error {
	return &shard.InvalidError{Field: "endpoint", Reason: fmt.Sprintf("%s is not on this machine, and connections without certificates are made to loopback addresses only; name certificates (--certs-dir)", address)}
}

// The first bytes show the protocol of the other side. HTTP/2 begins with the length of a frame,
// which is small and has three bytes, HTTP/1 with letters, and TLS with the type and version of a
// record.
const (
	tlsAlert     = 0x15
	tlsHandshake = 0x16
	tlsMajor     = 0x03
)

// plaintextClientConn returns an error if the first bytes are TLS.
type plaintextClientConn struct {
	net.Conn
	address string
	checked bool
}

func (c *plaintextClientConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if n > 0 && !c.checked {
		c.checked = true
		if (p[0] == tlsAlert || p[0] == tlsHandshake) && (n == 1 || p[1] == tlsMajor) {
			return 0, denied("%s requires TLS; pass --certs-dir", c.address)
		}
	}
	return n, err
}

// ListenPlaintext returns a listener for plaintext, and serves the other protocols. It refuses
// callers that speak TLS, and logs them.
func ListenPlaintext(l net.Listener, others Protocols, log *slog.Logger) *Listener {
	return listen(l, plainHandshaker{others}, others, log, HandshakeTimeout, handshakesMax)
}

// plainHandshaker is the handshaker of a port without TLS. If the first line of a connection is the
// name of a protocol, the connection speaks that; otherwise it is for Accept.
type plainHandshaker struct{ others Protocols }

const (
	// protocolPrefix is the beginning of the names of all protocols beside gRPC.
	protocolPrefix   = "kiloraft-"
	protocolBytesMax = 64
)

var (
	errSpeaksTLS       = errors.New("it speaks TLS, and this node was started with --insecure")
	errUnknownProtocol = errors.New("which this node does not know: it runs another version of Kiloraft")
)

func (h plainHandshaker) handshake(ctx context.Context, raw net.Conn) (net.Conn, string, error) {
	stop := context.AfterFunc(ctx, func() { _ = raw.Close() })
	read := make([]byte, 0, protocolBytesMax)
	for {
		n, err := raw.Read(read[len(read):cap(read)])
		read = read[:len(read)+n]
		name, rest, complete := strings.Cut(string(read), "\n")
		switch {
		case undecided(read) && err == nil:
		case len(read) > 0 && read[0] == tlsHandshake:
			return nil, "", errSpeaksTLS
		case !mayBegin(read, protocolPrefix):
			return startedConnection(raw, read, GRPC, stop)
		case complete && h.others[name] != nil:
			return startedConnection(raw, []byte(rest), name, stop)
		case complete || len(read) == cap(read):
			return nil, "", fmt.Errorf("it speaks %+q, %w", name, errUnknownProtocol)
		case err != nil:
			return nil, "", err
		}
	}
}

func startedConnection(raw net.Conn, read []byte, protocol string, stop func() bool) (net.Conn, string, error) {
	if !stop() {
		return nil, "", net.ErrClosed
	}
	return &startedConn{raw, firstBytes{unread: read, http: protocol == GRPC && !mayBegin(read, http2Preface)}}, protocol, nil
}

// explain answers a caller that speaks TLS with something else, so that it gets an error.
func (plainHandshaker) explain(raw net.Conn, err error) {
	if errors.Is(err, errSpeaksTLS) {
		_ = raw.SetWriteDeadline(time.Now().Add(drainTimeout))
		_, _ = io.WriteString(raw, "this port speaks plaintext\n") // if it fails, the caller has left
	}
}

// startedConn is a connection whose first bytes were read to find out its protocol.
type startedConn struct {
	net.Conn
	firstBytes
}

// Read implements net.Conn.
func (c *startedConn) Read(p []byte) (int, error) { return c.readFrom(c.Conn, p) }

// CloseWrite ends the direction to the caller, as that of a *net.TCPConn and a *tls.Conn.
func (c *startedConn) CloseWrite() error {
	if half, ok := c.Conn.(interface{ CloseWrite() error }); ok {
		return half.CloseWrite()
	}
	return errors.ErrUnsupported
}
