package router

import (
	"bytes"
	"cmp"
	"slices"
	"sync"
	"time"

	"github.com/kiloraft/kiloraft/shard"
)

// WatchOptions say what a watch delivers.
type WatchOptions struct {
	Span  shard.Span     // in the user keyspace
	After shard.Revision // events above it; it may be in the future
	Flags shard.WatchFlags
	// BufferBytes bounds the events that wait for Next; 0: 8 MiB. Each shard may exceed its share by one revision.
	BufferBytes int
	// Fragments lets Next divide a revision that does not fit into the buffer. The watch then holds about twice as much at most, or 16 KiB
	// and one event for each shard if that is more.
	Fragments bool
	// AskInterval is the least time between two rounds of questions to the nodes. Events wait for that much longer, and the nodes
	// work less. A request for progress does not wait. A watch of more than nine nodes or 256 shards may pause for up
	// to 100 ms by itself.
	AskInterval time.Duration
	// Meter, if not nil, is told by how many bytes the memory of the watch has grown or shrunk. It is called from
	// steps. An error ends the watch. The sum is 0 after the end.
	Meter func(bytes int) error
	// IdleMeter, if not nil, replaces Meter for the memory that the watch takes without any events. Router.Watch
	// makes the first call, so that a watch can be refused before it begins.
	IdleMeter func(bytes int) error
	// Admit, if not nil, replaces IdleMeter for the growth of a new watch. A watch is new until each of its shards has
	// answered once, however long that takes. Bytes that Admit refuses are not released later. It needs an IdleMeter.
	Admit func(bytes int) error
}

// Watch delivers the events of a span in order of revision, each of them once. Its methods are safe for concurrent use
// and do not block.
//
// A watch has a subscription in each shard of its span (subscription.go). Each receives its shard's events in order, and
// hears up to which revision the shard is closed. The lowest of these revisions is the frontier: all events up to it have
// arrived, and are delivered.
//
// Within one shard every event arrives closed. Otherwise an event at X waits for the other shards, which may have nothing
// to say. So the watch asks their nodes to close up to X (bundle.go). Each node has one such question at a time, which is for
// the newest event of the watch. A slow node does not delay the questions to the others. A watch without events sends nothing,
// and neither does one whose revisions have no gaps (watch_merge.go). A wide watch pauses between its rounds of
// questions (watch_ask.go).
//
// The work of a turn grows with the nodes, the loose subscriptions and the events, and not with the idle shards.
type Watch struct {
	router  *Router
	options WatchOptions
	number  uint64 // names its bundles

	// A reader that keeps up calls Next when there is nothing to deliver. That needs no turn: its callback is parked until the
	// next one that serves the watch.
	mu      sync.Mutex
	drained bool // the last turn that served the watch has delivered all that is closed
	parked  nextFunc

	// Owned by the turn:
	subscriptions []*subscription // their spans divide that of the watch
	started       int             // the first so many were dispatched
	bundles       []*bundle
	loose         []*subscription // in no bundle
	renewals      []*subscription // may be owed credit
	merger
	divider
	lender
	rounds
	gapEnds  time.Duration    // of the wait for the revision after the frontier; 0: it has not begun
	askTimer timer            // ends the wait for gapEnds or the next round
	wanted   shard.Revision   // the newest event or request for progress
	progress []shard.Revision // requests without an answer: the oldest and the newest
	next     nextFunc
	checked  func(error) // see Check
	err      error
	due      bool // in Router.watchesDue

	idleBytes   int // estimates the memory of all subscriptions without events
	eventBytes  int // of their events that were not delivered
	metered     int // the sum of what Meter was told
	idleMetered int // the same for IdleMeter and Admit

	unlocated   int  // subscriptions that no node has answered yet; each may still turn out to span several shards
	established bool // unlocated has been 0, so the watch is not new

	// start waits until unlocated is 0. Meanwhile the subscriptions have shard.WatchConfirmsStart. It may be nil.
	start *startBarrier
}

type nextFunc = func(events []shard.Event, closed shard.Revision, err error)

const defaultWatchBufferBytes = 8 << 20

// Watch begins a watch, and keeps none of the options' slices. The caller cancels the watch unless Next has failed. The
// error is an InvalidError, that of IdleMeter or Admit, or ErrClosed.
func (r *Router) Watch(o WatchOptions) (*Watch, error) { return r.watch(o, func(*Watch) {}) }

