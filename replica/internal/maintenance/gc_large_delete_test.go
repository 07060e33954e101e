package maintenance

import (
	"fmt"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
)

// sweep writes tombstones for the keys of overwrite from first on, at the last revision.
func (r *fakeReplica) sweep(first, n int) {
	r.turn(func(a *ApplyBatch) {
		for i := first; i < first+n; i++ {
			key := fmt.Appendf(nil, "\x02b key %05d", i)
			a.Batch.PutVersion(key, r.state.LastRevision, storage.VersionHeader{Tombstone: true}, nil)
		}
		r.state.Versions += uint64(n)
	})
}

// The tombstones of a large delete are collected although nothing is written after it, however long its sweep takes.
func TestLargeDeleteIsCollectedInAnIdleCluster(t *testing.T) {
	const keys = heldBackKeysMax + 100
	for _, sweepTakes := range []time.Duration{0, 5 * time.Second, time.Minute} {
		h := newTestStore(t, 10*time.Second)
		h.revisions.alone = true
		r := h.addShard(7, "\x02b", "\x02m")
		r.overwrite(keys, keys)
		h.runFor(20 * time.Second)
		h.revisions.Allocate(1, func(revision shard.Revision, _ error) { r.state.LastRevision = revision })
		r.sweep(0, 10)
		h.runFor(sweepTakes)
		r.sweep(10, keys-10)
		h.runFor(30 * time.Second)
		if left, _ := r.Estimate(); h.Stats().VersionsCollected != 2*keys || left != 0 {
			t.Errorf("after a sweep of %v: %d of %d versions are collected, and %d keys are estimated", sweepTakes, h.Stats().VersionsCollected, 2*keys, left)
		}
		runs := h.Stats().GCRuns
		if h.runFor(time.Minute); h.Stats().GCRuns != runs || h.revisions.next != keys+2 {
			t.Errorf("after a sweep of %v: %d more runs, and the newest revision is %d", sweepTakes, h.Stats().GCRuns-runs, h.revisions.next)
		}
	}
}

// Later writes are few beside the deleted keys. The run that the delete has caused began before the threshold passed it.
func TestLargeDeleteIsCollectedUnderFewWrites(t *testing.T) {
	const keys = 500
	h := newTestStore(t, 10*time.Second)
	h.revisions.alone = true
	r := h.addShard(7, "\x02b", "\x02m")
	r.overwrite(keys, keys)
	h.revisions.Allocate(1, func(revision shard.Revision, _ error) { r.state.LastRevision = revision })
	r.sweep(0, keys)
	h.runFor(20 * time.Second)
	for i := range 20 {
		r.put(fmt.Sprint("\x02c", i), "value")
		h.runFor(time.Second)
	}
	if got := h.Stats().VersionsCollected; got != 2*keys {
		t.Errorf("%d of %d versions are collected", got, 2*keys)
	}
}

// A frozen replica's data may be its left neighbour's.
func TestFrozenReplicaCollectsNothing(t *testing.T) {
	h := newTestStore(t, time.Second)
	h.SetGCRate(100)
	r := h.addShard(7, "\x02b", "\x02m")
	r.overwrite(500, 100)
	for h.Stats().VersionsCollected == 0 {
		h.runFor(100 * time.Millisecond)
	}
	r.state.Descriptor.Merge.Phase, r.status.Sequence = shard.MergeFrozen, 2
	before := h.Stats().VersionsCollected
	if h.runFor(time.Minute); h.Stats().VersionsCollected != before {
		t.Errorf("%d versions are collected while it is frozen", h.Stats().VersionsCollected-before)
	}
	r.state.Descriptor.Merge, r.status.Sequence = shard.Merge{}, 4
	if h.runFor(time.Minute); h.Stats().VersionsCollected != 400 {
		t.Errorf("%d versions are collected after the thaw", h.Stats().VersionsCollected)
	}
}

func TestIdleClusterFreesItsLastDeleteOfFewLargeValues(t *testing.T) {
	for valueBytes, want := range map[int]int{100: 2, 2 * heldBackBytesMax: 0} {
		for _, pause := range []time.Duration{0, time.Minute} {
			h := newTestStore(t, 10*time.Second)
			h.revisions.alone = true
			r := h.addShard(7, "\x02b", "\x02m")
			r.overwrite(10, 10)
			r.put("\x02c", string(make([]byte, valueBytes)))
			h.runFor(pause)
			r.delete("\x02c")
			h.runFor(2 * time.Minute)
			if got := h.versions("\x02c"); got != want {
				t.Errorf("%d bytes, deleted after %v: %d versions are left, want %d", valueBytes, pause, got, want)
			}
		}
	}
}

// A run has counted the deleted value. Later writes are few beside the keys that stay.
func TestDeletedLargeValueIsCollectedUnderFewWrites(t *testing.T) {
	h := newTestStore(t, 10*time.Second)
	r := h.addShard(7, "\x02b", "\x02m")
	r.overwrite(500, 500)
	r.put("\x02c", string(make([]byte, 2*tableBytesMin)))
	h.runFor(5 * time.Second)
	r.delete("\x02c")
	for i := range 30 {
		r.put(fmt.Sprint("\x02d", i), "")
		h.runFor(time.Second)
	}
	if got := h.versions("\x02c"); got != 0 {
		t.Errorf("%d versions are left", got)
	}
}
