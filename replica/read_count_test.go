package replica

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/internal/env/envtest"
	"github.com/kiloraft/kiloraft/raftgroup"
	"github.com/kiloraft/kiloraft/replica/internal/keycount"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
)

const (
	countedShard = 7
	segmentKeys  = 16
)

// countTest is a shard over all user keys, with small segments.
type countTest struct {
	*testStore
	r *Replica
	g *fakeGroup
}

func newCountTest(t *testing.T, adjust ...func(*Config)) *countTest {
	h := &countTest{testStore: newTestStore(t, append(adjust, func(c *Config) {
		c.Counts = CountConfig{SegmentKeys: segmentKeys, Mismatch: func(err error) { t.Error(err) }}
	})...)}
	h.r, h.g = h.addShard(countedShard, "\x02", "\x03")
	return h
}

func countedKey(i int) string { return fmt.Sprintf("\x02%04d", i) }

// do applies commands in one entry, and returns the last revision.
func (h *countTest) do(commands ...shard.Command) shard.Revision {
	for _, c := range commands {
		h.send(h.target(), c)
	}
	h.env.Drain()
	h.g.applyAll(h.t)
	return shard.Revision(h.r.lastRevision.Load())
}

func (h *countTest) fill(start, end int) shard.Revision {
	var puts []shard.Command
	for i := start; i < end; i++ {
		puts = append(puts, put(countedKey(i), "v"))
	}
	return h.do(puts...)
}

func (h *countTest) target() shard.Target {
	t := target(countedShard)
	t.EpochVersion = h.r.descriptor.Load().Epoch.Version
	return t
}

// settle runs steps and turns until there are none.
func (h *countTest) settle() {
	for h.env.Drain()+h.g.runTurns() > 0 {
	}
}

// restart replaces the replica by one that has only its state.
func (h *countTest) restart() {
	state, _ := h.r.State()
	h.g.machine.Stopped(nil)
	h.r, h.g = h.addReplica(countedShard, &state)
	h.g.index = state.Applied
}

// restartWithoutIndex is restart for a store without records of the index, as after a snapshot.
func (h *countTest) restartWithoutIndex() {
	h.r.counts.Close()
	h.restart()
}

func (h *countTest) sendCount(start, end string, at shard.Revision) *answer {
	a := h.send(h.target(), shard.Command{Kind: shard.KindScan, Start: []byte(start), End: []byte(end), Revision: at, CountOnly: true})
	h.g.confirm(nil)
	return a
}

// expect counts page by page, and compares the keys and how many of them were walked.
func (h *countTest) expect(start, end string, at shard.Revision, want, walkedMax uint64) {
	h.t.Helper()
	before, got := h.store.Stats().KeysWalked, uint64(0)
	for page := start; page != ""; {
		a := h.sendCount(page, end, at)
		h.settle()
		p := a.response(h.t)
		if p.Err != nil {
			h.t.Fatal(p.Err)
		}
		got, page = got+p.Result.Count, string(p.Result.Resume)
	}
	if walked := h.store.Stats().KeysWalked - before; got != want || walked > walkedMax {
		h.t.Errorf("[%q, %q) at revision %d: %d keys, %d walked; want %d, at most %d walked", start, end, at, got, walked, want, walkedMax)
	}
	h.checkIdle()
}

func TestCountWalksOnlyItsEdges(t *testing.T) {
	h := newCountTest(t)
	filled := h.fill(0, 1000)
	h.settle()
	deleteKey := shard.Command{Kind: shard.KindDelete, Op: shard.OpID{Session: 1, Sequence: 2}, Key: []byte(countedKey(500))}
	h.do(put(countedKey(1), "update"), deleteKey, deleteKey, put(countedKey(2000), "new"))
	h.do(shard.Command{Kind: shard.KindDeleteRange, Op: shard.OpID{Session: 1, Sequence: 3}, Start: []byte(countedKey(100)), End: []byte(countedKey(200)), Limit: 1000})
	h.expect("\x02", "\x03", 0, 900, 0)
	h.expect("\x02", "\x03", filled, 1000, 0)
	h.expect("\x02", "\x03", filled-300, 700, 0)
	h.expect(countedKey(55), countedKey(955), 0, 799, 2*segmentKeys)
}

