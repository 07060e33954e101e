package transport

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"time"

	"github.com/kiloraft/kiloraft/api"
	"github.com/kiloraft/kiloraft/network/retry"
	"github.com/kiloraft/kiloraft/raftgroup"
	"github.com/kiloraft/kiloraft/raftgroup/transport/internal/pace"
	"github.com/kiloraft/kiloraft/shard"
)

// SnapshotChunkBytesMax bounds the header and each chunk of a snapshot.
const SnapshotChunkBytesMax = 4 << 20

// snapshotTask is a snapshot that waits or is being sent. It ends with exactly one call of
// endSnapshot.
type snapshotTask struct {
	peer *peer
	open func() (raftgroup.OutgoingSnapshot, error)
	done func(error)
}

// endSnapshot counts the outcome and reports it to the caller of SendSnapshot.
func (t *TCP) endSnapshot(task *snapshotTask, err error) {
	if err != nil {
		t.counters.snapshotsFailed.Add(1)
	} else {
		t.counters.snapshotsSent.Add(1)
	}
	task.done(err)
}

// enqueueSnapshot adds a snapshot to the node's queue, or returns an error.
func (p *peer) enqueueSnapshot(task *snapshotTask) error {
	p.mu.Lock()
	switch {
	case p.ctx.Err() != nil:
		p.mu.Unlock()
		return shard.ErrUnavailable
	case p.unreachable:
		p.wantConnection()
		p.mu.Unlock()
		return fmt.Errorf("%w: node %d does not answer", shard.ErrUnavailable, p.node)
	case len(p.waitingSnapshots) >= p.transport.cfg.SnapshotQueueMax:
		p.mu.Unlock()
		return fmt.Errorf("%w: %d snapshots wait for node %d", shard.ErrBusy, p.transport.cfg.SnapshotQueueMax, p.node)
	}
	p.waitingSnapshots = append(p.waitingSnapshots, task)
	signal(p.wake)
	p.mu.Unlock()
	p.startSnapshots()
	return nil
}

// startSnapshots starts a goroutine for each waiting snapshot, up to the limit.
func (p *peer) startSnapshots() {
	p.mu.Lock()
	l := p.link
	n := 0
	if l != nil {
		n = min(p.transport.cfg.SmallSnapshotsMax-p.snapshotSenders, len(p.waitingSnapshots))
	}
	p.snapshotSenders += max(n, 0)
	p.mu.Unlock()
	for range n {
		if !p.transport.spawn(func() { p.sendSnapshots(l) }) {
			p.mu.Lock()
			p.snapshotSenders--
			p.mu.Unlock()
		}
	}
}

// sendSnapshots sends waiting snapshots, one after the other, until none is left or the
// connection breaks.
//
// Whether a snapshot is large is known only when it is opened. Large ones are closed again
// and moved to the queue of large snapshots, so small ones do not wait behind them.
func (p *peer) sendSnapshots(l *link) {
	for {
		p.mu.Lock()
		if len(p.waitingSnapshots) == 0 || p.link != l {
			p.snapshotSenders--
			p.mu.Unlock()
			// A snapshot may have been queued for a newer connection while this goroutine
			// still counted.
			p.startSnapshots()
			return
		}
		task := p.waitingSnapshots[0]
		p.waitingSnapshots[0] = nil
		p.waitingSnapshots = p.waitingSnapshots[1:]
		p.mu.Unlock()
		s, err := task.open()
		if err == nil && s.Large {
			p.transport.closeChunks(s)
			p.transport.enqueueLarge(task, l)
			continue
		}
		if err == nil {
			err = p.sendSnapshot(l, s, nil)
		}
		p.transport.endSnapshot(task, p.logFailure(err))
	}
}

// logFailure logs that a snapshot was not sent. It returns err with the receiver's name.
func (p *peer) logFailure(err error) error {
	if err == nil {
		return nil
	}
	err = fmt.Errorf("snapshot to node %d: %w", p.node, err)
	p.transport.logOnce(slog.LevelWarn, p.node, "cannot send a snapshot", err)
	return err
}

func (t *TCP) closeChunks(s raftgroup.OutgoingSnapshot) {
	if err := s.Chunks.Close(); err != nil {
		t.logOnce(slog.LevelWarn, 0, "failed to close the source of a snapshot", err)
	}
}

