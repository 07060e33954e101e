package feed

import (
	"container/list"
	"iter"
	"slices"
	"sync/atomic"
	"time"

	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
)

// Source is the leader of a shard, in one term and with one span. Only Read may block.
type Source interface {
	// Target identifies the source. Sources with the same target are interchangeable.
	Target() shard.Target
	// Start makes the source publish its state to f, and every change until Stop. It calls f.End when its
	// term or span is over.
	Start(f *Feed)
	Stop()
	// CloseUpTo makes the source publish a closed revision that is not below r, which was allocated.
	CloseUpTo(r shard.Revision)
	// Read calls read with a view that has all that was published. The outcome counts only if Read returns
	// nil. It returns a shard.CompactedError if the view may lack the state at a revision, or a later one.
	Read(at shard.Revision, read func(*storage.View) error) error
}

// QuietSource is a Source that can serve a span from below its GC threshold, if the span has not changed there.
type QuietSource interface {
	Source
	// ReadQuiet is Read with a view that has all events of a span from a revision on. It returns a
	// shard.CompactedError if one may be missing, or a previous value that the flags ask for.
	ReadQuiet(span shard.Span, start shard.Revision, flags shard.WatchFlags, read func(*storage.View) error) error
}

// Update is what a source has applied since its last one.
type Update struct {
	Events []shard.Event  // in any order; all are above the closed revisions of earlier updates, or were held by them
	Last   shard.Revision // no applied event is above it
	Closed shard.Revision // counts if it is above those of earlier updates
	// Exclusive: no other shard has written at the revision of one of the events.
	Exclusive bool
	// Barriers are all current exceptions to Closed. Pointers that differ from those of the last update cost a pass over all subscriptions.
	Barriers []*Barrier
	// Floor: applied events up to it may be missing in this update and in earlier ones. Those of sweeps are.
	Floor shard.Revision
}

// Feed distributes the events of one source. Its exported methods are safe for concurrent use and never block.
type Feed struct {
	hub    *Hub
	serial uint64
	source Source

	// Guarded by the hub's lock:
	mail      feedMail
	published bool // there was an update

	// Owned by the hub's queue:
	subscriptions spanIndex // empty once the feed has ended
	ring          ring
	begun         bool // it has taken the first update
	closed        shard.Revision
	shared        shard.Revision // the events above it are exclusive
	asked         shard.Revision // of the last CloseUpTo
	waiting       list.List      // live subscriptions that want a revision above closed
	barriers      []*Barrier
	held          list.List // subscriptions that wait for the end of one
	touched       []*subscription
	withPrevious  int  // subscriptions with shard.WatchPrevious
	prefetching   bool // it holds mail back, and takes no other (previous.go)

	prompt     atomic.Int64 // subscriptions without shard.WatchBatched
	needed     atomic.Uint64
	heldBack   atomic.Int64 // the lengths of waiting and held
	heldBackAt atomic.Int64
}

type feedMail struct {
	listed        bool // in the inbox
	updated       bool
	events        []shard.Event
	bytes         int
	floor, closed shard.Revision // events up to floor may be missing
	shared        shard.Revision
	barriers      []*Barrier // of the last update, also if that was in earlier mail
	err           error
}

// Publish hands an update to the feed, which keeps the barriers and the events, but not the slice of the latter. The first update has no events.
func (f *Feed) Publish(u Update) {
	bytes := sizeOf(u.Events)
	h, m := f.hub, &f.mail
	h.mu.Lock()
	mayWait := f.published && f.prompt.Load() == 0 && f.heldBack.Load() == 0 && h.mailBytes+bytes < h.cfg.MemoryBytes/4
	if !f.published || !u.Exclusive {
		m.shared = u.Last
	}
	if !f.published || h.mailBytes+bytes > h.cfg.MemoryBytes {
		f.published, m.floor = true, u.Last
		h.mailBytes -= m.bytes // the ring would drop these events, and other feeds need the memory
		m.events, m.bytes = nil, 0
	} else {
		m.events = append(m.events, u.Events...)
		m.bytes += bytes
		h.mailBytes += bytes
	}
	m.floor = max(m.floor, u.Floor)
	m.closed, m.barriers, m.updated = max(m.closed, u.Closed), u.Barriers, true
	if !mayWait {
		f.unlockAndWake()
		return
	}
	f.listLocked()
	h.unlockAndWakeLater()
}

// PublishClosed is Publish of a closed revision alone. All events up to it were published before the call, as was the first update.
func (f *Feed) PublishClosed(closed shard.Revision) {
	f.hub.mu.Lock()
	f.mail.closed = max(f.mail.closed, closed)
	f.unlockAndWake()
}

// End ends all subscriptions with an error that tells their clients where to go on.
func (f *Feed) End(err error) {
	f.hub.mu.Lock()
	f.mail.err = err
	f.unlockAndWake()
}

// Needed returns the highest GC threshold with which all subscriptions can catch up. It rises only with Hub.Tick.
func (f *Feed) Needed() shard.Revision { return shard.Revision(f.needed.Load()) }

// HeldBack returns the number of watches that wait until the shard is closed, and how long the source has been at it.
func (f *Feed) HeldBack() (watches int, since time.Duration) {
	if watches = int(f.heldBack.Load()); watches > 0 {
		since = f.hub.cfg.Env.Now() - time.Duration(f.heldBackAt.Load())
	}
	return watches, since
}

func (f *Feed) unlockAndWake() {
	f.listLocked()
	f.hub.unlockAndWake()
}

func (f *Feed) listLocked() {
	if !f.mail.listed {
		f.mail.listed = true
		f.hub.inbox.feeds = append(f.hub.inbox.feeds, f)
	}
}

