package replica

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/raftgroup"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/shard/machine"
	"github.com/kiloraft/kiloraft/storage"
)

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
	h := newTestStore(t, withRetention(time.Second))
	r, g := h.addShard(7, "\x02b", "\x02m")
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
		h := newTestStore(t, withRetention(time.Second))
		r, g := h.addShard(7, "\x02b", "\x02m")
		h.do(g, put("\x02k", "old"))
		h.do(g, del("\x02k"))
		h.do(g, put("\x02l", "other"))
		h.runFor(3*time.Second, g) // all of it is collected
		if got := h.stored("\x02k"); len(got) != 0 {
			t.Fatalf("left are %q", got)
		}
		b := h.engine.NewBatch()
		b.PutVersion([]byte("\x02k"), 2, storage.VersionHeader{Tombstone: true}, nil) // only the tombstone is left
		if err := h.engine.Commit(b); err != nil {
			t.Fatal(err)
		}
		r.gc.countsStale.Store(true)
		h.env.Advance(200 * time.Millisecond)
		if len(g.turnRequests) != 1 {
			t.Fatalf("%d batches wait for the group's turn", len(g.turnRequests))
		}
		g.machine.InstallBegin()
		if !ended {
			g.runTurns() // a batch while the snapshot is being installed
		}
		b = h.engine.NewBatch()
		b.PutVersion([]byte("\x02k"), 1, storage.VersionHeader{}, []byte("old"))
		b.PutVersion([]byte("\x02k"), 2, storage.VersionHeader{Tombstone: true}, nil)
		if err := h.engine.Commit(b); err != nil {
			t.Fatal(err)
		}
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
	h := newTestStore(t, withRetention(time.Second))
	r, g := h.addShard(7, "\x02b", "\x02m")
	for range 3 {
		h.write(g, "\x02k", "value")
	}
	h.runFor(5*time.Second, g)
	if got := h.stored("\x02k"); len(got) != 1 {
		t.Fatalf("left are %q", got)
	}
	g.machine.InstallBegin()
	b := h.engine.NewBatch()
	b.PutVersion([]byte("\x02k"), 1, storage.VersionHeader{}, []byte("value"))
	if err := h.engine.Commit(b); err != nil {
		t.Fatal(err)
	}
	state, _ := r.State()
	g.machine.InstallEnd(&state)
	h.runFor(time.Second, g)
	if got := h.stored("\x02k"); len(got) != 1 {
		t.Errorf("left are %q", got)
	}
}

// overwrite writes n versions, over some keys.
func (h *testStore) overwrite(g *fakeGroup, n, keys int) {
	h.t.Helper()
	var answers []*answer
	for i := range n {
		answers = append(answers, h.send(target(g.id), put(fmt.Sprintf("\x02b key %05d", i%keys), "value")))
	}
	g.applyAll(h.t)
	for _, a := range answers {
		if p := a.response(h.t); p.Err != nil {
			h.t.Fatal(p.Err)
		}
	}
}

// The rate bounds the versions that are removed. 0 pauses a run, which continues later.
func TestGCRate(t *testing.T) {
	const rate = 1000
	h := newTestStore(t, withRetention(time.Second), func(c *Config) { c.GCRate = rate })
	_, g := h.addShard(7, "\x02b", "\x02m")
	h.overwrite(g, 5100, 100)
	h.runFor(1100*time.Millisecond, g)
	collected := func() uint64 { return h.store.Stats().VersionsCollected }
	from, began := collected(), h.env.Now()
	for h.store.Stats().GCRuns == 0 {
		h.runFor(100*time.Millisecond, g)
		if n, took := collected()-from, h.env.Now()-began; float64(n) > rate*took.Seconds()+2*rate*partInterval.Seconds() {
			t.Fatalf("%d versions in %v", n, took)
		}
		if h.env.Now() > 30*time.Second {
			t.Fatalf("only %d versions were collected", collected())
		}
		if collected() > 2000 && h.store.maintenance.gcRate.Load() != 0 && from == 0 {
			h.store.SetGCRate(0)
			h.runFor(100*time.Millisecond, g) // what is under way
			n := collected()
			h.runFor(10*time.Second, g)
			if collected() != n {
				t.Fatalf("%d versions were collected in a pause", collected()-n)
			}
			h.store.SetGCRate(rate)
			from, began = n, h.env.Now()
		}
	}
	if collected() != 5000 || from == 0 {
		t.Errorf("%d versions were collected", collected())
	}
	// With a higher rate a part is larger.
	h.store.SetGCRate(1 << 40)
	h.overwrite(g, 5100, 100)
	h.runFor(3*time.Second, g)
	if collected() != 10_100 {
		t.Errorf("%d versions were collected", collected())
	}
	h.store.SetGCRate(-1)
	h.overwrite(g, 5100, 100)
	h.runFor(3*time.Second, g)
	if collected() != 10_100 {
		t.Errorf("%d versions were collected", collected())
	}
}

