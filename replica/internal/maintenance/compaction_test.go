package maintenance

import (
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/etcd/autocompact"
	"github.com/kiloraft/kiloraft/shard"
)

// newCompactionTest returns the only shard of a cluster, with one key that was written at revisions 1 to 5.
func newCompactionTest(t *testing.T) (h *testStore, r *fakeReplica, expect func(compacted, threshold shard.Revision)) {
	h = newTestStore(t, 10*time.Second)
	h.revisions.alone = true
	r = h.addShard(7, "\x02b", "\x02m")
	for range 5 {
		r.put("\x02k", "value")
	}
	return h, r, func(compacted, threshold shard.Revision) {
		t.Helper()
		if got, _ := r.revisions(); got != threshold || h.revisions.compacted != compacted {
			t.Fatalf("after %v: compacted %d, threshold %d; want %d, %d", h.env.Now(), h.revisions.compacted, got, compacted, threshold)
		}
	}
}

func TestThresholdTrailsTheCompactedRevision(t *testing.T) {
	h, _, expect := newCompactionTest(t)
	h.runFor(10500 * time.Millisecond)
	expect(0, 0)
	h.runFor(600 * time.Millisecond)
	h.SetRetention(9 * time.Second) // a tick out of turn
	h.runFor(100 * time.Millisecond)
	expect(5, 0)
	h.runFor(time.Second)
	expect(5, 4)
	h.runFor(90 * time.Second)
	if n := h.Stats().GCThresholdsProposed; n != 1 || h.revisions.compactions > 11 || h.revisions.next != 5 {
		t.Errorf("ten idle retentions: %d thresholds, %d requests, newest revision %d", n, h.revisions.compactions, h.revisions.next)
	}
}

// Only what the cluster's last write shadows is kept, until another node advances the compacted revision.
func TestGarbageOfTheLastWrite(t *testing.T) {
	h, r, expect := newCompactionTest(t)
	collected := func(want uint64) {
		t.Helper()
		if h.runFor(20 * time.Second); h.Stats().VersionsCollected != want {
			t.Fatalf("%d versions collected, want %d", h.Stats().VersionsCollected, want)
		}
	}
	collected(3)
	for range 5 {
		r.put("\x02k", "value")
	}
	collected(8)
	h.revisions.next, h.revisions.compacted = 11, 11
	collected(9)
	expect(11, 10)
	before := h.revisions.compactions
	if collected(9); h.revisions.compactions != before {
		t.Error("a node asks although nothing is held back")
	}
}

func TestThresholdWaitsForTheMetaShard(t *testing.T) {
	h, _, expect := newCompactionTest(t)
	h.revisions.fail = shard.ErrNoRevision
	h.runFor(time.Minute)
	expect(0, 0)
	h.revisions.fail = nil
	h.runFor(3 * time.Second)
	expect(5, 4)
}

func TestFullDiskCollectsAfterTheLastWrite(t *testing.T) {
	h, _, expect := newCompactionTest(t)
	h.SetDiskPressure(100)
	h.runFor(time.Minute)
	if expect(6, 5); h.revisions.next != 6 {
		t.Errorf("the newest revision is %d", h.revisions.next)
	}
}

// The full node may lead nothing. Then it never learns the compacted revision.
func TestFullDiskOfAFollowerCollectsAfterTheLastWrite(t *testing.T) {
	h, _, expect := newCompactionTest(t)
	h.anyDiskFull = true
	h.runFor(time.Minute)
	expect(6, 5)
}

// newRequestTest returns the only shard of a cluster with a long retention. A client has compacted at revision 100.
func newRequestTest(t *testing.T, write func(r *fakeReplica)) (*testStore, *fakeReplica) {
	h := newTestStore(t, 24*time.Hour)
	h.SetCompaction(autocompact.Rules{CompactEndsRetention: true})
	h.revisions.alone = true
	r := h.addShard(7, "\x02b", "\x02m")
	r.put("\x02k", "value")
	h.runFor(time.Minute)
	for range 99 {
		r.put("\x02k", "value")
	}
	write(r)
	h.requested, h.revisions.compacted = 100, 100
	return h, r
}

func TestRequestedCompactionFreesVersionsAfterItsGrace(t *testing.T) {
	h, r := newRequestTest(t, func(r *fakeReplica) { r.put("\x02k", "value") })
	h.runFor(CompactionGrace)
	if threshold, _ := r.revisions(); threshold != 0 {
		t.Fatalf("threshold %d within the grace", threshold)
	}
	h.runFor(3 * tickIntervalMax)
	if n := h.versions("\x02k"); n != 3 {
		t.Fatalf("%d versions, want those from 99 to 101", n)
	}
	// Samples are over an hour apart, and the next compaction finds its garbage all the same.
	for range 100 {
		r.put("\x02k", "value")
	}
	h.requested, h.revisions.compacted = 200, 200
	h.runFor(CompactionGrace + 3*tickIntervalMax)
	if n := h.versions("\x02k"); n != 3 || h.revisions.compacted != 200 {
		t.Errorf("%d versions, compacted revision %d", n, h.revisions.compacted)
	}
}

func TestRequestedCompactionIsHeld(t *testing.T) {
	for name, hold := range map[string]func(r *fakeReplica){
		"by a watch": func(r *fakeReplica) { r.status.NeededByWatches = 40 },
		"by the backup": func(r *fakeReplica) {
			r.store.SetBackupPosition(40)
			r.store.SetBackupHold(time.Hour)
		},
	} {
		h, r := newRequestTest(t, hold)
		h.runFor(5 * CompactionGrace)
		if threshold, _ := r.revisions(); threshold != 40 {
			t.Errorf("%s: threshold %d, want 40", name, threshold)
		}
	}
}

func TestRequestedCompactionAtTheLastWriteFreesALargeDelete(t *testing.T) {
	h, r := newRequestTest(t, func(*fakeReplica) {})
	r.overwrite(2*heldBackKeysMax, 2*heldBackKeysMax)
	r.sweep(0, 2*heldBackKeysMax)
	_, h.requested = r.revisions()
	h.revisions.compacted = h.requested
	h.runFor(5 * CompactionGrace)
	if n := h.versions("\x02b key 00000"); n != 0 {
		t.Errorf("%d versions of a deleted key", n)
	}
}

func TestRequestedCompactionLeavesAShardWithoutVersionsAlone(t *testing.T) {
	h := newTestStore(t, longRetention)
	h.SetCompaction(autocompact.Rules{CompactEndsRetention: true})
	r := h.addShard(7, "\x02b", "\x02m")
	r.state.LastRevision, h.requested = shard.InitialRevision, 100
	h.runFor(5 * CompactionGrace)
	if n := h.Stats().GCThresholdsProposed; n > 0 {
		t.Errorf("%d thresholds were proposed", n)
	}
}
