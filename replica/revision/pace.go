package revision

import (
	"slices"
	"sync"
	"time"

	"github.com/kiloraft/kiloraft/internal/env"
	"github.com/kiloraft/kiloraft/shard"
)

const (
	// paceInterval is the mean time between two requests of other nodes that the oracle serves: 25,000 per second.
	paceInterval = 40 * time.Microsecond
	// paceBurst is how far requests may run ahead of their intervals. It also makes up for timers that are late.
	paceBurst = 10 * time.Millisecond
)

// pacer bounds the requests that the oracle serves for other nodes, however many nodes there are.
//
// A busy node sends its next request when it has the answer to the last. So without a bound the oracle would serve
// nodes/RTT requests per second, and a hundred nodes would take several cores of one. A request that is held makes its
// node's next one larger: the bound is on requests, not on revisions. It adds up to paceInterval per busy node to a write.
//
// Invariant: held has at most one request of each node, and is not empty exactly while the timer runs.
type pacer struct {
	env   env.Env
	queue env.Queue
	serve func(remoteRequest)

	mu   sync.Mutex
	due  time.Duration // when the intervals of all requests so far end
	held []remoteRequest
}

// remoteRequest is the request of another node for n revisions.
type remoteRequest struct {
	source  shard.NodeID
	number  uint64
	n       int
	voucher uint64 // its epoch, or 0
}

// submit serves a request now, or together with all that are held.
func (p *pacer) submit(q remoteRequest) {
	p.mu.Lock()
	if i := slices.IndexFunc(p.held, func(held remoteRequest) bool { return held.source == q.source }); i >= 0 {
		p.held[i] = q // the node has given the earlier one up
		p.mu.Unlock()
		return
	}
	now := p.env.Now()
	p.due = max(p.due, now) + paceInterval
	wait := p.due - paceBurst - now
	if len(p.held) == 0 && wait <= 0 {
		p.mu.Unlock()
		p.serve(q)
		return
	}
	if p.held = append(p.held, q); len(p.held) == 1 {
		p.env.AfterFunc(wait, p.queue, p.release)
	}
	p.mu.Unlock()
}

func (p *pacer) release() {
	p.mu.Lock()
	held := p.held
	p.held = nil
	p.mu.Unlock()
	for _, q := range held {
		p.serve(q)
	}
}
