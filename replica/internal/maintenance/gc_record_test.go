package maintenance

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
	"github.com/kiloraft/kiloraft/test/kit/goldentest"
)

// crash keeps only what is in the engine, and the replicas' states.
func (h *testStore) crash() {
	h.Close()
	h.env.Drain()
	h.Manager = NewManager(h.cfg)
	for i, r := range h.replicas {
		r.Tracker, r.turnRequests, r.proposals = h.NewTracker(r, r.shardID, 1), nil, nil
		h.trackers[i] = r.Tracker
		r.Created()
	}
	h.env.Drain()
}

// turn applies a batch as a replica does.
func (r *fakeReplica) turn(apply func(*ApplyBatch)) {
	before, b := r.state, r.store.cfg.Engine.NewBatch()
	a := ApplyBatch{Batch: b, Start: b.Savepoint(), State: &r.state}
	apply(&a)
	r.StageApplied(&before, a)
	r.store.check(r.store.cfg.Engine.Commit(b))
	r.Published()
}

func numberedKey(i int) string { return fmt.Sprintf("\x02%05d", i) }

// writeKeys writes a version of n keys, with 1 KiB each. Version 0 deletes them.
func (r *fakeReplica) writeKeys(first, n int, version uint64) {
	h, value := storage.VersionHeader{}, []byte(strings.Repeat("v", 1024))
	if h.Version = version; version == 0 {
		h.Tombstone, h.Version, value = true, 1, nil
	}
	r.turn(func(a *ApplyBatch) {
		r.store.revisions.next = max(r.store.revisions.next, shard.InitialRevision) + 1
		r.state.LastRevision = r.store.revisions.next
		if !h.Tombstone {
			h.CreateRevision = r.state.LastRevision - shard.Revision(version-1)
		}
		for i := range n {
			a.Batch.PutVersion([]byte(numberedKey(first+i)), r.state.LastRevision, h, value)
			r.state.Versions, r.state.Bytes = r.state.Versions+1, r.state.Bytes+uint64(6+len(value))
		}
	})
}

func (r *fakeReplica) splitInHalves(key int) *fakeReplica {
	child := r.store.addShard(r.shardID+1, numberedKey(key), string(r.state.Descriptor.Span.End))
	s := &child.state
	s.Applied, s.AppliedTerm = 10, 1
	s.GCThreshold, s.LastRevision = r.revisions()
	s.Versions, s.Bytes = r.state.Versions/2, r.state.Bytes/2
	r.state.Descriptor.Span.End, r.status.Sequence = s.Descriptor.Span.Start, r.status.Sequence+2
	r.turn(func(a *ApplyBatch) { a.Children = append(a.Children, s) })
	r.ChildrenCreated([]*storage.ReplicaState{s})
	child.Created()
	return child
}

// spyView reports the parts of runs.
type spyView struct {
	view
	read func(storage.Garbage)
}

func (v spyView) Garbage(o storage.GarbageOptions) (storage.Garbage, error) {
	g, err := v.view.Garbage(o)
	v.read(g)
	return g, err
}

// keysRead returns how many live keys GC examines in the next seconds.
func (h *testStore) keysRead() (keys uint64) {
	h.openView = func() view { return spyView{h.cfg.Engine.NewView(), func(g storage.Garbage) { keys += g.Keys }} }
	h.runFor(10 * time.Second)
	return keys
}

func TestGCReadsOnlyWhatWasOverwritten(t *testing.T) {
	h := newTestStore(t, time.Second)
	expect := func(when string, want uint64) {
		t.Helper()
		if got := h.keysRead(); got != want {
			t.Errorf("%s: %d keys were read, want %d", when, got, want)
		}
	}
	r := h.addShard(7, "\x02", "\x03")
	r.writeKeys(0, 3000, 1)
	expect("after creates", 0)
	child := r.splitInHalves(1500)
	expect("after a split", 0)
	h.crash()
	h.revisions.next++ // a write just above the threshold gets a run of its own, as it may be a large delete
	child.writeKeys(2000, 3, 2)
	h.crash()
	expect("after updates and a crash", 3)
	if got := h.Stats().VersionsCollected; got != 3 {
		t.Errorf("%d versions were collected", got)
	}
	ahead := gcRecord{firstOverwrite: noOverwrite, versions: 1 << 20}
	for _, record := range [][]byte{nil, {9}, ahead.encode()} {
		r.turn(func(a *ApplyBatch) { a.Batch.PutGCRecord(7, record) })
		h.crash()
		expect(fmt.Sprintf("with the record %x", record), 1500)
		h.crash()
		expect("after that", 0)
	}
}

// A restore ingests tables, so no batch shows its overwrites.
func TestRestoreDropsTheGCRecord(t *testing.T) {
	h := newTestStore(t, time.Second)
	r := h.addShard(7, "\x02", "\x03")
	r.writeKeys(0, 3000, 1)
	r.turn(func(*ApplyBatch) { r.state.Restore.ID = 1 })
	h.crash()
	if got := h.keysRead(); got != 3000 {
		t.Errorf("%d keys were read, want all", got)
	}
}

