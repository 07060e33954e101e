package transport

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"

	"github.com/kiloraft/kiloraft/api"
	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/raftgroup"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/shard/policyseq"
)

// peer sends to one node. One goroutine (run) connects when there is something to send,
// sends frames until the connection breaks, backs off, and starts again.
//
// A peer is connecting for the first time, connected, or unreachable.
//
// Invariant: nothing is queued while the node is unreachable. What waited when the
// connection broke is dropped and reported. So a node that comes back does not get stale
// messages, and senders learn at once that their messages are lost.
type peer struct {
	transport  *TCP
	node       shard.NodeID
	ctx        context.Context // canceled when the node is removed or the transport closes
	cancel     context.CancelCauseFunc
	wake       chan struct{} // wakes run: there may be something to send
	endBackoff chan struct{} // ends a backoff early

	snapshotBytesSent atomic.Uint64

	mu    sync.Mutex
	queue frameQueue
	// unreachable: the last attempt or connection failed, and no handshake has succeeded
	// since.
	unreachable bool
	// connectWanted: a caller wanted to send while the node was unreachable.
	connectWanted    bool
	lastSkip         time.Time // when a backoff was last ended early
	lastReport       time.Time // when PeerUnreachable was last called
	link             *link     // nil while there is no connection
	waitingSnapshots []*snapshotTask
	snapshotSenders  int // goroutines that send small snapshots
}

// refusalReceiver is a raftgroup.Receiver that is also told of each failed attempt to connect.
type refusalReceiver interface{ PeerRefused(node shard.NodeID) }

var _ refusalReceiver = (*raftgroup.Host)(nil)

// link is a connection, from its handshake until it breaks.
type link struct {
	snapshots   *grpc.ClientConn // connects when a snapshot is sent
	ctx         context.Context
	cancel      context.CancelCauseFunc
	incarnation uint64               // of the node at the other end
	versions    clusterversion.State // of that node, at the handshake
}

func newPeer(t *TCP, node shard.NodeID) *peer {
	p := &peer{transport: t, node: node, wake: make(chan struct{}, 1), endBackoff: make(chan struct{}, 1)}
	p.ctx, p.cancel = context.WithCancelCause(t.ctx)
	p.queue = frameQueue{bytesMax: t.cfg.QueueBytesMax, frameMax: min(t.cfg.FrameBytes, api.PeerFrameBytesMax)}
	return p
}

func (p *peer) send(size int, encode func([]byte) []byte, urgent bool) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.unreachable || p.ctx.Err() != nil {
		p.wantConnection()
		return false
	}
	idle := p.queue.empty()
	add := p.queue.add
	if urgent {
		add = p.queue.addUrgent
	}
	if size >= api.PeerFrameBytesMax || // with its kind the message would exceed a frame
		!add(size, encode) {
		return false
	}
	if idle {
		signal(p.wake)
	}
	return true
}

// wantConnection makes run connect although nothing waits. Called under mu.
func (p *peer) wantConnection() {
	if !p.connectWanted {
		p.connectWanted = true
		signal(p.wake)
	}
}

// skipBackoff ends a backoff early because the node has shown up, but not more often than
// once per BackoffMax.
func (p *peer) skipBackoff() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if now := time.Now(); p.unreachable && now.Sub(p.lastSkip) > p.transport.cfg.BackoffMax {
		p.lastSkip = now
		p.wantConnection()
		signal(p.endBackoff)
	}
}

// supersede ends a connection to an older incarnation of the node and makes run connect to
// the new one at once.
func (p *peer) supersede(incarnation uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.link != nil && p.link.incarnation < incarnation {
		p.link.cancel(errSuperseded)
		p.connectWanted = true
		signal(p.endBackoff)
	}
}

var (
	errSuperseded  = errors.New("a newer incarnation of the node has connected")
	errOutdated    = errors.New("the node has restarted during the handshake, or this one was paused")
	errNoAnswer    = errors.New("no answer in time")
	errNoReply     = errors.New("the other node ended the connection before it replied; perhaps it runs another version of Kiloraft")
	errStreamEnded = errors.New("the other node ended the connection")
)

// signal sends to a channel of capacity one, unless it is full.
func signal(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

func (p *peer) run() {
	backoff := p.transport.cfg.BackoffMin
	for p.awaitDemand() {
		lived, err := p.connectAndSend()
		p.setUnreachable(lived > 0, err)
		if lived > p.transport.cfg.BackoffMax {
			backoff = p.transport.cfg.BackoffMin
		}
		p.backOff(backoff/2 + rand.N(backoff))
		backoff = min(2*backoff, p.transport.cfg.BackoffMax)
	}
	p.setUnreachable(false, context.Cause(p.ctx))
}

// awaitDemand returns true when there is something to send, and false when the peer ends.
func (p *peer) awaitDemand() bool {
	for {
		p.mu.Lock()
		demand := p.connectWanted || !p.queue.empty() || len(p.waitingSnapshots) > 0
		p.connectWanted = false
		p.mu.Unlock()
		if p.ctx.Err() != nil {
			return false
		}
		if demand {
			return true
		}
		select {
		case <-p.wake:
		case <-p.ctx.Done():
			return false
		}
	}
}

func (p *peer) backOff(d time.Duration) {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-p.endBackoff:
	case <-p.ctx.Done():
	}
}

