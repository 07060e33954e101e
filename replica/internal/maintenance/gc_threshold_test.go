package maintenance

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/shard"
)

// A revision stays readable for the retention after it was allocated, and not much longer.
func TestGCThresholdFollowsAtTheRetention(t *testing.T) {
	const retention = 10 * time.Second
	h := newTestStore(t, retention)
	r := h.addShard(7, "\x02b", "\x02m")
	written := map[shard.Revision]time.Duration{}
	for i := range 300 {
		r.put("\x02k", fmt.Sprint(i))
		written[r.state.LastRevision] = h.env.Now()
		h.runFor(100 * time.Millisecond)
		threshold, last := r.revisions()
		if age := h.env.Now() - written[threshold+1]; threshold > 0 && age < retention {
			t.Fatalf("after %v revision %d, %v old, is below the threshold", h.env.Now(), threshold-1, age)
		}
		if oldest := h.env.Now() - written[threshold+1]; threshold < last && oldest > retention+2*h.interval()+time.Second {
			t.Fatalf("after %v revision %d, %v old, is not below the threshold %d", h.env.Now(), threshold+1, oldest, threshold)
		}
		if n := len(r.history.samples); n > 25 {
			t.Fatalf("%d samples", n)
		}
	}
	// On an idle shard it reaches the last revision, and nothing more is proposed.
	h.runFor(20 * time.Second)
	if threshold, last := r.revisions(); threshold != last {
		t.Errorf("threshold %d, last revision %d", threshold, last)
	}
	proposed := h.Stats().GCThresholdsProposed
	h.runFor(time.Minute)
	if s := h.Stats(); s.GCThresholdsProposed != proposed || proposed < 10 || proposed > 100 || len(r.proposals) != 0 || len(r.history.samples) != 0 {
		t.Errorf("%d thresholds proposed, then %d", proposed, s.GCThresholdsProposed)
	}
	if h.env.Timers() != 1 {
		t.Errorf("%d timers", h.env.Timers())
	}
}

// A shorter retention applies at once, also to what was written before.
func TestRetentionIsChangedAtRunTime(t *testing.T) {
	h := newTestStore(t, longRetention)
	r := h.addShard(7, "\x02b", "\x02m")
	for i := range 4 {
		r.put("\x02k", fmt.Sprint(i))
		h.runFor(time.Minute)
	}
	if threshold, last := r.revisions(); threshold != 0 || last != 4 {
		t.Fatalf("threshold %d, last %d", threshold, last)
	}
	h.SetRetention(90 * time.Second)
	h.env.Drain()
	h.runFor(h.interval())                             // the compacted revision goes first
	if threshold, _ := r.revisions(); threshold != 3 { // allocated more than two minutes ago
		t.Errorf("threshold %d", threshold)
	}
	// A longer retention does not lower the threshold.
	h.SetRetention(time.Hour)
	h.runFor(10 * time.Minute)
	if threshold, _ := r.revisions(); threshold != 3 {
		t.Errorf("threshold %d", threshold)
	}
	if got, want := h.interval(), tickIntervalMax; got != want {
		t.Errorf("interval %v", got)
	}
	h.SetRetention(-1)
	h.runFor(time.Second)
	if threshold, _ := r.revisions(); threshold != 4 {
		t.Errorf("threshold %d", threshold)
	}
	if got, want := h.interval(), tickIntervalMin; got != want || h.env.Timers() != 1 {
		t.Errorf("interval %v, %d timers", got, h.env.Timers())
	}
}

// While the GC threshold cannot advance the samples stay bounded, and it advances later.
func TestRevisionSamplesAreBounded(t *testing.T) {
	h := newTestStore(t, time.Second)
	r := h.addShard(7, "\x02b", "\x02m")
	r.busy = true
	for i := range 200 {
		r.put("\x02k", fmt.Sprint(i))
		h.env.Advance(100 * time.Millisecond)
		if n := len(r.history.samples); n > revisionSamplesMax {
			t.Fatalf("%d samples", n)
		}
	}
	r.busy = false
	h.runFor(5 * time.Second)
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
	h := newTestStore(t, time.Second)
	r := h.addShard(7, "\x02b", "\x02m")
	r.status.Leading = false // no leader advances the GC threshold
	r.put("\x02k", "has the initial revision, of which no sample is taken")
	const seconds = 300
	var began time.Duration
	for i := range seconds * 10 {
		r.put("\x02k", fmt.Sprint(i))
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

func TestBackupHoldsTheGCThreshold(t *testing.T) {
	h := newTestStore(t, time.Second)
	r := h.addShard(7, "\x02b", "\x02m")
	h.SetBackupHold(time.Minute)
	h.SetBackupPosition(3)
	for i := range 10 {
		r.put("\x02k", fmt.Sprint(i))
		h.runFor(time.Second)
	}
	expect := func(when string, wait time.Duration, want shard.Revision) {
		t.Helper()
		h.runFor(wait)
		if threshold, _ := r.revisions(); threshold != want {
			t.Errorf("%s: threshold %d, want %d", when, threshold, want)
		}
	}
	expect("at the first position", 10*time.Second, 3)
	proposed := h.Stats().GCThresholdsProposed
	if expect("later", 20*time.Second, 3); h.Stats().GCThresholdsProposed != proposed {
		t.Error("a shard that is held back is not idle")
	}
	h.SetBackupPosition(5)
	expect("at the next position", time.Second, 5)
	h.SetBackupHold(0)
	expect("without a hold", time.Second, 10)
}
