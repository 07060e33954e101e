package feed

import (
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
)

// prefetch reads the previous values for the events of a feed's mail, once for all subscriptions.
//
// A value that is not cached costs ten times the rest of an event, and may wait for the disk. On the hub's queue all
// watches of the node would wait with it. So the feed holds its mail back while a pool reads the values side by side.
//
// Invariant: a feed applies its mail whole and in order, so to its subscriptions a prefetch is like a late turn of the
// hub. A value may still be missing then, after an error or for lack of memory. A subscription that needs it reads the
// event as history.
type prefetch struct {
	feed    *Feed
	mail    feedMail
	unread  []*shard.Event // of mail; those of a running step belong to the pool
	running int            // steps
	bytes   atomic.Int64   // that it has added to Hub.prefetchedBytes
}

// addCachedPrevious adds the previous values that are wanted and cached. It returns the events that still lack one.
func (f *Feed) addCachedPrevious(m *feedMail) (lacking []*shard.Event) {
	if f.withPrevious == 0 {
		return nil
	}
	floor := max(f.ring.floor, m.floor)
	var matches []*subscription
	for i := range m.events {
		e := &m.events[i]
		if e.Created() {
			continue
		}
		matches = f.subscriptions.appendContaining(matches[:0], e.Key)
		if !slices.ContainsFunc(matches, func(s *subscription) bool { return s.wantsPrevious(e, floor) }) {
			continue
		}
		e.Previous = f.hub.cfg.Replace(e)
		if e.Previous == nil {
			lacking = append(lacking, e)
		}
	}
	return lacking
}

// wantsPrevious reports whether the subscription will take an event with its previous value from a ring with a floor.
func (s *subscription) wantsPrevious(e *shard.Event, floor shard.Revision) bool {
	inRing := s.closed() >= floor || (s.state == live && s.feed.closed >= floor)
	return inRing && s.flags&shard.WatchPrevious != 0 && s.wants(e)
}

// begin reads one lone value per turn itself while the disk is fast. Under a light load the two hand-overs would cost
// a tenth of the node's CPU.
func (p *prefetch) begin() {
	h := p.feed.hub
	h.previousReads.Add(uint64(len(p.unread)))
	if len(p.unread) == 1 && !h.hasRead && !h.disk.isSlow() {
		h.hasRead = true
		h.disk.note(p.read(p.unread), 1)
		p.finish()
		return
	}
	p.feed.prefetching = true
	p.submit()
}

// submit queues no more steps than the pool can run. So the steps of another feed do not wait for the whole mail.
func (p *prefetch) submit() {
	h := p.feed.hub
	for p.running < readsMax && len(p.unread) > 0 {
		events := p.unread[:min(h.disk.eventsPerStep(), len(p.unread))]
		p.unread = p.unread[len(events):]
		p.running++
		h.previousPool.Submit(func() {
			wait := p.read(events)
			h.queue.Submit(func() { p.stepEnded(wait, len(events)) })
		})
	}
}

func (p *prefetch) stepEnded(wait time.Duration, events int) {
	f := p.feed
	f.hub.disk.note(wait, events)
	p.running--
	p.submit()
	if p.running == 0 {
		p.finish()
		f.takeMail()
		f.hub.finishStep()
	}
}

func (p *prefetch) finish() {
	p.feed.hub.prefetchedBytes.Add(-p.bytes.Load())
	p.feed.prefetching = false
	p.feed.applyMail(&p.mail)
}

// read reads the previous values of some events from one view, and returns how long it has waited for the disk.
func (p *prefetch) read(events []*shard.Event) (wait time.Duration) {
	oldest := shard.MaxRevision
	for _, e := range events {
		oldest = min(oldest, e.Revision)
	}
	err := p.feed.source.Read(oldest-1, func(v *storage.View) (err error) {
		v.AdmitValues(p.reserve)
		for i := 0; i < len(events) && err == nil; i++ {
			events[i].Previous, err = v.Previous(events[i])
		}
		wait = v.DiskWait()
		if errors.Is(err, storage.ErrValueRefused) {
			return nil
		}
		return err
	})
	if err != nil { // the view may not have been valid
		for _, e := range events {
			e.Previous = nil
		}
	}
	return wait
}

// reserve admits a value unless the node's prefetches have used up their memory. So one value may exceed it.
func (p *prefetch) reserve(bytes int) bool {
	h, n := p.feed.hub, int64(bytes)
	before := h.prefetchedBytes.Add(n) - n
	if before >= int64(h.cfg.MemoryBytes) {
		h.prefetchedBytes.Add(-n)
		return false
	}
	p.bytes.Add(n)
	return true
}
