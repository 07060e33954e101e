package localvalues

import (
	"sync"
	"time"

	"github.com/kiloraft/kiloraft/shard"
)

// holdTime covers the wait of a response, and the new subscription after its refusal.
const holdTime = 3 * waitMax

// Hold keeps a leader from collecting the history of events whose values it has just omitted. The leader counts them as
// sent, but the watching node has yet to read them, or to ask for them again. A revision is held for between one and
// two times holdTime. The zero value holds nothing, and the methods are safe for concurrent use.
type Hold struct {
	mu                sync.Mutex
	period            int64          // the number of holdTimes until the last call
	current, previous shard.Revision // the lowest omitted revision in this period and the one before; 0: none
}

// Add notes that the values of the events from a revision on were omitted.
func (h *Hold) Add(now time.Duration, first shard.Revision) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.advanceLocked(now)
	if h.current == 0 || first < h.current {
		h.current = first
	}
}

// ThresholdMax returns the highest GC threshold that keeps the held events and their previous values.
func (h *Hold) ThresholdMax(now time.Duration) shard.Revision {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.advanceLocked(now)
	threshold := shard.MaxRevision
	for _, first := range []shard.Revision{h.current, h.previous} {
		if first != 0 {
			threshold = min(threshold, first-1)
		}
	}
	return threshold
}

func (h *Hold) advanceLocked(now time.Duration) {
	switch period := int64(now / holdTime); {
	case period == h.period+1:
		h.period, h.current, h.previous = period, 0, h.current
	case period > h.period:
		h.period, h.current, h.previous = period, 0, 0
	}
}