func TestCountsAfterAStartShareOneWalk(t *testing.T) {
	h := newCountTest(t)
	filled := h.fill(0, 2000)
	h.settle()
	h.restartWithoutIndex()
	h.g.lead(term)
	before := h.store.Stats()
	var answers []*answer
	for range 10 {
		answers = append(answers, h.sendCount("\x02", "\x03", filled))
	}
	h.settle()
	for _, a := range answers {
		if p := a.response(t); p.Err != nil || p.Result.Count == 0 {
			t.Errorf("a first page: %+v", p)
		}
	}
	h.expect("\x02", "\x03", filled-500, 1500, 0)
	if after := h.store.Stats(); after.KeysIndexed-before.KeysIndexed != 2000 || after.KeysWalked != before.KeysWalked {
		t.Errorf("%d keys were indexed, and %d walked", after.KeysIndexed-before.KeysIndexed, after.KeysWalked-before.KeysWalked)
	}
}

func TestCountBehindOtherBuildsGetsAnEmptyPage(t *testing.T) {
	h := &countTest{testStore: newTestStore(t, func(c *Config) { c.Counts.SegmentKeys = segmentKeys })}
	_, other := h.addShard(countedShard+1, "\x02z", "\x03")
	h.write(other, "\x02z1", "v")
	h.write(other, "\x02z2", "v")
	h.env.Drain() // the builder waits for the other group's turn
	h.r, h.g = h.addShard(countedShard, "\x02", "\x02z")
	a := h.sendCount("\x02", "\x02z", h.fill(0, 100))
	h.env.Advance(keycount.WaitMax)
	a.pending(t)
	other.runTurns()
	h.env.Drain()
	if p := a.response(t); p.Err != nil || p.Result.Count != 0 || string(p.Result.Resume) != "\x02" {
		t.Errorf("%+v", p)
	}
	h.expect("\x02", "\x02z", 0, 100, 0)
}

// Before an entry of the leader's term, the log may have converted puts, whose version numbers say nothing.
func TestFollowerIndexesOnceItHasAnEntryOfItsLeader(t *testing.T) {
	h := newCountTest(t)
	h.fill(0, 100)
	h.restart()
	h.g.term = term + 1
	h.g.machine.LeaderChanged(raftgroup.Leadership{Term: term + 1, Leader: 2, Node: 2})
	if h.settle(); h.r.counts.Index() != nil {
		t.Fatal("the index has begun before the log of the earlier term has ended")
	}
	h.g.apply(t)
	h.settle()
	if s := h.store.Stats(); s.KeysIndexed != 100 {
		t.Errorf("the follower has indexed %d keys", s.KeysIndexed)
	}
}

func TestCountHasWritesDuringABuild(t *testing.T) {
	h := newCountTest(t)
	h.fill(0, 100)
	h.env.Drain()
	h.g.runTurns() // the view is open, and the walk is queued
	h.write(h.g, countedKey(2000), "v")
	h.expect("\x02", "\x03", 0, 101, 0)
}

func TestCountAfterASplit(t *testing.T) {
	h := newCountTest(t)
	filled := h.fill(0, 200)
	h.settle()
	if _, err := h.splitAt(h.r, h.g, -1, countedKey(100)); err != nil {
		t.Fatal(err)
	}
	h.expect("\x02", countedKey(100), filled, 100, 0)
}

func TestCountAfterASnapshot(t *testing.T) {
	h := newCountTest(t)
	h.fill(0, 100)
	h.settle()
	state, _ := h.r.State()
	h.g.machine.InstallBegin()
	if s := h.store.Stats(); s.CountIndexBytes != 0 {
		t.Errorf("the index keeps %d bytes", s.CountIndexBytes)
	}
	state.LastRevision++
	b := h.engine.NewBatch()
	b.PutVersion([]byte(countedKey(2000)), state.LastRevision, storage.VersionHeader{}, nil)
	if err := h.engine.Commit(b); err != nil {
		t.Fatal(err)
	}
	h.g.machine.InstallEnd(&state)
	h.expect("\x02", "\x03", 0, 101, 0)
}

