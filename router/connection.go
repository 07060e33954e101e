package router

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/kiloraft/kiloraft/shard"
)

// node is what the router knows of a node. After its connection has failed, attempts go to other
// nodes until a new connection is accepted (connection.accepted). The router opens one when it
// next wants to send an attempt to the node, after a backoff.
type node struct {
	id      shard.NodeID
	address string

	// Owned by the turn:
	conn         *connection // nil: none is open, nor being opened
	failures     int         // connections that failed since the last handshake
	failedAt     time.Duration
	retryAt      time.Duration
	connectedAt  time.Duration // when conn was opened
	roundTrip    shortestRoundTrip
	flushPending bool // the node is in Router.flushNodes
	reported     report
	pathChoice

	congestedUntil time.Duration // shortly after its last report of congestion; owned by the turn

	// mu also guards the attempts that are queued or sent here, and the second half of
	// connection: streams call fill from outside the router's queue.
	mu     sync.Mutex
	queued requestList
}

// connection is one stream to a node.
type connection struct {
	router *Router
	node   *node
	stream Stream
	number uint64 // in the client handshake
	relay  string // the endpoint that relays the stream; "": it is direct
	fillFn func([]byte) []byte

	// Owned by the turn:
	accepted       bool  // the server handshake arrived
	leaving        bool  // the node is stopping: nothing more is sent; see leave
	handshakeTimer timer // set until then
	probeTimer     timer // of the next probe of the other path; see relay.go
	drainTimer     timer // set while draining
	doubtTimer     timer // see failover.go
	health
	bundles map[uint64]*bundle // by the number of their watch
	vouched shard.Revision     // the highest question of a watch that had a voucher

	// Guarded by node.mu:
	open            bool // false: given up; whatever still arrives is ignored
	draining        bool // requests stay queued for the next connection
	handshakeSent   bool
	handshakeSentAt time.Duration
	fillPending     bool           // the stream has not called the last fill yet
	newest          shard.Revision // of the server handshake
	outstanding     map[uint64]*Request
	bytes           int // of outstanding
	lastID          uint64
	subscriptions   int            // among outstanding
	controls        []watchControl // wait to be sent
}

const (
	// handshakeTimeout is how long a connection may take until the server handshake.
	handshakeTimeout = 2 * time.Second
	// connectRoundTrips is what TCP, TLS and the first request take.
	connectRoundTrips = 3
	// nodesMax bounds the addresses that the router keeps.
	nodesMax = 10_000
)

// learnAddress records a node's address. One that works is kept.
func (r *Router) learnAddress(id shard.NodeID, address string) {
	if id == 0 || address == "" || r.fatal != nil {
		return
	}
	n := r.nodes[id]
	switch {
	case n == nil && len(r.nodes) < nodesMax:
		r.nodes[id] = &node{id: id, address: address}
	case n == nil || n.address == address || n.conn != nil && n.conn.accepted && n.conn.relay == "":
		return
	case n.conn != nil && n.conn.accepted: // relayed, so the old address is not what works
		n.address = address
	default:
		if n.conn != nil {
			r.disconnect(n.conn, errAddressChanged)
		}
		n.address, n.failures, n.retryAt = address, 0, 0
		n.probes, n.probeAt = 0, 0
	}
	r.shared.Lock()
	r.shared.addresses[id] = address
	r.shared.Unlock()
	r.prefetchLater()
}

func (r *Router) learnAddresses(addresses map[shard.NodeID]string) {
	for _, id := range slices.Sorted(maps.Keys(addresses)) {
		r.learnAddress(id, addresses[id])
	}
}

func (r *Router) forgetNode(n *node) {
	delete(r.nodes, n.id)
	r.shared.Lock()
	delete(r.shared.addresses, n.id)
	r.shared.Unlock()
}

