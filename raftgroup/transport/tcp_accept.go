package transport

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/kiloraft/kiloraft/api"
	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/shard/policyseq"
)

// stream is what the handshake needs of a connection for messages and of a gRPC stream for a
// snapshot.
type stream interface {
	Send(frame []byte, pool *api.FramePool) error
	Receive(bytesMax int) ([]byte, error)
}

// inbound is a connection for messages, or the stream of a snapshot, that another node has opened.
type inbound struct {
	stream   stream
	conn     net.Conn      // for messages; nil for a snapshot
	observer connObserver  // may be nil
	ended    chan struct{} // closed by end
	endOnce  sync.Once
	received chan struct{} // closed when nothing more will be received
	frames   atomic.Uint64 // received so far

	node        shard.NodeID // set by the handshake
	incarnation uint64
	versions    clusterversion.State
	mark        *mark // of its store; may be nil
}

var errStreamReplaced = errors.New("a newer stream of the same node replaces this one")

func newInbound(s stream, conn net.Conn) *inbound {
	return &inbound{stream: s, conn: conn, ended: make(chan struct{}), received: make(chan struct{})}
}

// end ends the connection or stream: a newer one replaces it, or it made no progress.
func (in *inbound) end() {
	in.endOnce.Do(func() {
		close(in.ended)
		if in.conn != nil {
			_ = in.conn.Close()
		}
	})
}

// hasEnded reports whether end was called.
func (in *inbound) hasEnded() bool {
	select {
	case <-in.ended:
		return true
	default:
		return false
	}
}

// begin counts a goroutine that Close waits for. It returns false if the transport is closed.
func (t *TCP) begin() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if !t.closed {
		t.wg.Add(1)
	}
	return !t.closed
}

// ServeConn serves a connection that another node has opened to send messages
// (api.PeerProtocol), and closes it at the end. It returns at once. The caller has checked that
// the other side is a node.
func (t *TCP) ServeConn(conn net.Conn) {
	if !t.begin() {
		_ = conn.Close()
		return
	}
	go func() {
		defer t.wg.Done()
		stop := context.AfterFunc(t.ctx, func() { _ = conn.Close() })
		defer stop()
		t.receive(newPeerConn(conn))
	}()
}

// RefuseConn refuses a connection of another node, because this one has no identity yet. It returns at
// once.
func RefuseConn(conn net.Conn) {
	go newPeerConn(conn).refuse(refuse(NotReady, "the node joins a cluster"))
}

// receive exchanges handshakes, and then receives messages until the connection ends.
func (t *TCP) receive(conn *peerConn) {
	defer conn.Close()
	in := newInbound(conn, conn)
	in.observer, _ = conn.Conn.(connObserver)
	defer close(in.received)
	err := conn.SetDeadline(time.Now().Add(t.cfg.HandshakeTimeout))
	if err == nil {
		err = t.handshake(in)
	}
	if err == nil {
		defer t.unregister(in)
		if err = conn.watch(t.cfg.SilenceMax, true); err == nil {
			err = t.receiveMessages(in)
		}
	}
	var refused *RefusedError
	switch {
	case errors.As(err, &refused): // the handshake has sent it
		conn.closeAfterRefusal()
	case errors.Is(err, shard.ErrMalformed):
		conn.refuse(refuse(Malformed, "%v", err))
	}
}

// acceptor serves the streams on which other nodes send snapshots.
type acceptor struct{ t *TCP }

// Snapshot receives a snapshot on a goroutine of its own. So the handler can return, which ends
// the stream, while that goroutine waits for the next frame.
func (a acceptor) Snapshot(s *api.RawStream) error {
	t := a.t
	if !t.begin() {
		return shard.ErrUnavailable
	}
	in := newInbound(s, nil)
	shaken, result := make(chan struct{}), make(chan error, 1)
	go func() {
		defer t.wg.Done()
		defer close(in.received)
		err := t.handshake(in)
		if err == nil {
			close(shaken)
			err = t.receiveSnapshot(in)
			t.unregister(in)
		}
		result <- err
	}()

	deadline := time.NewTimer(t.cfg.HandshakeTimeout)
	defer deadline.Stop()
	for {
		select {
		case err := <-result:
			var refused *RefusedError
			if errors.As(err, &refused) || err == io.EOF {
				return nil // the refusal was sent as a frame
			}
			return err
		case <-shaken:
			shaken = nil
			deadline.Stop()
		case <-deadline.C:
			return fmt.Errorf("%w: no handshake within %v", shard.ErrMalformed, t.cfg.HandshakeTimeout)
		case <-in.ended:
			return fmt.Errorf("%w: %w", shard.ErrUnavailable, errStreamReplaced)
		case <-t.ctx.Done():
			return shard.ErrUnavailable
		}
	}
}

