package listener

// A stranger is a connection whose caller has not shown who it is: a health check, a certificate that was issued for something else, a
// client that has not logged in. The gate refuses most of its calls. Without a bound, strangers could still fill the node's table of
// connections, which then closes those of idle clients.
//
// Many strangers are harmless. etcd's client connects to all of its endpoints and logs in at one. It never repeats a write that was on
// its way when a connection ended. So a stranger that speaks HTTP/2 is asked to leave before it is closed, and connects again. One that
// speaks HTTP/1.1 is told with each answer that the connection ends.

import (
	"context"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/kiloraft/kiloraft/network/certs"
)

const (
	strangerTimeout = 10 * time.Second
	// strangerNotice is the part of the timeout that remains when a stranger is asked to leave.
	strangerNotice = 2 * time.Second
	// strangersPerTimeout is the number of strangers beyond which the timeout grows in proportion. Idle clients
	// reconnect at once, so 10,000 of them would otherwise cost more than 1,000 handshakes per second.
	strangersPerTimeout = 512
	// strangerBytesMax bounds what is read from a stranger that speaks HTTP/2, which would buffer a window of several MiB for each open call.
	strangerBytesMax = 128 << 10
)

// admission says whether a connection has ceased to be a stranger.
type admission struct {
	admitted atomic.Bool
	settled  context.Context    // ends when the connection is admitted or closed
	settle   context.CancelFunc // of settled

	bounded   atomic.Bool // the connection is past its handshake, a stranger, and speaks HTTP/2
	readBytes int         // while it is bounded; belongs to its reader
	onBlocked func()      // called before the reader blocks; set before bounded

	mu    sync.Mutex // held while admitted is set, and while the caller is asked to leave
	http2 io.Writer  // the connection above TLS; nil unless it speaks HTTP/2
}

// Admit ends the bounds of a stranger.
func (a *admission) Admit() {
	if a.admitted.Load() {
		return
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	a.admitted.Store(true)
	a.bounded.Store(false)
	a.settle()
}

// countRead blocks the reader of a stranger that has sent too much, until the connection is admitted or closed. To close it at once
// would be wrong: a client's first call may be large, and its token is checked while the request arrives.
func (a *admission) countRead(bytes int) {
	if !a.bounded.Load() {
		return
	}
	if a.readBytes += bytes; a.readBytes > strangerBytesMax {
		a.onBlocked()
		<-a.settled.Done()
	}
}

// servedByGRPC notes the connection to which askToLeave writes.
func (a *admission) servedByGRPC(conn io.Writer) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.http2 = conn
}

// askToLeave sends the frame itself, because gRPC can only drain all connections of a server. Writes to a connection do not interleave.
// A server ends a write inside a frame only if its buffer is full, and a stranger's responses are small.
func (a *admission) askToLeave() {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.http2 != nil && !a.admitted.Load() {
		_, _ = io.WriteString(a.http2, certs.GoAwayFrame) // if the caller does not read, the timeout ends this
	}
}

// speaksHTTP2 reports whether a connection of a port for gRPC speaks HTTP/2, to gRPC's server or to net/http.
func speaksHTTP2(conn net.Conn) bool {
	return !certs.SpeaksHTTP(conn) || certs.SharedHTTP2(conn) != nil
}

// WithNotice returns a listener whose strangers are asked to leave before they are closed, if they speak HTTP/2.
func WithNotice(l net.Listener) net.Listener { return http2Listener{l} }

type http2Listener struct{ net.Listener }

// Accept implements net.Listener.
func (l http2Listener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err == nil && speaksHTTP2(conn) {
		ConnectionAt(conn.LocalAddr()).servedByGRPC(conn)
	}
	return conn, err
}

// Strangers has the strangers of one port.
type Strangers struct {
	timeout time.Duration
	open    atomic.Int64
}

// NewStrangers returns the strangers of a port that has none yet.
func NewStrangers() *Strangers { return &Strangers{timeout: strangerTimeout} }

// Bound returns a listener whose connections are strangers unless known returns true. Those of l must be of a Port, and past
// their handshake.
func (s *Strangers) Bound(l net.Listener, known func(net.Conn) bool) net.Listener {
	return &strangerBound{Listener: l, Strangers: s, known: known}
}

// Anybody is known on a plaintext port of --insecure.
func Anybody(net.Conn) bool { return true }

type strangerBound struct {
	net.Listener
	*Strangers
	known func(net.Conn) bool
}

// Accept implements net.Listener.
func (l *strangerBound) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	if c := ConnectionAt(conn.LocalAddr()); l.known(conn) {
		c.Admit()
	} else {
		l.add(c, &c.admission)
		// HTTP/1.1 buffers no body, and the gateway discards that of a refused call for a moment. Many clients read the refusal only
		// after they have sent all of it.
		c.bounded.Store(speaksHTTP2(conn))
	}
	return conn, nil
}

// add closes a connection after the timeout, unless it is admitted before.
func (s *Strangers) add(conn io.Closer, a *admission) {
	crowd := max(s.open.Add(1), strangersPerTimeout)
	context.AfterFunc(a.settled, func() { s.open.Add(-1) })
	a.closeAfter(conn, s.timeout*time.Duration(crowd)/strangersPerTimeout)
	// A caller that is not read cannot log in, so a longer timeout would only stall it.
	a.onBlocked = func() { a.closeAfter(conn, s.timeout) }
}

func (a *admission) closeAfter(conn io.Closer, timeout time.Duration) {
	notice := time.AfterFunc(timeout-strangerNotice, a.askToLeave)
	end := time.AfterFunc(timeout, func() {
		if !a.admitted.Load() {
			_ = conn.Close()
			a.settle()
		}
	})
	context.AfterFunc(a.settled, func() {
		notice.Stop()
		end.Stop()
	})
}
