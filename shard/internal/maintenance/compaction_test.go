package maintenance

import (
	"testing"
	"time"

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