func TestCountThatWaitsEndsWithItsReplica(t *testing.T) {
	h := newCountTest(t)
	a := h.sendCount("\x02", "\x03", h.fill(0, 100))
	h.env.Drain()
	a.pending(t)
	h.g.machine.Stopped(raftgroup.ErrRemoved)
	h.g.turnRequests[0].abandoned(raftgroup.ErrRemoved)
	h.env.Drain()
	if err := a.response(t).Err; !errors.Is(err, shard.ErrUnavailable) {
		t.Error(err)
	}
	h.checkIdle()
}

func TestFullBudgetRefusesNoSegment(t *testing.T) {
	h := &countTest{testStore: newTestStore(t, func(c *Config) { c.Counts = CountConfig{SegmentKeys: segmentKeys, Bytes: 200} })}
	h.r, h.g = h.addShard(countedShard, "\x02", "\x03")
	h.fill(0, 100)
	h.expect("\x02", "\x03", 0, 100, 0)
}

func TestSmallShardHasNoIndex(t *testing.T) {
	h := &countTest{testStore: newTestStore(t)}
	h.r, h.g = h.addShard(countedShard, "\x02", "\x03")
	h.fill(0, 100)
	h.expect("\x02", "\x03", 0, 100, 100)
	h.env.Advance(time.Minute)
	if h.r.counts.Index() != nil {
		t.Error("it has one")
	}
}

// The engine refuses to close with an open view.
func TestCloseEndsABuild(t *testing.T) {
	h := newCountTest(t)
	h.fill(0, 100)
	h.env.Drain()
	h.g.runTurns()
	h.store.Close()
	if h.env.Drain(); h.store.Stats().KeysIndexed != 0 {
		t.Error("the build has gone on")
	}
}

func TestGetDoesNotWaitBehindScans(t *testing.T) {
	scans := envtest.New(1)
	h := newTestStore(t, func(c *Config) { c.ScanPool = scans })
	_, g := h.addShard(countedShard, "\x02", "\x03")
	page := h.send(target(countedShard), scan("\x02", "\x03"))
	if p := h.read(g, get("\x02k")); p.Err != nil {
		t.Error(p.Err)
	}
	page.pending(t)
	scans.Drain()
	page.response(t)
}

// Batches with ranges share the few workers of scans, so that many of them over deleted keys leave CPU for the rest.
func TestBatchWithARangeIsServedLikeAScan(t *testing.T) {
	scans := envtest.New(1)
	h := newTestStore(t, func(c *Config) { c.ScanPool = scans })
	_, g := h.addShard(countedShard, "\x02", "\x03")
	batch := shard.Command{Kind: shard.KindBatch, Then: []shard.BatchOp{{Kind: shard.KindGet, Key: []byte("\x02k")}}}
	ranged := batch
	ranged.Then = []shard.BatchOp{{Kind: shard.KindScan, Key: []byte("\x02a"), End: []byte("\x02z")}}
	page := h.send(target(countedShard), ranged)
	if p := h.read(g, batch); p.Err != nil {
		t.Error(p.Err)
	}
	page.pending(t)
	scans.Drain()
	if p := page.response(t); p.Err != nil {
		t.Error(p.Err)
	}
}

// Placement gives a node no leaders while this is large, so it must stay so between two builds and during one.
func TestUnindexedKeysLastUntilTheIndexIsComplete(t *testing.T) {
	const keys = 2000 // four builds
	h := newCountTest(t)
	h.fill(0, keys)
	h.settle()
	h.restartWithoutIndex()
	h.g.lead(term)
	before, steps := h.store.Stats().KeysIndexed, 0
	for ; h.store.Stats().KeysIndexed < before+keys; steps++ {
		if n := h.store.UnindexedKeys(); n != keys || steps > 100 {
			t.Fatalf("%d keys without an index after %d steps", n, steps)
		}
		if h.g.runTurns() == 0 {
			h.env.Drain()
		}
	}
	if n := h.store.UnindexedKeys(); n != 0 || steps < 4 {
		t.Errorf("%d keys without an index after the last of %d steps", n, steps)
	}
}

func TestIndexFindsTheKeyToSplitAt(t *testing.T) {
	disk := envtest.New(1) // it runs no step, so no key is read
	h := &countTest{testStore: newTestStore(t, func(c *Config) {
		c.Counts.SegmentKeys, c.DiskPool, c.ScanPool, c.MaintenancePool = 128, disk, disk, disk
	})}
	h.r, h.g = h.addShard(countedShard, "\x02", "\x03")
	h.fill(0, 4000)
	h.settle()
	h.store.SetSplitSize(10_000)
	h.settle()
	if key := string(h.r.SplitSuggestion(false).Key); key < countedKey(1800) || key > countedKey(2200) {
		t.Errorf("a split at %q", key)
	}
}