func (r *Router) sortedNodes() []*node {
	//order-free: sorted right after
	nodes := slices.AppendSeq(make([]*node, 0, len(r.nodes)), maps.Values(r.nodes))
	slices.SortFunc(nodes, func(a, b *node) int { return cmp.Compare(a.id, b.id) })
	return nodes
}

// usableNode returns a node if attempts may go there now, else nil. If the node is not known, the
// router asks the cluster for its address. If its connection failed, the router connects in the
// background.
func (r *Router) usableNode(id shard.NodeID) *node {
	n := r.nodes[id]
	if n == nil {
		r.refresh()
		return nil
	}
	if n.conn == nil && r.now >= n.retryAt {
		r.connect(n)
	}
	if n.failures > 0 || n.conn != nil && n.conn.leaving {
		return nil
	}
	return n
}

// ConnectAll opens a connection to each known node that has none, unless the router is backing off from it.
func (r *Router) ConnectAll() {
	r.post(func() {
		for _, n := range r.sortedNodes() {
			if r.fatal == nil && n.conn == nil && r.now >= n.retryAt {
				r.connect(n)
			}
		}
	})
}

// seenAlive ends the long backoff of a node that was just elected: it is back.
func (r *Router) seenAlive(id shard.NodeID) {
	if n := r.nodes[id]; n != nil && n.conn == nil {
		n.retryAt = min(n.retryAt, n.failedAt+connectBackoff.Min)
	}
}

func (r *Router) connect(n *node) {
	r.streams++
	// The client handshake is the first frame: its fill is offered at once.
	conn := &connection{router: r, node: n, number: r.streams, open: true, fillPending: true, outstanding: map[uint64]*Request{}, bundles: map[uint64]*bundle{}}
	conn.fillFn = conn.fill
	conn.handshakeTimer.owner, conn.healthTimer.owner = conn, timerFunc(func() { r.checkHealth(conn) })
	conn.doubtTimer.owner = timerFunc(func() { r.doubt(conn) })
	n.conn, n.connectedAt = conn, r.now
	r.connections++
	r.stats.connections.Add(1)
	r.openStream(conn)
	conn.stream.Ready(conn.fillFn)
}

// Accepted implements StreamHandler.
func (conn *connection) Accepted(h shard.ServerHandshake) {
	conn.router.addEvent(event{kind: eventHandshake, conn: conn, handshake: h})
}

// Received implements StreamHandler.
func (conn *connection) Received(frame []byte) {
	conn.router.addEvent(event{kind: eventReceived, conn: conn, frame: frame})
}

// Closed implements StreamHandler.
func (conn *connection) Closed(err error) {
	conn.router.addEvent(event{kind: eventClosed, conn: conn, err: err})
}

// expired implements timerOwner: the server handshake did not arrive.
func (conn *connection) expired(*timer) { conn.router.disconnect(conn, errNoHandshake) }

// handshakeReceived opens a connection for operations, if it leads to the right node.
func (r *Router) handshakeReceived(conn *connection, h shard.ServerHandshake) {
	n := conn.node
	if n.conn != conn || conn.accepted {
		return
	}
	if h.Cluster != r.cluster || h.Node != n.id {
		// The address belongs to another node now. The other nodes of this cluster know the
		// new one. Or it is an endpoint, too, and leads to any node.
		level := slog.LevelWarn
		if r.relaying.dialer != nil {
			level = slog.LevelDebug
		}
		r.log.Log(context.Background(), level, "found an unexpected node at an address", "address", n.address, "node", n.id, "cluster", r.cluster, "answered_node", h.Node, "answered_cluster", h.Cluster)
		r.disconnect(conn, errOtherNode)
		r.refresh()
		return
	}
	conn.accepted, r.loginError = true, nil
	r.pathWorks(conn)
	n.mu.Lock()
	conn.newest = h.NewestRevision
	n.roundTrip.add(r.now - conn.handshakeSentAt)
	n.mu.Unlock()
	r.ObserveRevision(h.NewestRevision)
	r.timers.clear(&conn.handshakeTimer)
	r.flushLater(n)
	if n.failures > 0 {
		n.failures = 0
		r.wakeFor(n)
	}
}

