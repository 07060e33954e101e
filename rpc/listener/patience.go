package listener

// A client may be paused for long: by a debugger, a frozen container, a laptop's lid. Its kernel still answers, so TCP
// tells it from a dead machine, and the node waits. A node that does not answer is given up after seconds.
//
// Connections of gRPC begin as those of clients. One becomes a node's with its first stream that shows it.

import (
	"context"
	"net"
	"time"

	"google.golang.org/grpc/peer"

	"github.com/kiloraft/kiloraft/api"
	"github.com/kiloraft/kiloraft/network/dialer"
)

var (
	// clientKeepAlive notices a dead machine after 150 s, unless data is unacknowledged. Mostly a ping of gRPC is, and then the
	// limit on retransmissions applies: about 15 minutes on Linux.
	clientKeepAlive = net.KeepAliveConfig{Enable: true, Idle: 15 * time.Second, Interval: 15 * time.Second, Count: 9}
	nodeKeepAlive   = net.KeepAliveConfig{Enable: true, Idle: api.SilenceMax - api.UnacknowledgedMax, Interval: api.UnacknowledgedMax, Count: 1}
)

// Patient returns a listener that takes the user timeout from its connections, which they inherit from the port. Linux
// also applies it while the other side acknowledges everything and reads nothing.
func Patient(l net.Listener) net.Listener { return patientListener{l} }

type patientListener struct{ net.Listener }

// Accept implements net.Listener.
func (l patientListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err == nil {
		setPatience(conn.LocalAddr(), 0, clientKeepAlive)
	}
	return conn, err
}

// ExpectNode gives the connection of a call the timeouts of nodes.
func ExpectNode(ctx context.Context) {
	if p, ok := peer.FromContext(ctx); ok {
		setPatience(p.LocalAddr, api.UnacknowledgedMax, nodeKeepAlive)
	}
}

// setPatience ignores errors: they mean that the connection is closed.
func setPatience(local net.Addr, unacknowledgedMax time.Duration, keepAlive net.KeepAliveConfig) {
	conn := ConnectionAt(local)
	if conn == nil {
		return
	}
	if c, ok := conn.Stream.(*net.TCPConn); ok {
		_ = c.SetKeepAliveConfig(keepAlive)
		if raw, err := c.SyscallConn(); err == nil {
			_ = dialer.ChangeUserTimeout(raw, unacknowledgedMax)
		}
	}
}
