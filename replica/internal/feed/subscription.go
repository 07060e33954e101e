package feed

import (
	"bytes"
	"container/list"

	"github.com/kiloraft/kiloraft/replica/localvalues"
	"github.com/kiloraft/kiloraft/shard"
)

// subscription is the part of a watch that lies in one shard.
type subscription struct {
	stream *Stream
	id     uint64
	watch  uint64 // names its bundle; 0: it joins none
	reply  func(shard.Response)
	source Source // until it has a feed
	span   shard.Span
	flags  shard.WatchFlags
	oldest shard.Revision // see Stream.Subscribe

	// Guarded by the hub's lock:
	mail      subscriptionMail
	held      *list.Element // of Stream.held
	displaced bool          // it ends when its mail is taken

	// Owned by the hub's queue:
	feed  *Feed
	state state
	// next is the position of the first event that may not have been sent. A live subscription has no event between
	// it and the feed's closed revision.
	next        shard.EventPosition
	limit       shard.Revision // a barrier keeps its span from closing above it; shard.MaxRevision: none does
	shared      shard.Revision // like Feed.shared, for the events of its shard outside its span
	credit      int
	wanted      shard.Revision // the client waits to hear that this is closed
	awaitsStart bool           // it owes a first response, once its span is closed up to its start
	unsent      []*shard.Event // of the next response; empty between steps
	unsentSize  int
	lastSent    shard.Revision // of the last event that was sent
	omitsValues bool           // its client has asked for shard.WatchOmitValues
	touched     bool           // in Feed.touched
	history     *keptHistory   // from next on; nil if there is none
	listReach   shard.Revision // of its last list of history
	eventSize   int            // the mean of its last page of history
	largeValues bool           // its next page of history may have a value that no small read admits
	longHistory bool           // since it was last live, it has found its history too long for the short queue
	floor       shard.Revision // like ring.floor: up to it the ring may lack previous values

	member  membership
	waitsIn *list.List // nil: none
	element *list.Element
	indexNode
}

type state byte

const (
	arriving state = iota // it has no feed yet
	live                  // it is offered events when they become closed
	stalled               // it is behind, and waits for its client
	reading               // it is behind, and waits for the disk
	held                  // it is behind, and waits for a large delete (barrier.go)
	ended
)

func (s state) isBehind() bool { return s == stalled || s == reading || s == held }

// subscriptionMail is the sum of a client's commands, so a flood of them takes no memory.
type subscriptionMail struct {
	listed    bool // in the inbox
	cancelled bool
	omits     bool
	credit    uint64
	wanted    shard.Revision
}

// responseSizeMax bounds a response of several events.
const responseSizeMax = 32 << 10

// unsentSizeMax bounds the unfinished responses of a stream, which a pause cannot stop any more.
const unsentSizeMax = 1 << 20

func (s *subscription) bytes() int { return subscriptionOverhead + len(s.span.Start) + len(s.span.End) }

// closed returns the revision up to which all events were sent.
func (s *subscription) closed() shard.Revision { return s.next.Revision - 1 }

func (s *subscription) postLocked(c *shard.Command) {
	m, in := &s.mail, &s.stream.hub.inbox
	if !m.listed {
		in.subscriptions = append(in.subscriptions, s)
	}
	*m = subscriptionMail{listed: true, cancelled: m.cancelled || c.Cancel, wanted: max(m.wanted, c.Revision),
		credit: m.credit + min(c.Bytes, creditGrantMax-m.credit), omits: m.omits || c.Watch&shard.WatchOmitValues != 0}
}

// creditGrantMax makes up for the largest event, which may have overdrawn the credit.
const creditGrantMax = shard.WatchCreditMax + shard.FrameBytesMax

func (s *subscription) takeMail() {
	h := s.stream.hub
	h.mu.Lock()
	m, displaced := s.mail, s.displaced
	s.mail = subscriptionMail{}
	h.mu.Unlock()
	asks := m.wanted > s.wanted
	s.omitsValues = s.omitsValues || m.omits
	s.credit, s.wanted = min(s.credit+int(m.credit), shard.WatchCreditMax), max(s.wanted, m.wanted)
	switch {
	case s.state == ended:
	case m.cancelled:
		s.end(nil)
	case displaced:
		s.end(shard.ErrBusy)
	case s.state == arriving:
		s.feed, s.source = h.feedOf(s.source), nil
		s.feed.add(s)
		h.subscriptions.Add(1)
		s.catchUp()
	case s.state == stalled && s.maySend():
		s.catchUp()
	case s.state == live && asks:
		s.ask()
	}
}