func (f *Feed) takeMail() {
	if f.prefetching {
		return
	}
	f.hub.mu.Lock()
	m := f.mail
	f.mail = feedMail{barriers: m.barriers}
	f.hub.mu.Unlock()
	lacking := f.addCachedPrevious(&m)
	if len(lacking) == 0 {
		f.applyMail(&m)
		return
	}
	p := &prefetch{feed: f, mail: m, unread: lacking}
	p.begin()
}

func (f *Feed) applyMail(m *feedMail) {
	f.hub.mu.Lock()
	f.hub.mailBytes -= m.bytes
	f.hub.mu.Unlock()
	if f.subscriptions.empty() {
		return
	}
	f.shared = max(f.shared, m.shared)
	f.ring.dropUpTo(m.floor)
	f.ring.add(m.events)
	isFirst := m.updated && !f.begun
	f.begun = f.begun || m.updated
	barriers := m.barriers
	before, barriersChanged := f.closed, !slices.Equal(barriers, f.barriers)
	if barriersChanged {
		f.setBarriers(barriers)
	}
	if m.closed > f.closed {
		f.advance(m.closed)
	} else if isFirst {
		f.awaitAgain()
	}
	if barriersChanged || slices.ContainsFunc(barriers, func(b *Barrier) bool { return b.UpTo > before }) {
		f.resumeHeld()
	}
	if m.err != nil {
		f.end(m.err)
	}
}

// end tells quiet subscriptions the closed revision first. They resume from there, and a merged shard has the higher one of two GC
// thresholds.
func (f *Feed) end(err error) {
	for _, s := range f.subscriptions.all() {
		if s.state == live && s.closed() < f.closed {
			s.sendClosed()
		}
		s.end(err)
	}
}

// advance sends live subscriptions what has become closed.
func (f *Feed) advance(closed shard.Revision) {
	before := f.closed
	f.closed = closed
	if f.ring.floor <= before {
		f.distribute(f.ring.between(after(before), closed))
	} else {
		for _, s := range f.subscriptions.all() {
			if s.state == live {
				s.skipTo(after(before))
				s.catchUp()
			}
		}
	}
	f.awaitAgain()
}

func (f *Feed) awaitAgain() {
	for range f.waiting.Len() {
		f.await(first(&f.waiting))
	}
}

// distribute offers events to the live subscriptions of their keys.
func (f *Feed) distribute(events []shard.Event) {
	var matches []*subscription
	for revision := range revisionsOf(events) {
		for i := range revision {
			matches = f.subscriptions.appendContaining(matches[:0], revision[i].Key)
			for _, s := range matches {
				if s.state == live && s.wants(&revision[i]) && s.offerRevision(revision, i) && !s.touched {
					s.touched = true
					f.touched = append(f.touched, s)
				}
			}
		}
	}
	for _, s := range f.touched {
		if s.touched = false; s.state == live {
			s.sendClosed()
		}
	}
	clear(f.touched)
	f.touched = f.touched[:0]
}

// revisionsOf divides events, which are in order, by their revisions.
func revisionsOf(events []shard.Event) iter.Seq[[]shard.Event] {
	return func(yield func([]shard.Event) bool) {
		for start, end := 0, 0; start < len(events); start = end {
			for end < len(events) && events[end].Revision == events[start].Revision {
				end++
			}
			if !yield(events[start:end]) {
				return
			}
		}
	}
}

// await tells a live subscription, or its bundle, when the feed is closed up to the revision that it wants, which was allocated.
// The source has one question at a time, and none before its first update, which often makes it needless.
func (f *Feed) await(s *subscription) {
	if s.wanted <= f.closed {
		s.waitIn(nil)
		if s.member.bundle != nil {
			s.endWait()
		} else if s.closed() < s.wanted || s.awaitsStart {
			s.sendClosed()
		}
		return
	}
	if f.asked <= f.closed && f.held.Len() == 0 {
		f.heldBackAt.Store(int64(f.hub.cfg.Env.Now()))
	}
	if f.asked <= f.closed && f.begun {
		f.asked = s.wanted
		for e := f.waiting.Front(); e != nil; e = e.Next() {
			f.asked = max(f.asked, e.Value.(*subscription).wanted)
		}
		f.source.CloseUpTo(f.asked)
	}
	s.waitIn(&f.waiting)
}

func (f *Feed) tick() {
	needed := shard.MaxRevision
	for _, s := range f.subscriptions.all() {
		switch {
		case s.state.isBehind():
			needed = min(needed, s.closed())
		case s.closed() < f.closed:
			s.sendClosed()
		}
	}
	f.needed.Store(uint64(needed))
}

func (f *Feed) add(s *subscription) {
	if s.flags&shard.WatchBatched == 0 {
		f.prompt.Add(1)
	}
	if s.flags&shard.WatchPrevious != 0 {
		f.withPrevious++
	}
	s.limit = f.limitOf(s.span)
	f.subscriptions.add(s, f.hub.nextSerial())
}

// remove removes a subscription. The feed ends with the last one.
func (f *Feed) remove(s *subscription) {
	if s.flags&shard.WatchBatched == 0 {
		f.prompt.Add(-1)
	}
	if s.flags&shard.WatchPrevious != 0 {
		f.withPrevious--
	}
	if f.subscriptions.remove(s); f.subscriptions.empty() {
		delete(f.hub.feeds, f.source.Target())
		f.ring.dropUpTo(shard.MaxRevision)
		f.source.Stop()
	}
}

// after returns the position that follows all events up to a revision.
func after(r shard.Revision) shard.EventPosition { return shard.EventPosition{Revision: r + 1} }
