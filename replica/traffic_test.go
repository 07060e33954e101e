package replica

import (
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/shard"
)

// Latencies do not depend on the log of slow requests, whose readings of the clock they share.
func TestTrafficCountsEachRequestOnce(t *testing.T) {
	for _, slow := range []time.Duration{0, time.Hour} {
		h := newTestStore(t)
		h.env.Jump(time.Hour)
		h.store.SetSlowRequests(slow)
		_, g := h.addShard(7, "\x02b", "\x02m")
		m := h.store.Traffic()
		m.Reads.StartSampling(1)
		m.Writes.StartSampling(1)

		h.send(target(7), put("\x02c", "value"))
		h.env.Jump(2 * time.Second)
		g.apply(t)
		h.read(g, scan("\x02c", "\x02f"))
		h.send(target(7), get("\x02z")) // redirected
		h.send(target(7), get("\x02c"))
		g.confirm(shard.ErrUnavailable)

		reads, writes := m.Reads.TakeSample(nil), m.Writes.TakeSample(nil)
		if len(reads) != 1 || string(reads[0].End) != "\x02f" || len(writes) != 1 || string(writes[0].Start) != "\x02c" {
			t.Errorf("sampled %q and %q", reads, writes)
		}
		if seconds, errors := m.Writes.Counts().Seconds, m.Reads.Counts().Errors; seconds != 2 || errors != 1 {
			t.Errorf("writes took %v s, and %d reads failed", seconds, errors)
		}
	}
}
