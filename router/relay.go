package router

import (
	"fmt"
	"slices"
	"time"

	"github.com/kiloraft/kiloraft/network/retry"
	"github.com/kiloraft/kiloraft/shard"
)

// A client may reach nothing but its endpoints: they are a load balancer or a forwarded port, and the
// addresses that the nodes advertise are refused, dropped, or somebody else's. The node behind an endpoint
// then relays the connection (RelayDialer). So there are two paths to each node, and one rule:
//
//	While the path in use is relayed, or has no accepted stream, the other one is probed.
//
// A probe asks for the node's information, and the path changes if the right node answers. A node that is
// down answers on neither path, so its path stays. Opening a stream on both paths at once would save a
// handshake, but the later one would supersede the earlier one on the server.
//
// A relayed stream is a stream to its node like any other: it has the same handshake and the next number of
// the session. So writes take effect once, and watches resume, for the reasons that doc.go gives.
//
// A stream that works is drained before it is replaced: requests stay queued until those that were sent are
// answered. No write loses its answer because a better path was found.

// relaying is what the router knows about its relays. It belongs to the turn.
type relaying struct {
	dialer    RelayDialer // nil: all connections are direct
	endpoints []string    // the first is used; one that fails goes to the end
	needed    bool        // the last change of a path was to a relay, so other nodes begin with one
}

type path byte

const (
	pathUnchosen path = iota // there was no connection yet
	pathDirect
	pathRelayed
)

// pathChoice is the path to one node. It belongs to the turn.
type pathChoice struct {
	path    path
	probing bool
	probes  int           // of the other path, since this one was chosen or has worked
	probeAt time.Duration // earliest start of the next probe
	// Why the paths have failed last; nil if they work, or were not tried.
	directError, relayError error
}

const (
	// directHeadStart is how long a direct connection may take before a relay is probed.
	directHeadStart = 300 * time.Millisecond
	// relayedTimeout replaces handshakeTimeout and infoTimeout on a relayed path, which has twice the handshakes.
	relayedTimeout = 3 * time.Second
	// drainTimeout bounds how long requests stay queued for a change to the direct path. A stream whose relay
	// stops is drained for as long as the relay waits.
	drainTimeout      = 500 * time.Millisecond
	leaveDrainTimeout = 2 * time.Second
)

var (
	directProbeBackoff = retry.Backoff{Min: 500 * time.Millisecond, Max: 10 * time.Second}
	relayProbeBackoff  = connectBackoff
	// deadNodeProbeBackoff replaces relayProbeBackoff while other nodes are reached directly. Most likely the node
	// is down then, and the probes of all clients load the nodes that are left.
	deadNodeProbeBackoff = retry.Backoff{Min: connectBackoff.Min, Max: 30 * time.Second}
)

func (l *relaying) init(r *Router) {
	if dialer, ok := r.cfg.Dialer.(RelayDialer); ok && !r.cfg.DirectOnly && len(r.discovery.endpoints) > 0 {
		l.dialer, l.endpoints = dialer, slices.Clone(r.discovery.endpoints)
	}
}

// prefer makes an endpoint the first. It ignores other addresses.
func (l *relaying) prefer(endpoint string) {
	if i := slices.Index(l.endpoints, endpoint); i > 0 {
		l.endpoints = slices.Insert(slices.Delete(l.endpoints, i, i+1), 0, endpoint)
	}
}

// avoid makes an endpoint the last. It ignores other addresses.
func (l *relaying) avoid(endpoint string) {
	if i := slices.Index(l.endpoints, endpoint); i >= 0 {
		l.endpoints = append(slices.Delete(l.endpoints, i, i+1), endpoint)
	}
}

// isRelayed reports whether the next connection to a node is relayed.
func (r *Router) isRelayed(n *node) bool {
	return n.path == pathRelayed || n.path == pathUnchosen && r.relaying.needed
}

