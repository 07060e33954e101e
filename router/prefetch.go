package router

import "time"

// prefetchDelay spares a short-lived client, such as a single command, a DNS lookup for every node.
const prefetchDelay = 100 * time.Millisecond

// prefetcher is a Dialer that resolves a node's name in advance. The router may first need that node after a failover,
// when DNS is down.
type prefetcher interface{ prefetch(address string) }

var _ prefetcher = (*GRPCDialer)(nil)

// prefetchLater is called when the router has learned an address.
func (r *Router) prefetchLater() {
	dialer, ok := r.cfg.Dialer.(prefetcher)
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