// catchUp goes on from the subscription's position, as far as its credit and the ring allow.
func (s *subscription) catchUp() {
	f := s.feed
	if none := shard.WatchNoPuts | shard.WatchNoDeletes; s.flags&none == none { // it has missed nothing
		s.skipTo(after(s.reach()))
	}
	if s.next.Revision <= min(max(f.ring.floor, s.floor), s.reach()) {
		if !s.maySend() {
			s.stall()
			return
		}
		if s.setState(reading); s.member.bundle != nil || s.awaitsStart {
			s.send() // it leaves, or its watch opens without waiting for the disk
		}
		f.hub.history.enqueue(s)
		return
	}
	f.hub.history.forget(s)
	for events := range revisionsOf(f.ring.between(s.next, s.reach())) {
		for i := range events {
			if s.span.Contains(events[i].Key) && s.wants(&events[i]) {
				if s.noteShared(events); !s.offer(&events[i]) {
					return
				}
			}
		}
	}
	if s.isLimited() {
		s.hold()
		return
	}
	s.setState(live)
	s.longHistory, s.largeValues = false, false
	s.sendClosed()
	s.ask()
}

// ask lets a live subscription wait for the revision that its client wants.
func (s *subscription) ask() {
	switch h := s.feed.hub; {
	case s.wanted <= s.closed() && !s.awaitsStart:
		s.waitIn(nil)
		s.endWait()
	case s.wanted <= max(s.feed.closed, h.cfg.Newest()):
		s.feed.await(s)
	default:
		s.waitIn(h.unverified)
	}
}

// wants reports whether the client has asked for an event of the span.
func (s *subscription) wants(e *shard.Event) bool {
	return e.Revision >= s.next.Revision && s.flags.Selects(e)
}

// noteShared is called before the events of one revision are offered. They are not exclusive to the subscription if some lie outside its
// span: after a merge its watch may have another subscription in this shard, which the client must wait for.
func (s *subscription) noteShared(events []shard.Event) {
	if n := len(events); n > 1 && !(s.span.Contains(events[0].Key) && s.span.Contains(events[n-1].Key)) {
		s.shared = max(s.shared, events[0].Revision)
	}
}

// offerRevision offers the wanted ones of the events of one revision. start is the index of the first of these. It returns false
// like offer.
//
// A client can neither deliver nor drop the beginning of a revision. So if some events had to be sent, the rest follow at once,
// before any other subscription begins.
func (s *subscription) offerRevision(events []shard.Event, start int) bool {
	revision := events[0].Revision
	s.noteShared(events)
	for i := start; i < len(events) && s.span.Contains(events[i].Key); i++ {
		if s.wants(&events[i]) && !s.offer(&events[i]) {
			return false
		}
	}
	if s.next = after(revision); s.lastSent == revision {
		s.send()
	}
	return true
}

// offer adds the next wanted event to the response. It returns false if the subscription
// has fallen behind instead.
func (s *subscription) offer(e *shard.Event) bool {
	if !s.maySend() {
		s.next = e.EventPosition
		s.stall()
		return false
	}
	// A subscription must not end while the ring's events are distributed, so the reader of history refuses the event.
	if (s.needsPrevious(e) && e.Previous == nil) || s.isCompacted(e) {
		s.next = shard.EventPosition{Revision: e.Revision, Key: bytes.Clone(e.Key)}
		s.floor = s.reach()
		s.setState(reading)
		s.send()
		s.feed.hub.history.enqueue(s)
		return false
	}
	s.add(e)
	return true
}

func (s *subscription) needsPrevious(e *shard.Event) bool {
	return s.flags&shard.WatchPrevious != 0 && !e.Created()
}

// isCompacted reports whether an event would show the client a state from before the oldest revision.
func (s *subscription) isCompacted(e *shard.Event) bool {
	return e.Revision < s.oldest || (e.Revision == s.oldest && s.needsPrevious(e))
}

// maySend reports whether the client has room for an event. If not, the subscription gets mail when that changes.
func (s *subscription) maySend() bool { return s.credit > 0 && !s.stream.holds(s) }

