//go:build !race

package socket

import (
	"errors"
	"io"
	"net"
	"os"
	"sync"
	"syscall"
	"unsafe"
)

// rawBytesMax bounds what one raw call copies. The garbage collector cannot stop the world meanwhile.
const rawBytesMax = 256 << 10

// Raw returns a connection that behaves like conn, and uses raw system calls if conn is of TCP.
func Raw(conn net.Conn) net.Conn {
	tcp, ok := conn.(*net.TCPConn)
	if !ok {
		return conn
	}
	fd, err := tcp.SyscallConn()
	if err != nil {
		return conn
	}
	c := &rawConn{TCPConn: tcp}
	c.reads = direction{name: "read", trap: syscall.SYS_READ, poll: fd.Read}
	c.writes = direction{name: "write", trap: syscall.SYS_WRITE, poll: fd.Write}
	c.reads.boundTry, c.writes.boundTry = c.reads.try, c.writes.try
	return c
}

type rawConn struct {
	*net.TCPConn
	reads, writes direction
}

// Read implements net.Conn.
func (c *rawConn) Read(p []byte) (int, error) {
	if len(p) == 0 || len(p) > rawBytesMax {
		return c.TCPConn.Read(p)
	}
	n, err := c.reads.transfer(c, p)
	if n == 0 && err == nil {
		return 0, io.EOF
	}
	return n, err
}

// Write implements net.Conn.
func (c *rawConn) Write(p []byte) (int, error) {
	if len(p) == 0 || len(p) > rawBytesMax {
		return c.TCPConn.Write(p)
	}
	return c.writes.transfer(c, p)
}

// direction makes the reads or the writes of a connection, one at a time.
type direction struct {
	name     string
	trap     uintptr
	poll     func(try func(fd uintptr) bool) error // calls try, and again whenever the socket becomes ready
	boundTry func(fd uintptr) bool                 // so that a call allocates nothing

	mu    sync.Mutex // guards what follows
	rest  []byte
	errno syscall.Errno
}

// transfer reads some bytes into p, or writes all of p. Its errors are those of package net.
func (d *direction) transfer(conn net.Conn, p []byte) (int, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.rest = p
	err := d.poll(d.boundTry)
	n := len(p) - len(d.rest)
	d.rest = nil
	switch {
	case err != nil:
		err = errors.Unwrap(err) // a deadline or Close, in a net.OpError with another name
	case d.errno != 0:
		err = os.NewSyscallError(d.name, d.errno)
	default:
		return n, nil
	}
	return n, &net.OpError{Op: d.name, Net: "tcp", Source: conn.LocalAddr(), Addr: conn.RemoteAddr(), Err: err}
}

// try reports false if the socket is not ready.
func (d *direction) try(fd uintptr) bool {
	for {
		var n uintptr
		n, _, d.errno = syscall.RawSyscall(d.trap, fd, uintptr(unsafe.Pointer(&d.rest[0])), uintptr(len(d.rest)))
		if d.errno == syscall.EINTR {
			continue
		}
		if d.errno != 0 {
			return d.errno != syscall.EAGAIN
		}
		d.rest = d.rest[n:]
		if len(d.rest) == 0 || d.trap == syscall.SYS_READ {
			return true
		}
	}
}
