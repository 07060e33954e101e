package dialer

import (
	"net"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/kiloraft/kiloraft/api"
)

// SetUserTimeout sets TCP_USER_TIMEOUT, which ends a connection whose data is not acknowledged in
// time. Accepted connections inherit it from their listener. gRPC sets it by itself only on
// plain sockets, not on connections that are wrapped. It is for the field Control of net.Dialer and
// net.ListenConfig.
func SetUserTimeout(_, _ string, c syscall.RawConn) error {
	return ChangeUserTimeout(c, api.UnacknowledgedMax)
}

// ChangeUserTimeout sets TCP_USER_TIMEOUT to another value. 0 leaves it to the system.
func ChangeUserTimeout(c syscall.RawConn, timeout time.Duration) error {
	var err error
	if controlErr := c.Control(func(fd uintptr) {
		err = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_USER_TIMEOUT, int(timeout.Milliseconds()))
	}); controlErr != nil {
		return controlErr
	}
	return err
}

// unsentBytesMax takes 26 ms on a link of 20 Mbit/s.
const unsentBytesMax = 64 << 10

// LimitUnsent sets TCP_NOTSENT_LOWAT, so that data waits in the caller's queue, where urgent data can overtake it. A
// socket would otherwise hold megabytes. Data in flight does not count, so a long round trip costs no throughput.
//
// LimitUnsent does nothing if conn is not a socket, or if the kernel lacks the option.
func LimitUnsent(conn net.Conn) {
	socket, ok := conn.(syscall.Conn)
	if !ok {
		return
	}
	if raw, err := socket.SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) {
			_ = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_NOTSENT_LOWAT, unsentBytesMax)
		})
	}
}