// connectAndSend connects to the node and sends until the connection breaks. lived is the
// duration of the connection, or 0 if there was none.
func (p *peer) connectAndSend() (lived time.Duration, err error) {
	address := p.transport.address(p.node)
	if address == "" {
		return 0, fmt.Errorf("%w: the address is not known", shard.ErrUnavailable)
	}
	ctx, cancel := context.WithCancelCause(p.ctx)
	defer cancel(nil)
	conn, server, err := p.connect(ctx, address)
	if errors.Is(err, errOutdated) {
		conn, server, err = p.connect(ctx, address)
	}
	if err != nil {
		return 0, err
	}
	defer conn.Close()
	snapshots, err := grpc.NewClient("passthrough:///"+address, p.transport.dialOptions...)
	if err != nil {
		return 0, err
	}
	defer snapshots.Close()

	began := time.Now()
	stop := context.AfterFunc(ctx, func() {
		_ = conn.Close()
		signal(p.wake)
	})
	defer stop()
	ended := make(chan error, 1)
	p.transport.wg.Add(1) // safe: run holds one, so the counter is not 0
	go func() {
		defer p.transport.wg.Done()
		err := awaitEnd(conn)
		cancel(err)
		ended <- err
	}()
	p.setConnected(&link{snapshots: snapshots, ctx: ctx, cancel: cancel, incarnation: server.Incarnation, versions: server.Versions})
	err = p.sendFrames(ctx, conn)
	// After a failed write the other side's reason may still arrive.
	late := time.AfterFunc(reasonTimeout, func() { cancel(err) })
	defer late.Stop()
	<-ended
	return max(time.Since(began), 1), context.Cause(ctx)
}

// reasonTimeout is how long a connection that cannot be written is still read.
const reasonTimeout = time.Second

// connect connects to the node and exchanges handshakes. It returns errOutdated for a failure that says nothing about
// the node as it is now: a reply, like a request (tcp_refuse.go), may be read after the next incarnation has connected.
func (p *peer) connect(ctx context.Context, address string) (*peerConn, handshakeReply, error) {
	began, known := time.Now(), p.transport.identities.newestOf(p.node)
	conn, server, err := p.dial(ctx, address)
	refused, ok := errors.AsType[*RefusedError](err)
	overtaken := ok && refused.Reason == StaleIncarnation && !p.transport.identities.isNewest(p.node, known)
	paused := errors.Is(err, errNoAnswer) && time.Since(began) > p.transport.cfg.HandshakeTimeout+pauseMin
	if overtaken || paused {
		err = errOutdated
	}
	return conn, server, err
}

// dial is one attempt of connect, within HandshakeTimeout.
func (p *peer) dial(ctx context.Context, address string) (*peerConn, handshakeReply, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, p.transport.cfg.HandshakeTimeout, errNoAnswer)
	defer cancel()
	raw, err := p.transport.cfg.Dial(ctx, address)
	if err != nil {
		return nil, handshakeReply{}, causeOf(ctx, err)
	}
	stop := context.AfterFunc(ctx, func() { _ = raw.Close() })
	conn := newPeerConn(raw)
	server, err := p.handshake(conn)
	if err == nil {
		err = conn.watch(p.transport.cfg.SilenceMax, false)
	}
	if !stop() || err != nil {
		_ = raw.Close()
		return nil, handshakeReply{}, causeOf(ctx, err)
	}
	return conn, server, nil
}

// causeOf returns the cause of ctx's end, or err if it has not ended.
func causeOf(ctx context.Context, err error) error {
	if cause := context.Cause(ctx); cause != nil {
		return cause
	}
	return err
}

// handshake sends a handshake request and checks the reply.
func (p *peer) handshake(conn *peerConn) (handshakeReply, error) {
	if err := conn.Send(p.handshakeRequest(p.transport.cfg.Witness.Position()), nil); err != nil {
		return handshakeReply{}, err
	}
	answer, err := conn.Receive(handshakeBytesMax)
	if err == io.EOF {
		return handshakeReply{}, errNoReply
	}
	if err != nil {
		return handshakeReply{}, err
	}
	server, err := decodeHandshakeReply(answer)
	if refused, ok := errors.AsType[*RefusedError](err); ok && refused.Reason != NotReady {
		p.transport.cfg.OnRefused(p.node, refused)
	}
	if err != nil {
		return handshakeReply{}, err
	}
	if refused := checkVersions(p.transport.cfg.Gate.State(), p.node, server.Versions); refused != nil {
		return handshakeReply{}, refused
	}
	if refused := p.transport.identities.checkServer(p.node, &server); refused != nil {
		return handshakeReply{}, refused
	}
	return server, nil
}

// handshakeRequest returns a request. For position see past.
func (p *peer) handshakeRequest(position uint64) []byte {
	self, cfg := &p.transport.identities.self, &p.transport.cfg
	return appendHandshakeRequest(nil, &handshakeRequest{Cluster: self.Cluster, Node: self.Node, Incarnation: self.Incarnation,
		Process: self.Process, Target: p.node, Address: cfg.Address,
		Versions: cfg.Gate.State(), Past: cfg.Witness.ownPast(position)})
}

