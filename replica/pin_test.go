package replica

import (
	"errors"
	"testing"

	"github.com/kiloraft/kiloraft/raftgroup"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
)

// The merge of the tests of pins: shard 7 over [b, m) absorbs shard 8 over [m, t).
var pinningMerge = shard.MergeID{Left: 7, ConfVersion: 1}

// stateInMerge returns a state of a shard over [start, end). With a phase it takes part in a merge of shard 8.
func stateInMerge(id shard.ID, start, end string, phase shard.MergePhase, merge shard.MergeID) *storage.ReplicaState {
	d := shard.Descriptor{ID: id, Epoch: shard.Epoch{Version: 2, ConfVersion: 2}, Span: shard.Span{Start: shard.UserKey([]byte(start)), End: shard.UserKey([]byte(end))},
		Replicas: []shard.Replica{{ID: 1, Node: 1, Role: shard.Voter}}, NextReplica: 2}
	if phase != shard.NoMerge {
		d.Merge = shard.Merge{Phase: phase, ID: merge, Right: 8}
	}
	return &storage.ReplicaState{Applied: 10, AppliedTerm: 1, Descriptor: d}
}

// newPinnedStore returns a store that is ready for pinningMerge.
func newPinnedStore(t *testing.T) (h *testStore, left, right *fakeGroup) {
	h = newTestStore(t)
	_, left = h.addReplica(7, stateInMerge(7, "b", "m", shard.MergeOpen, pinningMerge))
	_, right = h.addReplica(8, stateInMerge(8, "m", "t", shard.MergeFrozen, pinningMerge))
	return h, left, right
}

// acceptsSnapshot reports whether the span of a snapshot can be reserved.
func (h *testStore) acceptsSnapshot(id shard.ID, start, end string) bool {
	release, err := h.store.ReserveSpan(stateInMerge(id, start, end, shard.NoMerge, shard.MergeID{}))
	if err == nil {
		release()
	} else if !errors.Is(err, shard.ErrBusy) {
		h.t.Error(err)
	}
	return err == nil
}

func TestOnlyAnOpenLeftReplicaPins(t *testing.T) {
	other := shard.MergeID{Left: 7, ConfVersion: 9}
	for _, c := range []struct {
		name        string
		left, right shard.MergePhase
		rightMerge  shard.MergeID
		pinned      bool
	}{
		{"open and frozen", shard.MergeOpen, shard.MergeFrozen, pinningMerge, true},
		{"not frozen yet", shard.MergeOpen, shard.NoMerge, pinningMerge, false},
		{"frozen for another merge", shard.MergeOpen, shard.MergeFrozen, other, false},
		{"not open yet", shard.NoMerge, shard.MergeFrozen, pinningMerge, false},
		{"aborted", shard.MergeAborted, shard.MergeFrozen, pinningMerge, false},
	} {
		h := newTestStore(t)
		h.addReplica(7, stateInMerge(7, "b", "m", c.left, pinningMerge))
		h.addReplica(8, stateInMerge(8, "m", "t", c.right, c.rightMerge))
		_, ready := h.store.readyToMerge(pinningMerge, 8)
		got := [...]bool{h.store.Pinned(8), ready, !h.acceptsSnapshot(8, "m", "t"), h.acceptsSnapshot(7, "b", "t")}
		if got != [...]bool{c.pinned, c.pinned, c.pinned, c.pinned} {
			t.Errorf("%s: pinned, ready, refuses its snapshot, may be absorbed by a snapshot: %v", c.name, got)
		}
	}
}

func TestSnapshotOverlapsOnlyThePinnedReplica(t *testing.T) {
	h, _, _ := newPinnedStore(t)
	h.addReplica(9, stateInMerge(9, "t", "z", shard.NoMerge, shard.MergeID{}))
	if !h.acceptsSnapshot(7, "b", "p") || h.acceptsSnapshot(7, "b", "z") || h.acceptsSnapshot(10, "p", "t") {
		t.Error("only the left shard may overlap the pinned replica, and nothing else")
	}
}

// A replica that has failed may apply the commit after a restart.
func TestPinEndsWithTheLeftReplica(t *testing.T) {
	h, left, _ := newPinnedStore(t)
	if left.machine.Stopped(shard.ErrStopped); !h.store.Pinned(8) {
		t.Error("a stopped replica does not pin")
	}
	if left.machine.Removed(); h.store.Pinned(8) {
		t.Error("an erased replica pins")
	}
}

// What has begun before the pin may change the right replica after the answer.
func TestNotReadyWhileTheRightReplicaMayChange(t *testing.T) {
	h := newTestStore(t)
	frozen := stateInMerge(8, "m", "t", shard.MergeFrozen, pinningMerge)
	_, right := h.addReplica(8, frozen)
	release, err := h.store.ReserveSpan(frozen)
	if err != nil {
		t.Fatal(err)
	}
	h.addReplica(7, stateInMerge(7, "b", "m", shard.MergeOpen, pinningMerge))
	ready := func() bool {
		_, ok := h.store.readyToMerge(pinningMerge, 8)
		return ok
	}
	if ready() {
		t.Error("ready while a snapshot is reserved")
	}
	if release(); !ready() {
		t.Error("not ready after the snapshot")
	}
	if right.machine.Stopped(raftgroup.ErrRemoved); ready() {
		t.Error("ready while the replica is being erased")
	}
}
