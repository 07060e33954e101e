package feed

import (
	"container/list"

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
	sizeMax      int
	listBytesMax int
	history      storage.History // what is left of it afterwards
	events       []shard.Event
}

// begin begins pages while there is room.
func (r *historyReader) begin() {
	for r.running < historyReadsMax && r.waiting.Len() > 0 {
		s := first(&r.waiting)
		p := &page{subscription: s, from: s.next, upTo: s.feed.closed, sizeMax: min(s.credit, pageSizeMax), history: r.forget(s)}
		p.listBytesMax = r.hub.cfg.MemoryBytes / min(r.waiting.Len()+r.running+r.kept.Len(), listSharesMax)
		s.waitIn(nil)
		r.running++
		r.hub.diskReads.Add(1)
		r.pool.Submit(func() {
			err := s.feed.source.Read(p.from.Revision-1, p.read)
			r.hub.queue.Submit(func() {
				r.running--
				r.deliver(p, err)
				r.hub.finishStep()
			})
		})
	}
}

func (p *page) read(v *storage.View) (err error) {
	h := &p.history
	if len(h.Positions) == 0 {
		if *h, err = v.ListHistory(p.subscription.span, p.from, p.upTo, p.listBytesMax); err != nil {
			return err
		}
	}
	var n int
	p.events, n, err = v.ReadEvents(h.Positions[:min(len(h.Positions), pagePositionsMax)], p.subscription.flags, p.sizeMax)
	h.Positions = h.Positions[n:]
	return err
}

func (r *historyReader) deliver(p *page, err error) {
	s := p.subscription
	if s.state == ended {
		return
	}
	if err != nil {
		s.end(err)
		return
	}
	for i := range p.events {
		s.add(&p.events[i]) // the credit has not shrunk since the page began
	}
	if s.next = p.history.End; len(p.history.Positions) > 0 {
		s.next = p.history.Positions[0]
		r.keep(s, p.history)
	}
	s.send()
	s.catchUp()
}

func (r *historyReader) keep(s *subscription, h storage.History) {
	for r.kept.Len() > 0 && r.keptBytes+h.Bytes > r.hub.cfg.MemoryBytes {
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
