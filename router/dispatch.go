package router

import (
	"bytes"

	"github.com/kiloraft/kiloraft/shard"
)

// dispatch routes a request that is in no list: it queues the request at a node, or lets it wait
// for a route.
func (r *Router) dispatch(q *Request) {
	switch {
	case r.fatal != nil:
		r.finish(q, shard.Result{}, r.fatal)
	case q.check.caller != nil:
		r.dispatchForCaller(q)
	default:
		r.route(q)
	}
}

// route is dispatch for a request that may be sent.
func (r *Router) route(q *Request) {
	if !r.ready {
		r.wait(&r.unready, q)
		return
	}
	if q.onlyNode != 0 {
		r.dispatchToNode(q)
		return
	}
	if r.dispatchLocally(q) {
		return
	}
	route, ok := r.routeOf(q)
	if !ok {
		r.waitForRoute(q)
		return
	}
	if q.onlyRoute {
		r.finish(q, shard.Result{}, nil)
		return
	}
	if r.refuseIfSpansShards(q, route) {
		return
	}
	n, replica := r.chooseReplica(q, route)
	if n == nil && r.loginError != nil && q.backoffs > 0 {
		// No node takes the password. Not before a backoff: a lookup must not end within askDirectory.
		r.finish(q, shard.Result{}, r.loginError)
		return
	}
	if n == nil {
		// Every replica's node is unknown or does not answer. If that lasts, the shard may
		// have left them all, and only the directory knows where it is.
		r.refresh()
		q.unreached = route
		if q.backoffs > 0 && !q.system {
			r.routes.Remove(route.Descriptor.ID, route.Descriptor.Epoch.Version)
		}
		r.backOff(q, routeBackoff)
		return
	}
	q.setTarget(route, replica)
	q.detour, q.unreached = false, nil
	r.enqueue(n, q)
}

func (r *Router) dispatchToNode(q *Request) {
	if n := r.usableNode(q.onlyNode); n != nil {
		r.enqueue(n, q)
		return
	}
	r.refresh() // it may have another address, and no hint of a replica will say so
	r.finish(q, shard.Result{}, shard.ErrUnavailable)
}

func (r *Router) wait(l *requestList, q *Request) {
	q.state = stateWaiting
	l.push(q)
}

func (r *Router) routeOf(q *Request) (*Route, bool) {
	if q.reverse() {
		return r.routes.LookupBefore(q.key)
	}
	return r.routes.Lookup(q.key)
}

// waitForRoute parks a request whose shard is not known. The directory knows the shards of
// user keys, and any node knows the meta shard.
func (r *Router) waitForRoute(q *Request) {
	if q.system {
		r.refresh()
		r.backOff(q, routeBackoff)
		return
	}
	if q.stale {
		r.askNodeForRoute(q)
		return
	}
	if r.inGap(q) {
		r.backOff(q, routeBackoff)
		return
	}
	r.wait(&r.unrouted, q)
}

// refuseIfSpansShards ends a request that must lie in one shard and does not. It reports whether
// it did.
func (r *Router) refuseIfSpansShards(q *Request, route *Route) bool {
	span := route.Descriptor.Span
	switch {
	case q.rangeCommand == nil:
	case q.oneShard && !span.Covers(shard.Span{Start: q.rangeCommand.Start, End: q.rangeCommand.End}),
		// A marked delete-range has fixed bounds. After a split both shards would have to
		// carry out a part, and none could say whether it was done before the split.
		q.outcome.marked() && q.isWrite() && !span.Covers(q.part):
		r.finish(q, shard.Result{}, shard.ErrSpansShards)
		return true
	}
	return false
}

// ShardBoundaries calls done, from a step, with the ends of up to n shards, as full keys: of the one
// that holds the start of span, and of those that follow. If reverse, these are the starts of the
// shard that holds the keys just below the end of span, and of those before. The list ends with span,
// and before the first shard that the router does not know. ShardBoundaries reports false, and does
// not call done, if the router is closed.
func (r *Router) ShardBoundaries(span shard.Span, reverse bool, n int, done func(boundaries [][]byte)) bool {
	return r.addEvent(event{run: func() {
		var boundaries [][]byte
		for len(boundaries) < n && bytes.Compare(span.Start, span.End) < 0 {
			if reverse {
				route, ok := r.routes.LookupBefore(span.End)
				if !ok {
					break
				}
				span.End = route.Descriptor.Span.Start
				boundaries = append(boundaries, span.End)
				continue
			}
			route, ok := r.routes.Lookup(span.Start)
			if !ok {
				break
			}
			span.Start = route.Descriptor.Span.End
			boundaries = append(boundaries, span.Start)
		}
		done(boundaries)
	}})
}