// Writes, crashes, splits and merges fall before, into and after slow runs.
func TestNoGarbageIsForgotten(t *testing.T) {
	const keys = 100
	rapid.Check(t, func(rt *rapid.T) {
		h := newTestStore(t, time.Second)
		h.cfg.GCRate = 30
		h.SetGCRate(h.cfg.GCRate)
		left := h.addShard(7, "\x02", "\x03")
		left.writeKeys(0, keys, 1)
		left.state.Bytes += rapid.SampledFrom([]uint64{0, 8 * IndexedBytesMin}).Draw(rt, "bytes")
		right, deleted := left, map[int]bool{}
		for range rapid.IntRange(5, 30).Draw(rt, "steps") {
			switch step := rapid.IntRange(0, 7).Draw(rt, "step"); {
			case step < 6:
				key, version := rapid.IntRange(0, keys-1).Draw(rt, "key"), uint64(step%2*2)
				if deleted[key] {
					version = 1
				}
				[]*fakeReplica{left, right}[key/(keys/2)].writeKeys(key, 1, version)
				deleted[key] = version == 0
			case step == 6:
				h.crash()
			case right == left:
				right = left.splitInHalves(keys / 2)
			default:
				right.turn(func(a *ApplyBatch) { a.Batch.PutGCRecord(right.shardID, nil) })
				right.stop()
				left.state.Descriptor.Span.End, left.state.LastRevision = []byte("\x03"), h.revisions.next
				left.state.Versions += right.state.Versions
				left.turn(func(a *ApplyBatch) { a.Merged = true })
				left.SpanChanged(keys, keys<<10)
				left.status.Sequence += 2
				right, h.replicas, h.trackers = left, h.replicas[:1], h.trackers[:1]
			}
			h.runFor(time.Duration(rapid.IntRange(0, 6).Draw(rt, "pause")) * 300 * time.Millisecond)
		}
		h.runFor(3 * time.Minute)
		for key := range keys {
			if got := h.versions(numberedKey(key)); got > 1 || (got == 0) != deleted[key] {
				rt.Fatalf("key %d has %d versions; deleted: %v", key, got, deleted[key])
			}
		}
	})
}

func TestBusyReplicaGoesBeforeUnknownOnes(t *testing.T) {
	h := newTestStore(t, time.Second)
	h.SetGCRate(0)
	for i := range 3 {
		r := h.addShard(shard.ID(7+i), numberedKey(i*100), numberedKey(i*100+100))
		r.writeKeys(i*100, 100, 1)
		r.turn(func(a *ApplyBatch) { a.Batch.PutGCRecord(r.shardID, nil) })
		r.SpanChanged(100, IndexedBytesMin)
		r.loadGCRecord()
	}
	h.replicas[2].writeKeys(200, 100, 2)
	h.runFor(3 * time.Second)
	if next, _ := h.collector.pickReplica(); next.shardID != 9 {
		t.Errorf("shard %d is first", next.shardID)
	}
	h.collector.worthwhileCost = worthwhileCostMax
	if next, _ := h.collector.pickReplica(); next.shardID != 7 {
		t.Errorf("shard %d is first after many worthwhile runs", next.shardID)
	}
}

var sampleGCRecord = gcRecord{firstOverwrite: 300, versions: 2, bytes: 1 << 33, keys: 4, liveBytes: 5, removed: 6,
	guessed: true}

func TestFormatOfGCRecord(t *testing.T) {
	s := goldentest.NewSamples(t, "v10_gc_record", *update)
	for i, want := range []gcRecord{sampleGCRecord, {firstOverwrite: noOverwrite}} {
		if got, err := decodeGCRecord(s.Bytes(fmt.Sprint("record ", i), want.encode())); err != nil || got != want {
			t.Errorf("decoded %+v, %v", got, err)
		}
	}
	s.Check()
}

func FuzzDecodeGCRecord(f *testing.F) {
	f.Add(sampleGCRecord.encode())
	f.Fuzz(func(t *testing.T, b []byte) {
		if r, err := decodeGCRecord(b); err == nil {
			if again, err := decodeGCRecord(r.encode()); err != nil || again != r {
				t.Errorf("%+v became %+v, %v", r, again, err)
			}
		}
	})
}

func TestStartOnALowDiskRepeatsNoCompaction(t *testing.T) {
	h, compactions := newTestStore(t, time.Second), 0
	run := func() {
		h.reclaimer.compactReplica = func(context.Context, shard.ID, shard.Span) error { compactions++; return nil }
		h.SetDiskPressure(50)
		h.runFor(30 * time.Second)
	}
	r := h.addShard(7, "\x02", "\x03")
	r.writeKeys(0, 2000, 1)
	r.writeKeys(0, 2000, 2)
	h.revisions.next += 3
	run()
	h.crash()
	run()
	if compactions != 1 {
		t.Errorf("%d compactions", compactions)
	}
}

func TestStartAfterAnIdleMinuteReadsNoKey(t *testing.T) {
	h := newTestStore(t, time.Second)
	h.addShard(7, "\x02", "\x03").writeKeys(0, 2000, 1)
	h.revisions.next += 3
	h.runFor(time.Minute)
	h.crash()
	if n := h.keysRead(); n != 0 {
		t.Errorf("%d keys were read", n)
	}
}
