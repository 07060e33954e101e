package router

import (
	"slices"

	"github.com/kiloraft/kiloraft/shard"
)

// When two shards merge, a watch across them has two subscriptions in one shard. That is correct, but a queue splits and merges at
// new keys for ever, and its watch would collect subscriptions without bound. So one subscription replaces the two.
//
// It does so only when both are live in the merged shard. Before that, one of them may be closed below the GC threshold. The node
// serves it because its own span has not changed there, which need not hold for the other one's.
//
// The replacement begins at the lower closed revision, or at the frontier. So the watch must hold no event of its span above the
// frontier, or that would arrive again. Such an event may also lie in another subscription: the parent of a split keeps all of its own.

// mayCoalesce reports whether one subscription can replace a and b, which follows it. Either may be nil.
func mayCoalesce(a, b *subscription) bool {
	return a != nil && b != nil && a.request.target.Shard == b.request.target.Shard && a.bundle != nil && a.bundle == b.bundle &&
		a.closedSize+a.openSize+b.closedSize+b.openSize == 0 && max(a.inParent, b.inParent) <= a.watch.frontier
}

// coalesce replaces a subscription, and all its neighbours in the same shard that hold no events.
func (w *Watch) coalesce(s *subscription) {
	first, last := s, s
	for mayCoalesce(first.before, first) {
		first = first.before
	}
	for mayCoalesce(last, last.after) {
		last = last.after
	}
	if first == last {
		return
	}
	closed, span := shard.MaxRevision, shard.Span{Start: first.span.Start, End: last.span.End}
	for old := first; old != last.after; old = old.after {
		old.cancel()
		old.leaveLoose()
		closed = min(closed, old.closed)
		w.idleBytes -= old.idleBytes()
		w.started--
	}
	w.subscriptions = slices.DeleteFunc(w.subscriptions, func(old *subscription) bool { return span.Contains(old.span.Start) })
	w.subscribe(span, closed).link(first.before, last.after)
}

// link puts a subscription between its neighbours. Either may be nil.
func (s *subscription) link(before, after *subscription) {
	if s.before = before; before != nil {
		before.after = s
	}
	if s.after = after; after != nil {
		after.before = s
	}
}
