package feed

import (
	"container/list"
	"errors"
	"slices"
	"time"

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
//
// A read may meet values of any size, so only two run at once. A slow disk needs more. Then reads are small: they
// refuse a large value before it is in memory, and leave it to one of those two.
//
// With one queue, a watch that has missed a few events would wait for a page of each watch that has missed millions.
// So a subscription begins in a queue for short histories, which has small reads of its own. It moves to the other queue
// if its history turns out to be long, or to have a large value. Finding that out takes little time.
type historyReader struct {
	hub         *Hub
	pool        env.Queue
	short, long historyQueue

	kept      list.List // of subscriptions with a list, the least recently used first
	keptBytes int
	bytesMax  int // of keptBytes
}

// historyQueue has the subscriptions that wait for a page, and counts the pages that are not delivered yet.
type historyQueue struct {
	waiting                  list.List // of subscriptions
	pages, reads, largeReads int
}

type keptHistory struct {
	storage.History
	element *list.Element // of historyReader.kept
}

const (
	largeReadsMax = 2
	// A small read ends at smallReadBytes, and its last event has two values. Those of one queue hold at most 16 MiB.
	smallReadBytes     = 256 << 10
	smallValueBytesMax = 128 << 10

	pagePositionsMax = 4096 // bounds a page whose events are not selected
	pageSizeMax      = shard.WatchCreditMax / 2
	// listSharesMax: a list gets at least this part of the memory, however many subscriptions are behind.
	listSharesMax = 64
)

// page is one read of history. It belongs to the pool while it is read.
type page struct {
	subscription *subscription
	queue        *historyQueue
	from         shard.EventPosition
	upTo         shard.Revision
	listBytesMax int
	history      storage.History
	pieces       []piece // follow each other, and are read side by side
	small        bool    // its reads are
	short        bool    // it is of the queue for short histories
	tooLong      bool    // for that queue; nothing was read
	quiet        bool    // it was read from below the GC threshold, where markers may vanish from its list
	unread       int     // pieces; owned by the hub's queue
}

type piece struct {
	first, count int // positions
	sizeMax      int

	events  []shard.Event
	n       int           // positions that were read; less than count if the size is reached
	refused bool          // a value was too large, and nothing was read
	wait    time.Duration // for the disk
	err     error
}

// enqueue lets a subscription wait for its next page.
func (r *historyReader) enqueue(s *subscription) {
	if s.longHistory || s.largeValues {
		s.waitIn(&r.long.waiting)
	} else {
		s.waitIn(&r.short.waiting)
	}
}

// begin begins pages while there is room.
func (r *historyReader) begin() {
	r.beginIn(&r.short)
	r.beginIn(&r.long)
}

func (r *historyReader) beginIn(q *historyQueue) {
	for q.waiting.Len() > 0 {
		s, short := first(&q.waiting), q == &r.short
		small, room := short || (r.hub.disk.isSlow() && !s.largeValues), r.hub.disk.historyReads()-q.reads
		if !small {
			room = min(room, largeReadsMax-q.largeReads)
		}
		if room <= 0 {
			return
		}
		p := &page{subscription: s, queue: q, from: s.next, upTo: s.reach(), history: r.forget(s), small: small, short: short}
		if s.listReach >= s.next.Revision {
			p.upTo = min(p.upTo, s.listReach)
		}
		p.listBytesMax = min(r.bytesMax/min(q.waiting.Len()+q.pages+r.kept.Len(), listSharesMax), r.hub.cfg.MemoryBytes)
		if q.pages >= largeReadsMax {
			p.listBytesMax = min(p.listBytesMax, r.bytesMax/readsMax) // so the further pages together stay within bytesMax
		}
		p.divide(min(s.credit, pageSizeMax), max(room/q.waiting.Len(), 1))
		s.waitIn(nil)
		r.hub.diskReads.Add(1)
		q.count(p, 1)
		for i := range p.pieces {
			r.read(p, &p.pieces[i])
		}
	}
}

// count adds a page to those that are not delivered, or with a sign of -1 removes it.
func (q *historyQueue) count(p *page, sign int) {
	q.pages += sign
	q.reads += sign * len(p.pieces)
	if !p.small {
		q.largeReads += sign * len(p.pieces)
	}
}

// divide makes up to piecesMax pieces. The events of the last page say where they begin. A piece that reaches its size
// wastes those after it, so each is planned to stay below that.
func (p *page) divide(sizeMax, piecesMax int) {
	s := p.subscription
	planned, pieceSizeMax := sizeMax*9/10, sizeMax
	if p.small {
		planned, pieceSizeMax = min(planned, piecesMax*smallReadBytes/2), min(sizeMax, smallReadBytes)
	}
	positions := min(planned/max(s.eventSize, 1), largeReadsMax*pagePositionsMax, p.history.Len())
	switch n := min(piecesMax, positions); {
	case n > 1:
		for i := range n {
			start, end := i*positions/n, (i+1)*positions/n
			p.pieces = append(p.pieces, piece{first: start, count: end - start, sizeMax: pieceSizeMax})
		}
	case p.history.Len() == 0 && piecesMax > 1: // it makes the list, so that the next page can be divided
		p.pieces = []piece{{count: s.feed.hub.disk.eventsPerStep(), sizeMax: pieceSizeMax}}
	default:
		p.pieces = []piece{{count: pagePositionsMax, sizeMax: pieceSizeMax}}
	}
}

// fits reports whether some credit is left before each event of the piece.
func (x *piece) fits(credit int) bool {
	return len(x.events) == 0 || sizeOf(x.events[:len(x.events)-1]) < credit
}

func (r *historyReader) read(p *page, x *piece) {
	p.unread++
	r.pool.Submit(func() {
		x.err = p.readPiece(x)
		r.hub.queue.Submit(func() {
			r.hub.disk.note(x.wait, x.n)
			if p.unread--; p.unread == 0 {
				p.queue.count(p, -1)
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
		p.quiet, x.count = true, pagePositionsMax // its list is not kept
		return source.ReadQuiet(s.span, p.from.Revision, s.flags, read)
	}
	return err
}

func (p *page) read(v *storage.View, x *piece) (err error) {
	if p.history.Len() == 0 { // the only piece
		if err := p.list(v); err != nil || p.tooLong {
			return err
		}
	}
	if p.small {
		v.AdmitValues(func(bytes int) bool { return bytes <= smallValueBytesMax })
	}
	x.events, x.n, err = v.ReadEvents(p.history.From(x.first), p.subscription.flags, x.count, x.sizeMax)
	x.wait, x.refused = v.DiskWait(), errors.Is(err, storage.ErrValueRefused)
	if x.refused {
		return nil
	}
	return err
}

func (p *page) list(v *storage.View) (err error) {
	if !p.short {
		p.history, err = v.ListHistory(p.subscription.span, p.from, p.upTo, p.listBytesMax)
		return err
	}
	var short bool
	p.history, short, err = v.ListShortHistory(p.subscription.span, p.from, p.upTo, p.listBytesMax)
	p.tooLong = !short && err == nil
	return err
}

func (r *historyReader) deliver(p *page) {
	s := p.subscription
	if s.state == ended {
		return
	}
	if p.tooLong {
		s.longHistory = true
		s.catchUp()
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
		if x.first != sent || !x.fits(s.credit) { // the piece before had larger events than expected
			break
		}
		for i := range x.events {
			if e := &x.events[i]; s.isCompacted(e) {
				s.end(&shard.CompactedError{Threshold: max(s.oldest-1, e.Revision)})
				return
			}
			s.add(&x.events[i])
		}
		sent += x.n
	}
	s.eventSize, s.listReach = (credit-s.credit)/max(sent, 1), p.history.Reach
	refused := slices.ContainsFunc(p.pieces, func(x piece) bool { return x.refused })
	s.largeValues = refused || s.eventSize > smallValueBytesMax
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
