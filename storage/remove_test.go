package storage

import (
	"errors"
	"reflect"
	"slices"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/kiloraft/kiloraft/shard"
)

// populated writes two adjacent replicas, shard 5 over [a, m) and shard 6 over [m, z), each
// with data, a log and a vote.
func populated(t *testing.T, e *Engine) {
	t.Helper()
	commitSync(t, e, func(b *Batch) {
		state := testState(5, userSpan("a", "m"))
		addTransactions(b, state, 30, 10)
		b.PutInitialReplica(1, state)
		b.PutInitialReplica(1, testState(6, userSpan("m", "z")))
		for i, key := range []string{"a", "b", "lzz", "m", "n"} {
			b.PutVersion(userKey(key), shard.Revision(i+1), VersionHeader{}, []byte("v"))
		}
	})
	for _, id := range []shard.ID{5, 6} {
		l := openLog(t, e, id, 1)
		commitSync(t, e, func(b *Batch) {
			l.Append(b, []*raftpb.Entry{{Index: new(uint64(11)), Term: new(uint64(2)), Data: []byte("x")}, {Index: new(uint64(12)), Term: new(uint64(2))}})
			l.SetHardState(b, HardState{Term: 2, Vote: 1, Commit: 11})
		})
	}
}

func remove(t *testing.T, e *Engine, id shard.ID, next shard.ReplicaID) {
	t.Helper()
	commit(t, e, func(b *Batch) {
		if err := e.StageRemoval(b, id, next); err != nil {
			t.Fatal(err)
		}
	})
}

// intact checks that shard 5's replica is complete, and gone that only its tombstone is
// left. Both check that shard 6 is unchanged.
func intact(t *testing.T, e *Engine) {
	t.Helper()
	checkReplicas(t, e, []ReplicaRecord{{5, 1, true}, {6, 1, true}}, 5)
	if _, found, err := e.Tombstone(5); found || err != nil {
		t.Errorf("tombstone %v, %v", found, err)
	}
	l := openLog(t, e, 5, 1)
	if hs := l.HardState(); hs.Term != 2 || hs.Vote != 1 {
		t.Errorf("hard state %+v", hs)
	}
	if last, _ := l.LastIndex(); last != 12 {
		t.Errorf("the log ends at %d", last)
	}
}

func gone(t *testing.T, e *Engine, next shard.ReplicaID) {
	t.Helper()
	checkReplicas(t, e, []ReplicaRecord{{6, 1, true}}, 2)
	if got, found, err := e.Tombstone(5); !found || err != nil || got.NextReplica != next {
		t.Errorf("tombstone %+v, %v, %v", got, found, err)
	}
	if _, found, err := e.ReplicaState(5); found || err != nil {
		t.Errorf("state %v, %v", found, err)
	}
	lower, upper := transactionBounds(5)
	it, err := e.db.NewIter(&pebble.IterOptions{LowerBound: lower, UpperBound: upper})
	if err != nil {
		t.Fatal(err)
	}
	if it.First() {
		t.Errorf("a transaction's record is left: %x", it.Key())
	}
	if err := it.Close(); err != nil {
		t.Error(err)
	}
	// The next replica begins with nothing.
	l := openLog(t, e, 5, next)
	hs := l.HardState()
	if last, _ := l.LastIndex(); last != 0 || hs.Term != 0 || hs.Vote != 0 || hs.Commit != 0 {
		t.Errorf("the next replica finds a log up to %d and %+v", last, hs)
	}
}

func checkReplicas(t *testing.T, e *Engine, want []ReplicaRecord, rows int) {
	t.Helper()
	if got, err := e.Replicas(); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("replicas %v, %v, want %v", got, err, want)
	}
	if got := dump(t, e, userSpan("a", "zz")); len(got) != rows || !slices.Contains(got, "m@4=v") || !slices.Contains(got, "n@5=v") {
		t.Errorf("rows %v, want %d", got, rows)
	}
}

func TestRemoval(t *testing.T) {
	e := open(t, Config{})
	populated(t, e)
	view, snapshot := e.NewView(), e.NewSnapshot()
	defer view.Close()
	defer snapshot.Close()
	remove(t, e, 5, 4)
	gone(t, e, 4)

	// Open views and snapshots keep their content.
	if _, _, found, err := view.Get(userKey("b"), shard.MaxRevision); !found || err != nil {
		t.Errorf("a view from before: %v, %v", found, err)
	}
	x, err := snapshot.Export(5)
	if err != nil {
		t.Fatal(err)
	}
	defer x.Close()
	records := 0
	for {
		chunk, err := x.Next()
		if err != nil {
			break
		}
		if kind, _, payload, _, err := decodeChunk(chunk); err == nil && kind == chunkData {
			for r := newReader(payload); r.Len() > 0; records++ {
				r.dataRecord()
			}
		}
	}
	if records != 3 {
		t.Errorf("an export from before the removal has %d records, want 3", records)
	}
}

// A replica tombstone is never lowered. A later removal with a higher ID raises it. Records
// of a replica that the new tombstone does not cover are an error.
func TestReplicaTombstoneIsNeverLowered(t *testing.T) {
	e := open(t, Config{})
	populated(t, e)
	remove(t, e, 5, 4)
	remove(t, e, 5, 3)
	gone(t, e, 4)
	remove(t, e, 5, 9)
	gone(t, e, 9)
	remove(t, e, 77, 2) // it has no records
	if got, found, err := e.Tombstone(77); !found || err != nil || got.NextReplica != 2 {
		t.Errorf("tombstone %+v, %v, %v", got, found, err)
	}
	b := e.NewBatch()
	defer b.Close()
	if err := e.StageRemoval(b, 6, 1); err == nil || !b.Empty() {
		t.Errorf("replica 1 of shard 6 was removed by a tombstone below 1: %v", err)
	}
}

// A crash leaves either the whole replica or only the tombstone.
func TestRemovalIsAtomic(t *testing.T) {
	fs := vfs.NewCrashableMem()
	e := open(t, Config{FS: fs})
	populated(t, e)
	remove(t, e, 5, 4)
	lost := fs.CrashClone(vfs.CrashCloneCfg{})
	commitSync(t, e, func(*Batch) {})
	kept := fs.CrashClone(vfs.CrashCloneCfg{})
	intact(t, open(t, Config{FS: lost}))
	gone(t, open(t, Config{FS: kept}), 4)
}

func TestRemovalOfUnreadableReplica(t *testing.T) {
	e := open(t, Config{})
	populated(t, e)
	commit(t, e, func(b *Batch) { b.set(recordKey(5, stateRecord), []byte{99}) })
	b := e.NewBatch()
	defer b.Close()
	if err := e.StageRemoval(b, 5, 4); !errors.Is(err, shard.ErrMalformed) || !b.Empty() {
		t.Errorf("a replica whose span is not known was removed: %v", err)
	}
}