// wakeFor dispatches the requests that back off because the leader's node was not connected.
func (r *Router) wakeFor(n *node) {
	var again []*Request
	for q := r.backingOff.head; q != nil; q = q.next {
		if route, ok := r.routeOf(q); ok && q.state == stateBackingOff && route.Leader.Node == n.id {
			again = append(again, q)
		}
	}
	for _, q := range again {
		r.backingOff.remove(q)
		r.timers.clear(&q.backoff)
		q.state = stateRouting
		r.dispatch(q)
	}
}

// disconnect gives a connection up. Requests that were queued, and reads, are sent again. A
// write that was in a frame may have taken effect.
func (r *Router) disconnect(conn *connection, cause error) {
	n := conn.node
	if n.conn != conn {
		return
	}
	sent := r.detach(conn)
	n.mu.Lock()
	queued := n.takeQueuedLocked()
	n.mu.Unlock()

	if errors.Is(cause, ErrLoginFailed) {
		r.loginError = cause
	}
	r.pathFailed(conn, cause)
	n.failures++
	n.failedAt = r.now
	r.listenLater()
	n.retryAt = r.now + r.jitter(connectBackoff, n.failures-1)
	r.stats.connectionsLost.Add(1)
	lost := &connectionLostError{node: n.id, address: n.address, cause: cause}
	for _, q := range sent {
		if q.isWrite() {
			if r.answerLost(q, lost) {
				r.sendAgain(q)
			}
			continue
		}
		r.stats.retriesLost.Add(1)
		q.lastError = lost
		r.sendAgain(q)
	}
	for _, q := range queued {
		r.sendAgain(q)
	}
}

// detach closes the connection of a node. It returns the requests that were sent and have no response.
func (r *Router) detach(conn *connection) []*Request {
	n := conn.node
	n.conn = nil
	r.connections--
	for _, t := range [...]*timer{&conn.handshakeTimer, &conn.healthTimer, &conn.pingTimer, &conn.probeTimer,
		&conn.drainTimer, &conn.doubtTimer} {
		r.timers.clear(t)
	}
	n.mu.Lock()
	conn.open = false
	sent := conn.outstandingLocked()
	for _, q := range sent {
		conn.forget(q)
		q.state, q.node = stateRouting, nil
	}
	n.mu.Unlock()
	conn.stream.Close()
	return sent
}

// queuedLocked returns the requests that wait to be sent, in order.
func (n *node) queuedLocked() []*Request {
	requests := make([]*Request, 0, n.queued.len)
	for q := n.queued.head; q != nil; q = q.next {
		requests = append(requests, q)
	}
	return requests
}

// takeQueuedLocked removes and returns the requests that wait to be sent, in order.
func (n *node) takeQueuedLocked() []*Request {
	queued := n.queuedLocked()
	for _, q := range queued {
		n.queued.remove(q)
		q.state, q.node = stateRouting, nil
	}
	return queued
}

// outstandingLocked returns the requests that were sent and have no response, in order.
func (conn *connection) outstandingLocked() []*Request {
	//order-free: sorted right after
	requests := slices.AppendSeq(make([]*Request, 0, len(conn.outstanding)), maps.Values(conn.outstanding))
	slices.SortFunc(requests, func(a, b *Request) int { return cmp.Compare(a.id, b.id) })
	return requests
}

// forget removes a sent request from the connection; a response that still arrives is ignored.
func (conn *connection) forget(q *Request) {
	delete(conn.outstanding, q.id)
	conn.bytes -= q.size
	if q.subscription != nil {
		conn.subscriptions--
	}
	q.conn = nil
}

// awaitedLocked returns the number of requests whose response is due. A subscription may be silent forever.
func (conn *connection) awaitedLocked() int { return len(conn.outstanding) - conn.subscriptions }
