package feed

import (
	"testing"

	"github.com/kiloraft/kiloraft/shard"
)

func TestShortHistoryDoesNotWaitForLongOnes(t *testing.T) {
	for _, long := range []int{5, 50} {
		h := newHarness(t, 0)
		for range 100 {
			h.put(0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11)
		}
		var others []*client
		for range long {
			others = append(others, h.subscribe(shard.UserSpan(), 0, 0, shard.WatchCreditMax))
		}
		for h.hub.history.long.pages == 0 || h.hub.history.short.pages > 0 {
			if !h.queue.Step() && !h.leader.Step() && !h.pool.Step() {
				t.Fatal("no history counts as long")
			}
		}
		c, before := h.subscribe(shard.UserSpan(), h.newest-1, 0, shard.WatchCreditMax), h.reads
		for c.events < 12 && (h.queue.Step() || h.pool.Step()) {
		}
		// The pool of a test runs one read at a time, so those that have begun come first.
		if reads := h.reads - before; c.events != 12 || reads > largeReadsMax+1 {
			t.Errorf("behind %d long histories: %d of 12 events after %d reads", long, c.events, reads)
		}
		h.run()
		for _, other := range others {
			if other.events != 1200 {
				t.Errorf("a long history has %d of 1200 events", other.events)
			}
		}
	}
}
