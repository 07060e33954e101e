package router

import (
	"errors"
	"slices"
	"time"

	"github.com/kiloraft/kiloraft/shard"
)

// Nodes find out that one of them is gone much sooner than a router could (raftgroup/failover.go), and tell their
// clients in a notice. The router then gives up its connection to that node, and looks for the new leaders at once.
//
// A notice needs a stream to a surviving node. So a client whose only stream falls silent opens a second one, and so
// does a client with a watch, which cannot tell silence from a lack of events. Nothing is polled: a failover costs two
// small frames on each stream, and each client at most one more connection.
const (
	// doubtAfter is the silence of the only stream after which a second one is opened.
	doubtAfter = 200 * time.Millisecond
	// avoidFor is how long an unreachable node is left alone, unless it returns. A node that is cut off from the others
	// may still accept clients, and takes about as long to step down.
	avoidFor = 2 * time.Second
	// secondStreamPause is how long a node whose connection has failed is not chosen for a second stream.
	secondStreamPause = time.Minute
	// electionBackoffs is the number of backoffs after which a routeBackoff is about as long as an election.
	electionBackoffs = 3
)

// report is another node's word that a node is unreachable.
type report struct {
	sender shard.NodeID  // 0: the router's own node
	until  time.Duration // 0: there is none
}

var errUnreachable = errors.New("the other nodes report that it is unreachable")

// NodesUnreachable tells the router of a node whose leaders are being replaced, as shard.Notice tells that of a client.
// The caller must not modify the slice afterwards.
func (r *Router) NodesUnreachable(nodes []shard.NodeID) { r.post(func() { r.avoid(0, nodes) }) }

// avoid processes a node's list of the unreachable nodes. Only the sender of a report can take it back, because other
// nodes may not have noticed the failure yet.
func (r *Router) avoid(sender shard.NodeID, unreachable []shard.NodeID) {
	for _, n := range r.sortedNodes() {
		listed, avoided := slices.Contains(unreachable, n.id), r.now < n.reported.until
		switch {
		case listed && !avoided:
			n.reported = report{sender: sender, until: r.now + avoidFor}
			r.failovers++
			if n.conn != nil {
				r.disconnect(n.conn, errUnreachable)
			}
			n.failures, n.failedAt, n.retryAt = max(n.failures, 1), r.now, n.reported.until
			r.expectLeaders(n.id)
		case !listed && avoided && n.reported.sender == sender:
			n.reported = report{}
			r.seenAlive(n.id)
		}
	}
}

// expectLeaders shortens the backoffs of the requests that wait for the successors of a node's leaders.
func (r *Router) expectLeaders(former shard.NodeID) {
	for q := r.backingOff.head; q != nil; q = q.next {
		if q.state != stateBackingOff || q.backoffs <= electionBackoffs {
			continue
		}
		if route, ok := r.routeOf(q); ok && (route.Leader.Node == former || route.Leader.Node == 0) {
			r.forgetOldBackoffs(q)
			r.timers.clear(&q.backoff)
			r.timers.set(&q.backoff, r.now+r.jitter(routeBackoff, electionBackoffs))
		}
	}
}

// forgetOldBackoffs lets a request count its backoffs anew after each failover, and in each new term of its shard. A
// subscription may have kept the count from an earlier outage, and would look for its new leader only after half a
// second. So would a request that has waited for an election, and reaches the winner just before that serves.
func (r *Router) forgetOldBackoffs(q *Request) {
	if q.failovers != r.failovers || q.target.Term > q.newestTerm {
		q.failovers, q.newestTerm = r.failovers, max(q.newestTerm, q.target.Term)
		q.backoffs = min(q.backoffs, electionBackoffs)
	}
}

// doubtLater watches a client's only connection.
func (r *Router) doubtLater(conn *connection) {
	if r.connections == 1 && len(r.nodes) > 1 && r.getsReports && !conn.doubtTimer.set {
		r.timers.set(&conn.doubtTimer, r.now+doubtAfter)
	}
}

// doubt opens a second connection if the only one is silent, or has subscriptions.
func (r *Router) doubt(conn *connection) {
	n := conn.node
	if n.conn != conn || r.connections > 1 {
		return
	}
	n.mu.Lock()
	waiting, subscribed := conn.awaitedLocked() > 0, conn.subscriptions > 0
	n.mu.Unlock()
	due := max(conn.receivedAt, conn.offeredAt) + doubtAfter
	switch {
	case !subscribed && !waiting && !conn.unanswered: // watched again from the next frame on
	case !subscribed && r.now < due:
		r.timers.set(&conn.doubtTimer, due)
	case r.now >= n.congestedUntil: // an overloaded cluster needs no further handshakes
		r.connectElsewhere()
	}
}

// connectElsewhere connects to one of the nodes that have no connection, and have not failed lately.
func (r *Router) connectElsewhere() {
	nodes := slices.DeleteFunc(r.sortedNodes(), func(n *node) bool {
		return n.conn != nil || (n.failures > 0 && r.now < n.failedAt+secondStreamPause)
	})
	if len(nodes) > 0 {
		r.connect(nodes[r.cfg.Env.Uint64()%uint64(len(nodes))])
	}
}
