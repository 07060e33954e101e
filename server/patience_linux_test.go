package server

import (
	"context"
	"net"
	"testing"
	"time"

	"golang.org/x/sys/unix"
	"google.golang.org/grpc"

	"github.com/kiloraft/kiloraft/api"
	"github.com/kiloraft/kiloraft/network/certs"
)

// userTimeoutOfPeer returns TCP_USER_TIMEOUT of the socket in this process that is connected to conn.
func userTimeoutOfPeer(t *testing.T, conn net.Conn) time.Duration {
	for fd := range 4096 {
		address, _ := unix.Getpeername(fd)
		if a, ok := address.(*unix.SockaddrInet4); ok && a.Port == conn.LocalAddr().(*net.TCPAddr).Port {
			return time.Duration(succeed(unix.GetsockoptInt(fd, unix.IPPROTO_TCP, unix.TCP_USER_TIMEOUT))) * time.Millisecond
		}
	}
	t.Fatal("the server has no socket for the connection")
	return 0
}

func TestOnlyNodesAreGivenUpWhenTheyStopReading(t *testing.T) {
	n := startSecureServer(t)
	for role, want := range map[certs.Role]time.Duration{certs.Client: 0, certs.Node: api.UnacknowledgedMax} {
		socket := succeed(net.Dial("tcp", n.address))
		conn := dial(t, n.address, n.credentials(role), grpc.WithContextDialer(func(context.Context, string) (net.Conn, error) { return socket, nil }))
		succeed(0, openSession(t, conn, 7, 1))
		if got := userTimeoutOfPeer(t, socket); got != want {
			t.Errorf("role %s has a user timeout of %v", role, got)
		}
	}
}