// add adds the next event to the response. The caller advances the position past it, and sends the response.
func (s *subscription) add(e *shard.Event) {
	s.next = e.EventPosition
	size := e.Size(s.flags)
	if len(s.unsent) > 0 && s.unsentSize+size > responseSizeMax {
		s.send()
	}
	s.unsent = append(s.unsent, e)
	s.unsentSize += size
	s.credit -= size
	if s.stream.unsentSize += size; s.stream.unsentSize > unsentSizeMax {
		s.send()
	}
}

func (s *subscription) stall() {
	s.next.Key = bytes.Clone(s.next.Key) // an event's key keeps its value in memory
	s.setState(stalled)
	s.send()
}

// skipTo advances the position, unless the watch begins later.
func (s *subscription) skipTo(p shard.EventPosition) {
	if p.Compare(s.next) > 0 {
		s.next = p
	}
}

// sendClosed is called when a subscription was offered all closed events.
func (s *subscription) sendClosed() {
	s.skipTo(after(s.reach()))
	s.send()
}

// send sends a response, unless that would confirm a start that is not closed. There are no events until it is.
func (s *subscription) send() {
	if s.awaitsStart && s.reach() < s.closed() {
		return
	}
	s.awaitsStart = false
	h := s.feed.hub
	b := s.appendUnsent(h.response[:0])
	if n := len(s.unsent); n > 0 {
		s.lastSent = s.unsent[n-1].Revision
	}
	if len(b) <= responseSizeMax {
		h.response = b
	}
	h.events.Add(uint64(len(s.unsent)))
	s.clearUnsent()
	res := shard.Result{Revision: s.closed(), Value: b}
	if s.watch != 0 {
		res.Found, res.Count = s.updateMembership(), uint64(max(s.feed.shared, s.shared)+1)
	}
	s.reply(shard.Response{ID: s.id, Result: res})
}

// appendUnsent appends the events of the next response.
func (s *subscription) appendUnsent(b []byte) []byte {
	// A hub with a few kilobytes of memory, as in the simulation, omits small values too.
	bytesMin := min(localvalues.BytesPerEventMin, s.feed.hub.cfg.MemoryBytes/64)
	if s.omitsValues && localvalues.IsWorthOmitting(s.unsent, s.flags, bytesMin) {
		if leader, ok := s.feed.source.(localvalues.Leader); ok {
			return localvalues.Omit(b, leader.Omits(s.unsent[0].Revision), s.unsent, s.flags)
		}
	}
	for _, e := range s.unsent {
		b = shard.AppendEvent(b, e, s.flags)
	}
	return b
}

// updateMembership is called for each response. It reports whether the subscription is a member of its bundle from then on.
func (s *subscription) updateMembership() bool {
	switch {
	case s.state != live:
		s.leave()
	case s.member.bundle == nil:
		s.join()
	}
	return s.member.bundle != nil
}

func (s *subscription) clearUnsent() {
	s.stream.unsentSize -= s.unsentSize
	s.unsent, s.unsentSize = nil, 0
}

// end ends the subscription, and tells its client unless err is nil.
func (s *subscription) end(err error) {
	if f := s.feed; f != nil {
		s.setState(ended)
		s.leave()
		f.hub.history.forget(s)
		f.hub.subscriptions.Add(-1)
		f.remove(s)
	}
	s.state = ended
	s.clearUnsent()
	s.stream.remove(s)
	if err != nil {
		s.reply(shard.Response{ID: s.id, Err: err})
	}
}

// setState also ends the wait in a list.
func (s *subscription) setState(next state) {
	switch f := s.feed; {
	case next.isBehind() && !s.state.isBehind():
		f.needed.Store(uint64(min(f.Needed(), s.closed())))
		f.hub.behind.Add(1)
	case s.state.isBehind() && !next.isBehind():
		f.hub.behind.Add(-1)
	}
	s.state = next
	s.waitIn(nil)
}

// waitIn moves the subscription to the end of a list, or out of the one that it is in if l is nil.
func (s *subscription) waitIn(l *list.List) {
	if s.waitsIn != nil {
		s.waitsIn.Remove(s.element)
	}
	if s.waitsIn, s.element = l, nil; l != nil {
		s.element = l.PushBack(s)
	}
	s.feed.heldBack.Store(int64(s.feed.waiting.Len() + s.feed.held.Len()))
}

func first(l *list.List) *subscription { return l.Front().Value.(*subscription) }
