package maintenance

import (
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/kiloraft/kiloraft/etcd/autocompact"
	"github.com/kiloraft/kiloraft/shard/role"
)

// replay writes n versions as a standby does: the last revision follows them after a delay.
func (r *fakeReplica) replay(n, keys int, delay time.Duration) {
	r.state.Role.Mode = role.Following
	last := r.state.LastRevision
	r.overwrite(n, keys)
	r.state.LastRevision = last
	r.store.runFor(delay)
	r.state.LastRevision = r.store.revisions.next
}

// Wherever ticks fall between replays and assignments, an idle standby ends without garbage, and is then left alone.
func TestIdleStandbyIsCollected(t *testing.T) {
	pauses := rapid.SampledFrom([]time.Duration{0, 100 * time.Millisecond, 500 * time.Millisecond, 3 * time.Second})
	policies := []autocompact.Policy{{}, compactionOff}
	rapid.Check(t, func(rt *rapid.T) {
		h := newTestStore(t, time.Second)
		h.revisions.alone = rapid.Bool().Draw(rt, "alone")
		h.SetCompaction(autocompact.Rules{Policy: rapid.SampledFrom(policies).Draw(rt, "policy")})
		r := h.addShard(7, "\x02b", "\x02m")
		for _, versions := range rapid.SliceOfN(rapid.IntRange(1, 3), 3, 6).Draw(rt, "pieces") {
			h.runFor(pauses.Draw(rt, "before the replay"))
			r.replay(versions, 1, pauses.Draw(rt, "before the assignment"))
			if rapid.Bool().Draw(rt, "a client compacts") {
				h.revisions.compacted = h.revisions.next
			}
		}
		h.revisions.compacted = h.revisions.next
		if rapid.Bool().Draw(rt, "promoted") {
			r.state.Role.Mode = role.Serving
		}
		h.runFor(10 * time.Second)
		want, runs := 1, h.Stats().GCRuns
		if h.revisions.alone {
			want++ // the compacted revision holds the last write back
		}
		h.runFor(10 * time.Second)
		if got, more := h.versions("\x02b key 00000"), h.Stats().GCRuns-runs; got != want || more != 0 {
			rt.Fatalf("%d versions, want %d; %d further runs", got, want, more)
		}
	})
}

// A shard that is still written gets no final run. So a long replay must count when the threshold passes it.
func TestLongReplayIsCollected(t *testing.T) {
	h := newTestStore(t, time.Second)
	r := h.addShard(7, "\x02b", "\x02m")
	r.replay(1000, 1000, 0)
	h.runFor(3 * time.Second)
	r.replay(1000, 1000, 3*time.Second)
	r.writeFor(3 * time.Second)
	if got := h.versions("\x02b key 00000"); got != 1 {
		t.Errorf("%d versions", got)
	}
}
