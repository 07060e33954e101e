package storage

import (
	"errors"
	"fmt"
	"reflect"
	"slices"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/test/kit/goldentest"
)

const rightShard = testShard + 1

// openMerge writes an open left replica over [a, m) and the frozen right one over [m, z), with two keys each.
func openMerge(t *testing.T, e *Engine) (left, right *ReplicaState) {
	t.Helper()
	left, right = testState(testShard, userSpan("a", "m")), testState(rightShard, userSpan("m", "z"))
	m := shard.Merge{Phase: shard.MergeOpen, ID: shard.MergeID{Left: testShard, ConfVersion: 1}, Right: rightShard, RightEpoch: right.Descriptor.Epoch}
	left.Descriptor.Merge, right.Descriptor.Merge = m, m
	right.Descriptor.Merge.Phase = shard.MergeFrozen
	left.GCThreshold, right.GCThreshold = 20, 30
	commitSync(t, e, func(b *Batch) {
		b.PutInitialReplica(2, left)
		b.PutInitialReplica(2, right)
		for i, key := range []string{"a", "l", "m", "y"} {
			b.PutVersion(userKey(key), shard.Revision(i+1), VersionHeader{}, []byte("v"))
		}
	})
	return left, right
}

func commitMerge(t *testing.T, e *Engine, left, right *ReplicaState) {
	t.Helper()
	commit(t, e, func(b *Batch) {
		if err := e.StageMerge(b, &right.Descriptor); err != nil {
			t.Fatal(err)
		}
		left.Descriptor.Merge, left.Descriptor.Span.End = shard.Merge{}, right.Descriptor.Span.End
		b.PutReplicaState(testShard, left)
	})
}

// shardsOf returns the shards of the replicas that list returns.
func shardsOf(t *testing.T, list func() ([]ReplicaRecord, error)) (ids []shard.ID) {
	t.Helper()
	records, err := list()
	if err != nil {
		t.Fatal(err)
	}
	for _, r := range records {
		ids = append(ids, r.Shard)
	}
	return ids
}

func TestFormatOfMergedTombstone(t *testing.T) {
	s := goldentest.NewSamples(t, "v6_merged_tombstone", *update)
	want := Tombstone{NextReplica: 300, Merged: true}
	if got, err := decodeTombstone(s.Bytes("merged", appendTombstone(nil, want))); err != nil || got != want {
		t.Errorf("decoded %+v, %v", got, err)
	}
	s.Check()
}

// The absorbed replica leaves the data, whichever evidence of its removal comes first.
func TestAbsorbedReplicaLeavesItsData(t *testing.T) {
	for next, want := range map[shard.ReplicaID]Tombstone{3: {NextReplica: 3, Merged: true}, 900: {NextReplica: 900}} {
		e := open(t, Config{})
		left, right := openMerge(t, e)
		rows := dump(t, e, shard.UserSpan())
		commitMerge(t, e, left, right)
		if visible, all := shardsOf(t, e.Replicas), shardsOf(t, e.ReplicasWithAbsorbed); len(visible) != 1 || len(all) != 2 {
			t.Errorf("the replicas are %v, and %v with the absorbed ones", visible, all)
		}
		remove(t, e, rightShard, next)
		if got := dump(t, e, shard.UserSpan()); !slices.Equal(got, rows) {
			t.Errorf("the data is %q, want %q", got, rows)
		}
		if got, _, err := e.Tombstone(rightShard); err != nil || got != want || len(shardsOf(t, e.ReplicasWithAbsorbed)) != 1 {
			t.Errorf("after the removal: %+v, %v; want %+v", got, err, want)
		}
	}
}

// A recovery may bring the shard back to a node that has its merged tombstone. That replica is like any other.
func TestLaterReplicaOfAnAbsorbedShardHasItsOwnData(t *testing.T) {
	e := open(t, Config{})
	recovered := testState(rightShard, userSpan("m", "z"))
	recovered.Descriptor.Replicas, recovered.Descriptor.NextReplica = []shard.Replica{{ID: 900, Node: 1, Role: shard.Voter}}, 901
	commit(t, e, func(b *Batch) {
		b.PutTombstone(rightShard, Tombstone{NextReplica: 3, Merged: true})
		b.PutInitialReplica(900, recovered)
		b.PutVersion(userKey("n"), 5, VersionHeader{}, []byte("v"))
	})
	if got := shardsOf(t, e.Replicas); len(got) != 1 {
		t.Errorf("the replicas are %v", got)
	}
	if remove(t, e, rightShard, 901); len(dump(t, e, shard.UserSpan())) != 0 {
		t.Error("its data stays")
	}
}

