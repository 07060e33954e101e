package replica

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
)

// These tests need requests, snapshots or changes of the descriptor. Package maintenance has the others.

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

func del(key string) shard.Command {
	c := put(key, "")
	c.Kind, c.Value = shard.KindDelete, nil
	return c
}

// stored lists the versions of keys as the store has them: tombstones with "-".
func (h *testStore) stored(keys ...string) (all []string) {
	h.t.Helper()
	v := h.engine.NewView()
	defer v.Close()
	for _, key := range keys {
		versions, err := v.Versions([]byte(key), 1<<20)
		if err != nil {
			h.t.Fatal(err)
		}
		for _, x := range versions {
			text := fmt.Sprintf("%s@%d", shard.FormatKey([]byte(key)), x.Revision)
			if x.Header.Tombstone {
				text += "-"
			}
			all = append(all, text)
		}
	}
	return all
}

// putSnapshotVersion writes to the engine behind the back of shard 7, as a snapshot does. That also removes the record
// of where garbage may be.
func (h *testStore) putSnapshotVersion(key string, at shard.Revision, header storage.VersionHeader, value []byte) {
	b := h.engine.NewBatch()
	b.PutVersion([]byte(key), at, header, value)
	b.PutGCRecord(7, nil)
	if err := h.engine.Commit(b); err != nil {
		h.t.Fatal(err)
	}
}

// do carries out a write.
func (h *testStore) do(g *fakeGroup, c shard.Command) {
	h.t.Helper()
	a := h.send(target(g.id), c)
	g.machine.(stateMachine).blocked.proposeResolves()
	g.apply(h.t)
	if p := a.response(h.t); p.Err != nil {
		h.t.Fatal(p.Err)
	}
}

// Followers remove garbage as leaders do. What is read at or above the GC threshold does not
// change.
func TestGCRemovesShadowedVersions(t *testing.T) {
	h, r, g := newTestShard(t, withRetention(time.Second))
	for _, c := range []shard.Command{put("\x02c", "1"), put("\x02d", "2"), put("\x02c", "3"), del("\x02d"), put("\x02e", "5"), del("\x02c"), put("\x02c", "7")} {
		h.do(g, c)
	}
	h.env.Advance(2 * time.Second)
	g.apply(t) // the threshold
	h.do(g, put("\x02e", "9"))
	g.follow()
	before := map[shard.Revision]string{}
	read := func(rev shard.Revision) string { return rows(h.read(g, anywhere(at(rev, scan("\x02b", "\x02m"))))) }
	for rev := shard.Revision(7); rev <= 8; rev++ {
		before[rev] = read(rev)
	}
	h.runFor(5*time.Second, g)
	if got, want := h.stored("\x02c", "\x02d", "\x02e"), []string{"c@7", "e@8", "e@5"}; !slices.Equal(got, want) {
		t.Errorf("left are %q, want %q", got, want)
	}
	if threshold, _ := r.revisions(); threshold != 7 {
		t.Errorf("threshold %d", threshold)
	}
	for rev, want := range before { //order-free: each is checked on its own
		if got := read(rev); got != want {
			t.Errorf("at %d: %s, before %s", rev, got, want)
		}
	}
	if p := h.read(g, anywhere(at(6, get("\x02c")))); !errors.Is(p.Err, shard.ErrCompacted) {
		t.Errorf("below the threshold: %+v", p)
	}
	if s := h.store.Stats(); s.VersionsCollected != 5 || s.GCRuns != 1 {
		t.Errorf("%+v", s)
	}
	h.checkIdle()
}

// A snapshot is installed between the view in which GC finds a tombstone and the batch that
// removes it. The snapshot brings back the value that the tombstone hides, which was removed here
// before. If the tombstone were removed, the old value would be read.
func TestSnapshotIsInstalledDuringGC(t *testing.T) {
	for _, ended := range []bool{true, false} {
		h, r, g := newTestShard(t, withRetention(time.Second))
		h.do(g, put("\x02k", "old"))
		h.do(g, del("\x02k"))
		h.do(g, put("\x02l", "other"))
		h.runFor(3*time.Second, g) // all of it is collected
		if got := h.stored("\x02k"); len(got) != 0 {
			t.Fatalf("left are %q", got)
		}
		h.putSnapshotVersion("\x02k", 2, storage.VersionHeader{Tombstone: true}, nil) // only the tombstone is left
		r.tracker.SnapshotInstalled()
		h.env.Advance(200 * time.Millisecond)
		if len(g.turnRequests) != 1 {
			t.Fatalf("%d batches wait for the group's turn", len(g.turnRequests))
		}
		g.machine.InstallBegin()
		if !ended {
			g.runTurns() // a batch while the snapshot is being installed
		}
		h.putSnapshotVersion("\x02k", 1, storage.VersionHeader{}, []byte("old"))
		h.putSnapshotVersion("\x02k", 2, storage.VersionHeader{Tombstone: true}, nil)
		state, _ := r.State()
		state.Applied = g.index + 5
		g.index += 5
		g.machine.InstallEnd(&state)
		if ended {
			g.runTurns()
		}
		if got := rows(h.read(g, get("\x02k"))); got != "at 0:" {
			t.Fatalf("a key that was removed is back: %s", got)
		}
		if got := h.stored("\x02k"); len(got) != 2 {
			t.Errorf("stored are %q", got)
		}
		// What the snapshot brought back goes with the next run.
		h.runFor(time.Second, g)
		if got := h.stored("\x02k"); len(got) != 0 {
			t.Errorf("left are %q", got)
		}
		if got := rows(h.read(g, get("\x02k"))); got != "at 0:" {
			t.Error(got)
		}
	}
}

