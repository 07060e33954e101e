package router

import (
	"time"

	"github.com/kiloraft/kiloraft/network/retry"
)

var (
	routeBackoff    = retry.Backoff{Min: 2 * time.Millisecond, Max: 500 * time.Millisecond}
	busyBackoff     = retry.Backoff{Min: 10 * time.Millisecond, Max: time.Second}
	revisionBackoff = retry.Backoff{Min: routeBackoff.Min, Max: busyBackoff.Max}
	connectBackoff  = retry.Backoff{Min: 100 * time.Millisecond, Max: 2 * time.Second}
	infoBackoff     = retry.Backoff{Min: 100 * time.Millisecond, Max: 2 * time.Second}
)

// immediateRetriesMax bounds the retries that follow each other without a backoff. A hint may
// lead to the right replica at once, but hints that lead in circles end in a backoff.
const immediateRetriesMax = 4

// reroutedMax is the number of requests that back off, up to which a change of a route ends their backoff early.
const reroutedMax = 1024

// jitter returns the wait before the n-th repetition, n from 0. It is uniform between half of its
// bound and the bound: requests that failed together are spread out.
func (r *Router) jitter(b retry.Backoff, n int) time.Duration {
	d := b.Pause(n)
	return d/2 + time.Duration(r.cfg.Env.Uint64()%uint64(d/2+1))
}

// sendAgain dispatches a request at once, or after a backoff if it had immediateRetriesMax
// immediate retries.
func (r *Router) sendAgain(q *Request) {
	q.immediateRetries++
	if q.immediateRetries > immediateRetriesMax {
		r.backOff(q, routeBackoff)
		return
	}
	r.dispatch(q)
}

// backOff dispatches a request again after a backoff. A routeBackoff ends early if the route
// changes. The others last to their end, because another route would not help.
func (r *Router) backOff(q *Request, b retry.Backoff) {
	state := stateThrottled
	if b == routeBackoff {
		state = stateBackingOff
		r.forgetOldBackoffs(q)
	}
	r.backOffFor(q, r.jitter(b, q.backoffs), state)
}

// backOffFor dispatches a request again after a wait in stateBackingOff or stateThrottled.
func (r *Router) backOffFor(q *Request, wait time.Duration, state attemptState) {
	if r.fatal != nil {
		r.dispatch(q)
		return
	}
	r.noteSetback(q)
	r.timers.set(&q.backoff, r.now+wait)
	q.backoffs++
	q.immediateRetries, q.askedDirectory = 0, false
	q.state = state
	r.backingOff.push(q)
}

// backoffEnded dispatches a request whose backoff timer expired.
func (r *Router) backoffEnded(q *Request) {
	if q.node != nil || q.state != stateBackingOff && q.state != stateThrottled {
		return // its route changed in this very turn
	}
	r.backingOff.remove(q)
	q.state = stateRouting
	r.dispatch(q)
}
