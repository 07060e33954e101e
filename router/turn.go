package router

import (
	"context"
	"time"

	"github.com/kiloraft/kiloraft/shard"
)

// turn is one iteration of the router's event loop. It processes everything that arrived in the
// inbox since the last one, fires the timers that are due, offers frames to the nodes' streams,
// and delivers results.
func (r *Router) turn() {
	r.takeBatch()
	r.now = r.clock()
	for _, q := range r.batch.requests {
		r.start(q)
	}
	for i := range r.batch.events {
		r.handle(&r.batch.events[i])
	}
	for _, c := range r.batch.cancels {
		r.giveUp(c.request, c.cause)
	}
	r.batch.reset()
	r.fireTimers()
	r.serveWatches()
	r.askDirectory()
	r.flush()
	r.setEnvTimer()
	r.deliver()
}

func (r *Router) takeBatch() {
	r.inbox.mu.Lock()
	r.batch, r.inbox.batch = r.inbox.batch, r.batch
	r.inbox.scheduled = false
	r.inbox.mu.Unlock()
}

func (r *Router) start(q *Request) {
	r.stats.operations.Add(1)
	if at := q.deadline.at; at > 0 {
		r.timers.set(&q.deadline, at)
	}
	if q.cost > 0 && r.fatal == nil {
		r.dispatchInWindow(q)
		return
	}
	r.dispatch(q)
}

func (r *Router) handle(e *event) {
	switch e.kind {
	case eventRun:
		e.run()
	case eventHandshake:
		r.handshakeReceived(e.conn, e.handshake)
	case eventReceived:
		r.frameReceived(e.conn, e.frame)
	case eventClosed:
		r.disconnect(e.conn, e.err)
	case eventMore:
		r.flushLater(e.conn.node)
	}
}

func (r *Router) fireTimers() {
	r.expired = r.timers.expire(r.now, r.expired[:0])
	for _, t := range r.expired {
		// The owner of one timer may have cleared and set another one of this list.
		if !t.set {
			t.owner.expired(t)
		}
	}
	clear(r.expired)
}

// setEnvTimer keeps one timer of the environment for the earliest timer. One that expires too
// early is left alone: its turn sets the next.
func (r *Router) setEnvTimer() {
	at, ok := r.timers.next()
	if !ok || r.envTimer != nil && r.envTimerAt <= at {
		return
	}
	if r.envTimer != nil {
		r.envTimer.Stop()
	}
	r.envTimer, r.envTimerAt = r.cfg.Env.AfterFunc(at-r.now, r.queue, r.timerStep), at
}

// envTimerExpired clears the timer itself, because the clock may be a little behind it. A
// timer that was stopped too late costs one turn more, which does no harm.
func (r *Router) envTimerExpired() {
	r.envTimer = nil
	r.turn()
}

// ObserveRevision records a revision that was allocated. Later operations get larger ones. It is safe for concurrent use.
func (r *Router) ObserveRevision(revision shard.Revision) {
	for {
		newest := r.newest.Load()
		if uint64(revision) <= newest || r.newest.CompareAndSwap(newest, uint64(revision)) {
			return
		}
	}
}

// finish ends a request that is in no list. Its Completer is called at the end of the turn;
// the router's own requests are completed at once.
func (r *Router) finish(q *Request, res shard.Result, err error) {
	r.timers.clear(&q.deadline)
	r.timers.clear(&q.backoff)
	if q.place != nil {
		q.place.leave(err)
	}
	if err != nil && q.isWrite() {
		err = r.writeError(q, err)
	}
	q.state, q.result, q.err = stateDone, res, err
	r.ObserveRevision(res.Revision)
	if q.kind == shard.KindGet {
		r.ObserveRevision(res.ReadAt)
	}
	if q.internal != nil {
		q.internal(res, err)
		return
	}
	r.finished = append(r.finished, q)
}

// deliver calls the completers of finished requests. They may submit new requests, which the next
// turn processes. A request must not be touched after its Completer was called.
func (r *Router) deliver() {
	for i, q := range r.finished {
		r.finished[i] = nil
		r.release(1, q.size)
		q.completer.Complete(q)
	}
	r.finished = emptied(r.finished)
}

// extensionsMax is how often a node's router extends its default timeout by a second. That timeout is meant for shards
// that do not respond, and the request's caller may be willing to wait for a backlog.
const extensionsMax = 53

func (r *Router) deadlinePassed(q *Request) {
	if n := q.node; n != nil && q.extensionsLeft > 0 && r.now < n.congestedUntil {
		q.extensionsLeft--
		r.timers.set(&q.deadline, r.now+time.Second)
		return
	}
	r.giveUp(q, context.DeadlineExceeded)
}

// giveUp ends a request early. A write that may have been sent is undetermined.
func (r *Router) giveUp(q *Request, cause error) {
	if q.node == nil && q.state == stateDone {
		return
	}
	sent := r.withdraw(q)
	r.finish(q, shard.Result{}, &GaveUpError{Cause: cause, Undetermined: (sent || q.outcome.undetermined()) && q.isWrite(), Attempts: q.attempts, Last: q.lastError, Obstacle: r.obstacle(q)})
}

// withdraw takes a request out of the list or node where it is. It reports whether the request
// was sent and has no response: it may take effect.
func (r *Router) withdraw(q *Request) (sent bool) {
	if n := q.node; n != nil {
		// The request may be put into a frame right now: the node's lock decides whether it was
		// sent.
		n.mu.Lock()
		if sent = q.state == stateSent; sent {
			if q.subscription == nil && !q.system { // the node drops it if it is still in a backlog
				q.conn.controls = append(q.conn.controls, watchControl{id: q.id, cancel: true})
				r.flushLater(n)
			}
			q.conn.forget(q)
		} else {
			n.queued.remove(q)
		}
		q.state, q.node = stateRouting, nil
		n.mu.Unlock()
		return sent
	}
	if q.list != nil {
		q.list.remove(q)
	}
	r.timers.clear(&q.backoff)
	q.state = stateRouting
	return false
}