// A snapshot may bring back garbage, also to a shard that is not written any more.
func TestGCAfterASnapshot(t *testing.T) {
	h, r, g := newTestShard(t, withRetention(time.Second))
	for range 3 {
		h.write(g, "\x02k", "value")
	}
	h.runFor(5*time.Second, g)
	if got := h.stored("\x02k"); len(got) != 1 {
		t.Fatalf("left are %q", got)
	}
	g.machine.InstallBegin()
	h.putSnapshotVersion("\x02k", 1, storage.VersionHeader{}, []byte("value"))
	state, _ := r.State()
	g.machine.InstallEnd(&state)
	h.runFor(time.Second, g)
	if got := h.stored("\x02k"); len(got) != 1 {
		t.Errorf("left are %q", got)
	}
}

// A change of the descriptor costs a run one part, and not the whole run.
func TestGCAcrossADescriptorChange(t *testing.T) {
	h, _, g := newTestShard(t, withRetention(time.Second))
	for i := range 30 {
		h.do(g, put(fmt.Sprint("\x02b key ", i%10), "value"))
	}
	h.env.Advance(1500 * time.Millisecond)
	g.apply(t)
	h.env.Advance(100 * time.Millisecond)
	g.addLearner(t, func() { g.runTurns() })
	h.env.Drain()
	if s := h.store.Stats(); s.VersionsCollected != 0 {
		t.Errorf("%+v", s)
	}
	g.addLearner(t, func() { h.env.Advance(300 * time.Millisecond) })
	if len(g.turnRequests) != 0 {
		t.Error("a part was read while the descriptor was changing")
	}
	h.runFor(300*time.Millisecond, g)
	if s := h.store.Stats(); s.VersionsCollected != 20 || s.GCRuns != 1 {
		t.Errorf("%+v", s)
	}
}

// A new leader advances the GC threshold by its own samples, also of the time when it followed,
// and in its own term. The old leader proposes no more.
func TestGCThresholdAfterALeaderChange(t *testing.T) {
	h, r, g := newTestShard(t, withRetention(10*time.Second))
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

func TestLoadCountsTheRowsOfScansAndCounts(t *testing.T) {
	h, r, g := newTestShard(t)
	for i := range 32 {
		h.write(g, "\x02c"+string(rune('A'+i)), "v")
	}
	count := scan("\x02c", "\x02d")
	count.CountOnly = true
	for range 10 {
		h.read(g, scan("\x02c", "\x02d"))
		h.read(g, count)
		h.env.Advance(time.Second)
	}
	if l := r.Load(); l.ExtraReads != 4 {
		t.Errorf("%+v, want two extra reads for each request", l)
	}
}

func TestLoadFollowsRequests(t *testing.T) {
	h, r, g := newTestShard(t)
	if l := r.Load(); l.Reads != 0 || l.Writes != 0 || l.HotKeys != nil {
		t.Errorf("at first %+v", l)
	}
	near := func(name string, got, want float64) {
		t.Helper()
		if math.Abs(got-want) > want/20+0.01 {
			t.Errorf("%s: %.2f, want %.2f", name, got, want)
		}
	}
	// Through the store, each kind of request once per round.
	write, bytes := put("\x02c", "1234567890"), 0
	for range 30 {
		a := h.send(target(7), write)
		g.apply(t)
		a.response(t)
		bytes = len(request(target(7), write).Command)
		for _, c := range []shard.Command{get("\x02c"), get("\x02d"), scan("\x02b", "\x02m")} {
			h.read(g, c)
		}
		if p := h.read(g, get("\x02z")); p.Err == nil { // of another shard
			t.Error("served a key of another shard")
		}
		h.store.openView = func() view { return brokenView{} }
		if p := h.read(g, get("\x02d")); p.Err == nil {
			t.Error("read a disk that cannot be read")
		}
		h.store.openView = func() view { return h.engine.NewView() }
		h.env.Advance(time.Second)
	}
	l := r.Load()
	near("reads", l.Reads, 3)
	near("writes", l.Writes, 1)
	near("bytes written", l.BytesWritten, float64(bytes))
	// Decay: 1/e of it is left after four seconds.
	h.env.Advance(4 * time.Second)
	near("reads, later", r.Load().Reads, 3/math.E)
	// Later the load is 0, and the only timer is that of maintenance.
	h.env.Advance(time.Minute)
	if l := r.Load(); l.Reads != 0 || l.Writes != 0 || h.env.Timers() != 1 {
		t.Errorf("idle %+v, %d timers", l, h.env.Timers())
	}
	// A request starts the monitoring again.
	for range 100 {
		h.read(g, get("\x02c"))
	}
	h.env.Advance(time.Second)
	near("monitored again", r.Load().Reads, 100*(1-math.Exp(-1.0/4)))
	h.checkIdle()
}

// A client that does not read holds the GC threshold back. It gains no time by subscribing again.
func TestWatchesHoldTheGCThresholdForAMinute(t *testing.T) {
	h, r, g := newTestShard(t, withRetention(10*time.Second))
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
