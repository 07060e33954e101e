package feed

import (
	"container/list"
	"errors"

	"github.com/kiloraft/kiloraft/internal/env"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
)

// historyReader reads events from the disk for subscriptions that are behind their rings. They take turns, a page
// each.
//
// A pass over a span lists the positions of many pages (storage/history.go). The list is kept between pages, and no
// view is: what is closed never changes, and each page checks the GC threshold anew. So a client that stops reading
// pins nothing on the disk. Its list is dropped when others need the memory.
type historyReader struct {
	hub     *Hub
	pool    env.Queue
	waiting list.List // of subscriptions
	running int

	kept      list.List // of subscriptions with a list, the least recently used first
	keptBytes int
	bytesMax  int // of keptBytes
}

type keptHistory struct {
	storage.History
	element *list.Element // of historyReader.kept
}

const (
	historyReadsMax  = 2
	pagePositionsMax = 4096 // bounds a page whose events are not selected
	pageSizeMax      = shard.WatchCreditMax / 2
	// listSharesMax: a list gets at least this part of the memory, however many subscriptions are behind.
	listSharesMax = 64
)

// page is one read of history. It belongs to the pool while it is read.
type page struct {
	subscription *subscription
	from         shard.EventPosition
	upTo         shard.Revision
	listBytesMax int
	history      storage.History
	pieces       []piece // follow each other, and are read side by side
	quiet        bool    // it was read from below the GC threshold, where markers may vanish from its list
	unread       int     // pieces; owned by the hub's queue
}

type piece struct {
	first, count int // positions
	sizeMax      int

	events []shard.Event
	n      int // positions that were read; less than count if the size is reached
	err    error
}

// begin begins pages while there is room.
func (r *historyReader) begin() {
	for r.running < historyReadsMax && r.waiting.Len() > 0 {
		s := first(&r.waiting)
		p := &page{subscription: s, from: s.next, upTo: s.reach(), history: r.forget(s)}
		if s.listReach >= s.next.Revision {
			p.upTo = min(p.upTo, s.listReach)
		}
		p.listBytesMax = min(r.bytesMax/min(r.waiting.Len()+r.running+r.kept.Len(), listSharesMax), r.hub.cfg.MemoryBytes)
		s.waitIn(nil)
		p.divide(min(s.credit, pageSizeMax), r.running+r.waiting.Len() == 0)
		r.hub.diskReads.Add(1)
		for i := range p.pieces {
			r.read(p, &p.pieces[i])
		}
	}
}

// divide makes one piece, or two if the page has the pool for itself. The events of the last page say where the second
// one begins.
func (p *page) divide(sizeMax int, alone bool) {
	half := min(sizeMax/2/max(p.subscription.eventSize, 1)*9/10, pagePositionsMax, p.history.Len()/2)
	if alone && half > 0 {
		p.pieces = []piece{{count: half, sizeMax: sizeMax / 2}, {first: half, count: half, sizeMax: sizeMax / 2}}
	} else {
		p.pieces = []piece{{count: pagePositionsMax, sizeMax: sizeMax}}
	}
}

func (r *historyReader) read(p *page, x *piece) {
	r.running++
	p.unread++
	r.pool.Submit(func() {
		x.err = p.readPiece(x)
		r.hub.queue.Submit(func() {
			r.running--
			if p.unread--; p.unread == 0 {
				r.deliver(p)
			}
			r.hub.finishStep()
		})
	})
}

func (p *page) readPiece(x *piece) error {
	s, read := p.subscription, func(v *storage.View) error { return p.read(v, x) }
	err := s.feed.source.Read(p.from.Revision-1, read)
	if source, ok := s.feed.source.(QuietSource); ok && errors.Is(err, shard.ErrCompacted) && p.history.Len() == 0 { // the only piece
		p.quiet = true
		return source.ReadQuiet(s.span, p.from.Revision, s.flags, read)
	}
	return err
}

func (p *page) read(v *storage.View, x *piece) (err error) {
	if p.history.Len() == 0 { // the only piece
		if p.history, err = v.ListHistory(p.subscription.span, p.from, p.upTo, p.listBytesMax); err != nil {
			return err
		}
	}
	x.events, x.n, err = v.ReadEvents(p.history.From(x.first), p.subscription.flags, x.count, x.sizeMax)
	return err
}

func (r *historyReader) deliver(p *page) {
	s := p.subscription
	if s.state == ended {
		return
	}
	// A page does not show the shard's other keys, and the ring may take over in the middle of any of its revisions.
	s.shared = max(s.shared, p.upTo)
	credit, sent := s.credit, 0 // the credit has not shrunk since the page began
	for _, x := range p.pieces {
		if x.err != nil {
			s.end(x.err)
			return
		}
		if x.first != sent || x.sizeMax > s.credit { // the piece before had larger events than expected
			break
		}
		for i := range x.events {
			s.add(&x.events[i])
		}
		sent += x.n
	}
	s.eventSize, s.listReach = (credit-s.credit)/max(sent, 1), p.history.Reach
	rest := p.history.From(sent)
	if s.next = rest.First(); rest.Len() > 0 && !p.quiet {
		r.keep(s, rest)
	}
	s.send()
	s.catchUp()
}

func (r *historyReader) keep(s *subscription, h storage.History) {
	for r.kept.Len() > 0 && r.keptBytes+h.Bytes > r.bytesMax {
		r.forget(first(&r.kept))
	}
	s.history = &keptHistory{h, r.kept.PushBack(s)}
	r.keptBytes += h.Bytes
}

// forget removes and returns the list of a subscription. It is empty if there is none.
func (r *historyReader) forget(s *subscription) (h storage.History) {
	if s.history != nil {
		r.kept.Remove(s.history.element)
		h, s.history = s.history.History, nil
		r.keptBytes -= h.Bytes
	}
	return h
}
