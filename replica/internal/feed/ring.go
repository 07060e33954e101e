package feed

import (
	"slices"
	"sort"
	"sync/atomic"

	"github.com/kiloraft/kiloraft/shard"
)

// ring holds the newest events of a shard: all above floor. They do not arrive in order. A batch writes its keys
// in any order, and a transaction may write below the shard's last revision.
type ring struct {
	events []shard.Event
	floor  shard.Revision
	bytes  *atomic.Int64  // of all rings of the node
	aged   shard.Revision // the feed was closed up to it at the last trim
}

// add adds events, whose slice it sorts.
func (r *ring) add(events []shard.Event) {
	slices.SortFunc(events, shard.CompareEvents)
	if events = events[search(events, after(r.floor)):]; len(events) == 0 {
		return
	}
	r.bytes.Add(int64(sizeOf(events)))
	n := len(r.events)
	r.events = append(r.events, events...)
	if n > 0 && shard.CompareEvents(r.events[n-1], events[0]) > 0 {
		slices.SortFunc(r.events[search(r.events[:n], events[0].EventPosition):], shard.CompareEvents)
	}
}

// between returns the events from a position up to a revision. They are valid until the next add.
func (r *ring) between(from shard.EventPosition, upTo shard.Revision) []shard.Event {
	events := r.events[search(r.events, from):]
	return events[:search(events, after(upTo))]
}

// halve drops at least the older half of the events.
func (r *ring) halve() {
	if n := len(r.events); n > 0 {
		r.dropUpTo(r.events[(n-1)/2].Revision)
	}
}

// dropUpTo advances the floor.
func (r *ring) dropUpTo(floor shard.Revision) {
	if floor <= r.floor {
		return
	}
	n := search(r.events, after(floor))
	r.bytes.Add(-int64(sizeOf(r.events[:n])))
	r.events, r.floor = append(make([]shard.Event, 0, 2*(len(r.events)-n)), r.events[n:]...), floor
}

// search returns the number of events before a position.
func search(events []shard.Event, p shard.EventPosition) int {
	return sort.Search(len(events), func(i int) bool { return events[i].Compare(p) >= 0 })
}

func sizeOf(events []shard.Event) (bytes int) {
	for i := range events {
		bytes += events[i].Size(shard.WatchPrevious)
	}
	return bytes
}

// ringBytesUntrimmed, in all rings together, are not worth a trim.
const ringBytesUntrimmed = 64 << 10

// TrimRings drops the events that were closed at its last call. A subscription that still needs them reads the disk.
// It does nothing while the rings are small.
func (h *Hub) TrimRings() {
	if h.ringBytes.Load() <= ringBytesUntrimmed {
		return
	}
	h.queue.Submit(func() {
		for _, f := range h.sortedFeeds() {
			f.ring.dropUpTo(f.ring.aged)
			f.ring.aged = f.closed
		}
	})
}
