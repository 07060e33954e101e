package dialer

import (
	"context"
	"errors"
	"fmt"
	"math"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"

	"github.com/kiloraft/kiloraft/api"
)

// TunnelEvents report what the relay says beside the data. They are called from Read, and may be nil.
type TunnelEvents struct {
	Progress func() // see api.RelayProgress
	Leaving  func() // see api.RelayLeaving
}

// Tunnel is a connection to a node that another node relays (api.RelayMethod). Close, or the end of its
// context, ends the calls that wait. A read deadline is like a socket's. A write deadline that passes ends the
// tunnel for good.
type Tunnel struct {
	stream *api.RawStream
	ctx    context.Context
	cancel context.CancelCauseFunc
	events TunnelEvents
	target api.RelayTarget
	dialed atomic.Bool

	reading   sync.Mutex
	unread    []byte // of the last frame
	receiving bool   // a goroutine waits for the next frame, and sends it to received
	received  chan receivedFrame
	writing   sync.Mutex

	readDeadline, writeDeadline *time.Timer
	readBy                      atomic.Pointer[time.Time] // when readDeadline fires; nil or zero: never
}

type receivedFrame struct {
	frame []byte
	err   error
}

// tunnelFrames recycles the buffers of sent frames.
var tunnelFrames api.FramePool

// OpenTunnel asks the node behind relay for a connection to target, and waits until there is one. The
// tunnel ends with ctx. The caller closes it, and relay after it.
func OpenTunnel(ctx context.Context, relay grpc.ClientConnInterface, target api.RelayTarget, events TunnelEvents) (*Tunnel, error) {
	ctx, cancel := context.WithCancelCause(ctx)
	stream, err := api.OpenRelay(ctx, relay, target)
	if err == nil {
		_, err = stream.Receive(api.RelayFrameBytesMax) // api.RelayConnected
	}
	if err != nil {
		cancel(nil)
		return nil, err
	}
	expire := func() { cancel(os.ErrDeadlineExceeded) }
	return &Tunnel{stream: stream, ctx: ctx, cancel: cancel, events: events, target: target,
		received: make(chan receivedFrame, 1), readDeadline: time.NewTimer(never),
		writeDeadline: time.AfterFunc(never, expire)}, nil
}

// DialOption makes a gRPC client use the tunnel as its only connection. The client's target is still the
// node's own address, which TLS checks against the node's certificate.
func (t *Tunnel) DialOption() grpc.DialOption {
	return grpc.WithContextDialer(func(context.Context, string) (net.Conn, error) {
		if t.dialed.Swap(true) {
			return nil, errors.New("the relayed connection has ended")
		}
		return t, nil
	})
}

// Read implements net.Conn.
func (t *Tunnel) Read(p []byte) (int, error) {
	t.reading.Lock()
	defer t.reading.Unlock()
	for len(t.unread) == 0 {
		frame, err := t.receive()
		switch {
		case err != nil:
			return 0, t.reason(err)
		case len(frame) == 0:
		case frame[0] == api.RelayData:
			t.unread = frame[1:]
		case frame[0] == api.RelayProgress && t.events.Progress != nil:
			t.events.Progress()
		case frame[0] == api.RelayLeaving && t.events.Leaving != nil:
			t.events.Leaving()
		}
	}
	n := copy(p, t.unread)
	t.unread = t.unread[n:]
	return n, nil
}

// receive returns the next frame. A stream has no deadline but its end, so a wait that is given up goes on for the next call.
func (t *Tunnel) receive() ([]byte, error) {
	if at := t.readBy.Load(); at != nil && !at.IsZero() && time.Until(*at) <= 0 {
		return nil, os.ErrDeadlineExceeded
	}
	if !t.receiving {
		t.receiving = true
		go func() {
			frame, err := t.stream.Receive(api.RelayFrameBytesMax)
			t.received <- receivedFrame{frame, err}
		}()
	}
	select {
	case r := <-t.received:
		t.receiving = false
		return r.frame, r.err
	case <-t.readDeadline.C:
		return nil, os.ErrDeadlineExceeded
	}
}

// Write implements net.Conn.
func (t *Tunnel) Write(p []byte) (written int, err error) {
	t.writing.Lock()
	defer t.writing.Unlock()
	for written < len(p) {
		chunk := p[written:min(written+api.RelayChunkBytes, len(p))]
		if err := t.stream.Send(append(append(tunnelFrames.Buffer(), api.RelayData), chunk...), &tunnelFrames); err != nil {
			return written, t.reason(err)
		}
		written += len(chunk)
	}
	return written, nil
}

// Close implements net.Conn. What was written and not sent yet is lost.
func (t *Tunnel) Close() error {
	t.cancel(nil)
	return t.SetDeadline(time.Time{})
}

// reason returns the error that a socket has in place of an error of the stream.
func (t *Tunnel) reason(err error) error {
	if cause := context.Cause(t.ctx); errors.Is(cause, os.ErrDeadlineExceeded) {
		return cause
	}
	return err
}

// tunnelAddress is an end of a tunnel.
type tunnelAddress string

func (tunnelAddress) Network() string  { return "relay" }
func (a tunnelAddress) String() string { return string(a) }

// LocalAddr implements net.Conn.
func (t *Tunnel) LocalAddr() net.Addr { return tunnelAddress("client") }

// RemoteAddr implements net.Conn.
func (t *Tunnel) RemoteAddr() net.Addr { return tunnelAddress(fmt.Sprintf("node %d", t.target.Node)) }

// SetDeadline implements net.Conn.
func (t *Tunnel) SetDeadline(at time.Time) error {
	return errors.Join(t.SetReadDeadline(at), t.SetWriteDeadline(at))
}

// SetReadDeadline implements net.Conn.
func (t *Tunnel) SetReadDeadline(at time.Time) error {
	t.readBy.Store(&at)
	return setDeadline(t.readDeadline, at)
}

// SetWriteDeadline implements net.Conn.
func (t *Tunnel) SetWriteDeadline(at time.Time) error { return setDeadline(t.writeDeadline, at) }

const never time.Duration = math.MaxInt64

func setDeadline(timer *time.Timer, at time.Time) error {
	if at.IsZero() {
		timer.Stop()
	} else {
		timer.Reset(time.Until(at))
	}
	return nil
}
