package router

// A watch from now begins after the newest revision that was allocated. The write of such a revision may still be on
// its way, and a read of the latest state does not wait for it.
//
// Invariant: once a watch from now is open, every linearizable read that begins sees all writes of the watched keys up
// to the watch's start. The watch delivers the others.
//
// # The simple case
//
// The watch opens when its shards are closed up to its start, which a barrier waits for. The leaders hold the first
// response of each subscription back until then (shard.WatchConfirmsStart), so opening takes one round trip.
//
// Below cluster version 16 they cannot, and a subscription counts as closed up to its start anyway. So the barrier has a
// second watch, which begins one revision earlier and asks for progress. That selects no events, or an exclusive one
// would take its frontier past a shard that is behind (watch_merge.go).
//
// # What breaks
//
// A shard without a quorum never answers. The router cannot tell it from a shard that serves other clients, and has a
// write on its way.
//
// # The rule
//
// No leader lets a read overtake a write whose revision is WatchStartWaitMax old (replica/watch_start.go). So a watch
// may open without its shards if its start is that old. The first barrier that meets an outage waits for so long, and
// leaves its revision to the router. Later watches that cannot reach a shard begin after that revision, at once:
//
//	time  newest  the watch of    opens at  begins after
//	0 s   100     a lost shard    3 s       100
//	3 s   130     a lost shard    3 s       100
//	3 s   131     a healthy one   3 s       131
//
// The second watch may deliver writes that were acknowledged before it began. To begin it after 130 would lose a write
// with revision 129, if the shard is only out of this router's reach.

import (
	"errors"
	"maps"
	"time"

	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/shard"
)

const (
	// WatchStartWaitMax bounds the wait of a watch from now for its shards.
	WatchStartWaitMax = 3 * time.Second
	// outageMemory is how long the revision of an expired barrier serves later watches. It bounds how old their first
	// events are.
	outageMemory = 30 * time.Second
	// stalledWait is how long a barrier waits for a shard whose leader has let an earlier one expire. That leader may
	// have recovered, or hold back only other keys.
	stalledWait = 16 * time.Millisecond
)

// WatchStartOptions describe a watch from now.
type WatchStartOptions struct {
	Span      shard.Span
	Revisions shard.Revisions // of a moment after the watch was asked for
	// IdleMeter is that of WatchOptions, for the barrier. It may be nil.
	IdleMeter func(bytes int) error
}

// outage is what expired barriers have taught a router. It belongs to the turn.
type outage struct {
	revision shard.Revision // was allocated at least WatchStartWaitMax ago
	until    time.Duration  // when revision is no longer used
	// stalled has the shards that did not refuse a barrier and did not close, with the time when they are forgotten.
	stalled map[shard.ID]time.Duration
	// probe is a barrier that goes on after its watch has opened, and so renews the other fields. It may be nil.
	probe *startBarrier
}

// startBarrier decides when a watch from now opens. It belongs to the turn.
type startBarrier struct {
	watch     *Watch
	borrowed  bool // the watch is the caller's, and outlasts the barrier
	revisions shard.Revisions
	began     time.Duration
	timer     timer
	done      func(after shard.Revision, err error) // nil when it was called
}

// WatchFromNow is Watch after the newest revision, together with AwaitWatchStart. It ignores o.After. If done gets an
// earlier revision, the caller cancels the watch and begins another one there. A failure of the barrier is reported by
// the watch. After an error done is not called.
func (r *Router) WatchFromNow(o WatchOptions, revisions shard.Revisions, done func(after shard.Revision)) (*Watch, error) {
	o.After = revisions.Newest
	if r.RequestVersion(clusterversion.V16) {
		b := &startBarrier{borrowed: true, revisions: revisions, done: func(after shard.Revision, _ error) { done(after) }}
		return r.watch(o, b.beginConfirmed)
	}
	// The subscriptions of the watch protect readers that do not wait for done, so they are first.
	w, err := r.Watch(o)
	if err != nil {
		return nil, err
	}
	r.AwaitWatchStart(WatchStartOptions{Span: o.Span, Revisions: revisions}, func(after shard.Revision, err error) {
		if err != nil {
			w.Cancel(err)
		}
		done(after)
	})
	return w, nil
}

// AwaitWatchStart calls done once, within WatchStartWaitMax, with the revision after which a watch from now begins.
// That is the newest revision, or an earlier one if a shard of the span is unavailable.
//
// done must not block. Its error is one of Router.Watch or Watch.Next, or the cause that cancel was given. The revision
// is then the newest one.
func (r *Router) AwaitWatchStart(o WatchStartOptions, done func(after shard.Revision, err error)) (cancel func(error)) {
	newest := o.Revisions.Newest
	b := &startBarrier{revisions: o.Revisions, done: done}
	options, begin := WatchOptions{Span: o.Span, After: newest, Flags: shard.WatchNoPuts | shard.WatchNoDeletes,
		IdleMeter: o.IdleMeter}, b.beginConfirmed
	if !r.IsActive(clusterversion.V16) {
		options.After, begin = newest-1, b.beginAsking
	}
	w, err := r.watch(options, begin)
	if err != nil {
		done(newest, err)
		return func(error) {}
	}
	return w.Cancel
}

