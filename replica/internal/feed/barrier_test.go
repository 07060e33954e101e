package feed

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/kiloraft/kiloraft/internal/env/envtest"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

// largeDelete is the part of a large delete in the harness's shard.
type largeDelete struct {
	h        *harness
	span     shard.Span
	revision shard.Revision // 0 until it is decided
	unswept  []shard.Event
}

func (h *harness) prepareDelete(span shard.Span) *largeDelete {
	h.barriers = []*Barrier{{Spans: []shard.Span{span}, UpTo: h.last}}
	h.publish(nil)
	return &largeDelete{h: h, span: span}
}

// decide makes the delete's events due. They are not on the disk yet.
func (d *largeDelete) decide() {
	h := d.h
	h.newest++
	d.revision, h.last = h.newest, h.newest
	for _, previous := range h.values {
		if d.span.Contains(previous.Key) && !previous.Deleted() {
			e := shard.Event{EventPosition: shard.EventPosition{Revision: d.revision, Key: previous.Key}, Previous: previous}
			d.unswept, h.values[string(e.Key)] = append(d.unswept, e), &e
		}
	}
	slices.SortFunc(d.unswept, shard.CompareEvents)
	h.events = append(h.events, d.unswept...)
	h.barriers = []*Barrier{{Spans: []shard.Span{d.span}, UpTo: d.revision - 1}}
	h.close(d.revision)
}

// step sweeps one key, and reports whether the sweep goes on.
func (d *largeDelete) step() bool {
	h := d.h
	if len(d.unswept) > 0 {
		b := h.engine.NewBatch()
		b.PutVersion(d.unswept[0].Key, d.revision, storage.VersionHeader{Tombstone: true, KeyMeta: shard.KeyMeta{Version: 1}}, nil)
		if err := h.engine.Commit(b); err != nil {
			h.t.Fatal(err)
		}
		d.unswept = d.unswept[1:]
	}
	if h.floor = d.revision; len(d.unswept) == 0 {
		h.barriers = nil
	}
	h.publish(nil)
	return h.barriers != nil
}

func TestUnrelatedWatchGoesOn(t *testing.T) {
	h := newHarness(t, 0)
	h.put(0, 1, 2)
	across := h.subscribe(shard.UserSpan(), 1, shard.WatchPrevious, 1<<20)
	unrelated := h.subscribe(shard.Span{Start: key(3), End: key(4)}, 1, 0, 1<<20)
	h.run()
	d := h.prepareDelete(shard.Span{Start: key(0), End: key(3)})
	d.decide()
	d.step()
	h.put(3)
	late := h.subscribe(shard.UserSpan(), 0, 0, 1<<20)
	h.run()
	if held, _ := h.feed.HeldBack(); unrelated.events != 1 || across.closed != 1 || late.closed != 1 || late.events != 3 || held != 2 {
		t.Fatalf("during the sweep: %+v, %+v, %+v; %d are held back", unrelated, across, late, held)
	}
	for d.step() {
	}
	h.run()
	if held, _ := h.feed.HeldBack(); across.events != 4 || late.events != 7 || held != 0 || h.hub.Stats().Behind != 0 {
		t.Errorf("after the sweep: %+v, %+v; %d are held back", across, late, held)
	}
}

func TestHeldSubscriptionLeavesItsBundle(t *testing.T) {
	c := newBundleClient(t, 2)
	c.h.prepareDelete(shard.Span{Start: key(0), End: key(1)}).decide()
	c.ask(1)
	c.h.run()
	if own := c.responses[1]; len(own) != 1 || own[0].Found || own[0].Revision != 0 || len(c.responses[0]) != 1 {
		t.Errorf("responses %+v", c.responses)
	}
}

// One large delete follows the other, so there is hardly a moment without a barrier.
func TestSubscriptionsGetExactlyTheEventsOfLargeDeletes(t *testing.T) {
	cputest.Long(t)
	for seed := range uint64(18) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			const keys = 8
			random := rand.New(rand.NewPCG(seed, 1))
			h := newHarness(t, []int{1, 400, 1 << 20}[seed%3])
			var clients []*client
			var d *largeDelete
			for i := 0; i < 1000 || d != nil; i++ {
				switch n := random.IntN(100); {
				case n < 1 || len(clients) == 0:
					clients = append(clients, h.subscribe(randomSpan(random, keys), shard.Revision(random.IntN(int(h.newest)+5)), shard.WatchFlags(random.IntN(6)), random.IntN(3)*200))
				case n < 15 && d == nil:
					d = h.prepareDelete(randomSpan(random, keys))
				case n < 15 && d.revision == 0:
					d.decide()
				case n < 15:
					if !d.step() {
						d = nil
					}
				case n < 25:
					h.write(h.newest+1, slices.DeleteFunc(random.Perm(keys), func(n int) bool { return d != nil && d.span.Contains(key(n)) })...)
					h.close(h.newest)
				case n < 28:
					h.newest++ // in another shard
					clients[random.IntN(len(clients))].control(0, h.newest)
				case n < 50:
					clients[random.IntN(len(clients))].control(random.IntN(2000), 0)
				default:
					[]*envtest.Queue{h.queue, h.queue, h.pool, h.leader, h.oracle}[n%5].Step()
				}
			}
			for _, c := range clients {
				c.control(1<<20, h.newest)
				if h.run(); c.err != nil || c.closed < h.newest {
					t.Errorf("closed up to %d, want %d: %v", c.closed, h.newest, c.err)
				}
			}
		})
	}
}
