package router

import (
	"bytes"
	"cmp"
	"slices"
	"sync"

	"github.com/kiloraft/kiloraft/shard"
)

// WatchOptions say what a watch delivers.
type WatchOptions struct {
	Span  shard.Span     // in the user keyspace
	After shard.Revision // events above it; it may be in the future
	Flags shard.WatchFlags
	// BufferBytes bounds the events that wait for Next; 0: 8 MiB. Each shard may exceed its share by one revision.
	BufferBytes int
	// Meter, if not nil, is told by how many bytes the memory of the watch has grown or shrunk. It is called from
	// steps. An error ends the watch. The sum is 0 after the end.
	Meter func(bytes int) error
}

// Watch delivers the events of a span in order of revision, each of them once. Its methods are safe for concurrent use
// and do not block.
//
// A watch has a subscription in each shard of its span (subscription.go). Each receives its shard's events in order, and
// hears up to which revision the shard is closed. The lowest of these revisions is the frontier: all events up to it have
// arrived, and are delivered.
//
// Within one shard every event arrives closed. Otherwise an event at X waits for the other shards, which may have nothing
// to say. So the watch asks them to close up to X. Each has one such question at a time, which is for the newest event of the
// watch. A slow shard does not delay the questions to the others. A watch without events sends nothing.
type Watch struct {
	router  *Router
	options WatchOptions

	// A reader that keeps up calls Next when there is nothing to deliver. That needs no turn: its callback is parked until the
	// next one that serves the watch.
	mu      sync.Mutex
	drained bool // the last turn that served the watch has delivered all that is closed
	parked  nextFunc

	// Owned by the turn:
	subscriptions []*subscription  // their spans divide that of the watch
	started       int              // the first so many were dispatched
	wanted        shard.Revision   // the newest event or request for progress
	progress      []shard.Revision // requests without an answer: the oldest and the newest
	next          nextFunc
	err           error
	metered       int  // the sum of what Meter was told
	due           bool // in Router.watchesDue
}

type nextFunc = func(events []shard.Event, closed shard.Revision, err error)

const defaultWatchBufferBytes = 8 << 20

// Watch begins a watch, and keeps none of the options' slices. The caller cancels the watch unless Next has failed. The
// error is an InvalidError or ErrClosed.
func (r *Router) Watch(o WatchOptions) (*Watch, error) {
	o.Span = shard.Span{Start: bytes.Clone(o.Span.Start), End: bytes.Clone(o.Span.End)}
	if o.BufferBytes <= 0 {
		o.BufferBytes = defaultWatchBufferBytes
	}
	w := &Watch{router: r, options: o}
	c := w.subscribe(o.Span, o.After).command()
	if err := c.Check(); err != nil {
		return nil, err
	}
	if !w.post(func() {}) {
		return nil, ErrClosed
	}
	return w, nil
}

// Next calls done once, when there are events or requested progress. The events are in order of revision and key, and
// belong to the caller. With them it has all events up to closed, which was allocated. done must not block. Next must
// not be called again before done.
//
// An error ends the watch: a shard.CompactedError, an InvalidError if a node has too many watches of this router, an
// error of a replica whose disk fails, that of Meter, the cause of Cancel, or ErrClosed. The watch outlasts all other
// failures.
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
	for ; w.err == nil && w.started < len(w.subscriptions); w.started++ {
		w.router.start(&w.subscriptions[w.started].request) // adds one for what lies beyond its shard
	}
	if w.err == nil {
		w.advance()
	}
	if w.err != nil {
		for _, s := range w.subscriptions {
			s.cancel()
		}
		w.subscriptions = nil
		w.meter()
		w.answer(nil, 0)
	}
}

// advance delivers what is closed, and asks the nodes for more.
func (w *Watch) advance() {
	frontier := shard.MaxRevision
	for _, s := range w.subscriptions {
		frontier = min(frontier, s.closed)
	}
	if w.next != nil {
		w.deliver(frontier)
	} else {
		w.meter()
	}
	for _, s := range w.subscriptions {
		s.control()
	}
}

func (w *Watch) deliver(frontier shard.Revision) {
	events := w.take(frontier)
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

// take removes the events up to a closed revision from all subscriptions, and returns them in order.
func (w *Watch) take(upTo shard.Revision) []shard.Event {
	var runs [][]shard.Event
	for _, s := range w.subscriptions {
		switch run := s.take(upTo); {
		case len(w.subscriptions) == 1 && s.events == nil: // the subscription has let go of the array
			return run
		case len(run) > 0:
			runs = append(runs, run)
		}
	}
	return merge(runs)
}

// merge merges sorted runs, which it clears. It sorts references, because moving an event costs more than comparing it.
func merge(runs [][]shard.Event) []shard.Event {
	type reference struct {
		revision   shard.Revision
		run, index int32
	}
	count := 0
	for _, run := range runs {
		count += len(run)
	}
	order := make([]reference, 0, count)
	for r, run := range runs {
		for i := range run {
			order = append(order, reference{run[i].Revision, int32(r), int32(i)})
		}
	}
	slices.SortFunc(order, func(a, b reference) int {
		if a.revision != b.revision {
			return cmp.Compare(a.revision, b.revision)
		}
		return bytes.Compare(runs[a.run][a.index].Key, runs[b.run][b.index].Key)
	})
	events := make([]shard.Event, count)
	for i, x := range order {
		events[i], runs[x.run][x.index] = runs[x.run][x.index], shard.Event{}
	}
	return events
}

func (w *Watch) meter() {
	if w.options.Meter == nil {
		return
	}
	before := w.metered
	w.metered = 0
	for _, s := range w.subscriptions {
		w.metered += s.bytes()
	}
	if w.metered != before {
		w.err = cmp.Or(w.err, w.options.Meter(w.metered-before))
	}
}

func (w *Watch) answer(events []shard.Event, closed shard.Revision) {
	if done := w.next; done != nil {
		w.next = nil
		done(events, closed, w.err)
	}
}
