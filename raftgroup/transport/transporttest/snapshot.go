package transporttest

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/kiloraft/kiloraft/raftgroup"
	"github.com/kiloraft/kiloraft/raftgroup/transport"
	"github.com/kiloraft/kiloraft/raftgroup/transport/internal/pace"
	"github.com/kiloraft/kiloraft/shard"
)

// frameKind says which part of a snapshot a frame holds.
type frameKind int

const (
	transferHeader frameKind = iota
	transferChunk
	transferEnd
)

// transfer is a snapshot that is sent in memory. Sender and receiver take turns, each in
// steps of its own queue: the sender reads a chunk, the receiver adds it and answers, the
// sender reads the next one. A lost frame breaks the transfer, as it would break a stream.
type transfer struct {
	from, to *Memory
	peer     *memoryPeer
	open     func() (raftgroup.OutgoingSnapshot, error)
	done     func(error)
	snapshot raftgroup.OutgoingSnapshot // used in steps of from only
	sink     raftgroup.SnapshotSink     // used in steps of to only

	// Guarded by network.mu.
	large       bool   // the sender knows that the snapshot is large
	largeActive bool   // it counts as active in the queue of large snapshots
	arrival     uint64 // in that queue
	finished    bool   // the outcome is decided
}

// SendSnapshot implements raftgroup.Transport. open and done are called in steps.
func (m *Memory) SendSnapshot(to shard.NodeID, open func() (raftgroup.OutgoingSnapshot, error), done func(error)) {
	n := m.network
	n.mu.Lock()
	defer n.mu.Unlock()
	tr := &transfer{from: m, open: open, done: done}
	p, target := n.connect(m, to)
	switch {
	case p == nil:
		tr.finish(fmt.Errorf("%w: node %d does not answer", shard.ErrUnavailable, to))
		return
	case len(p.waiting) >= n.cfg.SnapshotQueueMax:
		tr.finish(fmt.Errorf("%w: %d snapshots wait for node %d", shard.ErrBusy, n.cfg.SnapshotQueueMax, to))
		return
	}
	tr.peer, tr.to = p, target
	p.waiting = append(p.waiting, tr)
	n.startTransfers(p)
}

// SetSnapshotRate sets the limit for bytes of large snapshots per second, for sending and
// for receiving.
func (m *Memory) SetSnapshotRate(bytesPerSecond int64) {
	m.sendPacer.SetRate(bytesPerSecond)
	m.receivePacer.SetRate(bytesPerSecond)
}

// startTransfers starts waiting transfers, up to the limit. Called under mu.
func (n *Network) startTransfers(p *memoryPeer) {
	for len(p.waiting) > 0 && len(p.active) < n.cfg.SmallSnapshotsMax {
		tr := p.waiting[0]
		p.waiting[0] = nil
		p.waiting = p.waiting[1:]
		p.active = append(p.active, tr)
		tr.from.queue.Submit(tr.begin)
	}
}

// startLarge starts the large transfers whose turn has come. Called under mu.
func (m *Memory) startLarge() {
	for {
		tr, arrival, ok := m.largeSnapshots.Start(m.network.env.Now())
		if !ok {
			return
		}
		tr.arrival, tr.largeActive = arrival, true
		m.queue.Submit(tr.begin)
	}
}

// begin opens the snapshot. Whether it is large is known only then. A large one moves to
// the queue of large snapshots. A step of the sender.
func (tr *transfer) begin() {
	if tr.over() || tr.from.hasCrashed() {
		return
	}
	s, err := tr.open()
	if err != nil {
		tr.fail(err)
		return
	}
	n := tr.from.network
	n.mu.Lock()
	if tr.finished {
		n.mu.Unlock()
		_ = s.Chunks.Close()
		return
	}
	if s.Large && !tr.large {
		tr.large = true
		tr.leavePeer()
		tr.from.largeTransfers = append(tr.from.largeTransfers, tr)
		tr.from.largeSnapshots.Add(tr)
		tr.from.startLarge()
		n.startTransfers(tr.peer)
		n.mu.Unlock()
		_ = s.Chunks.Close()
		return
	}
	n.mu.Unlock()
	tr.snapshot = s
	if len(s.Header) > transport.SnapshotChunkBytesMax {
		tr.fail(fmt.Errorf("a snapshot's header has %d bytes, the limit is %d", len(s.Header), transport.SnapshotChunkBytesMax))
		return
	}
	prefix := []byte{0, 0} // as long as over TCP; the second byte says that the snapshot is large
	if s.Large {
		prefix[1] = 1
	}
	tr.send(transferHeader, append(prefix, s.Header...))
}

