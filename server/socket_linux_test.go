package server

import (
	"context"
	"net"
	"net/netip"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/kiloraft/kiloraft/api"
	"github.com/kiloraft/kiloraft/network/certs"
	"github.com/kiloraft/kiloraft/test/kit/porttest"
)

// TestAcceptedConnectionsHaveAUserTimeout checks TCP_USER_TIMEOUT, which closes a connection whose
// data is not acknowledged.
func TestAcceptedConnectionsHaveAUserTimeout(t *testing.T) {
	l, err := listen("--listen", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	caller, err := net.Dial("tcp", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer caller.Close()
	conn, err := l.Accept()
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	raw, err := conn.(*net.TCPConn).SyscallConn()
	if err != nil {
		t.Fatal(err)
	}
	var got int
	if controlErr := raw.Control(func(fd uintptr) { got, err = unix.GetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_USER_TIMEOUT) }); controlErr != nil || err != nil {
		t.Fatal(controlErr, err)
	}
	if got != int(api.UnacknowledgedMax.Milliseconds()) {
		t.Errorf("TCP_USER_TIMEOUT is %d ms", got)
	}
}

func TestOnlyConnectionsForMessagesLimitUnsentBytes(t *testing.T) {
	address := porttest.Listen(t).Addr().String()
	d := newPeerDialer(certs.Plaintext(), netip.Addr{}, nil)
	defer d.close()
	var socket *net.TCPConn
	connect := d.direct.Connect
	d.direct.Connect = func(ctx context.Context, address string) (net.Conn, error) {
		conn, err := connect(ctx, address)
		socket, _ = conn.(*net.TCPConn)
		return conn, err
	}
	limitOf := func(conn net.Conn) (limit int) {
		defer conn.Close()
		if err := succeed(socket.SyscallConn()).Control(func(fd uintptr) {
			limit = succeed(unix.GetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_NOTSENT_LOWAT))
		}); err != nil {
			t.Fatal(err)
		}
		return limit
	}
	if limit := limitOf(succeed(d.dialMessages(t.Context(), address))); limit != 64<<10 {
		t.Errorf("TCP_NOTSENT_LOWAT is %d for messages", limit)
	}
	if limit := limitOf(succeed(d.dial(t.Context(), address))); limit != 0 {
		t.Errorf("TCP_NOTSENT_LOWAT is %d for gRPC", limit)
	}
}
