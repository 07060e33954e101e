package router

import (
	"slices"

	"github.com/kiloraft/kiloraft/shard"
)

const (
	// frameBytes bounds a frame of several operations. A single larger operation has a
	// frame of its own.
	frameBytes = 1 << 20
	// frameOverhead bounds what a frame adds to each command.
	frameOverhead = 64

	// windowRequests and windowBytes bound what is outstanding on one connection. The rest
	// waits here, where it can still be withdrawn, until the server has answered.
	windowRequests = 64 << 10
	windowBytes    = 64 << 20
)

// enqueue queues a request, which has a target, at a node.
func (r *Router) enqueue(n *node, q *Request) {
	q.node, q.queuedAt = n, r.now
	n.mu.Lock()
	q.state = stateQueued
	n.queued.push(q)
	n.mu.Unlock()
	r.flushLater(n)
}

// flushLater makes the turn flush a node's queue before it ends.
func (r *Router) flushLater(n *node) {
	if !n.flushPending {
		n.flushPending = true
		r.flushNodes = append(r.flushNodes, n)
	}
}

// flush offers a fill to the stream of every node in flushNodes, unless one is pending.
func (r *Router) flush() {
	for i, n := range r.flushNodes {
		r.flushNodes[i] = nil
		n.flushPending = false
		conn := n.conn
		if conn == nil || !conn.accepted {
			// No operation is sent before the server handshake: by then the server has
			// cancelled what older streams of this session had queued.
			continue
		}
		n.mu.Lock()
		offer := conn.open && !conn.fillPending && conn.hasWorkLocked()
		conn.fillPending = conn.fillPending || offer
		asks := offer && (n.queued.head != nil || slices.ContainsFunc(conn.controls, watchControl.isQuestion))
		n.mu.Unlock()
		if offer {
			conn.stream.Ready(conn.fillFn)
			r.frameOffered(conn, asks)
		}
	}
	r.flushNodes = r.flushNodes[:0]
}

// hasWorkLocked reports whether a frame could be filled.
func (conn *connection) hasWorkLocked() bool {
	return len(conn.controls) > 0 || conn.node.queued.head != nil && conn.windowOpenLocked()
}

func (conn *connection) windowOpenLocked() bool {
	return !conn.draining && conn.awaitedLocked() < windowRequests && conn.bytes < windowBytes
}

// fill packs what is queued into one frame. The stream calls it, from any goroutine. A request
// in the frame counts as sent, whatever becomes of the frame.
func (conn *connection) fill(buf []byte) []byte {
	n := conn.node
	n.mu.Lock()
	conn.fillPending = false
	if !conn.open {
		n.mu.Unlock()
		return buf
	}
	if conn.handshakeSent {
		buf = conn.packLocked(buf)
	} else {
		conn.handshakeSent, conn.handshakeSentAt = true, conn.router.clock()
		buf = shard.AppendClientHandshake(buf, shard.ClientHandshake{Cluster: conn.router.cluster, Session: conn.router.session, Stream: conn.number, Node: n.id})
	}
	more := conn.hasWorkLocked()
	n.mu.Unlock()
	if more {
		conn.router.addEvent(event{kind: eventMore, conn: conn})
	}
	return buf
}

func (conn *connection) packLocked(buf []byte) []byte {
	n, start := conn.node, len(buf)
	count, controls := 0, 0
	// The node's lock keeps further requests out of the queue, so the voucher is younger than all in the frame.
	var voucher shard.Voucher
	if makeVoucher := conn.router.cfg.Voucher; makeVoucher != nil && n.queued.head != nil {
		voucher = makeVoucher(n.id)
	}
	if len(conn.controls) > 0 {
		buf, controls = conn.packControlsLocked(shard.BeginRequests(buf))
	}
	for q := n.queued.head; q != nil && conn.windowOpenLocked(); q = n.queued.head {
		size := len(q.command) + len(q.user) + len(q.traceParent) + frameOverhead
		if count+controls > 0 && len(buf)-start+size > frameBytes {
			break
		}
		if count+controls == 0 {
			buf = shard.BeginRequests(buf)
		}
		count++
		n.queued.remove(q)
		conn.lastID++
		q.state, q.conn, q.id = stateSent, conn, conn.lastID
		q.attempts++
		if q.startRevision == 0 || q.startRevision < conn.newest {
			conn.router.renewStart(q)
		}
		conn.outstanding[q.id] = q
		conn.bytes += q.size
		if q.subscription != nil {
			conn.subscriptions++
		}
		attempt := shard.Request{ID: q.id, Target: q.target, Command: q.command, PolicySequence: q.check.sequence,
			User: q.user, TraceParent: q.traceParent}
		if kind := shard.Kind(q.command[0]); kind.IsWrite() || kind.IsVouchedForLessor() {
			attempt.VoucherNode, attempt.VoucherEpoch = voucher.Node, voucher.Epoch
		}
		buf = shard.AppendRequest(buf, &attempt)
	}
	if count > 0 {
		conn.router.stats.attempts.Add(uint64(count))
		conn.router.stats.frames.Add(1)
	}
	return buf
}
