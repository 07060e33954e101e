package router

import (
	"fmt"
	"strings"

	"github.com/kiloraft/kiloraft/shard"
)

const metaShardName = "the meta shard (needed to locate keys)"

// obstacle says what keeps a request from being served, as far as the router can tell, or returns "". The
// error of the last attempt says little: a request that waits for its route has made none, and the one
// replica that still answers only says that it does not lead.
func (r *Router) obstacle(q *Request) string {
	if r.fatal != nil || q.internal != nil || q.onlyNode != 0 {
		return ""
	}
	if !r.ready {
		return "no endpoint has answered: " + strings.Join(r.EndpointAnswers(), "; ")
	}
	if route, ok := r.routeOf(q); ok {
		return r.shardObstacle(route)
	}
	if q.unreached != nil {
		if text := r.shardObstacle(q.unreached); text != "" {
			return text
		}
	}
	if meta, ok := r.routes.Shard(shard.MetaID); ok {
		if text := r.shardObstacle(meta); text != "" {
			return text
		}
	}
	if len(r.directory.lookups) == 0 || q.lastError != nil {
		return ""
	}
	if err := r.directory.lookups[0].scan.lastError; err != nil {
		return fmt.Sprintf("%s is unavailable: %v", metaShardName, err)
	}
	return metaShardName + " has not responded"
}

// shardObstacle names the voters of a shard that the router cannot reach, if that matters: they are half of
// all or more, or the leader is among them.
func (r *Router) shardObstacle(route *Route) string {
	var lost []string
	voters, leaderLost := 0, false
	for _, m := range route.Descriptor.Replicas {
		if m.Role == shard.Learner {
			continue
		}
		voters++
		if n := r.nodes[m.Node]; n != nil && (n.failures > 0 || n.conn != nil && !n.conn.accepted) {
			lost = append(lost, n.failureText())
			leaderLost = leaderLost || m.Node == route.Leader.Node
		}
	}
	name := fmt.Sprintf("shard %d", route.Descriptor.ID)
	if route.Descriptor.ID == shard.MetaID {
		name = metaShardName
	}
	reasons := strings.Join(lost, "; ")
	switch {
	case len(lost) == voters:
		return fmt.Sprintf("%s has no voter that this client can reach: %s", name, reasons)
	case 2*len(lost) >= voters:
		return fmt.Sprintf("%s needs a quorum of its %d voters, but this client can reach only %d; unreachable: %s", name, voters, voters-len(lost), reasons)
	case leaderLost:
		return fmt.Sprintf("%s has a leader that this client cannot reach: %s", name, reasons)
	}
	return ""
}

// failureText says why there is no connection to a node.
func (n *node) failureText() string {
	text := fmt.Sprintf("node %d (%s)", n.id, n.address)
	if n.directError == nil && n.relayError == nil {
		return text + ": no response yet"
	}
	separator := ": "
	for _, err := range []error{n.directError, n.relayError} {
		if err != nil {
			text, separator = text+separator+err.Error(), ", and "
		}
	}
	return text
}
