package sim

import (
	"bytes"
	"fmt"
	"slices"

	"github.com/kiloraft/kiloraft/router"
	"github.com/kiloraft/kiloraft/shard"
)

// watchHistory is what one watch has delivered.
//
// Invariant: that is exactly what the logs of all shards have for its options up to closed, in order. With
// fragments the first events of one more revision may follow. Each delivery is compared with the logs as they
// are then. The whole is compared again at the end of the run, because a write may appear below a revision
// that was said to be closed.
type watchHistory struct {
	name      string
	options   router.WatchOptions
	closed    shard.Revision
	delivered []shard.Event
	unclosed  int // of delivered, the last ones
}

func (h *watchHistory) String() string {
	o := &h.options
	return fmt.Sprintf("%s of [%q, %q) after %d with flags %03b and a buffer of %d", h.name, o.Span.Start, o.Span.End, o.After, o.Flags, o.BufferBytes)
}

// deliver checks and records an answer of Watch.Next.
func (h *watchHistory) deliver(m *model, events []shard.Event, closed shard.Revision) error {
	before := h.closed
	closed = max(closed, h.options.After) // progress may be below a start in the future
	if closed < before {
		return fmt.Errorf("a watch contradicts the logs: it goes back from revision %d to %d: %v", before, closed, h)
	}
	first := len(h.delivered) - h.unclosed
	h.closed, h.delivered = closed, append(h.delivered, events...)
	got := h.delivered[first:]
	h.unclosed = 0
	if i := slices.IndexFunc(got, func(e shard.Event) bool { return e.Revision > closed }); i >= 0 && h.options.Fragments && got[i].Revision == got[len(got)-1].Revision {
		h.unclosed = len(got) - i
	}
	return h.compare(got, h.expected(m, before))
}

// expected returns the events above a revision that must have been delivered.
func (h *watchHistory) expected(m *model, above shard.Revision) []shard.Event {
	want := m.events(&h.options, above, h.closed)
	if h.unclosed == 0 {
		return want
	}
	next := m.events(&h.options, h.closed, h.delivered[len(h.delivered)-1].Revision)
	return append(want, next[:min(h.unclosed, len(next))]...)
}

// checkWhole compares all that was delivered with the logs.
func (h *watchHistory) checkWhole(m *model) error {
	return h.compare(h.delivered, h.expected(m, h.options.After))
}

func (h *watchHistory) compare(got, want []shard.Event) error {
	for i := range max(len(got), len(want)) {
		var why string
		switch {
		case i == len(got) || i < len(want) && shard.CompareEvents(want[i], got[i]) < 0:
			why = "misses " + formatEvent(&want[i])
		case i == len(want) || shard.CompareEvents(want[i], got[i]) > 0:
			why = "has an event too many, " + formatEvent(&got[i])
		case !sameEvent(&got[i], &want[i]):
			why = fmt.Sprintf("has %s instead of %s", formatEvent(&got[i]), formatEvent(&want[i]))
		default:
			continue
		}
		return fmt.Errorf("a watch contradicts the logs: it %s, and is closed up to %d: %v", why, h.closed, h)
	}
	return nil
}

// events returns the events that a watch selects, above one revision and up to another.
func (m *model) events(o *router.WatchOptions, above, upTo shard.Revision) (events []shard.Event) {
	for _, key := range m.keysIn(o.Span) {
		all := m.versions[key]
		for _, v := range all[countUpTo(all, above):countUpTo(all, upTo)] {
			before := m.get(key, v.ownRevision()-1)
			put, deleted := v.found && o.Flags&shard.WatchNoPuts == 0, !v.found && before.found && o.Flags&shard.WatchNoDeletes == 0
			if v.marker != 0 || !put && !deleted {
				continue
			}
			e := v.event(key)
			if before.found && o.Flags&shard.WatchPrevious != 0 {
				e.Previous = new(before.event(key))
			}
			events = append(events, e)
		}
	}
	slices.SortFunc(events, shard.CompareEvents)
	return events
}

func (v version) event(key string) shard.Event {
	e := shard.Event{EventPosition: shard.EventPosition{Revision: v.revision, Key: []byte(key)}}
	if v.found {
		e.KeyMeta, e.Value = v.meta, []byte(v.value)
	}
	return e
}

func sameEvent(a, b *shard.Event) bool {
	if a == nil || b == nil {
		return a == b
	}
	return a.Compare(b.EventPosition) == 0 && a.KeyMeta == b.KeyMeta && bytes.Equal(a.Value, b.Value) && sameEvent(a.Previous, b.Previous)
}

func formatEvent(e *shard.Event) string {
	s := fmt.Sprintf("%q=%q at revision %d %+v", e.Key, trimPadding(string(e.Value)), e.Revision, e.KeyMeta)
	if e.Previous != nil {
		s += " after " + formatEvent(e.Previous)
	}
	return s
}

// whySubscribed names a node that keeps something for watches, or returns "".
func (c *Cluster) whySubscribed() string {
	for n := range c.servingNodes {
		if s := n.store().WatchStats(); s.Subscriptions != 0 || s.Behind != 0 || s.RingBytes != 0 {
			return fmt.Sprintf("all watches have ended, and %s still has %+v", n.Name, s)
		}
	}
	return ""
}