// enqueueLarge moves a snapshot to the queue of large snapshots.
func (t *TCP) enqueueLarge(task *snapshotTask, l *link) {
	p := task.peer
	p.mu.Lock()
	if p.link != l { // everything that waited for l was dropped
		p.mu.Unlock()
		t.endSnapshot(task, fmt.Errorf("%w: the connection to node %d broke", shard.ErrUnavailable, p.node))
		return
	}
	t.largeMu.Lock()
	t.largeSnapshots.Add(task)
	t.largeMu.Unlock()
	p.mu.Unlock()
	t.startLarge()
}

// removeLarge removes the large snapshots that wait for p. Called under p.mu.
func (t *TCP) removeLarge(p *peer) []*snapshotTask {
	t.largeMu.Lock()
	defer t.largeMu.Unlock()
	return t.largeSnapshots.Remove(func(task *snapshotTask) bool { return task.peer == p })
}

// startLarge starts a goroutine for each large snapshot whose turn has come. After Close has begun it leaves
// them in the queue. The connections' goroutines end what waits there, and Close waits for these.
func (t *TCP) startLarge() {
	for t.begin() {
		t.largeMu.Lock()
		task, arrival, ok := t.largeSnapshots.Start(time.Since(t.startTime))
		t.largeMu.Unlock()
		if !ok {
			t.wg.Done()
			return
		}
		go func() {
			defer t.wg.Done()
			t.sendLarge(task, arrival)
		}()
	}
}

// errReceiverBusy: the receiver does not take another large snapshot now. No chunk was
// sent.
var errReceiverBusy = errors.New("the receiver takes no other large snapshot now")

// sendLarge sends a large snapshot, or postpones it if the receiver is busy.
func (t *TCP) sendLarge(task *snapshotTask, arrival uint64) {
	p := task.peer
	p.mu.Lock()
	l := p.link
	p.mu.Unlock()
	err := fmt.Errorf("%w: the connection broke", shard.ErrUnavailable)
	if l != nil {
		var s raftgroup.OutgoingSnapshot
		if s, err = task.open(); err == nil {
			err = p.sendSnapshot(l, s, &t.sendPacer)
		}
	}
	if errors.Is(err, errReceiverBusy) && t.postpone(task, arrival, l) {
		t.startLarge() // perhaps one for another receiver
		return
	}
	t.largeMu.Lock()
	t.largeSnapshots.Done()
	t.largeMu.Unlock()
	t.startLarge()
	t.endSnapshot(task, p.logFailure(err))
}

// postpone returns a snapshot to its place in the queue. It returns false if the connection
// broke, because everything that waited for it was dropped.
func (t *TCP) postpone(task *snapshotTask, arrival uint64, l *link) bool {
	p := task.peer
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.link != l {
		return false
	}
	t.counters.snapshotsPostponed.Add(1)
	pause := t.cfg.SnapshotRetryDelay/2 + rand.N(t.cfg.SnapshotRetryDelay)
	t.largeMu.Lock()
	t.largeSnapshots.Postpone(task, arrival, time.Since(t.startTime)+pause)
	t.largeMu.Unlock()
	time.AfterFunc(pause+time.Millisecond, t.startLarge)
	return true
}

// sendSnapshot sends a snapshot, closes it, and waits for the receiver's answer.
//
// A small snapshot is sent without waiting for the handshake reply: the receiver checks the
// handshake request first. A large snapshot, which has a pacer, waits until the receiver is ready.
func (p *peer) sendSnapshot(l *link, s raftgroup.OutgoingSnapshot, rate *pace.Pacer) error {
	defer p.transport.closeChunks(s)
	ctx, cancel := context.WithCancelCause(l.ctx)
	defer cancel(nil)
	stall := time.AfterFunc(p.transport.cfg.SnapshotStallTimeout, func() { cancel(errStalled) })
	defer stall.Stop()
	out := &snapshotStream{peer: p, ctx: ctx, snapshot: s, pacer: rate, progress: func() { stall.Reset(p.transport.cfg.SnapshotStallTimeout) }}
	err := out.run(l)
	var remote *api.RemoteError
	switch {
	case err == nil:
		return nil
	case ctx.Err() != nil:
		return fmt.Errorf("%w: %w", shard.ErrUnavailable, context.Cause(ctx))
	case errors.As(err, &remote) && remote.Unwrap() == nil:
		return fmt.Errorf("%w: %w", shard.ErrUnavailable, err) // an error of gRPC itself: the connection broke
	}
	return err
}

