//go:build !linux

package dialer

import (
	"net"
	"syscall"
	"time"
)

// SetUserTimeout does nothing on this system. Signs of life end a stuck connection some seconds
// later.
func SetUserTimeout(_, _ string, _ syscall.RawConn) error { return nil }

// ChangeUserTimeout does nothing on this system.
func ChangeUserTimeout(syscall.RawConn, time.Duration) error { return nil }

// LimitUnsent does nothing on this system. Urgent messages wait for the socket's buffer.
func LimitUnsent(net.Conn) {}
