//go:build !linux || race

package socket

import "net"

// Raw returns conn. The race detector has to see that a read follows the write of its bytes.
func Raw(conn net.Conn) net.Conn { return conn }