// snapshotStream sends one snapshot.
type snapshotStream struct {
	peer     *peer
	ctx      context.Context
	snapshot raftgroup.OutgoingSnapshot
	pacer    *pace.Pacer
	progress func() // called after each frame that was sent
	stream   *api.RawStream
	ready    bool // the receiver has said that it is ready
}

// run sends the snapshot and returns the receiver's answer. After an error the caller
// cancels ctx, and the receiver aborts.
func (o *snapshotStream) run(l *link) error {
	var err error
	if o.stream, err = api.OpenPeerSnapshot(o.ctx, l.snapshots); err != nil {
		return err
	}
	sent := o.sendHeader()
	if sent == nil && o.pacer != nil {
		if err := o.awaitReady(); err != nil {
			if errors.Is(err, shard.ErrBusy) {
				err = fmt.Errorf("%w: %w", errReceiverBusy, err)
			}
			return err
		}
	}
	if sent == nil {
		sent = o.sendChunks()
	}
	if sent != nil && sent != io.EOF {
		return sent
	}
	// io.EOF: the receiver has ended the stream, and its answer says why.
	err = o.awaitResult()
	if err == nil && sent == io.EOF {
		return fmt.Errorf("%w: a confirmation of a snapshot that was not sent yet", shard.ErrMalformed)
	}
	return err
}

var errStalled = errors.New("no progress for too long")

func (o *snapshotStream) send(frame []byte) error {
	size := len(frame)
	if err := o.stream.Send(frame, &o.peer.transport.chunks); err != nil {
		return api.Error(err)
	}
	o.peer.transport.counters.snapshotBytesSent.Add(uint64(size))
	o.peer.snapshotBytesSent.Add(uint64(size))
	o.progress()
	return nil
}

// sendHeader sends the handshake request and the snapshot's header.
func (o *snapshotStream) sendHeader() error {
	if len(o.snapshot.Header) > SnapshotChunkBytesMax {
		return fmt.Errorf("a snapshot's header has %d bytes, the limit is %d", len(o.snapshot.Header), SnapshotChunkBytesMax)
	}
	if err := o.send(o.peer.handshakeRequest(0)); err != nil {
		return err
	}
	return o.send(appendSnapshotHeader(o.peer.transport.chunks.Buffer(), o.snapshot.Header, o.snapshot.Large))
}

// sendChunks sends all chunks and the end frame.
func (o *snapshotStream) sendChunks() error {
	pool := &o.peer.transport.chunks
	var chunks, bytes uint64
	for {
		chunk, err := o.snapshot.Chunks.Next()
		if err == io.EOF {
			break
		}
		if err != nil {
			return fmt.Errorf("reading the snapshot: %w", err)
		}
		if len(chunk) > SnapshotChunkBytesMax {
			return fmt.Errorf("a chunk of a snapshot has %d bytes, the limit is %d", len(chunk), SnapshotChunkBytesMax)
		}
		if err := o.pace(len(chunk)); err != nil {
			return err
		}
		if err := o.send(append(append(pool.Buffer(), frameSnapshotChunk), chunk...)); err != nil {
			return err
		}
		chunks++
		bytes += uint64(len(chunk))
	}
	if err := o.send(appendSnapshotEnd(pool.Buffer(), chunks, bytes)); err != nil {
		return err
	}
	return o.stream.CloseSend()
}

// pace waits until a chunk of n bytes may be sent.
func (o *snapshotStream) pace(n int) error {
	now := time.Since(o.peer.transport.startTime)
	if o.pacer == nil {
		o.peer.transport.sendPacer.Charge(now, n)
		return nil
	}
	return retry.Sleep(o.ctx, max(o.pacer.Reserve(now, n), pace.Rest(o.snapshot.Chunks)))
}

// awaitReady reads the handshake reply and the frame that says that the receiver is ready.
// It does so once.
func (o *snapshotStream) awaitReady() error {
	if o.ready {
		return nil
	}
	answer, err := o.stream.Receive(handshakeBytesMax)
	if err == nil {
		_, err = decodeHandshakeReply(answer)
	}
	if err != nil {
		return noEOF(err)
	}
	if err := o.expect(frameSnapshotReady); err != nil {
		return err
	}
	o.ready = true
	return nil
}

// awaitResult reads the receiver's answers up to the last one: the snapshot was received.
func (o *snapshotStream) awaitResult() error {
	if err := o.awaitReady(); err != nil {
		return err
	}
	return o.expect(frameSnapshotReceived)
}

