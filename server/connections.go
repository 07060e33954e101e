package server

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"google.golang.org/grpc/peer"

	"github.com/kiloraft/kiloraft/server/internal/audit"
	"github.com/kiloraft/kiloraft/server/internal/authn"
)

// connections bounds the open connections to some of a node's ports, so that they leave file descriptors for
// the store. When there are too many, the one that has been silent for the longest time is closed.
// That is an idle client: nodes hear from each other all the time. A client that is closed while it
// rests connects again with its next operation. If new connections were refused instead, idle
// clients could keep nodes and operators out.
type connections struct {
	max int
	log *slog.Logger

	mu       sync.Mutex
	open     map[*connection]struct{}
	loggedAt time.Time
}

func newConnections(max int, log *slog.Logger) *connections {
	return &connections{max: max, log: log, open: make(map[*connection]struct{})}
}

// connection notes when the other side was last heard.
type connection struct {
	*net.TCPConn
	port    *boundedListener
	heardAt atomic.Int64 // Unix time in nanoseconds
	closed  context.Context
	end     context.CancelFunc // of closed
	admission
}

// localAddress implements authn.Connection.
type localAddress struct {
	net.Addr
	conn *connection
}

func (a localAddress) Closed() context.Context { return a.conn.closed }
func (a localAddress) Port() *authn.Port       { return &a.conn.port.callers }
func (a localAddress) Admitted() bool          { return a.conn.admitted.Load() }
func (a localAddress) Admit()                  { a.conn.admit() }

// Close lets package etcdapi end a connection that does not read.
func (a localAddress) Close() error { return a.conn.Close() }

// connectionAt returns the connection that has a local address, or nil if it is not of a boundedListener.
func connectionAt(local net.Addr) *connection {
	a, _ := local.(localAddress)
	return a.conn
}

// connectionOf returns the connection on which a call has arrived, or nil.
func connectionOf(ctx context.Context) *connection {
	if p, ok := peer.FromContext(ctx); ok {
		return connectionAt(p.LocalAddr)
	}
	return nil
}

// LocalAddr implements net.Conn.
func (c *connection) LocalAddr() net.Addr {
	return localAddress{c.TCPConn.LocalAddr(), c}
}

// Read implements net.Conn.
func (c *connection) Read(p []byte) (int, error) {
	n, err := c.TCPConn.Read(p)
	c.heardAt.Store(time.Now().UnixNano())
	c.countRead(n)
	return n, err
}

// Close implements net.Conn.
func (c *connection) Close() error {
	all := c.port.all
	all.mu.Lock()
	delete(all.open, c)
	all.mu.Unlock()
	c.end()
	return c.TCPConn.Close()
}

// boundedListener is a port whose connections are bounded together with those of others.
type boundedListener struct {
	*net.TCPListener
	all     *connections
	callers authn.Port
	audit   *audit.Log
}

// Accept implements net.Listener. If the process has no file descriptor left, it closes a
// connection and returns the error, which is temporary: the server calls again after a pause.
func (l *boundedListener) Accept() (net.Conn, error) {
	tcp, err := l.AcceptTCP()
	if errors.Is(err, syscall.EMFILE) || errors.Is(err, syscall.ENFILE) {
		l.all.closeSilent(0)
	}
	if err != nil {
		return nil, err
	}
	return l.add(tcp), nil
}

// add counts a connection among those of the port until it is closed.
func (l *boundedListener) add(tcp *net.TCPConn) *connection {
	c := &connection{TCPConn: tcp, port: l}
	c.closed, c.end = context.WithCancel(context.Background())
	c.settled, c.settle = context.WithCancel(c.closed)
	c.heardAt.Store(time.Now().UnixNano())
	l.all.mu.Lock()
	l.all.open[c] = struct{}{}
	l.all.mu.Unlock()
	l.all.closeSilent(l.all.max)
	return c
}

// closeConnections closes all connections of the port. That ends a gRPC server that stops, also if a
// caller has connected and says nothing: Stop waits for it until the handshake times out.
func (l *boundedListener) closeConnections() {
	l.all.mu.Lock()
	open := slices.Collect(maps.Keys(l.all.open))
	l.all.mu.Unlock()
	for _, c := range open {
		if c.port == l {
			_ = c.Close()
		}
	}
}

// closeSilent closes the connection that has been silent for the longest time if more than max are
// open.
func (a *connections) closeSilent(max int) {
	const logInterval = time.Minute
	a.mu.Lock()
	if len(a.open) <= max {
		a.mu.Unlock()
		return
	}
	silent := a.victimLocked()
	log := time.Since(a.loggedAt) >= logInterval
	if log {
		a.loggedAt = time.Now()
	}
	open := len(a.open)
	a.mu.Unlock()
	if log {
		a.log.Warn("too many connections: those that are silent for the longest time are closed", "open", open, "max", a.max, "closing", silent.RemoteAddr())
	}
	_ = silent.Close()
}

// victimLocked returns the connection that has been silent for the longest time. It is a stranger's if strangers have more than a
// quarter of the table: in a small table their own bound does not protect idle clients.
func (a *connections) victimLocked() *connection {
	var silent, silentStranger *connection
	strangers := 0
	for c := range a.open {
		if silent = longerSilent(silent, c); !c.admitted.Load() {
			silentStranger = longerSilent(silentStranger, c)
			strangers++
		}
	}
	if strangers > max(a.max/4, 1) { // the newest connection is always a stranger's
		return silentStranger
	}
	return silent
}

// longerSilent returns b if a is nil.
func longerSilent(a, b *connection) *connection {
	if a == nil || b.heardAt.Load() < a.heardAt.Load() {
		return b
	}
	return a
}
