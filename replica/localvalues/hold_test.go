package localvalues

import (
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/shard"
)

func TestHoldLastsForOneToTwoPeriods(t *testing.T) {
	var h Hold
	expect := func(now time.Duration, want shard.Revision) {
		t.Helper()
		if got := h.ThresholdMax(now); got != want {
			t.Errorf("at %v the threshold may be %d, want %d", now, got, want)
		}
	}
	expect(0, shard.MaxRevision)
	h.Add(holdTime-2, 10)
	h.Add(holdTime-1, 20)
	h.Add(holdTime, 30)
	expect(2*holdTime-1, 9)
	expect(2*holdTime, 29)
	h.Add(2*holdTime, 40)
	expect(4*holdTime, shard.MaxRevision)
}