// awaitEnd reads until the connection ends and returns the reason. After its handshake reply a
// server sends only signs of life, and perhaps a refusal at the end.
func awaitEnd(conn *peerConn) error {
	for {
		frame, err := conn.Receive(handshakeBytesMax)
		switch {
		case err == io.EOF:
			return errStreamEnded
		case err != nil:
			return err
		case len(frame) == 1 && frame[0] == frameAlive:
			continue
		}
		refused, err := decodeRefusal(frame)
		if err != nil {
			return err
		}
		return fmt.Errorf("the other node has ended the connection: %w", refused)
	}
}

// sendFrames sends one frame after the other. While one is written, the next one is filled. There
// is no other batching, and it grows with the load.
//
// If senders wrote the frames themselves, a frame would cost a tenth less, because no thread wakes up
// for it. But then fewer messages share a frame, and under load that costs as much.
func (p *peer) sendFrames(ctx context.Context, conn *peerConn) error {
	// Waiting for one channel is cheaper than a select, and this goroutine wakes for most frames.
	interval := aliveInterval(p.transport.cfg.SilenceMax)
	var aliveDue atomic.Bool
	alive := time.AfterFunc(interval, func() {
		aliveDue.Store(true)
		signal(p.wake)
	})
	defer alive.Stop()
	writer := frameWriter{peer: p, conn: conn, policy: policyseq.Sender{Heard: p.transport.policy.Load()}}
	for {
		f, err := p.takeFrame(ctx, (*frameQueue).take)
		switch {
		case err != nil:
			return err
		case f != nil:
			if err := writer.send(ctx, f); err != nil {
				return err
			}
		case aliveDue.CompareAndSwap(true, false):
			if err := conn.Send([]byte{frameAlive}, nil); err != nil {
				return err
			}
			alive.Reset(interval)
		default:
			<-p.wake
		}
	}
}

// takeFrame takes a frame from the queue, unless the connection of ctx has ended. The frame may be nil.
func (p *peer) takeFrame(ctx context.Context, take func(*frameQueue) *messageFrame) (*messageFrame, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if ctx.Err() != nil { // under the lock: nothing that is sent after endIfOlder leaves on this connection
		return nil, context.Cause(ctx)
	}
	return take(&p.queue), nil
}

// setConnected lets messages and snapshots be sent on l.
func (p *peer) setConnected(l *link) {
	p.transport.counters.connects.Add(1)
	p.mu.Lock()
	p.unreachable = false
	p.link = l
	p.mu.Unlock()
	// A newer incarnation of the node may have connected meanwhile.
	if !p.transport.identities.isNewest(p.node, l.incarnation) {
		l.cancel(errSuperseded)
	}
	p.endIfOlder() // or the gate may have changed
	p.startSnapshots()
	p.transport.startLarge()
}

// setUnreachable drops everything that waits for the node, and reports that the node is
// unreachable.
func (p *peer) setUnreachable(wasConnected bool, err error) {
	p.mu.Lock()
	p.link = nil
	transition := !p.unreachable || wasConnected
	p.unreachable = true
	p.connectWanted = p.connectWanted || wasConnected // one attempt tells a dead node from a reset connection
	var dropped []*messageFrame
	for f := p.queue.take(); f != nil; f = p.queue.take() {
		dropped = append(dropped, f)
	}
	tasks := append(p.waitingSnapshots, p.transport.removeLarge(p)...)
	p.waitingSnapshots = nil
	now := time.Now()
	report := p.ctx.Err() == nil && (transition || now.Sub(p.lastReport) >= p.transport.cfg.UnreachableInterval)
	if report {
		p.lastReport = now
	}
	p.mu.Unlock()

	for _, f := range dropped {
		p.transport.counters.messagesDropped.Add(uint64(f.messages))
		f.recycle()
	}
	for _, task := range tasks {
		p.transport.endSnapshot(task, fmt.Errorf("%w: node %d: %w", shard.ErrUnavailable, p.node, err))
	}
	if p.ctx.Err() != nil && !report {
		return
	}
	var refused *RefusedError
	switch {
	case !wasConnected && errors.As(err, &refused) && refused.Reason != NotReady:
		p.transport.counters.connectsFailed.Add(1)
		p.transport.logOnce(slog.LevelError, p.node, "a peer rejected this node or is not the expected node", err)
	case wasConnected:
		p.transport.counters.disconnects.Add(1)
		p.transport.logOnce(slog.LevelWarn, p.node, "lost the connection to a node", err)
	default:
		p.transport.counters.connectsFailed.Add(1)
		p.transport.logOnce(slog.LevelWarn, p.node, "cannot connect to a node", err)
	}
	if report {
		p.transport.currentReceiver().PeerUnreachable(p.node)
	}
	if r, ok := p.transport.currentReceiver().(refusalReceiver); ok && !wasConnected {
		r.PeerRefused(p.node)
	}
}