// A run costs as much as there are versions. So it waits until enough of them may be garbage, by
// number or by bytes.
func TestGCWaitsForEnoughGarbage(t *testing.T) {
	h := newTestStore(t, withRetention(time.Second))
	r, g := h.addShard(7, "\x02b", "\x02m")
	runs := func() uint64 { return h.store.Stats().GCRuns }
	h.overwrite(g, 1000, 1000)
	h.runFor(3*time.Second, g)
	first := runs() // the first run counts what there is
	if first < 1 || first > 2 || r.gc.versionsLeft != 1000 {
		t.Fatalf("%d runs, %d versions left", first, r.gc.versionsLeft)
	}
	h.runFor(time.Minute, g)
	h.overwrite(g, 300, 300)
	h.writeFor(g, 3*time.Second)
	if runs() != first || len(h.stored("\x02b key 00000")) != 2 {
		t.Errorf("%d runs for 300 versions, before %d", runs(), first)
	}
	h.overwrite(g, 250, 250)
	h.writeFor(g, 3*time.Second)
	if collected := h.store.Stats().VersionsCollected; runs() != first+1 || len(h.stored("\x02b key 00000")) != 1 || collected < 550 || collected > 610 {
		t.Errorf("%d runs for 550 versions, before %d; %d collected", runs(), first, collected)
	}
	// A few versions that are as large as half of all.
	for range 3 {
		h.do(g, put("\x02b key 00000", string(make([]byte, 8<<10))))
	}
	h.writeFor(g, 3*time.Second)
	if runs() != first+2 || len(h.stored("\x02b key 00000")) != 1 {
		t.Errorf("%d runs for large versions", runs())
	}
}

// writeFor writes a key again and again for some time.
func (h *testStore) writeFor(g *fakeGroup, d time.Duration) {
	h.t.Helper()
	for ; d > 0; d -= 100 * time.Millisecond {
		h.do(g, put("\x02b key 00999", "value"))
		h.runFor(100*time.Millisecond, g)
	}
}

// Replicas are collected in turn. One that stops, or cannot be read, does not hold up the others.
func TestReplicasAreCollectedInTurn(t *testing.T) {
	h := newTestStore(t, withRetention(time.Second))
	var groups []*fakeGroup
	for i := range 4 {
		_, g := h.addShard(shard.ID(7+i), fmt.Sprintf("\x02%d", i), fmt.Sprintf("\x02%d", i+1))
		for range 3 {
			h.write(g, fmt.Sprintf("\x02%dk", i), "value")
		}
		groups = append(groups, g)
	}
	h.env.Advance(1500 * time.Millisecond)
	for _, g := range groups {
		g.apply(t)
	}
	open := h.store.openView
	h.store.openView = func() view {
		h.store.openView = open
		return brokenView{}
	}
	h.env.Advance(100 * time.Millisecond) // the first replica cannot be read
	if s := h.store.Stats(); s.GCRuns != 0 {
		t.Errorf("%+v", s)
	}
	h.env.Advance(100 * time.Millisecond)
	if len(groups[1].turnRequests) != 1 {
		t.Fatal("the second one is not collected")
	}
	groups[1].machine.Stopped(shard.ErrStopped)
	groups[1].turnRequests[0].abandoned(shard.ErrStopped)
	groups[1].turnRequests = nil
	h.runFor(time.Second, groups...)
	for i, want := range []int{1, 3, 1, 1} {
		if got := h.stored(fmt.Sprintf("\x02%dk", i)); len(got) != want {
			t.Errorf("replica %d has %q", i, got)
		}
	}
	if s := h.store.Stats(); s.GCRuns != 3 || s.VersionsCollected != 6 {
		t.Errorf("%+v", s)
	}
}