func (o *snapshotStream) expect(kind byte) error {
	frame, err := o.stream.Receive(handshakeBytesMax)
	if err != nil {
		return noEOF(err)
	}
	if len(frame) != 1 || frame[0] != kind {
		return fmt.Errorf("%w: not an answer to a snapshot", shard.ErrMalformed)
	}
	return nil
}

// noEOF turns io.EOF into an error: a stream that ends without the last answer has broken.
func noEOF(err error) error {
	if err == io.EOF {
		return fmt.Errorf("%w: the stream ended without an answer", shard.ErrUnavailable)
	}
	return err
}

// receiveSnapshot passes a snapshot to the receiver's sink. The sink ends exactly once:
// with Finish after an end frame whose counts match, otherwise with Abort.
func (t *TCP) receiveSnapshot(in *inbound) error {
	stall := time.AfterFunc(t.cfg.SnapshotStallTimeout, in.end)
	defer stall.Stop()
	next := func() ([]byte, error) {
		frame, err := in.stream.Receive(SnapshotChunkBytesMax + 1)
		switch {
		case err == io.EOF:
			return nil, fmt.Errorf("%w: a snapshot was truncated", shard.ErrUnavailable)
		case err != nil:
			return nil, err
		case in.hasEnded() || t.ctx.Err() != nil:
			return nil, fmt.Errorf("%w: %w", shard.ErrUnavailable, errStreamReplaced)
		case len(frame) == 0:
			return nil, fmt.Errorf("%w: an empty frame in a snapshot", shard.ErrMalformed)
		}
		stall.Reset(t.cfg.SnapshotStallTimeout)
		t.counters.snapshotBytesRead.Add(uint64(len(frame)))
		return frame, nil
	}
	head, err := next()
	if err != nil {
		return err
	}
	header, large, err := decodeSnapshotHeader(head)
	if err != nil {
		return err
	}
	sink, err := t.currentReceiver().ReceiveSnapshot(in.node, header, large)
	if err != nil {
		t.counters.snapshotsAborted.Add(1)
		return err
	}
	if err := in.stream.Send([]byte{frameSnapshotReady}, nil); err != nil {
		sink.Abort(err)
		t.counters.snapshotsAborted.Add(1)
		return err
	}
	if large {
		next = t.paced(next)
	}
	if err := fillSink(sink, next, stall); err != nil {
		t.counters.snapshotsAborted.Add(1)
		t.logOnce(slog.LevelWarn, in.node, "cannot receive a snapshot", err)
		return err
	}
	t.counters.snapshotsReceived.Add(1)
	return in.stream.Send([]byte{frameSnapshotReceived}, nil)
}

// paced limits the rate at which the frames of a large snapshot are read.
//
// Senders know only their own rates, and all other nodes send to one that comes back.
// Frames that are not read fill the window of their own stream. Messages have another
// stream and pass.
func (t *TCP) paced(next func() ([]byte, error)) func() ([]byte, error) {
	return func() ([]byte, error) {
		frame, err := next()
		if err == nil {
			err = retry.Sleep(t.ctx, t.receivePacer.Reserve(time.Since(t.startTime), len(frame)))
		}
		return frame, err
	}
}

// fillSink adds chunks to sink up to the end frame, and ends sink.
func fillSink(sink raftgroup.SnapshotSink, next func() ([]byte, error), stall *time.Timer) error {
	var chunks, bytes uint64
	abort := func(err error) error {
		sink.Abort(err)
		return err
	}
	for {
		frame, err := next()
		if err != nil {
			return abort(err)
		}
		switch frame[0] {
		case frameSnapshotChunk:
			if err := sink.Add(frame[1:]); err != nil {
				return abort(err)
			}
			chunks++
			bytes += uint64(len(frame) - 1)
		case frameSnapshotEnd:
			wantChunks, wantBytes, err := decodeSnapshotEnd(frame)
			if err == nil && (wantChunks != chunks || wantBytes != bytes) {
				err = fmt.Errorf("%w: a snapshot of %d chunks and %d bytes arrived with %d and %d", shard.ErrMalformed, wantChunks, wantBytes, chunks, bytes)
			}
			if err != nil {
				return abort(err)
			}
			stall.Stop() // Finish has no time limit
			return sink.Finish()
		default:
			return abort(fmt.Errorf("%w: frame %d in a snapshot", shard.ErrMalformed, frame[0]))
		}
	}
}
