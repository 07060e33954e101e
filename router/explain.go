package router

// A request that gives up says why from its own attempts. A caller that waits for a shared request, or for a watch, has
// none. It gets the same explanation from the recent attempts of other requests to its shards.

import (
	"bytes"
	"time"

	"github.com/kiloraft/kiloraft/shard"
)

const (
	// setbacksMax is the number of shards whose last setback is kept. Shards share a place by their IDs.
	setbacksMax = 64
	// setbackMemory is how long a setback says something about its shard. It is longer than any backoff.
	setbackMemory = rateWaitMax + time.Second
)

// setback is the last backoff of any request to a shard.
type setback struct {
	route    *Route // nil: there was none
	at       time.Duration
	attempts int
	err      error // of the last attempt; nil: no replica could be reached
}

func (r *Router) noteSetback(q *Request) {
	route := q.unreached
	if route == nil {
		route, _ = r.routes.Shard(q.target.Shard)
	}
	if route != nil {
		r.setbacks[route.Descriptor.ID%setbacksMax] = setback{route, r.now, q.attempts, unshared(q.lastError)}
	}
}

// unshared copies a RateLimitError, because the caller of a request may change its error.
func unshared(err error) error {
	if limited, ok := err.(*shard.RateLimitError); ok {
		return new(*limited)
	}
	return err
}

// Explain calls done once with the error that a read of a span would have if it gave up now. done must not block.
func (r *Router) Explain(span shard.Span, cause error, done func(*GaveUpError)) {
	if !r.addEvent(event{run: func() { done(r.explain(span, cause)) }}) {
		done(&GaveUpError{Cause: cause, Attempts: 1, Last: ErrClosed})
	}
}

// explain looks at the meta shard last: every other shard may need it for a route or a revision.
func (r *Router) explain(span shard.Span, cause error) *GaveUpError {
	for _, s := range [...]shard.Span{span, shard.SystemSpan()} {
		last := r.lastSetback(s)
		if obstacle := r.spanObstacle(s, last.route); obstacle != "" || last.err != nil {
			attempts := max(last.attempts, 1)
			return &GaveUpError{Cause: cause, Attempts: attempts, Last: unshared(last.err), Obstacle: obstacle}
		}
	}
	return &GaveUpError{Cause: cause, Attempts: 1}
}

// lastSetback returns the last recent setback that a request for a span could have had, or the zero value.
func (r *Router) lastSetback(span shard.Span) (last setback) {
	for _, s := range &r.setbacks {
		if s.route == nil || r.now-s.at > setbackMemory || s.at < last.at || !s.route.Descriptor.Span.Overlaps(span) {
			continue
		}
		limited, ok := s.err.(*shard.RateLimitError)
		if !ok || limited.Prefix == "" || bytes.HasPrefix(span.Start, shard.UserKey([]byte(limited.Prefix))) {
			last = s
		}
	}
	return last
}

// spanObstacle returns the first obstacle of a span's shards, or "". unreached replaces a route that is not cached.
func (r *Router) spanObstacle(span shard.Span, unreached *Route) string {
	for q := (Request{key: span.Start, history: history{unreached: unreached}}); ; {
		text := r.obstacle(&q)
		route, ok := r.routeOf(&q)
		if text != "" || !ok || bytes.Compare(route.Descriptor.Span.End, span.End) >= 0 {
			return text
		}
		q.key = route.Descriptor.Span.End
	}
}
