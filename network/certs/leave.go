package certs

// etcd's clients never repeat a write that was on its way when a connection ended. So a caller is asked to leave before
// its connection is closed: by GOAWAY if gRPC's server has the connection, and else by the handler (see IsLeaving).
// Nodes need no notice on their connections for raft messages, which they open again at once.

import (
	"crypto/tls"
	"net"
	"sync"
)

// GoAwayFrame is HTTP/2's GOAWAY with the highest stream ID and no error: calls on their way are served, and new ones
// need another connection.
const GoAwayFrame = "\x00\x00\x08\x07\x00\x00\x00\x00\x00" + "\x7f\xff\xff\xff\x00\x00\x00\x00"

// frameHeaderBytes is the size of the header of an HTTP/2 frame. Its first three bytes are the length of the rest.
const frameHeaderBytes = 9

// IsLeaving reports whether a connection of a Listener will be closed in a moment because of a certificate. A response
// of HTTP should then tell the caller to open another.
func IsLeaving(conn net.Conn) bool {
	c := recheckedBelow(conn)
	return c != nil && c.leaving.Load()
}

// recheckedBelow returns nil for a connection in plaintext.
func recheckedBelow(conn net.Conn) *recheckedConn {
	secure, ok := conn.(TLSConn)
	if !ok {
		return nil
	}
	c, _ := secure.NetConn().(*recheckedConn)
	return c
}

// askToLeave does not wait for the caller to read.
func (c *recheckedConn) askToLeave() {
	if c.leaving.Swap(true) {
		return
	}
	if conn := c.goAway.Load(); conn != nil {
		go conn.send() // it returns at the latest when the connection is closed
	}
}

// forGRPC returns the connection that gRPC's server gets in place of one of a Listener.
func forGRPC(conn TLSConn) net.Conn {
	switch conn.(type) {
	case *tls.Conn, *startedTLSConn:
	default: // a bridge, whose caller net/http serves
		return conn
	}
	noticed := &goAwayConn{TLSConn: conn}
	if c := recheckedBelow(conn); c != nil {
		c.goAway.Store(noticed)
	}
	return noticed
}

// goAwayConn adds a GOAWAY to what gRPC's server writes, because that can only drain all of its connections. The server
// may end a write inside a frame, so goAwayConn follows the frames.
type goAwayConn struct {
	TLSConn

	mu     sync.Mutex // is held during a write
	frames frameTracker
	due    bool // the GOAWAY waits for the end of a frame
}

// Write implements net.Conn.
func (c *goAwayConn) Write(p []byte) (int, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	n, err := c.TLSConn.Write(p)
	c.frames.advance(p[:n])
	c.sendIfDueLocked()
	return n, err
}

func (c *goAwayConn) send() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.due = true
	c.sendIfDueLocked()
}

func (c *goAwayConn) sendIfDueLocked() {
	if c.due && c.frames.allowsInsertion() {
		c.due = false
		_, _ = c.TLSConn.Write([]byte(GoAwayFrame)) // the server's next write gets the same error
	}
}

// frameTracker follows the HTTP/2 frames of one direction.
type frameTracker struct {
	header     [frameHeaderBytes]byte
	headerLen  int  // how much of the next header has passed
	payloadLen int  // how much of the last frame is still to come
	complete   bool // there is a last frame, and no other has to follow it
}

func (f *frameTracker) advance(p []byte) {
	const typeHeaders, typeContinuation, flagEndHeaders = 1, 9, 4
	for len(p) > 0 {
		skipped := min(f.payloadLen, len(p))
		copied := copy(f.header[f.headerLen:], p[skipped:])
		f.payloadLen, f.headerLen, p = f.payloadLen-skipped, f.headerLen+copied, p[skipped+copied:]
		if h := &f.header; f.headerLen == frameHeaderBytes {
			f.headerLen, f.payloadLen = 0, int(h[0])<<16|int(h[1])<<8|int(h[2])
			f.complete = (h[3] != typeHeaders && h[3] != typeContinuation) || h[4]&flagEndHeaders != 0
		}
	}
}

// allowsInsertion reports whether another frame may come now. None may precede the server's settings, or interrupt a
// block of headers.
func (f *frameTracker) allowsInsertion() bool {
	return f.complete && f.headerLen == 0 && f.payloadLen == 0
}
