package router

// While nodes report congestion, a client's large requests wait here (package overload). A node would have to decode
// them before they could wait there, and a write that ends here is known to have had no effect. The router of a node
// holds nothing back, because its callers have windows of their own.

import (
	"errors"
	"time"

	"github.com/kiloraft/kiloraft/access/overload"
	"github.com/kiloraft/kiloraft/shard"
)

// heldCostMin exempts small requests, which cost a node little until it executes them.
const heldCostMin = 4

// congestionMemory is how long a node counts as congested after it has reported so.
const congestionMemory = 3 * time.Second

var errOverloaded = errors.New("it was not sent, because the cluster is overloaded; send fewer requests at a time")

// requestWindow limits the large requests in progress. It belongs to the turn.
type requestWindow struct {
	*overload.Window // nil in the router of a node
	monitor          overload.Monitor
	held             requestList
	// shards share the window equally, by ID, so that a busy one does not hold up the others.
	shards [32]overload.Caller
}

func (w *requestWindow) init(r *Router) {
	w.monitor.Now = r.clock
	after := func(d time.Duration, f func()) { r.cfg.Env.AfterFunc(d, r.queue, f) }
	w.Window = overload.NewWindow(overload.WindowConfig{Monitor: &w.monitor, After: after})
}

// heldCost returns the cost of a command in the window, or 0 if it is exempt.
func (r *Router) heldCost(c *shard.Command) int {
	if r.window.Window == nil || (c.Kind != shard.KindBatch && c.Kind != shard.KindPut && c.Kind != shard.KindScan) {
		return 0
	}
	bytes := len(c.Value)
	for i := range c.Then {
		bytes += len(c.Then[i].Value)
	}
	if cost := overload.CommandCost(c, bytes); cost >= heldCostMin && !c.System() {
		return cost
	}
	return 0
}

// place is the place of a request in the window. It may outlast the request, whose memory is reused.
type place struct {
	router   *Router
	request  *Request // nil once it is done
	ticket   overload.Ticket
	admitted bool
	at       time.Duration // when it was admitted, or else when it was given up
}

// dispatchInWindow dispatches a new request as soon as the window has room for it.
func (r *Router) dispatchInWindow(q *Request) {
	w := &r.window
	p := &place{router: r, request: q, ticket: overload.Ticket{Caller: &w.shards[0], Cost: q.cost}, at: r.now}
	if route, ok := r.routeOf(q); ok {
		p.ticket.Caller = &w.shards[route.Descriptor.ID%shard.ID(len(w.shards))]
	}
	q.place = p
	p.admitted, _ = w.Enter(p.ticket)
	if p.admitted {
		r.dispatch(q)
		return
	}
	p.ticket.Waited, q.lastError = true, errOverloaded
	r.wait(&w.held, q)
	w.Wait(p.ticket, p)
}

// Abandoned implements overload.Waiter.
func (p *place) Abandoned() (at time.Duration, ok bool) { return p.at, p.request == nil }

// Begin implements overload.Waiter. It leaves the dispatch to the next turn, because this one may be ending requests.
func (p *place) Begin(admitted bool) {
	if !admitted {
		return
	}
	r := p.router
	p.admitted, p.at = true, r.clock()
	r.post(func() {
		if q := p.request; q != nil {
			r.window.held.remove(q)
			q.state, q.lastError = stateRouting, nil
			r.dispatch(q)
		}
	})
}

// leave is called when the request is done.
func (p *place) leave(err error) {
	r := p.router
	p.request = nil
	if !p.admitted {
		p.at = r.now
		return
	}
	o := overload.Outcome{Took: max(r.now-p.at, 0), Target: overload.SlowRequest, MayHaveHung: err != nil}
	if _, gaveUp := err.(*GaveUpError); gaveUp {
		o.Target = 0
	}
	r.window.Leave(p.ticket, o)
}