func (r *Router) relayTo(n *node) Relay {
	return Relay{Endpoint: r.relaying.endpoints[0], Cluster: r.cluster, Node: n.id, Address: n.address}
}

// openStream opens the stream of a new connection on the path of its node.
func (r *Router) openStream(conn *connection) {
	n := conn.node
	conn.probeTimer.owner = timerFunc(func() { r.probeOtherPath(n) })
	conn.drainTimer.owner = timerFunc(func() { r.drainExpired(conn) })
	if !r.isRelayed(n) {
		n.path = pathDirect
		r.timers.set(&conn.handshakeTimer, r.now+handshakeTimeout+r.cfg.RoundTrip.Times(connectRoundTrips))
		r.probeLater(conn, directHeadStart)
		conn.stream = r.cfg.Dialer.Open(n.address, conn)
		return
	}
	relay := r.relayTo(n)
	n.path, conn.relay = pathRelayed, relay.Endpoint
	r.timers.set(&conn.handshakeTimer, r.now+relayedTimeout)
	r.probeLater(conn, 0)
	r.stats.connectionsRelayed.Add(1)
	conn.stream = r.relaying.dialer.OpenRelayed(relay, conn, func() { r.post(func() { r.relayLeaves(conn) }) })
}

// pathWorks notes that a connection was accepted.
func (r *Router) pathWorks(conn *connection) {
	n := conn.node
	if conn.relay != "" {
		n.relayError = nil
		return
	}
	n.pathChoice = pathChoice{path: pathDirect, probing: n.probing}
	r.timers.clear(&conn.probeTimer)
}

// pathFailed notes why a connection was given up.
func (r *Router) pathFailed(conn *connection, cause error) {
	n := conn.node
	if conn.relay == "" {
		n.directError = cause
		r.relaying.avoid(n.address)
	} else {
		n.relayError = relayError(conn.relay, cause)
		r.relaying.avoid(conn.relay)
	}
	if !conn.accepted && cause != errAddressChanged {
		r.probeOtherPath(n)
	}
}

func relayError(endpoint string, cause error) error {
	return fmt.Errorf("through %s: %w", endpoint, cause)
}

// probeLater probes the path that a connection does not use, after a delay or when that is next allowed.
func (r *Router) probeLater(conn *connection, delay time.Duration) {
	r.timers.clear(&conn.probeTimer)
	if r.relaying.dialer != nil {
		r.timers.set(&conn.probeTimer, max(r.now+delay, conn.node.probeAt))
	}
}

// probeOtherPath asks a node for its information on the path that is not in use.
func (r *Router) probeOtherPath(n *node) {
	if r.relaying.dialer == nil || r.fatal != nil || n.probing || r.now < n.probeAt {
		return
	}
	n.probing = true
	r.stats.infos.Add(1)
	relay := r.relayTo(n)
	answer := func(handle func(error)) func(Info, error) {
		return func(info Info, err error) {
			if err == nil && (info.Cluster != relay.Cluster || info.Node != relay.Node) {
				err = errOtherNode
			}
			r.post(func() {
				if n.probing = false; r.fatal == nil && r.nodes[n.id] == n {
					handle(err)
					r.keepProbing(n)
				}
			})
		}
	}
	if n.path == pathRelayed {
		r.cfg.Dialer.Info(n.address, infoTimeout, answer(func(err error) { r.directProbed(n, err) }))
	} else {
		r.relaying.dialer.InfoRelayed(relay, relayedTimeout, answer(func(err error) { r.relayProbed(n, relay.Endpoint, err) }))
	}
}

func (r *Router) keepProbing(n *node) {
	if conn := n.conn; conn != nil && !conn.drainTimer.set && (conn.relay != "" || !conn.accepted) {
		r.probeLater(conn, 0)
	}
}

func (r *Router) postponeProbe(n *node, b retry.Backoff) {
	n.probeAt = r.now + r.jitter(b, n.probes)
	n.probes++
}

