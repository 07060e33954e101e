package router

// Close closes the streams and ends every request that is not done with ErrClosed, which is
// also shard.ErrUndetermined for a write that may have been sent. Later requests end with
// ErrClosed. Close returns at once; closing twice is harmless.
func (r *Router) Close() { r.Shutdown(func() {}) }

// Shutdown is Close, and calls closed, from a step, once every Completer was called. It
// reports false, and does not call closed, if the router was closed before.
func (r *Router) Shutdown(closed func()) bool {
	r.inbox.mu.Lock()
	if r.inbox.closed {
		r.inbox.mu.Unlock()
		return false
	}
	r.inbox.batch.events = append(r.inbox.batch.events, event{run: func() { r.end(closed) }})
	r.inbox.closed = true
	r.wakeLocked()
	return true
}

// end handles the last event that the inbox accepts.
func (r *Router) end(closed func()) {
	// From here on dispatch ends a request at once, and no node is asked for anything.
	r.fatal = ErrClosed
	r.discovery.end(r)
	r.timers.clear(&r.listening.timer)
	for _, n := range r.sortedNodes() {
		r.endNode(n)
	}
	for _, l := range [...]*requestList{&r.window.held, &r.unready, &r.unrouted, &r.backingOff} {
		for l.head != nil {
			r.giveUp(l.head, ErrClosed)
		}
	}
	if r.envTimer != nil {
		r.envTimer.Stop()
		r.envTimer = nil
	}
	r.queue.Submit(closed)
}

func (r *Router) endNode(n *node) {
	n.mu.Lock()
	requests := n.queuedLocked()
	if n.conn != nil {
		requests = append(n.conn.outstandingLocked(), requests...)
		n.conn.open = false
	}
	n.mu.Unlock()
	for _, q := range requests {
		r.giveUp(q, ErrClosed)
	}
	if n.conn != nil {
		r.detach(n.conn)
	}
}
