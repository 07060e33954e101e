package maintenance

import (
	"fmt"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/shard"
)

// overwrite writes n versions, over some keys.
func (r *fakeReplica) overwrite(n, keys int) {
	for i := range n {
		r.put(fmt.Sprintf("\x02b key %05d", i%keys), "value")
	}
}

// The rate bounds the versions that are removed. 0 pauses a run, which continues later.
func TestGCRate(t *testing.T) {
	const rate = 1000
	h := newTestStore(t, time.Second)
	h.SetGCRate(rate)
	r := h.addShard(7, "\x02b", "\x02m")
	r.overwrite(5100, 100)
	h.runFor(1100 * time.Millisecond)
	collected := func() uint64 { return h.Stats().VersionsCollected }
	from, began := collected(), h.env.Now()
	for h.Stats().GCRuns == 0 {
		h.runFor(100 * time.Millisecond)
		if n, took := collected()-from, h.env.Now()-began; float64(n) > rate*took.Seconds()+2*rate*partInterval.Seconds() {
			t.Fatalf("%d versions in %v", n, took)
		}
		if h.env.Now() > 30*time.Second {
			t.Fatalf("only %d versions were collected", collected())
		}
		if collected() > 2000 && h.gcRate.Load() != 0 && from == 0 {
			h.SetGCRate(0)
			h.runFor(100 * time.Millisecond) // what is under way
			n := collected()
			h.runFor(10 * time.Second)
			if collected() != n {
				t.Fatalf("%d versions were collected in a pause", collected()-n)
			}
			h.SetGCRate(rate)
			from, began = n, h.env.Now()
		}
	}
	if collected() != 5000 || from == 0 {
		t.Errorf("%d versions were collected", collected())
	}
	// With a higher rate a part is larger.
	h.SetGCRate(1 << 40)
	r.overwrite(5100, 100)
	h.runFor(3 * time.Second)
	if collected() != 10_100 {
		t.Errorf("%d versions were collected", collected())
	}
	h.SetGCRate(-1)
	r.overwrite(5100, 100)
	h.runFor(3 * time.Second)
	if collected() != 10_100 {
		t.Errorf("%d versions were collected", collected())
	}
}

// A run costs as much as there are versions. So it waits until enough of them may be garbage, by
// number or by bytes.
func TestGCWaitsForEnoughGarbage(t *testing.T) {
	h := newTestStore(t, time.Second)
	r := h.addShard(7, "\x02b", "\x02m")
	runs := func() uint64 { return h.Stats().GCRuns }
	r.overwrite(1000, 1000)
	h.runFor(3 * time.Second)
	first := runs() // the first run counts what there is
	if first < 1 || first > 2 || r.gc.versionsLeft != 1000 {
		t.Fatalf("%d runs, %d versions left", first, r.gc.versionsLeft)
	}
	h.runFor(time.Minute)
	r.overwrite(300, 300)
	r.writeFor(3 * time.Second)
	first++ // the first overwrite after a run that left no garbage gets a run, as it may be a large delete
	if runs() != first || h.versions("\x02b key 00000") != 2 {
		t.Errorf("%d runs for 300 versions, before %d", runs(), first)
	}
	r.overwrite(400, 400) // that run has left about 1,300 versions
	r.writeFor(3 * time.Second)
	if collected := h.Stats().VersionsCollected; runs() != first+1 || h.versions("\x02b key 00000") != 1 || collected < 700 || collected > 760 {
		t.Errorf("%d runs for 700 versions, before %d; %d collected", runs(), first, collected)
	}
	// A few versions that are as large as half of all.
	for range 3 {
		r.put("\x02b key 00000", string(make([]byte, 8<<10)))
	}
	r.writeFor(3 * time.Second)
	if runs() != first+2 || h.versions("\x02b key 00000") != 1 {
		t.Errorf("%d runs for large versions", runs())
	}
}

// writeFor writes a key again and again for some time.
func (r *fakeReplica) writeFor(d time.Duration) {
	for ; d > 0; d -= 100 * time.Millisecond {
		r.put("\x02b key 00999", "value")
		r.store.runFor(100 * time.Millisecond)
	}
}

// Replicas are collected in turn. One that stops, or cannot be read, does not hold up the others.
func TestReplicasAreCollectedInTurn(t *testing.T) {
	h := newTestStore(t, time.Second)
	for i := range 4 {
		r := h.addShard(shard.ID(7+i), fmt.Sprintf("\x02%d", i), fmt.Sprintf("\x02%d", i+1))
		for range 3 {
			r.put(fmt.Sprintf("\x02%dk", i), "value")
		}
	}
	h.env.Advance(1500 * time.Millisecond)
	for _, r := range h.replicas {
		r.apply()
	}
	open := h.openView
	h.openView = func() view {
		h.openView = open
		return brokenView{}
	}
	h.env.Advance(100 * time.Millisecond) // the first replica cannot be read
	if s := h.Stats(); s.GCRuns != 0 {
		t.Errorf("%+v", s)
	}
	h.env.Advance(100 * time.Millisecond)
	if len(h.replicas[1].turnRequests) != 1 {
		t.Fatal("the second one is not collected")
	}
	h.replicas[1].stop()
	if h.env.Drain(); h.collector.run != nil || h.collector.partPending {
		t.Error("the GC run goes on")
	}
	h.runFor(time.Second)
	for i, want := range []int{1, 3, 1, 1} {
		if got := h.versions(fmt.Sprintf("\x02%dk", i)); got != want {
			t.Errorf("replica %d has %d versions", i, got)
		}
	}
	if s := h.Stats(); s.GCRuns != 3 || s.VersionsCollected != 6 {
		t.Errorf("%+v", s)
	}
}

