package server

import (
	"container/list"
	"context"
	"crypto/tls"
	"net"
	"sync"
	"time"

	"github.com/kiloraft/kiloraft/internal/certs"
	"github.com/kiloraft/kiloraft/server/etcdapi"
)

const (
	strangerTimeout = 10 * time.Second
	strangersMax    = 512
)

// strangerBound bounds the connections of a TLS port whose callers have no role: health checks without a certificate, and
// certificates that the CA has issued for something else. The gate refuses their calls. Without a bound they could still fill the
// node's table of connections, which then closes those of idle clients.
type strangerBound struct {
	net.Listener // returns a *tls.Conn after its handshake
	timeout      time.Duration
	max          int

	mu   sync.Mutex
	open list.List // of context.CancelFunc, the oldest first
}

func boundStrangers(l net.Listener) *strangerBound {
	return &strangerBound{Listener: l, timeout: strangerTimeout, max: strangersMax}
}

// Accept implements net.Listener.
func (l *strangerBound) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if secure, ok := conn.(*tls.Conn); ok {
		if caller, _ := certs.CallerFromTLS(new(secure.ConnectionState())); !clients.admits(caller.Identity.Role) {
			l.add(secure.NetConn())
		}
	}
	return conn, err
}

// add closes a connection after the timeout, or when it is the oldest of too many.
func (l *strangerBound) add(conn net.Conn) {
	closed := context.Background()
	if c, ok := conn.LocalAddr().(etcdapi.Connection); ok {
		closed = c.Closed()
	}
	ctx, end := context.WithTimeout(closed, l.timeout)
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.open.Len() >= l.max {
		l.open.Remove(l.open.Front()).(context.CancelFunc)()
	}
	element := l.open.PushBack(end)
	context.AfterFunc(ctx, func() {
		_ = conn.Close()
		l.mu.Lock()
		defer l.mu.Unlock()
		l.open.Remove(element) // does nothing if it was removed as the oldest
	})
}