// chooseReplica returns the replica for the next attempt, and its node, which is nil if no
// replica can be reached. It chooses the leader, unless it is not known, its node does not
// answer, or it has just refused this request; then the voters in turn, one more at each backoff.
// A read that any replica may serve goes to the voters in turn from the start, a stale one to the nearest.
func (r *Router) chooseReplica(q *Request, route *Route) (*node, shard.ReplicaID) {
	avoid := q.avoid
	q.avoid = 0
	if q.anyReplica && q.stale && q.backoffs < nearestBackoffs {
		if n, replica := r.nearestFor(q, route, avoid); n != nil {
			return n, replica
		}
	}
	if q.anyReplica && !q.preferLeader {
		r.rotation++
		if n, replica := r.nextVoter(route, r.rotation, func(m shard.Replica) bool { return m.ID != avoid }); n != nil {
			return n, replica
		}
	}
	if l := route.Leader; l.Node != 0 && l.Replica != avoid {
		if n := r.usableNode(l.Node); n != nil {
			return n, l.Replica
		}
	}
	if n, replica := r.nextVoter(route, q.backoffs, func(m shard.Replica) bool { return m.ID != route.Leader.Replica && m.ID != avoid }); n != nil {
		return n, replica
	}
	if m, ok := route.Descriptor.Replica(avoid); ok {
		if n := r.usableNode(m.Node); n != nil {
			return n, m.ID
		}
	}
	return nil, 0
}

// nextVoter returns the first voter that is wanted and whose node is usable. The search begins at
// index start and wraps around.
func (r *Router) nextVoter(route *Route, start int, wanted func(shard.Replica) bool) (*node, shard.ReplicaID) {
	replicas := route.Descriptor.Replicas
	for i := range replicas {
		m := replicas[(start+i)%len(replicas)]
		if m.Role == shard.Learner || !wanted(m) {
			continue
		}
		if n := r.usableNode(m.Node); n != nil {
			return n, m.ID
		}
	}
	return nil, 0
}

// setLeader sets the leader of a cached route, and reroutes if that changed anything.
func (r *Router) setLeader(id shard.ID, l Leader, term uint64) {
	if before, ok := r.routes.Shard(id); ok && r.routes.SetLeader(id, l, term) {
		if term > before.Term {
			r.seenAlive(l.Node)
		}
		r.reroute(before)
	}
}

// insert puts a descriptor into the cache, and reroutes if that changed anything.
func (r *Router) insert(d shard.Descriptor) {
	before, known := r.routes.Shard(d.ID)
	if !r.routes.Insert(d) {
		return
	}
	if !known {
		before, _ = r.routes.Shard(d.ID)
	}
	r.reroute(before)
}

// insertAll puts the descriptors and leaders that a node sent into the cache. It reroutes after
// the last one: after a split, a request that waits for the parent may belong to the child.
func (r *Router) insertAll(e *shard.WrongShardError) {
	var changed []*Route // as they were
	for i, d := range e.Descriptors {
		before, known := r.routes.Shard(d.ID)
		isNew := r.routes.Insert(d)
		if l := e.Leader(i); l.Node != 0 {
			r.learnAddress(l.Node, l.Address)
			isNew = r.routes.SetLeader(d.ID, Leader{Replica: l.Replica, Node: l.Node}, l.Term) || isNew
		}
		if !isNew {
			continue
		}
		if !known {
			before, _ = r.routes.Shard(d.ID)
		}
		changed = append(changed, before)
	}
	for _, before := range changed {
		r.reroute(before)
	}
}

// reroute dispatches the requests that a changed route concerns: those that are still queued at
// the old leader's node, and those that back off because the old route did not serve. It looks at
// every such request, which is acceptable because elections and splits are rare. But after a node's death thousands of
// requests may wait for as many elections. Beyond reroutedMax they are left to their timers.
func (r *Router) reroute(before *Route) {
	d := &before.Descriptor
	if d.ID == shard.MetaID {
		r.publishMeta()
	}
	var again []*Request
	if n := r.nodes[before.Leader.Node]; n != nil {
		n.mu.Lock()
		for q := n.queued.head; q != nil; {
			next := q.next
			if q.target.Shard == d.ID {
				n.queued.remove(q)
				q.state, q.node = stateRouting, nil
				again = append(again, q)
			}
			q = next
		}
		n.mu.Unlock()
	}
	for q := r.backingOff.head; q != nil && r.backingOff.len <= reroutedMax; {
		next := q.next
		if q.state != stateThrottled && q.routedInto(d.Span) {
			r.backingOff.remove(q)
			r.timers.clear(&q.backoff)
			if q.backoffs > successorBackoffs { // it has not waited, and outdated hints may change the route many times
				q.backoffs--
			}
			q.state = stateRouting
			again = append(again, q)
		}
		q = next
	}
	for _, q := range again {
		r.sendAgain(q)
	}
}
