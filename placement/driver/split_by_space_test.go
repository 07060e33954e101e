package driver

import (
	"math/big"
	"strings"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/meta/catalog"
	"github.com/kiloraft/kiloraft/meta/crossing"
	"github.com/kiloraft/kiloraft/placement"
	"github.com/kiloraft/kiloraft/shard"
)

// snapshotSize has a key only above a limit that a poll has named, as a leader's does.
func (s *fakeShard) snapshotSize(w *cluster) placement.SnapshotSize {
	size := placement.SnapshotSize{Bytes: s.storedBytes}
	for _, r := range s.d.Replicas {
		if limit, known := w.snapshotLimits[r.Node]; known && s.storedBytes > limit {
			size.SplitKey = middleKey(s.d.Span)
		}
	}
	return size
}

func middleKey(span shard.Span) []byte {
	const length = 8
	number := func(key []byte) *big.Int {
		padded := make([]byte, length)
		copy(padded, key)
		return new(big.Int).SetBytes(padded)
	}
	sum := new(big.Int).Add(number(span.Start), number(span.End))
	return sum.Rsh(sum, 1).FillBytes(make([]byte, length))
}

// setRoom gives nodes a disk of 2 GiB with so much room for snapshots. Without any the disk is full.
func (w *cluster) setRoom(room uint64, nodes ...shard.NodeID) {
	if w.disks == nil {
		w.disks = map[shard.NodeID][2]uint64{}
	}
	for _, n := range nodes {
		w.disks[n] = [2]uint64{2 << 30, 256<<20 + room}
	}
}

// mustRestAt checks the number of shards, and that it stays without any split or merge.
func (w *cluster) mustRestAt(shards int) {
	w.t.Helper()
	w.env.Advance(10 * coldTime)
	changes := w.splits + w.merges
	w.env.Advance(5 * coldTime)
	if w.userShards() != shards || w.splits+w.merges != changes {
		w.t.Fatalf("%d shards, want %d; %d splits and merges at rest", w.userShards(), shards, w.splits+w.merges-changes)
	}
}

// newStoredCluster returns three nodes with one shard of 1 GiB, nearly all of which are old versions.
func newStoredCluster(t *testing.T) (*cluster, *Driver) {
	return newMergeCluster(t, 3, 1, awareTuning(), func(w *cluster) { w.shards[1].storedBytes = 1 << 30 })
}

func TestShardsFollowTheRoomOfADisk(t *testing.T) {
	w, _ := newStoredCluster(t)
	w.mustRestAt(1)
	w.setRoom(1100<<20, 3)
	w.mustRestAt(2)
	w.setRoom(300<<20, 3)
	w.mustRestAt(8)
	w.setRoom(1000<<20, 3) // any two would fit, but a merge leaves a margin
	w.mustRestAt(8)
	for _, s := range w.shards {
		s.storedBytes /= 8 // old versions are collected
	}
	w.mustRestAt(1)
}

func TestFillingDisksCauseFewSplits(t *testing.T) {
	w, _ := newStoredCluster(t)
	for room := uint64(1 << 30); room > 0; room /= 2 {
		w.setRoom(room, 1, 2, 3)
		w.env.Advance(5 * time.Second)
	}
	w.mustRestAt(8)
}

func TestWaitingReplicaLowersTheFloor(t *testing.T) {
	w, _ := newStoredCluster(t)
	w.behind = 3
	w.setRoom(10<<20, 3) // less than a 64th of the data
	w.mustRestAt(1)
	w.setRoom(50<<20, 3)
	w.mustRestAt(32)
	w.behind = 0
	w.mustRestAt(32)
}

func TestRoomThatComesAndGoesCausesNoMerges(t *testing.T) {
	w, _ := newStoredCluster(t)
	for range 10 {
		for _, room := range []uint64{300 << 20, 1500 << 20} {
			w.setRoom(room, 3)
			w.env.Advance(coldTime / 2)
		}
	}
	if w.splits != 7 || w.merges != 0 {
		t.Errorf("%d splits, %d merges", w.splits, w.merges)
	}
}

func TestDiskEndsAPostponedSplit(t *testing.T) {
	w, _, s := newCrossedCluster(t)
	s.storedBytes = 500 << 20 // compressed
	w.setRoom(1001<<20, 1, 2, 3)
	w.mustRestAt(1)
	w.setRoom(999<<20, 3)
	w.env.Advance(5 * time.Second)
	join(s, w.shards[2], splitSize)
	s.crossings.Verdict = crossing.Crossed
	w.mustRestAt(2)
}

func TestRequestedMergeMustFitOnTheDisks(t *testing.T) {
	w, _ := newStoredCluster(t)
	w.setRoom(1100<<20, 3)
	w.mustRestAt(2)
	w.requestMerge(3)
	if op := w.awaitEnd(3); op.State != catalog.OperationFailed || !strings.Contains(op.Reason, "disk of node 3") {
		t.Errorf("%+v", op)
	}
}
