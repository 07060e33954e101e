package feed

import (
	"bytes"
	"sort"

	"github.com/kiloraft/kiloraft/shard"
)

// Barrier is an exception to a feed's closed revision: a large delete may still write its spans above UpTo. It is never modified.
//
// An ordinary transaction keeps the whole shard from closing, for about one round trip. A large delete takes seconds, so only the
// subscriptions that overlap it wait. They go on up to UpTo, and read the rest from the disk when the barrier has ended.
type Barrier struct {
	Spans []shard.Span // in order, and without overlaps
	UpTo  shard.Revision
}

func (b *Barrier) overlaps(span shard.Span) bool {
	i := sort.Search(len(b.Spans), func(i int) bool { return bytes.Compare(span.Start, b.Spans[i].End) < 0 })
	return i < len(b.Spans) && bytes.Compare(b.Spans[i].Start, span.End) < 0
}

// limitOf returns the revision above which a span is held, or shard.MaxRevision.
func (f *Feed) limitOf(span shard.Span) shard.Revision {
	limit := shard.MaxRevision
	for _, b := range f.barriers {
		if b.UpTo < limit && b.overlaps(span) {
			limit = b.UpTo
		}
	}
	return limit
}

// setBarriers must precede the advance of the update that has the barriers. Otherwise a subscription is told that the delete's revision is closed.
func (f *Feed) setBarriers(barriers []*Barrier) {
	f.barriers = barriers
	for _, s := range f.subscriptions.all() {
		// A delete that is new to the feed writes above all that was closed. So no subscription's reach goes back.
		if s.limit = max(f.limitOf(s.span), s.reach()); s.state == live && s.isLimited() {
			s.hold()
		}
	}
}

// resumeHeld lets those subscriptions go on whose barriers have ended, or whose reach has risen.
func (f *Feed) resumeHeld() {
	for range f.held.Len() {
		if s := first(&f.held); s.isLimited() && s.closed() >= s.reach() && !s.awaitsStart {
			s.waitIn(&f.held)
		} else {
			s.catchUp()
		}
	}
}

// reach returns the revision up to which the subscription's span is closed.
func (s *subscription) reach() shard.Revision { return min(s.feed.closed, s.limit) }

func (s *subscription) isLimited() bool { return s.limit != shard.MaxRevision }

// hold lets a subscription wait that was offered all events within its reach.
func (s *subscription) hold() {
	f := s.feed
	if f.heldBack.Load() == 0 {
		f.heldBackAt.Store(int64(f.hub.cfg.Env.Now()))
	}
	s.setState(held)
	s.waitIn(&f.held)
	s.sendClosed()
}
