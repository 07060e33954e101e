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

// otherZone is the least time that a round trip to another zone takes.
const otherZone = 500 * time.Microsecond

// shortestRoundTrip is the shortest time that a node has taken to answer a handshake or a request.
type shortestRoundTrip struct {
	time    time.Duration
	answers uint64
}

func (t *shortestRoundTrip) add(took time.Duration) {
	if t.answers++; t.answers == 1 || took < t.time {
		t.time = took
	}
}

// doubt returns by how much a busy moment may have delayed the answers so far. It halves with each of them.
func (t *shortestRoundTrip) doubt() time.Duration { return 4 * otherSite >> t.answers }

// nearestFor returns the replica for a stale read, or a nil node if none is usable or the leader should serve it.
//
// A follower may have to ask its leader first, so Options.PreferLeader needs one at half the leader's distance. Each
// node gets the benefit of the doubt, or one slow handshake would keep all reads from it for good.
func (r *Router) nearestFor(q *Request, route *Route, avoid shard.ReplicaID) (*node, shard.ReplicaID) {
	leader := r.nodes[route.Leader.Node]
	if !q.preferLeader || leader == nil {
		return r.nearestVoter(route, avoid, r.distance)
	}
	if r.distance(leader) < otherZone {
		return nil, 0
	}
	atBest := func(n *node) time.Duration {
		if n == leader || n.roundTrip.answers == 0 {
			return r.distance(n)
		}
		return r.distance(n) - n.roundTrip.doubt()
	}
	if n, replica := r.nearestVoter(route, avoid, atBest); n != nil && atBest(n) <= r.distance(leader)/2 {
		return n, replica
	}
	return nil, 0
}

// nearestVoter returns the usable voter with the least distance, or a nil node.
func (r *Router) nearestVoter(route *Route, avoid shard.ReplicaID,
	distance func(*node) time.Duration) (nearest *node, replica shard.ReplicaID) {
	for _, m := range route.Descriptor.Replicas {
		if m.Role == shard.Learner || m.ID == avoid {
			continue
		}
		if n := r.usableNode(m.Node); n != nil && (nearest == nil || distance(n) < distance(nearest)) {
			nearest, replica = n, m.ID
		}
	}
	return nearest, replica
}

// distance returns the shortest round trip to a node. Until there was one, the node counts as near if it is an
// endpoint, and as farther the longer its connection takes.
func (r *Router) distance(n *node) time.Duration {
	switch {
	case n.roundTrip.answers > 0:
		return n.roundTrip.time
	case slices.Contains(r.cfg.Endpoints, n.address):
		return r.now - n.connectedAt
	}
	return r.now - n.connectedAt + otherSite
}