func TestBuilderCompletesOneIndexBeforeTheNext(t *testing.T) {
	h := &countTest{testStore: newTestStore(t, func(c *Config) { c.Counts.SegmentKeys = segmentKeys })}
	h.r, h.g = h.addShard(countedShard, "\x02", "\x02z")
	h.fill(0, 2000) // four builds
	_, other := h.addShard(countedShard+1, "\x02z", "\x03")
	h.write(other, "\x02z1", "v")
	h.write(other, "\x02z2", "v")
	h.settle() // the other group gets no turn
	if n := h.store.Stats().KeysIndexed; n != 2000 {
		t.Errorf("%d keys were indexed", n)
	}
}

// Each key that a count walks makes it pass that key's old versions.
func TestCountOfAPageWalksFewRewrittenKeys(t *testing.T) {
	for _, keys := range []int{200, 2000} {
		h := &countTest{testStore: newTestStore(t)}
		h.r, h.g = h.addShard(countedShard, "\x02", "\x03")
		h.fill(0, keys)
		h.fill(0, keys)
		h.settle()
		h.expect(countedKey(10), "\x02z", 0, uint64(keys-10), uint64(keys))
		for round := range 3 {
			h.fill(0, keys+round+1)
			h.expect(countedKey(11+round), "\x02z", 0, uint64(keys-10), 16)
			h.expect(countedKey(10), countedKey(150), 0, 140, 16)
		}
	}
}

// keyCountingView counts the keys that Count has read.
type keyCountingView struct {
	*storage.View
	keys *uint64
}

func (v keyCountingView) Count(span shard.Span, at shard.Revision) (uint64, []byte, error) {
	keys, resume, err := v.View.Count(span, at)
	*v.keys += keys
	return keys, resume, err
}

func TestWidthOfACompareComesFromTheIndex(t *testing.T) {
	const keys = 30 * segmentKeys
	h := newCountTest(t)
	h.fill(0, keys)
	h.settle()
	var walked uint64
	h.store.openView = func() view { return keyCountingView{h.engine.NewView(), &walked} }
	k := &widthCheck{r: h.r, left: keys}
	k.plan(&shard.Command{Kind: shard.KindBatch, Compares: []shard.Compare{
		{Kind: shard.CompareUnchanged, Key: []byte(countedKey(3)), End: []byte(countedKey(keys - 4)), Revision: 1}}})
	if !k.step() || k.err != nil || k.left != 7 || walked > 4*segmentKeys {
		t.Errorf("%d keys counted, %d of them read: %v", keys-k.left, walked, k.err)
	}
}

func TestScanOfTheDirectoryDoesNotWaitBehindScans(t *testing.T) {
	h := newTestStore(t, func(c *Config) { c.ScanPool = envtest.New(1) })
	system := shard.SystemSpan()
	h.addShard(shard.MetaID, string(system.Start), string(system.End))
	page := h.send(target(shard.MetaID), scan(string(system.Start), string(system.End)))
	r, _ := h.store.Replica(shard.MetaID)
	r.group.(*fakeGroup).confirm(nil)
	h.env.Drain()
	if p := page.response(t); p.Err != nil {
		t.Error(p.Err)
	}
}

func TestBatchPassesManyDeletedKeysOutsideThePoolOfScans(t *testing.T) {
	scans := envtest.New(1)
	h, _, g := newTestShard(t, func(c *Config) { c.ScanPool = scans })
	h.putOldKeys(25_000, true)
	h.revisions.next = 5
	h.do(g, put("\x02d", "v"))
	a := h.send(target(7), shard.Command{Kind: shard.KindBatch,
		Then: []shard.BatchOp{{Kind: shard.KindScan, Key: []byte("\x02b"), End: []byte("\x02m")}}})
	g.confirm(nil)
	scans.Drain()
	a.pending(t)
	h.env.Drain()
	scans.Drain()
	if p := a.response(t); p.Err != nil || len(p.Result.Results[0].Rows) != 1 {
		t.Errorf("%+v", p)
	}
	h.checkIdle()
}