// beginConfirmed waits for the first responses of a watch that begins after the newest revision.
func (b *startBarrier) beginConfirmed(w *Watch) {
	w.start = b
	b.begin(w)
}

// beginAsking waits for the progress of a watch that begins one revision earlier.
func (b *startBarrier) beginAsking(w *Watch) {
	w.next = b.answered
	w.RequestProgress(b.revisions.Newest)
	b.begin(w)
}

func (b *startBarrier) begin(w *Watch) {
	b.watch, b.began, b.timer.owner = w, w.router.now, timerFunc(b.advance)
	b.advance()
}

// advance opens the watch if it may, and else sets the timer for the next try.
func (b *startBarrier) advance() {
	r := b.watch.router
	o, waited, deadline := &r.outage, r.now-b.began, b.began+WatchStartWaitMax
	switch {
	case r.now >= deadline:
		b.noteOutage()
		b.end(b.revisions.Newest, nil)
	case b.done == nil || r.now >= o.until || o.revision < b.revisions.Compacted:
		r.timers.set(&b.timer, deadline)
	case !b.lacksShard(waited):
		r.timers.set(&b.timer, min(r.now+max(waited, tick), deadline))
	case o.probe == nil && b.borrowed: // the caller will cancel its watch, so another barrier has to be the probe
		r.AwaitWatchStart(WatchStartOptions{Span: b.watch.options.Span, Revisions: b.revisions}, func(shard.Revision, error) {})
		b.end(min(o.revision, b.revisions.Newest), nil)
	case o.probe == nil:
		o.probe = b
		r.timers.set(&b.timer, deadline)
		b.open(min(o.revision, b.revisions.Newest), nil)
	default:
		b.end(min(o.revision, b.revisions.Newest), nil)
	}
}

// awaited yields the subscriptions that hold the barrier back.
func (b *startBarrier) awaited(yield func(*subscription) bool) {
	for _, s := range b.watch.subscriptions {
		closed := s.closed
		if s.bundle != nil {
			closed = max(closed, s.bundle.closed)
		}
		isUnconfirmed := b.watch.start == b && !s.located
		if (isUnconfirmed || closed < b.revisions.Newest) && !yield(s) {
			return
		}
	}
}

// lacksShard reports whether the barrier waits for a shard that seems unavailable.
func (b *startBarrier) lacksShard(waited time.Duration) bool {
	r := b.watch.router
	for s := range b.awaited {
		if s.isRetrying() || (waited >= stalledWait && r.now < r.outage.stalled[s.request.target.Shard]) {
			return true
		}
	}
	return false
}

// isRetrying reports whether the subscription has found no leader, and has had to back off.
func (s *subscription) isRetrying() bool { return s.request.backoffs > 0 && !s.isHeard() }

// noteOutage is called when the barrier has expired.
func (b *startBarrier) noteOutage() {
	r := b.watch.router
	o := &r.outage
	o.revision, o.until = b.revisions.Newest, r.now+outageMemory
	maps.DeleteFunc(o.stalled, func(_ shard.ID, until time.Duration) bool { return until <= r.now })
	if o.stalled == nil {
		o.stalled = map[shard.ID]time.Duration{}
	}
	for s := range b.awaited {
		if id := s.request.target.Shard; id != 0 && !s.isRetrying() {
			o.stalled[id] = o.until
		}
	}
}

// answered is called when the shards are closed, or the barrier's watch has failed. It is a nextFunc.
func (b *startBarrier) answered(_ []shard.Event, _ shard.Revision, err error) {
	// A node of 0.14.0 refuses a revision that is older than the retention. Its write is then long over.
	if errors.Is(err, shard.ErrCompacted) {
		err = nil
	}
	if o := &b.watch.router.outage; o.probe == b {
		for _, s := range b.watch.subscriptions {
			delete(o.stalled, s.request.target.Shard)
		}
	}
	b.end(b.revisions.Newest, err)
}

// end releases the barrier, and opens the watch unless it is open.
func (b *startBarrier) end(after shard.Revision, err error) {
	r := b.watch.router
	r.timers.clear(&b.timer)
	if r.outage.probe == b {
		r.outage.probe = nil
	}
	b.watch.start = nil
	if !b.borrowed {
		b.watch.next = nil
		b.watch.Cancel(ErrClosed)
	}
	b.open(after, err)
}

func (b *startBarrier) open(after shard.Revision, err error) {
	if done := b.done; done != nil {
		b.done = nil
		done(after, err)
	}
}
