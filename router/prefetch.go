package router

import "time"

// prefetchDelay spares a short-lived client, such as a single command, a DNS lookup for every node.
const prefetchDelay = 100 * time.Millisecond

// resolver is a Dialer that remembers the answers of DNS.
type resolver interface {
	// prefetch resolves a node's name in advance. The router may first need that node after a failover, when DNS is
	// down.
	prefetch(address string)
	// firstInfo is Info for a router that does not know its cluster's ID, and so would accept any at a stale address.
	firstInfo(address string, timeout time.Duration, done func(Info, error))
}

var _ resolver = (*GRPCDialer)(nil)

// prefetchLater is called when the router has learned an address.
func (r *Router) prefetchLater() {
	dialer, ok := r.cfg.Dialer.(resolver)
	if !ok || r.discovery.prefetch.set {
		return
	}
	r.discovery.prefetch.owner = timerFunc(func() {
		for _, n := range r.sortedNodes() {
			dialer.prefetch(n.address)
		}
	})
	r.timers.set(&r.discovery.prefetch, r.now+prefetchDelay)
}
