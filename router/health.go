package router

import (
	"errors"
	"time"

	"github.com/kiloraft/kiloraft/shard"
)

// A connection may outlive the node at its other end by far: the machine is paused, or its
// packets are lost. gRPC's pings find that out after some fifteen seconds. Requests would wait all
// that time, although the other replicas elect a leader much sooner. Usually other nodes tell the router
// (failover.go). They cannot if only the router's own path has failed, or if they are overloaded.
//
// A request without a response proves little: a shard without a majority cannot answer, while
// others on the same node do. So the connection is watched as a whole. If something was sent, and
// nothing at all arrived for a second, the node is asked for its information (Dialer.Info), which
// it can give by itself. If it does not, the connection is given up as if it had broken. The
// check goes on when the callers have given up: later ones would wait as long.
//
// A large response that arrives slowly looks the same, and leaves no room for an answer to the
// question. But its bytes arrive (Stream.Bytes), which counts as a sign of life.

// health is the health check of one connection. It belongs to the turn.
type health struct {
	healthTimer timer         // set while the connection is watched
	pingTimer   timer         // set while the stream itself is asked; see pingStream
	receivedAt  time.Duration // last response
	unanswered  bool          // nothing arrived since a frame was offered, at offeredAt
	offeredAt   time.Duration
	probing     bool // the node was asked and has not answered
}

const (
	// silenceMax is how long a connection may be silent before its node is asked, and probeTimeout how
	// long the node may take to answer. Together they are how long nodes support each other. If
	// they were longer, the shards that the node led would have new leaders that nobody asks.
	silenceMax   = time.Second
	probeTimeout = time.Second
	// healthPause is how long a node that has answered is left alone.
	healthPause = 3 * time.Second
)

var errNoAnswer = errors.New("the node is not responding")

// frameOffered watches a connection on which something is sent. asks: the frame calls for a response.
func (r *Router) frameOffered(conn *connection, asks bool) {
	if asks && !conn.unanswered {
		conn.unanswered, conn.offeredAt = true, r.now
	}
	if !conn.healthTimer.set && !conn.probing {
		r.timers.set(&conn.healthTimer, r.now+silenceMax)
	}
	r.doubtLater(conn)
}

// checkHealth asks the node of a connection that was silent for too long.
func (r *Router) checkHealth(conn *connection) {
	if conn.node.conn != conn {
		return
	}
	conn.node.mu.Lock()
	waiting, subscribed := conn.awaitedLocked() > 0 || conn.fillPending, conn.subscriptions > 0
	conn.node.mu.Unlock()
	due := conn.receivedAt + silenceMax
	if conn.unanswered {
		due = conn.offeredAt + silenceMax
	}
	switch {
	case !waiting && !conn.unanswered && subscribed:
		r.pingIfSilent(conn)
	case !waiting && !conn.unanswered: // watched again from the next frame on
	case r.now < due:
		r.timers.set(&conn.healthTimer, due)
	case conn.relay != "" || subscribed:
		conn.probing = true
		r.pingStream(conn)
	default:
		conn.probing = true
		askedAt, bytes := r.now, conn.stream.Bytes()
		r.cfg.Dialer.Info(conn.node.address, probeTimeout+r.cfg.RoundTrip.Times(connectRoundTrips), func(info Info, err error) {
			r.post(func() {
				r.probed(conn, conn.receivedAt >= askedAt || conn.stream.Bytes() != bytes, info, err)
			})
		})
	}
}

// pingStream is the health check that asks on the stream itself. Behind a load balancer a new connection would test
// another relay. And after lost packets TCP may hold a stream up for many seconds while new connections work: a
// subscription has no timeout that would take it elsewhere.
func (r *Router) pingStream(conn *connection) {
	askedAt, bytes := r.now, conn.stream.Bytes()
	conn.sendControl(watchControl{})
	conn.pingTimer.owner = timerFunc(func() {
		r.probed(conn, conn.receivedAt >= askedAt || conn.stream.Bytes() != bytes, Info{}, errNoAnswer)
	})
	r.timers.set(&conn.pingTimer, r.now+probeTimeout)
}

// pingIfSilent asks for a sign of life on a connection that has only subscriptions. These cannot tell a dead node from
// one without events. All of them share one small frame.
func (r *Router) pingIfSilent(conn *connection) {
	if r.now >= conn.receivedAt+healthPause {
		conn.sendControl(watchControl{})
	}
	r.doubtLater(conn)
	r.timers.set(&conn.healthTimer, r.now+silenceMax)
}

// probed ends a health check. alive: something arrived on the connection meanwhile. A node
// that denies the information has answered, too.
func (r *Router) probed(conn *connection, alive bool, info Info, err error) {
	conn.probing = false
	if conn.node.conn != conn {
		return
	}
	var denied *shard.DeniedError
	otherNode := err == nil && (info.Cluster != r.cluster || info.Node != conn.node.id)
	switch {
	case alive || errors.As(err, &denied):
	case otherNode:
		r.disconnect(conn, errOtherNode)
		r.refresh()
		return
	case err != nil:
		r.disconnect(conn, errNoAnswer)
		return
	}
	conn.unanswered = false
	r.timers.set(&conn.healthTimer, r.now+healthPause)
}
