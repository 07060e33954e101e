package listener

import (
	"cmp"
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

	"github.com/kiloraft/kiloraft/internal/loglimit"
	"github.com/kiloraft/kiloraft/network/certs"
	"github.com/kiloraft/kiloraft/rpc"
	"github.com/kiloraft/kiloraft/rpc/audit"
	"github.com/kiloraft/kiloraft/rpc/authn"
	"github.com/kiloraft/kiloraft/rpc/socket"
)

// Connections bounds the open connections to some of a node's ports, so that they leave file descriptors for
// the store. When there are too many, the one that has been silent for the longest time is closed.
// That is an idle client: nodes hear from each other all the time. A client that is closed while it
// rests connects again with its next operation. If new connections were refused instead, idle
// clients could keep nodes and operators out.
type Connections struct {
	max       int
	log       *slog.Logger
	logLimit  *loglimit.Limit
	sibling   *Connections // nil without Split
	strangers strangerBudget

	mu   sync.Mutex
	open map[*Connection]struct{}
}

// NewConnections returns an empty table for at most max connections, whose strangers may take strangerBytes of memory.
func NewConnections(max, strangerBytes int, log *slog.Logger) *Connections {
	return &Connections{max: max, log: log, strangers: strangerBudget{bytesMax: strangerBytes},
		logLimit: loglimit.New(1, time.Minute), open: make(map[*Connection]struct{})}
}

// Split moves half of an empty table to a new one, which has its own budget for strangers. Each table may borrow what
// the other does not use, and loses no connection while it is within its half.
func (a *Connections) Split() *Connections {
	b := NewConnections(a.max/2, a.strangers.bytesMax, a.log)
	a.max -= b.max
	a.sibling, b.sibling = b, a
	return b
}