// handshake reads the handshake request and replies to it.
func (t *TCP) handshake(in *inbound) error {
	frame, err := in.stream.Receive(handshakeBytesMax)
	if err != nil {
		return err
	}
	h, err := decodeHandshakeRequest(frame)
	if err != nil {
		t.logOnce(slog.LevelWarn, 0, "dropped a peer stream that was not opened by a node", err)
		return err
	}
	var older []*inbound
	refused := t.checkNoneRuns(&h)
	if refused == nil {
		older, refused = t.register(in, &h)
	}
	if refused != nil {
		return t.refuseHandshake(in, &h, refused)
	}
	for _, o := range older {
		o.end()
		if o.conn != nil {
			<-o.received // its messages are delivered before those of this connection, or never
		}
	}
	reply := t.identities.self
	reply.Versions, reply.Past = t.cfg.Gate.State(), t.cfg.Witness.ownPast(0)
	if err := in.stream.Send(appendHandshakeReply(nil, &reply), nil); err != nil {
		t.unregister(in)
		return err
	}
	if p := (*t.peers.Load())[h.Node]; p != nil {
		p.supersede(h.Incarnation)
		p.skipBackoff()
	}
	if in.conn != nil {
		t.cfg.OnPeer(Peer{Node: h.Node, Address: h.Address, Incarnation: h.Incarnation})
	}
	if in.observer != nil {
		in.observer.Accepted(Peer{Node: h.Node, Address: h.Address, Incarnation: h.Incarnation})
	}
	return nil
}

// connObserver may be implemented by a connection of ServeConn, to learn which node it is from.
type connObserver interface{ Accepted(Peer) }

// register checks the client and makes the stream the current one of its node. It returns
// the streams that are replaced.
//
// Check and registration are one step under mu. Between them a newer incarnation could
// connect, and its messages would mix with those of the older one.
func (t *TCP) register(in *inbound, h *handshakeRequest) (older []*inbound, refused *RefusedError) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.receiver.Load() == nil || t.closed {
		return nil, refuse(NotReady, "node %d starts or stops", t.cfg.Node)
	}
	if in.mark, refused = t.identities.checkClient(h, t.cfg.Gate.State()); refused != nil {
		return nil, refused
	}
	in.node, in.incarnation, in.versions = h.Node, h.Incarnation, h.Versions
	streams := t.inbound[h.Node]
	for o := range streams { //order-free: all of them end
		if o.incarnation < in.incarnation || o.conn != nil && in.conn != nil {
			older = append(older, o)
			delete(streams, o)
		}
	}
	if streams == nil {
		streams = make(map[*inbound]struct{})
		t.inbound[h.Node] = streams
	}
	streams[in] = struct{}{}
	if h.Address != "" {
		t.advertised[h.Node] = h.Address
	}
	return older, nil
}

// unregister removes a stream that has ended.
func (t *TCP) unregister(in *inbound) {
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.inbound[in.node], in)
	if len(t.inbound[in.node]) == 0 {
		delete(t.inbound, in.node)
	}
}

// receiveMessages passes frames to the receiver until the connection ends. It ends it at the
// first malformed frame: what follows cannot be trusted.
func (t *TCP) receiveMessages(in *inbound) error {
	receiver := t.currentReceiver()
	deliver := func(messages []byte) error {
		t.counters.framesReceived.Add(1)
		return receiver.Receive(in.node, messages)
	}
	fragments := fragmentJoiner{bytesMax: api.PeerFrameBytesMax}
	for {
		frame, err := in.stream.Receive(api.PeerFrameBytesMax)
		in.frames.Add(1)
		switch {
		case in.hasEnded() || t.ctx.Err() != nil:
			return errStreamReplaced
		case err != nil:
		case len(frame) == 1 && frame[0] == frameAlive:
			continue
		case len(frame) > 0 && frame[0] == framePosition:
			var position uint64
			if position, err = decodePosition(frame); err == nil {
				in.mark.advance(position)
			}
		case policyseq.IsFrame(frame):
			var sequence uint64
			if sequence, err = policyseq.DecodeFrame(frame); err == nil {
				t.policy.Load().Raise(sequence)
			}
		case isFragment(frame):
			t.counters.bytesReceived.Add(uint64(len(frame)))
			err = fragments.add(frame, deliver)
		case len(frame) == 0 || frame[0] != frameMessages:
			err = fmt.Errorf("%w: not a frame of messages", shard.ErrMalformed)
		default:
			t.counters.bytesReceived.Add(uint64(len(frame)))
			err = deliver(frame[1:])
		}
		if errors.Is(err, shard.ErrMalformed) {
			t.logOnce(slog.LevelError, in.node, "dropped the connection of a node: malformed frame", err)
		}
		if err != nil {
			return err
		}
	}
}