// watch is Watch with a function that the turn calls before it starts the first subscription.
func (r *Router) watch(o WatchOptions, begin func(*Watch)) (*Watch, error) {
	if o.Flags&(shard.WatchOmitValues|shard.WatchConfirmsStart) != 0 {
		return nil, &shard.InvalidError{Field: "options", Reason: "are not those of a watch"}
	}
	o.Span = shard.Span{Start: bytes.Clone(o.Span.Start), End: bytes.Clone(o.Span.End)}
	if o.BufferBytes <= 0 {
		o.BufferBytes = defaultWatchBufferBytes
	}
	w := &Watch{router: r, options: o, number: r.watches.Add(1), merger: merger{frontier: o.After}}
	w.askTimer.owner = timerFunc(w.serveLater)
	c := w.subscribe(o.Span, o.After).command()
	if err := c.Check(); err != nil {
		return nil, err
	}
	w.meterIdle()
	if w.err != nil {
		return nil, w.abandon(w.err)
	}
	if !w.post(func() { begin(w) }) {
		return nil, w.abandon(ErrClosed)
	}
	return w, nil
}

// abandon releases the memory of a watch that no turn has seen, and returns err.
func (w *Watch) abandon(err error) error {
	w.idleBytes = 0
	w.meterIdle()
	return err
}

// Check calls done with the error that has ended the watch, or nil. By then the watch was metered for all shards that
// the router has cached. That takes a turn, and no round trip. done must not block. Check must not be called again
// before done.
func (w *Watch) Check(done func(error)) {
	if !w.post(func() { w.checked = done }) {
		done(ErrClosed)
	}
}

// Next calls done once, when there are events or requested progress. The events are in order of revision and key, and
// belong to the caller. With them it has all events up to closed, which was allocated. done must not block. Next must
// not be called again before done.
//
// With WatchOptions.Fragments the last events may be above closed. They are a fragment of the next revision. The following
// answers continue it, and each has at least one of its events, until one closes it.
//
// An error ends the watch: a shard.CompactedError, an InvalidError if a node has too many watches of this router, an
// error of a replica whose disk fails, a DeniedError, that of Meter, the cause of Cancel, or ErrClosed. The watch outlasts
// all other failures.
func (w *Watch) Next(done func(events []shard.Event, closed shard.Revision, err error)) {
	if !w.park(done) && !w.post(func() { w.next = done }) {
		done(nil, 0, ErrClosed)
	}
}

func (w *Watch) park(done nextFunc) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.drained {
		w.parked = done
	}
	return w.drained
}

// setDrained also takes over a parked callback.
func (w *Watch) setDrained(drained bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.drained = drained; w.parked != nil {
		w.next, w.parked = w.parked, nil
	}
}

// RequestProgress makes Next report when the watch is closed up to a revision, also without events. The revision must
// have been allocated. Several requests may get one answer.
func (w *Watch) RequestProgress(revision shard.Revision) {
	w.post(func() {
		w.wanted = max(w.wanted, revision)
		w.progress = append(w.progress[:min(len(w.progress), 1)], w.wanted)
	})
}

// Cancel ends the watch with an error that is not nil. It does nothing if the watch has ended.
func (w *Watch) Cancel(cause error) { w.post(func() { w.fail(cause) }) }

// post changes the watch in the next turn. It reports false if the router is closed.
func (w *Watch) post(change func()) bool {
	return w.router.addEvent(event{run: func() {
		change()
		w.serveLater()
	}})
}

func (w *Watch) fail(err error) {
	w.err = cmp.Or(w.err, err)
	w.serveLater()
}

// serveLater makes the turn serve the watch once, after all responses.
func (w *Watch) serveLater() {
	if !w.due {
		w.due = true
		w.router.watchesDue = append(w.router.watchesDue, w)
	}
}

func (r *Router) serveWatches() {
	for _, w := range r.watchesDue {
		w.serve()
		w.due = false
	}
	r.watchesDue = emptied(r.watchesDue)
}