func (r *Router) relayProbed(n *node, endpoint string, err error) {
	switch {
	case n.conn != nil && n.conn.accepted: // the direct connection was only slow
	case err != nil:
		n.relayError = relayError(endpoint, err)
		r.relaying.avoid(endpoint)
		if r.hasDirectConnection() {
			r.postponeProbe(n, deadNodeProbeBackoff)
		} else {
			r.postponeProbe(n, relayProbeBackoff)
		}
	default:
		r.log.Debug("a node is reached through an endpoint", "node", n.id, "address", n.address, "endpoint", endpoint)
		r.relaying.prefer(endpoint)
		n.probes = 0
		r.postponeProbe(n, directProbeBackoff)
		r.changePath(n, pathRelayed)
	}
}

func (r *Router) directProbed(n *node, err error) {
	r.postponeProbe(n, directProbeBackoff)
	if n.directError = err; err == nil {
		r.log.Debug("a node is reached directly", "node", n.id, "address", n.address)
		r.changePath(n, pathDirect)
	}
}

func (r *Router) hasDirectConnection() bool {
	return slices.ContainsFunc(r.sortedNodes(), func(n *node) bool { return n.conn != nil && n.conn.accepted && n.conn.relay == "" })
}

// changePath connects to a node on the path that has just answered.
func (r *Router) changePath(n *node, p path) {
	n.path, r.relaying.needed = p, p == pathRelayed
	if n.conn == nil {
		r.connect(n)
		return
	}
	r.drain(n.conn, drainTimeout)
}

// relayLeaves replaces a stream whose relay is stopping.
func (r *Router) relayLeaves(conn *connection) {
	if conn.node.conn == conn {
		r.relaying.avoid(conn.relay)
		r.drain(conn, leaveDrainTimeout)
	}
}

// drain sends no more requests on a connection, and replaces it once those that were sent are answered.
func (r *Router) drain(conn *connection, timeout time.Duration) {
	conn.node.mu.Lock()
	conn.draining = true
	conn.node.mu.Unlock()
	r.timers.clear(&conn.probeTimer)
	r.timers.clear(&conn.drainTimer)
	r.timers.set(&conn.drainTimer, r.now+timeout)
	r.replaceIfDrained(conn)
}

// replaceIfDrained opens the next connection, which takes over the node's queue and the subscriptions.
func (r *Router) replaceIfDrained(conn *connection) {
	n := conn.node
	n.mu.Lock()
	drained := conn.draining && conn.awaitedLocked() == 0
	n.mu.Unlock()
	if !drained || n.conn != conn {
		return
	}
	subscriptions := r.detach(conn)
	r.connect(n)
	for _, q := range subscriptions {
		r.dispatch(q)
	}
}

// drainExpired goes on with a connection on which an answer is still missing: its request waits for a
// shard, and must not hold up the others. The next probe leads to another drain.
func (r *Router) drainExpired(conn *connection) {
	r.replaceIfDrained(conn) // the callers may have given up
	n := conn.node
	if n.conn != conn {
		return
	}
	n.mu.Lock()
	conn.draining = false
	n.mu.Unlock()
	n.path = pathRelayed
	r.flushLater(n)
	r.keepProbing(n)
}

// Relay is the path to a node through one of the endpoints.
type Relay struct {
	Endpoint string
	Cluster  shard.ClusterID
	Node     shard.NodeID
	Address  string // the node's own, which its certificate names; it is not dialled
}

// RelayDialer is a Dialer that can also reach a node through an endpoint, as GRPCDialer does. A router
// with another Dialer needs the nodes' own addresses.
type RelayDialer interface {
	Dialer
	// OpenRelayed is Open through a relay. leaving is called, from any goroutine, if the relay is about
	// to stop.
	OpenRelayed(relay Relay, h StreamHandler, leaving func()) Stream
	// InfoRelayed is Info through a relay.
	InfoRelayed(relay Relay, timeout time.Duration, done func(Info, error))
}
