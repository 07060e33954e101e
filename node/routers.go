package node

import (
	"sync"

	"github.com/kiloraft/kiloraft/router"
)

// routerSet is the routers of a node: its own, and those of its watches. All of them need what the node knows sooner
// than they could find out. It is safe for concurrent use.
type routerSet struct {
	mu      sync.Mutex
	routers []*router.Router
	closed  bool
}

func (s *routerSet) add(r *router.Router) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.routers = append(s.routers, r)
	if s.closed {
		r.Close()
	}
}

// each calls a function that does not block.
func (s *routerSet) each(call func(*router.Router)) {
	s.mu.Lock()
	routers := s.routers
	s.mu.Unlock()
	for _, r := range routers {
		call(r)
	}
}

func (s *routerSet) close() {
	s.mu.Lock()
	s.closed = true
	s.mu.Unlock()
	s.each((*router.Router).Close)
}

// ConnectRouters makes all routers of the node connect to all nodes now, instead of at their first request for each.
func (n *Node) ConnectRouters() { n.routers.each((*router.Router).ConnectAll) }

// NewWatchRouter returns a router that is only for watches, and ends with the node. It has connections of its own, so
// its events delay no request, and it reads their values from the node's replicas (package localvalues).
//
// The node's own router learns the revisions that this one receives. Otherwise a client could get an event, and then
// miss it in a serializable read.
func (n *Node) NewWatchRouter() *router.Router {
	values := n.store.LocalValues()
	r := router.New(router.Config{
		Env: n.cfg.Env, Dialer: values.Dialer(n.cfg.Dialer, n.router.ObserveRevision), Endpoints: n.endpoints(),
		Cluster: n.cfg.Identity.Cluster, Logger: n.log, DirectOnly: true, RestoringIsFinal: true,
		RoundTrip: &n.roundTrip, HeardPolicy: n.policy.Heard(), SuppliesValues: values.Supplies,
		Vouch: n.vouch,
	})
	n.routers.add(r)
	r.AddNodeAddresses(n.addresses.Addresses())
	return r
}
