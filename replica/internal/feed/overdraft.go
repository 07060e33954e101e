package feed

// Two clients that leak watches can use up Config.SubscriptionBytes, and all new watches would wait for ever. So a
// modest stream may overdraw. When the overdraft is used up too, it displaces the newest subscriptions of the largest
// stream. Their client subscribes again from where they were, so its watches wait and lose nothing.

import (
	"maps"
	"slices"

	"github.com/kiloraft/kiloraft/shard"
)

const (
	overdraftFraction = 8
	// A stream is modest if it holds at most 1/modestFraction of what the largest one does. A fixed size would not fit
	// the stream of another node, which has the watches of thousands of modest clients.
	modestFraction = 8
	// displacedFraction of the largest stream ends at a time, because finding its newest subscriptions takes long.
	displacedFraction = 64
)

// overdrawLocked reports whether the stream may add bytes that exceed the hub's bound, and makes room for them.
func (st *Stream) overdrawLocked(bytes int) bool {
	h, largest := st.hub, st
	for other := range h.streams { //order-free: numbers decide between equals
		if other.bytes > largest.bytes || other.bytes == largest.bytes && other.number > largest.number {
			largest = other
		}
	}
	switch {
	case st.bytes+bytes > largest.bytes/modestFraction:
		return false
	case h.subscriptionBytes+bytes <= h.cfg.SubscriptionBytes+h.cfg.SubscriptionBytes/overdraftFraction:
		return true
	case h.displaced > 0:
		return false
	}
	largest.displaceLocked(max(bytes, largest.bytes/displacedFraction))
	return true
}

// displaceLocked ends the newest subscriptions of the stream, until they amount to bytes.
func (st *Stream) displaceLocked(bytes int) {
	for _, id := range slices.Backward(slices.Sorted(maps.Keys(st.subscriptions))) {
		s := st.subscriptions[id]
		s.displaced = true
		st.hub.displaced++
		s.postLocked(&shard.Command{})
		if bytes -= s.bytes(); bytes <= 0 {
			return
		}
	}
}
