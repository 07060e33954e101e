package replica

// A read of the latest state normally ignores the writes that are on their way. But a watch may have begun after the
// revision of such a write. Whoever opens the watch and then reads would get the write from neither.
//
// The Go client and the etcd API therefore wait for such writes before they confirm a watch (router/watch_start.go).
// A leader has two rules for when they cannot:
//
//   - While a write is on its way that a new subscription leaves out, reads of the subscription's keys wait for it.
//     This serves those who read before the watch is confirmed, such as a script that has started `kiloraft watch` in
//     the background.
//   - No read overtakes a stuck write of its keys (stuck_writes.go). This serves a watch that cannot reach the leader.

import (
	"bytes"

	"github.com/kiloraft/kiloraft/shard"
)

// watchStart covers the subscriptions that have begun after writes without an outcome. It is never modified.
type watchStart struct {
	span  shard.Span     // from the first of their keys to the last
	after shard.Revision // the highest revision after which one has begun; it was allocated
}

// noteWatchStart is called for each new subscription.
func (a *revisionAllocator) noteWatchStart(span shard.Span, after shard.Revision) {
	a.mu.Lock()
	defer a.mu.Unlock()
	after = min(after, a.r.store.NewestRevision()) // a watch from the future must not delay reads until then
	if after < a.lowest {
		return
	}
	if other := a.watchStart.Load(); other != nil {
		span.Start, span.End = shard.MinKey(span.Start, other.span.Start), shard.MaxKey(span.End, other.span.End)
		after = max(after, other.after)
	}
	a.watchStart.Store(&watchStart{shard.Span{Start: bytes.Clone(span.Start), End: bytes.Clone(span.End)}, after})
}

// endWatchStartLocked is called when lowest has changed.
func (a *revisionAllocator) endWatchStartLocked() {
	if start := a.watchStart.Load(); start != nil && start.after < a.lowest {
		a.watchStart.Store(nil)
	}
}

// confirmLatest confirms a read of the latest state, after the writes that a watch of its keys may leave out, and those
// that no part holds up (validate.go).
func (rd *read) confirmLatest() {
	a := &rd.r.allocator
	awaited, err := a.meetStuckWrites(rd)
	awaited = max(awaited, a.meetValidations(rd))
	if start := a.watchStart.Load(); start != nil && mayRead(&rd.command, start.span) {
		awaited = max(awaited, start.after)
	}
	switch {
	case err != nil:
		rd.fail(err)
	case awaited != 0:
		rd.watchedAfter = awaited
		a.awaitWrites(rd)
	default:
		rd.confirm()
	}
}

// awaitedRevision returns the revision up to which the read waits for the leader's writes.
func (rd *read) awaitedRevision() shard.Revision { return max(rd.command.Revision, rd.watchedAfter) }

// mayRead reports whether a client's read may return a key of a span.
func mayRead(c *shard.Command, span shard.Span) bool {
	switch c.Kind {
	case shard.KindGet:
		return span.Contains(c.Key)
	case shard.KindScan:
		return span.Overlaps(shard.Span{Start: c.Start, End: c.End})
	}
	return c.Kind == shard.KindBatch
}
