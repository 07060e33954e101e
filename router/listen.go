package router

import (
	"errors"
	"time"

	"github.com/kiloraft/kiloraft/network/retry"
	"github.com/kiloraft/kiloraft/shard"
)

// All nodes may be replaced while the router has nothing to do. It still finds the cluster, because
// nodes tell their clients when the cluster's nodes change (shard.Notice), and a router always has
// a stream on which it hears that: if the last one has ended, it opens another one. An idle client
// costs its cluster no more than that stream.
//
// The pause before that spreads the clients of a node that has stopped.

// listening keeps one stream open. It belongs to the turn.
type listening struct {
	timer  timer // set while there is no stream
	failed int   // attempts since there was one
}

var listenBackoff = retry.Backoff{Min: 20 * time.Second, Max: 2 * time.Minute}

var errLeaving = errors.New("the node is stopping")

// listenLater makes the router open a stream after a while, unless it has one by then.
func (r *Router) listenLater() {
	if l := &r.listening; r.fatal == nil && !l.timer.set {
		r.timers.set(&l.timer, r.now+r.jitter(listenBackoff, l.failed))
	}
}

func (r *Router) listen() {
	nodes := r.sortedNodes()
	for _, n := range nodes {
		if n.conn != nil {
			r.listening.failed = 0
			return // if it fails, or ends, disconnect calls listenLater
		}
	}
	if r.listening.failed > 0 || len(nodes) == 0 {
		r.refresh() // the names of the endpoints may lead to other nodes by now
	}
	r.listening.failed++
	if len(nodes) > 0 {
		r.connect(nodes[r.cfg.Env.Uint64()%uint64(len(nodes))])
	}
	r.listenLater()
}

// noticeReceived handles what a node says about its cluster.
func (r *Router) noticeReceived(conn *connection, frame []byte) {
	notice, err := shard.DecodeNotice(frame)
	if err != nil {
		r.log.Error("cannot decode a notice from a node", "node", conn.node.id, "address", conn.node.address, "error", err)
		r.disconnect(conn, err)
		return
	}
	r.learnAddresses(notice.Nodes)
	hasAddresses := len(notice.Nodes) > 0 || notice.Unreachable == nil
	for _, n := range r.sortedNodes() {
		// A node that the sender does not know yet is found again when it is needed.
		if _, listed := notice.Nodes[n.id]; !listed && n.conn == nil && hasAddresses {
			r.forgetNode(n)
		}
	}
	if notice.Unreachable != nil {
		r.getsReports = true
		r.doubtLater(conn)
		r.avoid(conn.node.id, notice.Unreachable)
	}
	if notice.Leaving {
		r.leave(conn)
	}
}

// leave sends nothing more on a connection whose node is stopping. What was sent is still answered.
func (r *Router) leave(conn *connection) {
	n := conn.node
	conn.leaving = true
	n.mu.Lock()
	queued := n.takeQueuedLocked()
	n.mu.Unlock()
	for _, q := range queued {
		r.sendAgain(q)
	}
	r.closeIfAnswered(conn)
}

// closeIfAnswered ends a connection that is being left once nothing is outstanding on it.
func (r *Router) closeIfAnswered(conn *connection) {
	conn.node.mu.Lock()
	answered := conn.awaitedLocked() == 0
	conn.node.mu.Unlock()
	if conn.leaving && answered {
		r.disconnect(conn, errLeaving)
	}
}