func (tr *transfer) leavePeer() {
	same := func(o *transfer) bool { return o == tr }
	tr.peer.active = slices.DeleteFunc(tr.peer.active, same)
	tr.peer.waiting = slices.DeleteFunc(tr.peer.waiting, same)
}

// leaveLargeQueue removes the transfer from the queue of large snapshots, waiting or
// active. Called under mu.
func (tr *transfer) leaveLargeQueue() {
	m := tr.from
	if tr.largeActive {
		tr.largeActive = false
		m.largeSnapshots.Done()
	}
	same := func(o *transfer) bool { return o == tr }
	m.largeSnapshots.Remove(same)
	m.largeTransfers = slices.DeleteFunc(m.largeTransfers, same)
}

// postpone tries a large snapshot again later, because the receiver is busy. A step of the
// sender.
func (tr *transfer) postpone() {
	n := tr.from.network
	n.mu.Lock()
	if tr.finished {
		n.mu.Unlock()
		return
	}
	m := tr.from
	m.count(&m.stats.SnapshotsPostponed, 1)
	pause := n.cfg.SnapshotRetryDelay/2 + time.Duration(n.env.Uint64()%uint64(n.cfg.SnapshotRetryDelay))
	tr.largeActive = false
	m.largeSnapshots.Postpone(tr, tr.arrival, n.env.Now()+pause)
	m.startLarge()
	n.mu.Unlock()
	s := tr.snapshot
	tr.snapshot = raftgroup.OutgoingSnapshot{}
	_ = s.Chunks.Close()
	n.env.AfterFunc(pause, m.queue, func() {
		n.mu.Lock()
		defer n.mu.Unlock()
		if !m.ended {
			m.startLarge()
		}
	})
}

// breakTransfers breaks every transfer from or to m. Called under mu.
func (n *Network) breakTransfers(m *Memory) {
	broke := fmt.Errorf("%w: the stream of a snapshot broke", shard.ErrUnavailable)
	var broken []*transfer
	for _, p := range n.processes() {
		nodes := make([]shard.NodeID, 0, len(p.peers))
		for node := range p.peers { //order-free: sorted below
			nodes = append(nodes, node)
		}
		slices.Sort(nodes)
		for _, node := range nodes {
			for _, tr := range slices.Concat(p.peers[node].active, p.peers[node].waiting) {
				if tr.from == m || tr.to == m {
					broken = append(broken, tr)
				}
			}
		}
		for _, tr := range p.largeTransfers {
			if tr.from == m || tr.to == m {
				broken = append(broken, tr)
			}
		}
	}
	for _, tr := range broken {
		tr.breakOff(broke)
	}
}

// breakOff ends both sides with err, unless the outcome is decided. Called under mu.
func (tr *transfer) breakOff(err error) {
	if tr.finished {
		return
	}
	tr.finish(err)
	tr.to.queue.Submit(func() { tr.abort(err) })
}

// abort aborts the sink. A step of the receiver.
func (tr *transfer) abort(err error) {
	if tr.sink == nil {
		return
	}
	sink := tr.sink
	tr.sink = nil
	tr.to.count(&tr.to.stats.SnapshotsAborted, 1)
	if !tr.to.hasCrashed() {
		sink.Abort(err)
	}
}

func (m *Memory) hasCrashed() bool {
	m.network.mu.Lock()
	defer m.network.mu.Unlock()
	return m.crashed
}

// finish decides the outcome and reports it to the sender in a step, unless it is decided
// already. Called under mu.
func (tr *transfer) finish(err error) {
	if tr.finished {
		return
	}
	tr.finished = true
	if tr.peer != nil {
		tr.leavePeer()
		tr.leaveLargeQueue()
	}
	tr.from.queue.Submit(func() {
		if tr.from.hasCrashed() {
			return
		}
		if tr.snapshot.Chunks != nil {
			_ = tr.snapshot.Chunks.Close() // the receiver decides the outcome
		}
		if err != nil {
			tr.from.count(&tr.from.stats.SnapshotsFailed, 1)
		} else {
			tr.from.count(&tr.from.stats.SnapshotsSent, 1)
		}
		tr.done(err)
	})
	if p := tr.peer; p != nil && !tr.from.ended {
		tr.from.network.startTransfers(p)
		tr.from.startLarge()
	}
}

