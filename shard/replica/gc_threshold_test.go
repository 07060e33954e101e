package replica

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/shard"
)

func withRetention(d time.Duration) func(*Config) { return func(c *Config) { c.Retention = d } }

// runFor lets time pass in short steps, and applies what is proposed in the meantime.
func (h *testStore) runFor(d time.Duration, groups ...*fakeGroup) {
	h.t.Helper()
	const step = 100 * time.Millisecond
	for ; d > 0; d -= step {
		h.env.Advance(min(d, step))
		for _, g := range groups {
			g.mu.Lock()
			work := len(g.proposals)
			g.mu.Unlock()
			if work > 0 {
				g.apply(h.t)
			}
			for g.runTurns() > 0 {
				h.env.Drain()
			}
		}
	}
	h.env.Drain()
}

func (r *Replica) revisions() (threshold, last shard.Revision) {
	s, _ := r.State()
	return s.GCThreshold, s.LastRevision
}

// A revision stays readable for the retention after it was allocated, and not much longer.
func TestGCThresholdFollowsAtTheRetention(t *testing.T) {
	const retention = 10 * time.Second
	h := newTestStore(t, withRetention(retention))
	r, g := h.addShard(7, "\x02b", "\x02m")
	written := map[shard.Revision]time.Duration{}
	for i := range 300 {
		p := h.write(g, "\x02k", fmt.Sprint(i))
		written[p.Result.Revision] = h.env.Now()
		h.runFor(100*time.Millisecond, g)
		threshold, last := r.revisions()
		if age := h.env.Now() - written[threshold+1]; threshold > 0 && age < retention {
			t.Fatalf("after %v revision %d, %v old, is below the threshold", h.env.Now(), threshold-1, age)
		}
		if oldest := h.env.Now() - written[threshold+1]; threshold < last && oldest > retention+2*h.store.maintenance.interval()+time.Second {
			t.Fatalf("after %v revision %d, %v old, is not below the threshold %d", h.env.Now(), threshold+1, oldest, threshold)
		}
		if n := len(r.history.samples); n > 25 {
			t.Fatalf("%d samples", n)
		}
	}
	// On an idle shard it reaches the last revision, and nothing more is proposed.
	h.runFor(20*time.Second, g)
	if threshold, last := r.revisions(); threshold != last {
		t.Errorf("threshold %d, last revision %d", threshold, last)
	}
	proposed := h.store.Stats().GCThresholdsProposed
	h.runFor(time.Minute, g)
	if s := h.store.Stats(); s.GCThresholdsProposed != proposed || proposed < 10 || proposed > 100 || len(g.proposals) != 0 || len(r.history.samples) != 0 {
		t.Errorf("%d thresholds proposed, then %d", proposed, s.GCThresholdsProposed)
	}
	if p := h.read(g, at(299, get("\x02k"))); !errors.Is(p.Err, shard.ErrCompacted) {
		t.Errorf("%+v", p)
	}
	if h.env.Timers() != 1 {
		t.Errorf("%d timers", h.env.Timers())
	}
}

// A shorter retention applies at once, also to what was written before.
func TestRetentionIsChangedAtRunTime(t *testing.T) {
	h := newTestStore(t)
	r, g := h.addShard(7, "\x02b", "\x02m")
	for i := range 4 {
		h.write(g, "\x02k", fmt.Sprint(i))
		h.runFor(time.Minute, g)
	}
	if threshold, last := r.revisions(); threshold != 0 || last != 4 {
		t.Fatalf("threshold %d, last %d", threshold, last)
	}
	h.store.SetRetention(90 * time.Second)
	h.env.Drain()
	h.runFor(h.store.maintenance.interval(), g)        // the compacted revision goes first
	if threshold, _ := r.revisions(); threshold != 3 { // allocated more than two minutes ago
		t.Errorf("threshold %d", threshold)
	}
	// A longer retention does not lower the threshold.
	h.store.SetRetention(time.Hour)
	h.runFor(10*time.Minute, g)
	if threshold, _ := r.revisions(); threshold != 3 {
		t.Errorf("threshold %d", threshold)
	}
	if got, want := h.store.maintenance.interval(), maintenanceIntervalMax; got != want {
		t.Errorf("interval %v", got)
	}
	h.store.SetRetention(-1)
	h.runFor(time.Second, g)
	if threshold, _ := r.revisions(); threshold != 4 {
		t.Errorf("threshold %d", threshold)
	}
	if got, want := h.store.maintenance.interval(), maintenanceIntervalMin; got != want || h.env.Timers() != 1 {
		t.Errorf("interval %v, %d timers", got, h.env.Timers())
	}
}

// A new leader advances the GC threshold by its own samples, also of the time when it followed,
// and in its own term. The old leader proposes no more.
func TestGCThresholdAfterALeaderChange(t *testing.T) {
	h := newTestStore(t, withRetention(10*time.Second))
	r, g := h.addShard(7, "\x02b", "\x02m")
	h.write(g, "\x02k", "1")
	h.write(g, "\x02k", "2")
	h.runFor(5*time.Second, g)
	h.write(g, "\x02k", "3")
	g.follow()
	h.runFor(6*time.Second, g)
	if threshold, _ := r.revisions(); threshold != 0 || h.store.Stats().GCThresholdsProposed != 0 {
		t.Fatalf("a follower advances the threshold to %d", threshold)
	}
	g.lead(8)
	h.env.Advance(2 * time.Second) // one tick for the compacted revision, one for the threshold
	if len(g.proposals) != 1 || g.proposals[0].Term != 8 {
		t.Fatalf("%d proposals", len(g.proposals))
	}
	g.apply(t)
	if threshold, _ := r.revisions(); threshold != 2 {
		t.Errorf("threshold %d", threshold)
	}
	// A threshold that is lost is proposed again, and only one at a time.
	h.env.Advance(10 * time.Second)
	if len(g.proposals) != 1 {
		t.Fatalf("%d thresholds are in flight", len(g.proposals))
	}
	g.follow()
	g.apply(t)
	if threshold, _ := r.revisions(); threshold != 2 {
		t.Errorf("the threshold of an earlier term was applied: %d", threshold)
	}
	g.lead(10)
	g.refusal = shard.ErrBusy
	h.env.Advance(2 * time.Second)
	g.refusal = nil
	h.runFor(2*time.Second, g)
	if threshold, _ := r.revisions(); threshold != 3 {
		t.Errorf("threshold %d", threshold)
	}
}

