package transport

import (
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"time"

	"github.com/kiloraft/kiloraft/api"
)

// peerConn is a connection on which one node sends raft messages to another one (api.PeerProtocol).
// One goroutine may send while another one receives.
//
// Messages travel in one direction only. So that each side notices when the other one is gone, or
// hangs, both send a frame without content from time to time: the client by its writer's timer, the
// server when something has arrived. A side that reads nothing for silenceMax gives up. Each read
// counts, not only whole frames: a large frame may take longer than that on a slow network.
//
// A pause of this process is no silence of the other one, but lets a deadline pass all the same. So
// silenceMax is divided into several waits, and they begin anew when one has ended late.
type peerConn struct {
	net.Conn
	frames *api.FrameReader

	// Set by watch, and used by the receiving side alone.
	silenceMax time.Duration // 0: not watched yet
	answers    bool          // this is the server
	answered   time.Time
	renewed    time.Time // when the deadline for reading was set
}

const (
	silentWaits = 3
	// pauseMin is how late a wait ends if this process was paused. A busy one is late by less.
	pauseMin = time.Second
)

var errSilent = errors.New("the other node is silent")

func newPeerConn(conn net.Conn) *peerConn {
	c := &peerConn{Conn: conn}
	c.frames = api.NewFrameReader(c)
	return c
}

// aliveInterval is how often each side shows that it is alive. The server may need twice as long,
// because it sends only when something has arrived.
func aliveInterval(silenceMax time.Duration) time.Duration { return silenceMax / 3 }

// watch begins to limit the time without a sign of life. The handshake before has its own deadline.
func (c *peerConn) watch(silenceMax time.Duration, answers bool) error {
	c.silenceMax, c.answers, c.answered = silenceMax, answers, time.Now()
	return c.SetDeadline(time.Time{})
}

// Read implements io.Reader for the frame reader.
func (c *peerConn) Read(b []byte) (int, error) {
	if c.silenceMax == 0 {
		return c.Conn.Read(b)
	}
	c.keepAlive(time.Now())
	for left := silentWaits; ; {
		n, err := c.Conn.Read(b)
		if n > 0 || !errors.Is(err, os.ErrDeadlineExceeded) {
			return n, err
		}
		now := time.Now()
		left--
		if now.Sub(c.renewed) > c.silenceMax/silentWaits+pauseMin {
			left = silentWaits
		}
		if left == 0 {
			return 0, err
		}
		c.renew(now)
	}
}

// renew begins a wait.
func (c *peerConn) renew(now time.Time) {
	c.renewed = now
	_ = c.SetReadDeadline(now.Add(c.silenceMax / silentWaits))
}

// keepAlive moves the deadline for reading, though not at every read, and sends a sign of life if
// one is due. If either fails, so does the next read.
func (c *peerConn) keepAlive(now time.Time) {
	if now.Sub(c.renewed) > c.silenceMax/16 {
		c.renew(now)
	}
	if c.answers && now.Sub(c.answered) >= aliveInterval(c.silenceMax) {
		c.answered = now
		_ = c.SetWriteDeadline(now.Add(c.silenceMax))
		_ = c.Send([]byte{frameAlive}, nil)
	}
}

// Receive returns the next frame, which is valid until the next call.
func (c *peerConn) Receive(bytesMax int) ([]byte, error) {
	frame, err := c.frames.Next(bytesMax)
	if late, ok := errors.AsType[net.Error](err); ok && late.Timeout() {
		err = fmt.Errorf("%w: %w", errSilent, err)
	}
	return frame, err
}

// Send sends a small frame. The pool is not used.
func (c *peerConn) Send(frame []byte, _ *api.FramePool) error {
	_, err := c.Write(api.SealFrame(append(make([]byte, api.FrameHeaderBytes, api.FrameHeaderBytes+len(frame)), frame...)))
	return err
}

// refuse sends a refusal and closes the connection.
func (c *peerConn) refuse(why *RefusedError) {
	if c.SetWriteDeadline(time.Now().Add(refusalTimeout)) == nil && c.Send(appendRefusal(nil, why), nil) == nil {
		c.closeAfterRefusal()
	}
	_ = c.Close()
}

const (
	// refusalTimeout bounds the time for writing a refusal, and for waiting until it was read.
	refusalTimeout = time.Second
	unreadBytesMax = 1 << 20
)

// closeAfterRefusal closes the connection when the other side has closed it, or after
// refusalTimeout. Closing with unread bytes would reset the connection, and the refusal might be
// lost.
func (c *peerConn) closeAfterRefusal() {
	half, ok := c.Conn.(interface{ CloseWrite() error })
	if ok && half.CloseWrite() == nil && c.SetReadDeadline(time.Now().Add(refusalTimeout)) == nil {
		_, _ = io.CopyN(io.Discard, c.Conn, unreadBytesMax)
	}
	_ = c.Close()
}