// send sends a copy of one frame to the receiver. Frames of a large snapshot are delayed as
// the rates demand. A step of the sender.
func (tr *transfer) send(kind frameKind, part []byte) {
	n := tr.from.network
	if kind == transferChunk && len(part) > transport.SnapshotChunkBytesMax {
		tr.fail(fmt.Errorf("a part of a snapshot has %d bytes, the limit is %d", len(part), transport.SnapshotChunkBytesMax))
		return
	}
	f := n.outcome(Delivery{From: tr.from.node, To: tr.to.node, Bytes: len(part), Snapshot: true})
	if f.Drop {
		tr.fail(fmt.Errorf("%w: the stream of a snapshot broke", shard.ErrUnavailable))
		return
	}
	tr.from.count(&tr.from.stats.SnapshotBytesSent, len(part))
	tr.from.countTraffic(&tr.peer.traffic.Snapshots, len(part))
	part = slices.Clone(part)
	if bit := f.FlipBit - 1; bit >= 0 && kind == transferChunk {
		part[bit/8] ^= 1 << (bit % 8)
	}
	delay := f.Delay
	if kind == transferChunk {
		if tr.snapshot.Large {
			delay += max(tr.from.sendPacer.Reserve(n.env.Now(), len(part)), tr.to.receivePacer.Reserve(n.env.Now(), len(part)),
				pace.Rest(tr.snapshot.Chunks))
		} else {
			tr.from.sendPacer.Charge(n.env.Now(), len(part))
		}
	}
	n.schedule(delay, tr.to, func() { tr.receive(kind, part) })
}

// fail breaks the transfer. It may be called from any step.
func (tr *transfer) fail(err error) {
	tr.from.network.mu.Lock()
	defer tr.from.network.mu.Unlock()
	tr.breakOff(err)
}

// over reports whether the outcome is decided.
func (tr *transfer) over() bool {
	tr.from.network.mu.Lock()
	defer tr.from.network.mu.Unlock()
	return tr.finished
}

// receive handles one frame. A step of the receiver.
func (tr *transfer) receive(kind frameKind, part []byte) {
	receiver, alive := tr.to.running()
	if tr.over() || !alive {
		return
	}
	tr.to.count(&tr.to.stats.SnapshotBytesRead, len(part))
	var err error
	switch kind {
	case transferHeader:
		header, large := part[2:], part[1] == 1
		if tr.sink, err = receiver.ReceiveSnapshot(tr.from.node, header, large); err != nil {
			tr.sink = nil
		}
		if large && errors.Is(err, shard.ErrBusy) {
			tr.from.queue.Submit(tr.postpone)
			return
		}
	case transferChunk:
		err = tr.sink.Add(part)
	case transferEnd:
		sink := tr.sink
		tr.sink = nil
		if err = sink.Finish(); err == nil {
			tr.to.count(&tr.to.stats.SnapshotsReceived, 1)
		} else {
			tr.to.count(&tr.to.stats.SnapshotsAborted, 1)
		}
	}
	if err != nil {
		tr.fail(err)
		return
	}
	n := tr.from.network
	f := n.outcome(Delivery{From: tr.to.node, To: tr.from.node, Snapshot: true})
	if f.Drop {
		tr.fail(fmt.Errorf("%w: the stream of a snapshot broke", shard.ErrUnavailable))
		return
	}
	n.schedule(f.Delay, tr.from, func() { tr.next(kind) })
}

// next sends the frame after the one that was answered. A step of the sender.
func (tr *transfer) next(answered frameKind) {
	if tr.over() {
		return
	}
	if answered == transferEnd {
		n := tr.from.network
		n.mu.Lock()
		defer n.mu.Unlock()
		tr.finish(nil)
		return
	}
	chunk, err := tr.snapshot.Chunks.Next()
	switch err {
	case nil:
		tr.send(transferChunk, chunk)
	case io.EOF:
		tr.send(transferEnd, nil)
	default:
		tr.fail(fmt.Errorf("reading the snapshot: %w", err))
	}
}