func TestMergeNeedsTheFrozenReplica(t *testing.T) {
	for name, spoil := range map[string]func(e *Engine, b *Batch, right ReplicaState){
		"removed":  func(e *Engine, b *Batch, _ ReplicaState) { must(e.StageRemoval(b, rightShard, 3)) },
		"absorbed": func(e *Engine, b *Batch, right ReplicaState) { must(e.StageMerge(b, &right.Descriptor)) },
		"thawed": func(_ *Engine, b *Batch, right ReplicaState) {
			right.Descriptor.Merge = shard.Merge{}
			b.PutReplicaState(rightShard, &right)
		},
		"frozen for another merge": func(_ *Engine, b *Batch, right ReplicaState) {
			right.Descriptor.Merge.ID.ConfVersion++
			b.PutReplicaState(rightShard, &right)
		},
	} {
		e := open(t, Config{})
		_, right := openMerge(t, e)
		commit(t, e, func(b *Batch) { spoil(e, b, *right) })
		b := e.NewBatch()
		if err := e.StageMerge(b, &right.Descriptor); !errors.Is(err, shard.ErrMalformed) || !b.Empty() {
			t.Errorf("%s: %v", name, err)
		}
		b.Close()
	}
}

// A watch that resumes below the GC threshold must not miss a delete whose tombstone the right replica has collected.
func TestMergeJoinsTheSummariesOfCollectedTombstones(t *testing.T) {
	inLeft, inRight := collectedRange{userKey("b"), userKey("c"), 15}, collectedRange{userKey("n"), userKey("p"), 25}
	ofLeft, ofRight := &Collected{UnknownUpTo: 3, ranges: []collectedRange{inLeft}}, &Collected{UnknownUpTo: 7, ranges: []collectedRange{inRight}}
	for _, c := range []struct{ left, right, want *Collected }{
		{ofLeft, ofRight, &Collected{UnknownUpTo: 7, ranges: []collectedRange{inLeft, inRight}}},
		{ofLeft, nil, &Collected{UnknownUpTo: 30, ranges: []collectedRange{inLeft}}},
		{nil, ofRight, &Collected{UnknownUpTo: 20, ranges: []collectedRange{inRight}}},
		{nil, nil, &Collected{UnknownUpTo: 30}},
	} {
		e := open(t, Config{})
		left, right := openMerge(t, e)
		commit(t, e, func(b *Batch) {
			b.PutCollected(testShard, c.left)
			b.PutCollected(rightShard, c.right)
		})
		commitMerge(t, e, left, right)
		if got, err := e.Collected(testShard); err != nil || !reflect.DeepEqual(got, c.want) {
			t.Errorf("%v and %v: %v, %v", c.left, c.right, got, err)
		}
	}
}

// Every crash leaves either both replicas as they were, or the snapshot alone.
func TestCrashWhileASnapshotAbsorbs(t *testing.T) {
	for _, c := range []struct {
		end    string // of the snapshot
		ingest bool
	}{{"z", false}, {"z", true}, {"p", false}, {"p", true}} {
		t.Run(fmt.Sprintf("%+v", c), func(t *testing.T) {
			source := open(t, Config{})
			fill(t, source, userSpan("a", c.end), 3, "new", 10)
			fs := &crashingFS{FS: vfs.NewCrashableMem()}
			e := open(t, Config{FS: fs})
			left, _ := openMerge(t, e)
			oldRows, newRows, before := dump(t, e, shard.UserSpan()), dump(t, source, shard.UserSpan()), len(fs.clones())
			fs.crash()
			i := receive(t, e, testShard, 2, export(t, source, testShard))
			if right, err := i.AbsorbRight(&left.Descriptor); err != nil || right == nil || right.ID != rightShard {
				t.Fatalf("it absorbs %+v, %v", right, err)
			}
			install(t, e, i, left.Descriptor.Span, !c.ingest)
			commitSync(t, e, func(*Batch) {})
			installed := false
			for n, clone := range fs.clones()[before:] {
				after := open(t, Config{FS: clone})
				rows, ids := dump(t, after, shard.UserSpan()), shardsOf(t, after.Replicas)
				installed = slices.Equal(rows, newRows) && len(ids) == 1
				if !installed && (!slices.Equal(rows, oldRows) || len(ids) != 2) {
					t.Errorf("crash %d leaves the replicas %v with %q", n, ids, rows)
				}
				closeEngine(t, after)
			}
			if !installed {
				t.Error("the installation is not durable")
			}
		})
	}
}

// After an abort, or after a commit and a split at the same key, the snapshot ends where the left replica does.
func TestSnapshotThatEndsAtTheBorderAbsorbsNothing(t *testing.T) {
	source, e := open(t, Config{}), open(t, Config{})
	fill(t, source, userSpan("a", "m"), 3, "new", 10)
	left, _ := openMerge(t, e)
	i := receive(t, e, testShard, 2, export(t, source, testShard))
	if right, err := i.AbsorbRight(&left.Descriptor); right != nil || err != nil {
		t.Fatalf("it absorbs %+v, %v", right, err)
	}
	install(t, e, i, left.Descriptor.Span, true)
	if rows, ids := dump(t, e, userSpan("m", "z")), shardsOf(t, e.Replicas); len(rows) != 2 || len(ids) != 2 {
		t.Errorf("the replicas are %v, and the right one has %q", ids, rows)
	}
}