// unused returns how many connections the table can lend. a may be nil.
func (a *Connections) unused() int {
	if a == nil {
		return 0
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	return max(a.max-len(a.open), 0)
}

// Max returns the bound, without what the table may borrow.
func (a *Connections) Max() int { return a.max }

// Socket is a *net.TCPListener or a *net.UnixListener.
type Socket interface {
	net.Listener
	SetDeadline(time.Time) error
}

// Stream is a connection of a Socket.
type Stream interface {
	net.Conn
	syscall.Conn
	CloseWrite() error
}

// Connection notes when the other side was last heard.
type Connection struct {
	Stream
	raw     net.Conn // reads and writes Stream
	port    *Port
	heardAt atomic.Int64 // Unix time in nanoseconds
	closed  context.Context
	end     context.CancelFunc // of closed
	admission

	unreadSince atomic.Int64 // since when every read has filled its buffer, like heardAt; 0: the last one did not

	charge        strangerCharge
	receivedBytes int // as a stranger, with its handshake; belongs to its reader
}

// localAddress implements authn.Connection.
type localAddress struct {
	net.Addr
	conn *Connection
}

func (a localAddress) Closed() context.Context  { return a.conn.closed }
func (a localAddress) Port() *authn.Port        { return &a.conn.port.Callers }
func (a localAddress) Admitted() bool           { return a.conn.admitted.Load() }
func (a localAddress) Admit()                   { a.conn.Admit() }
func (a localAddress) ChargeStranger(bytes int) { a.conn.chargeStranger(bytes) }

// Unread implements rpc.UnreadConnection.
func (a localAddress) Unread() time.Duration {
	heardAt := a.conn.heardAt.Load()
	return time.Duration(heardAt - cmp.Or(a.conn.unreadSince.Load(), heardAt))
}

var (
	_ rpc.UnreadConnection   = localAddress{}
	_ authn.StrangerCharger  = localAddress{}
	_ certs.HandshakeLimiter = (*Port)(nil)
)

// Close lets package rpc end a connection that does not read.
func (a localAddress) Close() error { return a.conn.Close() }

// ConnectionAt returns the connection that has a local address, or nil if it is not of a Port.
func ConnectionAt(local net.Addr) *Connection {
	a, _ := local.(localAddress)
	return a.conn
}

// ConnectionOf returns the connection on which a call has arrived, or nil.
func ConnectionOf(ctx context.Context) *Connection {
	if p, ok := peer.FromContext(ctx); ok {
		return ConnectionAt(p.LocalAddr)
	}
	return nil
}

// Port returns the port that counts the connection.
func (c *Connection) Port() *Port { return c.port }

// LocalAddr implements net.Conn.
func (c *Connection) LocalAddr() net.Addr {
	return localAddress{c.Stream.LocalAddr(), c}
}

// Read implements net.Conn.
func (c *Connection) Read(p []byte) (int, error) {
	n, err := c.raw.Read(p)
	now := time.Now().UnixNano()
	c.heardAt.Store(now)
	if n < len(p) {
		c.unreadSince.Store(0)
	} else {
		c.unreadSince.CompareAndSwap(0, now)
	}
	if !c.admitted.Load() {
		c.chargeRead(n)
		c.countRead(n)
	}
	return n, err
}

// Write implements net.Conn.
func (c *Connection) Write(p []byte) (int, error) { return c.raw.Write(p) }

// Close implements net.Conn.
func (c *Connection) Close() error {
	all := c.port.All
	all.mu.Lock()
	delete(all.open, c)
	all.mu.Unlock()
	all.strangers.remove(c)
	c.end()
	return c.Stream.Close()
}

// Port is a socket whose connections are bounded together with those of others.
type Port struct {
	Socket
	All     *Connections
	Callers authn.Port
	Audit   *audit.Log // may be nil
}

// Accept implements net.Listener. If the process has no file descriptor left, it closes a
// connection and returns the error, which is temporary: the server calls again after a pause.
func (l *Port) Accept() (net.Conn, error) {
	conn, err := l.Socket.Accept()
	if errors.Is(err, syscall.EMFILE) || errors.Is(err, syscall.ENFILE) {
		l.All.closeSilent(0)
	}
	if err != nil {
		return nil, err
	}
	return l.Add(conn.(Stream)), nil
}

// Add counts a connection among those of the port until it is closed.
func (l *Port) Add(conn Stream) *Connection {
	c := &Connection{Stream: conn, raw: socket.Raw(conn), port: l}
	c.closed, c.end = context.WithCancel(context.Background())
	c.settled, c.settle = context.WithCancel(c.closed)
	c.heardAt.Store(time.Now().UnixNano())
	l.All.strangers.add(c)
	l.All.mu.Lock()
	l.All.open[c] = struct{}{}
	l.All.mu.Unlock()
	c.chargeStranger(quietStrangerBytes)
	l.All.closeSilent(l.All.max + l.All.sibling.unused())
	if sibling := l.All.sibling; sibling != nil {
		sibling.closeSilent(sibling.max + l.All.unused())
	}
	return c
}

// CloseConnections closes all connections of the port. That ends a gRPC server that stops, also if a
// caller has connected and says nothing: Stop waits for it until the handshake times out.
func (l *Port) CloseConnections() {
	l.All.mu.Lock()
	open := slices.Collect(maps.Keys(l.All.open))
	l.All.mu.Unlock()
	for _, c := range open {
		if c.port == l {
			_ = c.Close()
		}
	}
}

// closeSilent closes the connection that has been silent for the longest time if more than max are
// open.
func (a *Connections) closeSilent(max int) {
	a.mu.Lock()
	if len(a.open) <= max {
		a.mu.Unlock()
		return
	}
	silent, open := a.victimLocked(), len(a.open)
	delete(a.open, silent) // so that a concurrent call chooses another
	a.mu.Unlock()
	a.warn("too many connections: closing those that have been idle the longest",
		"open", open, "max", cmp.Or(max, a.max), "closing", silent.RemoteAddr())
	_ = silent.Close()
}

// warn logs at most once a minute.
func (a *Connections) warn(message string, attributes ...any) {
	if _, ok := a.logLimit.Allow("", time.Now()); ok {
		a.log.Warn(message, attributes...)
	}
}

// victimLocked returns the connection that has been silent for the longest time. It is a stranger's if strangers have more than a
// quarter of the table: in a small table their own bound does not protect idle clients.
func (a *Connections) victimLocked() *Connection {
	var silent, silentStranger *Connection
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
func longerSilent(a, b *Connection) *Connection {
	if a == nil || b.heardAt.Load() < a.heardAt.Load() {
		return b
	}
	return a
}

// HandshakeRefused implements certs.RefusalObserver. A certificate that the caller has shown is not verified, so only the reason
// names it.
func (l *Port) HandshakeRefused(source net.Addr, reason string) {
	l.Audit.Record(context.Background(), audit.Event{Kind: audit.Refusal, Action: "handshake", From: source, Err: errors.New(reason)})
}
