package httpport

// A response holds memory until it is written. net/http has only a deadline for all of it, which would end every watch. So the
// connection has a deadline for each piece of a write.

import (
	"crypto/tls"
	"errors"
	"net"
	"sync"
	"time"

	"github.com/kiloraft/kiloraft/network/certs"
)

const (
	// StallTimeout is how long a client may take to make room for pieceBytes of a response.
	StallTimeout = 30 * time.Second
	pieceBytes   = 64 << 10
)

type stallListener struct{ net.Listener }

// Accept implements net.Listener.
func (l stallListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	if shared := certs.SharedHTTP2(conn); shared != nil {
		return shared, nil // net/http speaks HTTP/2 only to this type; http2.go has its deadlines
	}
	if secure, ok := conn.(certs.TLSConn); ok {
		return tlsStallConn{&stallConn{Conn: conn}, secure}, nil
	}
	return &stallConn{Conn: conn}, nil
}

// stallConn is a connection whose writes fail when the other side stops reading.
type stallConn struct {
	net.Conn
	progressHook

	mu       sync.Mutex
	deadline time.Time // of SetWriteDeadline; while there is one, it applies instead of StallTimeout
}

// SetWriteDeadline implements net.Conn.
func (c *stallConn) SetWriteDeadline(deadline time.Time) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.deadline = deadline
	return c.Conn.SetWriteDeadline(deadline)
}

// Write implements net.Conn.
func (c *stallConn) Write(p []byte) (written int, err error) {
	for written < len(p) && err == nil {
		c.mu.Lock()
		if c.deadline.IsZero() {
			_ = c.Conn.SetWriteDeadline(time.Now().Add(StallTimeout)) // if the connection is closed, Write says so
		}
		c.mu.Unlock()
		var n int
		n, err = c.Conn.Write(p[written:min(written+pieceBytes, len(p))])
		written += n
		c.noteProgress()
	}
	return written, err
}

// CloseWrite lets net/http deliver its last response before it closes a connection with unread bytes.
func (c *stallConn) CloseWrite() error {
	if half, ok := c.Conn.(interface{ CloseWrite() error }); ok {
		return half.CloseWrite()
	}
	return errors.ErrUnsupported
}

// tlsStallConn is a stallConn with TLS.
type tlsStallConn struct {
	*stallConn
	secure certs.TLSConn
}

// ConnectionState becomes Request.TLS.
func (c tlsStallConn) ConnectionState() tls.ConnectionState { return c.secure.ConnectionState() }

// NetConn implements certs.TLSConn.
func (c tlsStallConn) NetConn() net.Conn { return c.secure.NetConn() }