func (w *Watch) serve() {
	w.setDrained(false)
	if w.startSubscriptions(); w.err == nil {
		w.advance()
		w.startSubscriptions()
	}
	if w.err != nil {
		for _, s := range w.subscriptions {
			s.cancel()
		}
		w.router.timers.clear(&w.askTimer)
		w.subscriptions, w.loose, w.renewals = nil, nil, nil
		w.idleBytes, w.eventBytes = 0, 0
		w.merger, w.divider = merger{}, divider{}
		w.meter()
		w.answer(nil, 0)
	}
	if w.start != nil && (w.err != nil || w.unlocated == 0) {
		w.start.answered(nil, 0, w.err)
	}
	if done := w.checked; done != nil {
		w.checked = nil
		done(w.err)
	}
}

func (w *Watch) startSubscriptions() {
	for ; w.err == nil && w.started < len(w.subscriptions); w.started++ {
		w.router.start(&w.subscriptions[w.started].request) // adds one for what lies beyond its shard
	}
}

// advance delivers what is closed, and asks the nodes for more.
func (w *Watch) advance() {
	before, closed := w.frontier, shard.MaxRevision
	for _, s := range w.loose {
		closed = min(closed, s.closed)
	}
	for _, b := range w.bundles {
		closed = min(closed, b.closed)
	}
	w.merger.advance(closed)
	w.updateCrowded()
	if w.next != nil {
		w.deliver()
	} else {
		w.meter()
	}
	for _, s := range w.renewals {
		s.renew()
		w.coalesce(s)
	}
	w.renewals = w.renewals[:0]
	w.recallLoans()
	if w.frontier > before || w.frontier >= w.wanted {
		w.gapEnds = 0
	}
	if w.frontier < w.wanted && (w.owesProgress() || !w.waitsForGap()) {
		w.ask()
	}
}

// owesProgress reports whether a request for progress is above the frontier.
func (w *Watch) owesProgress() bool {
	n := len(w.progress)
	return n > 0 && w.progress[n-1] > w.frontier
}

// waitsForGap reports whether the watch still gives a missing revision time to arrive.
func (w *Watch) waitsForGap() bool {
	if !w.expectsGapToFill() {
		return false
	}
	if w.gapEnds == 0 {
		w.gapEnds = w.router.now + gapPatience
	}
	return w.waitsUntil(w.gapEnds)
}

// waitsUntil reports whether a time is still to come. Then the watch is served again by that time.
func (w *Watch) waitsUntil(end time.Duration) bool {
	r := w.router
	if r.now >= end {
		return false
	}
	if !w.askTimer.set || w.askTimer.at > end {
		r.timers.clear(&w.askTimer)
		r.timers.set(&w.askTimer, end)
	}
	return true
}

func (w *Watch) deliver() {
	if w.crowded {
		w.takeFragment()
	}
	events, frontier := w.keepLastBack(w.takeReady()), w.frontier
	if len(events) == 0 && w.isDividing() {
		w.meter()
		return
	}
	requests := len(w.progress)
	w.progress = slices.DeleteFunc(w.progress, func(r shard.Revision) bool { return r <= frontier })
	if frontier == w.options.After { // which may be in the future
		frontier = min(frontier, w.wanted)
	}
	if w.meter(); w.err == nil && (len(events) > 0 || len(w.progress) < requests) {
		w.setDrained(true)
		w.answer(events, frontier)
	}
}

func (w *Watch) meterIdle() {
	switch growth := w.idleBytes - w.idleMetered; {
	case w.options.IdleMeter == nil || growth == 0:
	case growth > 0 && !w.established && w.options.Admit != nil:
		err := w.options.Admit(growth)
		if w.err = cmp.Or(w.err, err); err == nil {
			w.idleMetered += growth
		}
	default:
		w.idleMetered += growth
		w.err = cmp.Or(w.err, w.options.IdleMeter(growth))
	}
	w.established = w.established || w.unlocated == 0
}

func (w *Watch) meter() {
	w.meterIdle()
	bytes := w.eventBytes
	if w.options.IdleMeter == nil {
		bytes += w.idleBytes
	}
	if growth := bytes - w.metered; w.options.Meter != nil && growth != 0 {
		w.metered += growth
		w.err = cmp.Or(w.err, w.options.Meter(growth))
	}
}

func (w *Watch) answer(events []shard.Event, closed shard.Revision) {
	if done := w.next; done != nil {
		w.next = nil
		done(events, closed, w.err)
	}
}