// A change of the descriptor costs a run one part, and not the whole run.
func TestGCAcrossADescriptorChange(t *testing.T) {
	h := newTestStore(t, withRetention(time.Second))
	_, g := h.addShard(7, "\x02b", "\x02m")
	h.overwrite(g, 30, 10)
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

// Garbage that is too little for a run is removed by a final one, once a shard is not written any
// more. A shard that is idle, or has new keys and no garbage, is not read again and again.
func TestFinalGCRun(t *testing.T) {
	h := newTestStore(t, withRetention(time.Second))
	_, g := h.addShard(7, "\x02b", "\x02m")
	h.overwrite(g, 1000, 1000)
	h.runFor(10*time.Second, g)
	before := h.store.Stats()
	h.overwrite(g, 300, 300)
	h.writeFor(g, 3*time.Second)
	if s := h.store.Stats(); s.GCRuns != before.GCRuns || s.VersionsCollected != 0 {
		t.Fatalf("%d runs while it is written, %d before, %d versions collected", s.GCRuns, before.GCRuns, s.VersionsCollected)
	}
	h.runFor(3*time.Second, g)
	if s := h.store.Stats(); s.GCRuns != before.GCRuns+1 || s.VersionsCollected != 330 || len(h.stored("\x02b key 00000")) != 1 {
		t.Errorf("%d runs when it is idle, %d before; %d versions collected", s.GCRuns, before.GCRuns, s.VersionsCollected)
	}
	h.runFor(time.Hour, g)
	if s := h.store.Stats(); s.GCRuns != before.GCRuns+1 {
		t.Errorf("%d more runs in an hour without a write", s.GCRuns-before.GCRuns-1)
	}
	h.do(g, put("\x02b other", "value"))
	h.runFor(time.Hour, g)
	if s := h.store.Stats(); s.GCRuns != before.GCRuns+2 || s.VersionsCollected != 330 {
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
	h := newTestStore(t, withRetention(time.Second), func(c *Config) { c.GCRate = rate })
	var groups []*fakeGroup
	key := func(i, k int) string { return fmt.Sprintf("\x02%d key %05d", i, k) }
	fill := func(i, n int) {
		t.Helper()
		var sent []*answer
		for k := range n {
			sent = append(sent, h.send(target(groups[i].id), put(key(i, k), "value")))
		}
		groups[i].applyAll(t)
		for _, a := range sent {
			if p := a.response(t); p.Err != nil {
				t.Fatal(p.Err)
			}
		}
	}
	for i := range shards {
		_, g := h.addShard(shard.ID(7+i), fmt.Sprintf("\x02%d", i), fmt.Sprintf("\x02%d", i+1))
		groups = append(groups, g)
		fill(i, 1000)
	}
	h.runFor(30*time.Second, groups...)
	first := h.store.Stats().GCRuns
	for i := range shards {
		fill(i, 100)
	}
	// Each looks at 1,100 versions, for which the rate allows 275 ms.
	next := func() time.Duration {
		t.Helper()
		began, last := h.env.Now(), h.store.Stats().GCRuns
		for h.store.Stats().GCRuns == last {
			h.runFor(100*time.Millisecond, groups...)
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
	h.runFor(time.Hour, groups...)
	if s := h.store.Stats(); s.GCRuns != first+shards+1 || s.VersionsCollected != shards*100+1000 {
		t.Errorf("%d runs, %d versions collected", s.GCRuns-first, s.VersionsCollected)
	}
}

// A replica that was away learns of the last writes together with the GC threshold above them. It
// has no sample of them, and still removes their garbage.
func TestGCOfAReplicaThatWasAway(t *testing.T) {
	h := newTestStore(t, withRetention(time.Second))
	r, g := h.addShard(7, "\x02b", "\x02m")
	h.overwrite(g, 10, 10)
	h.runFor(10*time.Second, g)
	h.overwrite(g, 3, 3)
	_, last := r.revisions()
	g.proposals = append(g.proposals, &raftgroup.Proposal{Term: g.term, Header: machine.AppendHeader(nil, machine.Header{EpochVersion: 2}),
		Body: shard.AppendCommand(nil, &shard.Command{Kind: shard.KindSetGCThreshold, Revision: last}), Done: func(raftgroup.Result, error) {}})
	g.apply(t)
	g.follow()
	if threshold, last := r.revisions(); threshold != last {
		t.Fatalf("threshold %d, last revision %d", threshold, last)
	}
	h.runFor(10*time.Second, g)
	if s := h.store.Stats(); s.VersionsCollected != 3 {
		t.Errorf("%d versions collected", s.VersionsCollected)
	}
}
