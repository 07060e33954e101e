package router

import (
	"bytes"
	"time"

	"github.com/kiloraft/kiloraft/shard"
)

// Locate finds the shards that hold the given keys, which are in order and do not overlap. done is called
// once, from a step, with the spans of the shards in order; they may be out of date, and never overlap.
// Its error is ErrClosed, or a GaveUpError if that takes longer than timeout.
func (r *Router) Locate(keys []shard.KeyRange, timeout time.Duration, done func(spans []shard.Span, err error)) {
	if !r.addEvent(event{run: func() {
		l := &location{router: r, keys: keys, until: r.now + timeout, done: done}
		l.next()
	}}) {
		done(nil, ErrClosed)
	}
}

// location is a call of Locate. It belongs to the turn.
type location struct {
	router *Router
	keys   []shard.KeyRange // whose shards are not found yet
	until  time.Duration
	spans  []shard.Span
	done   func([]shard.Span, error)
}

// next finds the shards that the cache has. For the next one that it lacks it sends a request to nowhere,
// which ends as soon as it has a route.
func (l *location) next() {
	for len(l.keys) > 0 {
		route, ok := l.router.routes.Lookup(l.keys[0].Start)
		if !ok {
			l.router.findRoute(l.keys[0].Start, l.until, func(_ shard.Result, err error) {
				if err != nil {
					l.done(nil, err)
					return
				}
				l.next()
			})
			return
		}
		span := route.Descriptor.Span
		// A merge may have become known since the span before was found. Its keys must not be located twice.
		if n := len(l.spans); n > 0 {
			span.Start = shard.MaxKey(span.Start, l.spans[n-1].End)
		}
		l.spans = append(l.spans, span)
		for len(l.keys) > 0 && bytes.Compare(l.keys[0].Start, span.End) < 0 {
			if end := l.keys[0].End; end != nil && bytes.Compare(span.End, end) < 0 {
				l.keys[0].Start = span.End // the rest of the range
				break
			}
			l.keys = l.keys[1:]
		}
	}
	l.done(l.spans, nil)
}

// findRoute calls done within the turn when the route of a key is known.
func (r *Router) findRoute(key []byte, until time.Duration, done func(shard.Result, error)) {
	q := &Request{internal: done}
	r.prepare(q, &shard.Command{Kind: shard.KindGet, Key: key}, &Options{})
	q.size, q.onlyRoute, q.deadline.at = 0, true, until
	r.start(q)
}