// While the GC threshold cannot advance the samples stay bounded, and it advances later.
func TestRevisionSamplesAreBounded(t *testing.T) {
	h := newTestStore(t, withRetention(time.Second))
	r, g := h.addShard(7, "\x02b", "\x02m")
	g.refusal = shard.ErrBusy
	for i := range 200 {
		g.refusal = nil
		h.write(g, "\x02k", fmt.Sprint(i))
		g.refusal = shard.ErrBusy
		h.env.Advance(100 * time.Millisecond)
		if n := len(r.history.samples); n > revisionSamplesMax {
			t.Fatalf("%d samples", n)
		}
	}
	g.refusal = nil
	h.runFor(5*time.Second, g)
	if threshold, last := r.revisions(); threshold != last {
		t.Errorf("threshold %d, last revision %d", threshold, last)
	}
}

// If there are too many samples, the one goes that is closest to its neighbours. The oldest
// stays, as the next threshold, and so does the newest. Wherever between them the retention ends,
// there is a sample that is not much older.
func TestThinnedRevisionSamplesAreSpread(t *testing.T) {
	at := func(h *revisionHistory) (seconds []int) {
		for _, s := range h.samples {
			seconds = append(seconds, int(s.takenAt/time.Second))
		}
		return seconds
	}
	sampled := func(seconds ...int) *revisionHistory {
		h := new(revisionHistory)
		for _, s := range seconds {
			h.samples = append(h.samples, revisionSample{takenAt: time.Duration(s) * time.Second, revision: shard.Revision(s + 1)})
		}
		return h
	}
	for _, c := range []struct{ samples, want []int }{
		{[]int{0, 1, 2, 10, 20}, []int{0, 2, 10, 20}},
		{[]int{0, 10, 20, 21, 22}, []int{0, 10, 20, 22}},
		{[]int{0, 10, 11, 12, 22}, []int{0, 10, 12, 22}},
		{[]int{0, 10, 20, 30}, []int{0, 20, 30}},
		{[]int{0, 1, 100}, []int{0, 100}},
	} {
		h := sampled(c.samples...)
		h.thin()
		if got := at(h); !slices.Equal(got, c.want) {
			t.Errorf("%v became %v, want %v", c.samples, got, c.want)
		}
	}
	h := newTestStore(t, withRetention(time.Second))
	r, g := h.addShard(7, "\x02b", "\x02m")
	g.follow() // no leader advances the GC threshold
	g.lead(term)
	h.write(g, "\x02k", "has the initial revision, of which no sample is taken")
	g.follow()
	const seconds = 300
	var began time.Duration
	for i := range seconds * 10 {
		g.lead(term)
		h.write(g, "\x02k", fmt.Sprint(i))
		g.follow()
		h.env.Advance(100 * time.Millisecond)
		if i == 0 {
			began = r.history.samples[0].takenAt
		}
	}
	all := r.history.samples
	if len(all) != revisionSamplesMax || all[0].takenAt != began || h.env.Now()-all[len(all)-1].takenAt > 200*time.Millisecond {
		t.Errorf("%d samples from %v to %v, now %v; the first one was of %v", len(all), all[0].takenAt, all[len(all)-1].takenAt, h.env.Now(), began)
	}
	for i := 1; i < len(all); i++ {
		if gap, even := all[i].takenAt-all[i-1].takenAt, seconds*time.Second/revisionSamplesMax; gap > 3*even {
			t.Errorf("%v between two samples of %d in %d s: %v", gap, len(all), seconds, at(&r.history))
		}
		if all[i].revision <= all[i-1].revision {
			t.Errorf("revision %d after %d", all[i].revision, all[i-1].revision)
		}
	}
}

// The system keyspace has no revisions and no GC threshold; a closed store does nothing.
func TestNoGCThreshold(t *testing.T) {
	h := newTestStore(t, withRetention(time.Second))
	_, meta := h.addShard(shard.MetaID, "\x01", "\x02")
	h.write(meta, "\x01k", "value")
	h.addReplica(9, nil)
	h.runFor(10*time.Second, meta)
	if s := h.store.Stats(); s.GCThresholdsProposed != 0 || s.GCRuns != 0 {
		t.Errorf("%+v", s)
	}
	_, g := h.addShard(7, "\x02b", "\x02m")
	h.write(g, "\x02k", "value")
	h.store.Close()
	h.runFor(10*time.Second, g)
	h.store.SetRetention(2 * time.Second)
	h.store.SetGCRate(5)
	h.runFor(10*time.Second, g)
	if s := h.store.Stats(); s.GCThresholdsProposed != 0 || h.env.Timers() != 0 {
		t.Errorf("%+v, %d timers", s, h.env.Timers())
	}
}
