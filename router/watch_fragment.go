package router

import (
	"bytes"
	"slices"

	"github.com/kiloraft/kiloraft/shard"
)

// A revision is normally delivered when all subscriptions have closed it, so the watch holds it whole. That of a large delete may have
// millions of events. With WatchOptions.Fragments it is delivered while it arrives:
//
//	1  The events exceed the buffer. From then on those that are not closed count against their subscriptions' shares, too, and the
//	   nodes stop.
//	2  Each subscription has closed the revision after the frontier, or has some of its events. So no shard has a sweep left, and
//	   the reader will not wait for one between two fragments.
//	3  Its events are delivered in order of key: those of one subscription until that has closed the revision, then those of the next.
//
// A subscription that is resumed begins the revision again. The watch drops what it has delivered.
//
// The last event that has arrived is always kept back. So the answer that closes the revision has at least one of its events.
type divider struct {
	openBytes int  // of all events that are not closed
	crowded   bool // step 1 has happened; it lasts until they fit again, none is open, and no revision is divided

	divided shard.EventPosition // of the last event that step 3 has made ready
	current *subscription       // of step 3
}

// isDividing reports whether the revision after the frontier is being delivered.
func (w *Watch) isDividing() bool { return w.divided.Revision > w.frontier }

// isRepeated reports whether an event that has arrived was part of a fragment.
func (w *Watch) isRepeated(e shard.Event) bool {
	return e.Compare(w.divided) <= 0
}

func (w *Watch) updateCrowded() {
	if w.options.Fragments && w.eventBytes > w.options.BufferBytes {
		w.crowded = true
	} else if w.openBytes == 0 && !w.isDividing() {
		w.crowded, w.current = false, nil
	}
}

// takeFragment makes those events of the revision after the frontier ready that no other one can precede.
func (w *Watch) takeFragment() {
	revision := w.frontier + 1
	if w.current = w.firstUnclosed(revision); w.current == nil {
		return
	}
	s := w.current
	for start := (shard.EventPosition{Revision: revision, Key: s.span.Start}); len(w.heads) > 0 && w.heads[0].events[0].Compare(start) < 0; {
		w.takeHead(revision)
	}
	if s.hasEventsAt(revision) {
		s.completeUpTo(revision)
		w.takeHead(revision)
	}
	if n := len(w.ready); n > 0 && w.ready[n-1].Revision == revision {
		w.divided = shard.EventPosition{Revision: revision, Key: bytes.Clone(w.ready[n-1].Key)}
	}
}

// firstUnclosed returns the subscription with the lowest keys among those that have not closed a revision. It returns nil if step 2 is
// not complete, or if that may be the member of a bundle, which will close the revision without help.
func (w *Watch) firstUnclosed(revision shard.Revision) (first *subscription) {
	if slices.ContainsFunc(w.bundles, func(b *bundle) bool { return b.closed < revision }) {
		return nil
	}
	for _, s := range w.loose {
		switch {
		case s.closed >= revision:
		case !w.isDividing() && !s.hasEventsAt(revision):
			return nil
		case first == nil || bytes.Compare(s.span.Start, first.span.Start) < 0:
			first = s
		}
	}
	return first
}

func (s *subscription) hasEventsAt(revision shard.Revision) bool {
	return len(s.events) > 0 && s.events[0].Revision == revision
}

// keepLastBack returns the events that takeReady has returned, without the last one if its revision is not closed.
func (w *Watch) keepLastBack(events []shard.Event) []shard.Event {
	last := len(events) - 1
	if last < 0 || events[last].Revision <= w.frontier {
		return events
	}
	w.ready = []shard.Event{events[last]}
	return events[:last]
}
