package router

// A request that exceeds a rate waits and is sent again. Only that request waits: its connection and its node's queue go on.
//
// An exponential backoff would be unfair. The longer a request has waited the less often it would ask, so with many callers some
// would time out while new ones pass. Instead the refused requests of one limit form a queue, and return one at a time, at its rate.

import (
	"maps"
	"time"

	"github.com/kiloraft/kiloraft/network/retry"
	"github.com/kiloraft/kiloraft/shard"
)

const (
	// rateWaitMax bounds one wait, so that a request notices when its limit is raised or removed.
	rateWaitMax = 4 * time.Second
	// rateQueuesMax bounds the queues that a router remembers.
	rateQueuesMax = 1000
)

// rateQueues has for each limit the time at which its queue will be empty.
type rateQueues map[rateLimit]time.Duration

// rateLimit is one bucket. Each node has its own.
type rateLimit struct {
	prefix, user string
	node         shard.NodeID
}

// waitForRate dispatches a request again when its limit should have a token for it.
func (r *Router) waitForRate(q *Request, refusal *shard.RateLimitError) {
	limit := rateLimit{prefix: refusal.Prefix, user: refusal.User}
	if route, ok := r.routes.Shard(q.target.Shard); ok {
		replica, _ := route.Descriptor.Replica(q.target.Replica)
		limit.node = replica.Node
	}
	wait := max(refusal.RetryAfter, r.rateQueues[limit]-r.now)
	if wait > rateWaitMax {
		wait = r.jitter(retry.Backoff{Min: rateWaitMax, Max: rateWaitMax}, 0)
	} else {
		r.extendRateQueue(limit, r.now+wait+time.Second/time.Duration(max(1, min(refusal.Rate, uint64(time.Second)))))
	}
	r.backOffFor(q, wait, stateThrottled)
}

func (r *Router) extendRateQueue(limit rateLimit, emptyAt time.Duration) {
	_, known := r.rateQueues[limit]
	if !known && len(r.rateQueues) >= rateQueuesMax {
		maps.DeleteFunc(r.rateQueues, func(_ rateLimit, emptyAt time.Duration) bool { return emptyAt <= r.now })
	}
	if r.rateQueues == nil {
		r.rateQueues = rateQueues{}
	}
	if known || len(r.rateQueues) < rateQueuesMax {
		r.rateQueues[limit] = emptyAt
	}
}
