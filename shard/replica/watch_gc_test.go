package replica

import (
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/shard"
)

// A client that does not read holds the GC threshold back. It gains no time by subscribing again.
func TestWatchesHoldTheGCThresholdForAMinute(t *testing.T) {
	h := newTestStore(t, withRetention(10*time.Second))
	r, g := h.addShard(7, "\x02b", "\x02m")
	for range 5 {
		h.write(g, "\x02k", "v")
	}
	st := h.stream(1)
	for _, want := range []shard.Revision{2, 2, 2, 5} {
		st.send(t, target(7), shard.Command{Kind: shard.KindWatch, Start: []byte("\x02b"), End: []byte("\x02m"), Revision: 2})
		h.runFor(20*time.Second, g)
		if threshold, _ := r.revisions(); threshold != want {
			t.Fatalf("after %v the GC threshold is %d, want %d", h.env.Now(), threshold, want)
		}
	}
}