// Garbage that is too little for a run is removed by a final one, once a shard is not written any
// more. A shard that is idle, or has new keys and no garbage, is not read again and again.
func TestFinalGCRun(t *testing.T) {
	h := newTestStore(t, time.Second)
	r := h.addShard(7, "\x02b", "\x02m")
	r.overwrite(1000, 1000)
	h.runFor(10 * time.Second)
	before := h.Stats()
	r.overwrite(300, 300)
	r.writeFor(3 * time.Second)
	before.GCRuns++ // the first overwrite after a run that left no garbage gets a run, as it may be a large delete
	if s := h.Stats(); s.GCRuns != before.GCRuns || s.VersionsCollected != 0 {
		t.Fatalf("%d runs while it is written, %d before, %d versions collected", s.GCRuns, before.GCRuns, s.VersionsCollected)
	}
	h.runFor(3 * time.Second)
	if s := h.Stats(); s.GCRuns != before.GCRuns+1 || s.VersionsCollected != 330 || h.versions("\x02b key 00000") != 1 {
		t.Errorf("%d runs when it is idle, %d before; %d versions collected", s.GCRuns, before.GCRuns, s.VersionsCollected)
	}
	h.runFor(time.Hour)
	if s := h.Stats(); s.GCRuns != before.GCRuns+1 {
		t.Errorf("%d more runs in an hour without a write", s.GCRuns-before.GCRuns-1)
	}
	r.put("\x02b other", "value")
	h.runFor(time.Hour)
	if s := h.Stats(); s.GCRuns != before.GCRuns+2 || s.VersionsCollected != 330 {
		t.Errorf("%d runs in an hour after one new key", s.GCRuns-before.GCRuns-1)
	}
	if h.env.Timers() != 1 {
		t.Errorf("%d timers", h.env.Timers())
	}
}

// Final runs take a small share of the rate, however many shards have a little garbage. A shard
// that has enough does not wait for them.
func TestFinalGCRunsAreRare(t *testing.T) {
	const shards, rate = 4, 1000
	h := newTestStore(t, time.Second)
	h.SetGCRate(rate)
	key := func(i, k int) string { return fmt.Sprintf("\x02%d key %05d", i, k) }
	fill := func(i, n int) {
		for k := range n {
			h.replicas[i].put(key(i, k), "value")
		}
	}
	for i := range shards {
		h.addShard(shard.ID(7+i), fmt.Sprintf("\x02%d", i), fmt.Sprintf("\x02%d", i+1))
		fill(i, 1000)
	}
	h.runFor(30 * time.Second)
	first := h.Stats().GCRuns
	for i := range shards {
		fill(i, 100)
	}
	// Each looks at 1,100 versions, for which the rate allows 275 ms.
	next := func() time.Duration {
		t.Helper()
		began, last := h.env.Now(), h.Stats().GCRuns
		for h.Stats().GCRuns == last {
			h.runFor(100 * time.Millisecond)
			if h.env.Now()-began > time.Minute {
				t.Fatal("no more runs")
			}
		}
		return h.env.Now() - began
	}
	next()
	for range 2 {
		if d := next(); d < 5*time.Second || d > 8*time.Second {
			t.Errorf("a late run %v after another", d)
		}
	}
	fill(0, 1000)
	if d := next(); d > 3*time.Second {
		t.Errorf("a shard with enough garbage waited for %v", d)
	}
	next()
	h.runFor(time.Hour)
	if s := h.Stats(); s.GCRuns != first+shards+1 || s.VersionsCollected != shards*100+1000 {
		t.Errorf("%d runs, %d versions collected", s.GCRuns-first, s.VersionsCollected)
	}
}

// A replica that was away learns of the last writes together with the GC threshold above them. It
// has no sample of them, and still removes their garbage.
func TestGCOfAReplicaThatWasAway(t *testing.T) {
	h := newTestStore(t, time.Second)
	r := h.addShard(7, "\x02b", "\x02m")
	r.overwrite(10, 10)
	h.runFor(10 * time.Second)
	r.overwrite(3, 3)
	r.state.GCThreshold = r.state.LastRevision
	r.status.Leading = false
	h.runFor(10 * time.Second)
	if s := h.Stats(); s.VersionsCollected != 3 {
		t.Errorf("%d versions collected", s.VersionsCollected)
	}
}
