package router

import (
	"cmp"
	"errors"
	"slices"
	"time"

	"github.com/kiloraft/kiloraft/shard"
)

// dispatchLocally sends a read at a revision to the replica on the router's own node, if that can serve it. It needs no
// route, so it works on a node that is cut off from the directory. After a refusal the leader serves the read.
//
// A read for the nearest replica goes there even if the replica has to ask its leader first. Without a replica here it
// goes to the leader, which is no farther than another follower.
func (r *Router) dispatchLocally(q *Request) bool {
	if q.revision == 0 || r.cfg.LocalReplica == nil || (q.lastError != nil && !errors.Is(q.lastError, shard.ErrBusy)) {
		return false
	}
	needed := q.revision
	if q.stale {
		needed = shard.InitialRevision
	}
	replica, d := r.cfg.LocalReplica(q.key, q.reverse(), needed)
	if d == nil {
		q.anyReplica = q.anyReplica && !q.stale
		return false
	}
	m, _ := d.Replica(replica)
	n := r.usableNode(m.Node)
	if n == nil {
		return false
	}
	q.setTarget(&Route{Descriptor: *d}, replica)
	shard.MarkAnyReplica(q.command)
	r.enqueue(n, q)
	return true
}

// askNodeForRoute sends a stale read whose shard is not known to one node after the other, the nearest first. A node
// refuses it with the descriptor of its replica of the key. The directory is asked, too, but may have no majority.
func (r *Router) askNodeForRoute(q *Request) {
	if len(r.directory.lookups) < lookupsMax && !r.directory.isAsked(q) {
		r.startLookup(&lookup{key: q.key, reverse: q.reverse()})
	}
	nodes := slices.DeleteFunc(r.sortedNodes(), func(n *node) bool { return r.usableNode(n.id) == nil })
	if len(nodes) == 0 {
		r.backOff(q, routeBackoff)
		return
	}
	slices.SortStableFunc(nodes, func(a, b *node) int { return cmp.Compare(r.distance(a), r.distance(b)) })
	q.setTarget(&Route{Descriptor: shard.Descriptor{Span: shard.UserSpan()}}, 0) // of no shard
	q.detour = true
	r.enqueue(nodes[q.backoffs%len(nodes)], q)
}

// nearestBackoffs is how often a stale read goes to the nearest voters. If they refuse it, all take turns.
const nearestBackoffs = 2

// otherSite is the least time that a connection to another site takes.
const otherSite = 5 * time.Millisecond

// nearestVoter returns the usable voter whose node has accepted its connection fastest, or a nil node.
func (r *Router) nearestVoter(route *Route, avoid shard.ReplicaID) (nearest *node, replica shard.ReplicaID) {
	for _, m := range route.Descriptor.Replicas {
		if m.Role == shard.Learner || m.ID == avoid {
			continue
		}
		if n := r.usableNode(m.Node); n != nil && (nearest == nil || r.distance(n) < r.distance(nearest)) {
			nearest, replica = n, m.ID
		}
	}
	return nearest, replica
}

// distance returns the shortest time that a node has taken to accept a connection. Until it has, it counts as near if
// it is an endpoint, and as farther the longer it takes.
func (r *Router) distance(n *node) time.Duration {
	switch {
	case n.handshakeTime != 0:
		return n.handshakeTime
	case slices.Contains(r.cfg.Endpoints, n.address):
		return r.now - n.connectedAt
	}
	return r.now - n.connectedAt + otherSite
}
