package dialer

import (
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
