package storage

import (
	"errors"
	"fmt"
	"reflect"
	"slices"
	"testing"

	"github.com/kiloraft/kiloraft/shard"
)

func stageLeased(b *Batch, key string, rev shard.Revision, lease shard.LeaseID) {
	b.PutVersion(userKey(key), rev, VersionHeader{KeyMeta: shard.KeyMeta{}.AfterPut(rev, lease)}, make([]byte, 100))
}

func allLeasedKeys(t *testing.T, e *Engine, leases ...shard.LeaseID) (all []string) {
	t.Helper()
	v := e.NewView()
	defer v.Close()
	for from := (shard.LeasedKey{}); ; {
		keys, next, err := v.FindLeased(&shard.LeaseRequest{IDs: leases, From: from}, func(key []byte) ([]*shard.Part, bool) {
			return nil, string(key[1:]) != "unwanted"
		})
		if err != nil || len(keys) > leasePageEntriesMax {
			t.Fatal(len(keys), err)
		}
		for _, k := range keys {
			all = append(all, string(k.Key[1:]))
		}
		if from = next; next.Lease == 0 {
			return all
		}
	}
}

func sweepLeases(t *testing.T, e *Engine) (removed int) {
	t.Helper()
	for resume := []byte(nil); ; {
		page, err := e.SweepLeaseIndex(resume)
		if err != nil {
			t.Fatal(err)
		}
		if removed, resume = removed+page.Removed, page.Resume; resume == nil {
			return removed
		}
	}
}

func TestOnlyTheNewestValueCountsForALease(t *testing.T) {
	e := open(t, Config{})
	commit(t, e, func(b *Batch) {
		for _, key := range []string{"again", "deleted", "detached", "marked", "moved", "unwanted"} {
			stageLeased(b, key, 2, 7)
		}
		stageLeased(b, "again", 3, 7)
		b.PutVersion(userKey("deleted"), 3, VersionHeader{Tombstone: true}, nil)
		stageLeased(b, "detached", 3, 0)
		b.PutVersion(userKey("marked"), 3, VersionHeader{Marker: true, ValueRevision: 2}, nil)
		stageLeased(b, "moved", 3, shard.MaxLeaseID)
		stageLeased(b, "other", 3, 8)
	})
	for _, stale := range []int{4, 0} {
		if got := allLeasedKeys(t, e, 7, shard.MaxLeaseID); !slices.Equal(got, []string{"again", "marked", "moved"}) {
			t.Errorf("the leases have %q", got)
		}
		if got := sweepLeases(t, e); got != stale {
			t.Errorf("%d entries were removed, want %d", got, stale)
		}
		mustFlush(t, e)
	}
}

func TestSnapshotBringsItsLeaseEntries(t *testing.T) {
	for _, n := range []int{3, leasePageEntriesMax + 10} {
		source, target := open(t, Config{}), open(t, Config{})
		fill(t, source, userSpan("a", "b"), 1, "", 0)
		withoutLeases := export(t, source, testShard)
		var want []string
		commit(t, source, func(b *Batch) {
			for i := range n {
				want = append(want, fmt.Sprintf("ax%05d", i))
				stageLeased(b, want[i], 1, 7)
			}
		})
		i := receive(t, target, testShard, 2, export(t, source, testShard))
		if _, err := target.SweepLeaseIndex(nil); !errors.Is(err, ErrReplaced) {
			t.Errorf("a sweep before the installation: %v", err)
		}
		if err := errors.Join(i.Install(shard.Span{}), i.Close(), target.db.Flush()); err != nil {
			t.Fatal(err)
		}
		if removed, got := sweepLeases(t, target), allLeasedKeys(t, target, 7); removed != 0 || !slices.Equal(got, want) {
			t.Errorf("%d of %d keys, and %d entries removed", len(got), n, removed)
		}
		if err := receive(t, target, testShard, 2, withoutLeases).Install(userSpan("a", "b")); err != nil {
			t.Fatal(err)
		}
		if got, removed := allLeasedKeys(t, target, 7), sweepLeases(t, target); removed != n || len(got) > 0 {
			t.Errorf("after the data is gone: %d keys, and %d of %d entries removed", len(got), removed, n)
		}
	}
}

// A snapshot is abandoned, and the replica gets the same version from its log. That happens between the view of a sweep
// and its commit.
func TestSweepOfAnAbandonedSnapshotKeepsTheEntriesOfTheLog(t *testing.T) {
	source, target := open(t, Config{}), open(t, Config{})
	put := func(b *Batch) { stageLeased(b, "ax", 1, 7) }
	fill(t, source, userSpan("a", "b"), 1, "", 0)
	commit(t, source, put)
	must(receive(t, target, testShard, 2, export(t, source, testShard)).Close())
	v := target.NewView()
	defer v.Close()
	commit(t, target, put)
	commit(t, target, func(b *Batch) {
		if sweep, err := v.stageLeaseSweep(b, nil); err != nil || sweep.Removed != 1 {
			t.Fatal(sweep, err)
		}
	})
	if got := allLeasedKeys(t, target, 7); len(got) != 1 {
		t.Errorf("the lease has %q", got)
	}
}

func FuzzParseLeaseEntry(f *testing.F) {
	sample := leaseEntry{shard.LeasedKey{Lease: 7, Key: userKey("k")}, 3}.key()
	if got := fmt.Sprintf("%x", sample); got != "016c0000000000000007026b00000000000000000309" {
		f.Fatalf("the bytes on disk have changed: %s", got)
	}
	f.Add(sample)
	f.Fuzz(func(t *testing.T, k []byte) {
		x, err := parseLeaseEntry(k)
		if again, _ := parseLeaseEntry(x.key()); err == nil && !reflect.DeepEqual(x, again) {
			t.Fatalf("%+v became %+v", x, again)
		}
	})
}

func TestStaleEntriesDoNotCountAsKeysOfALease(t *testing.T) {
	e := open(t, Config{})
	commit(t, e, func(b *Batch) {
		for i, key := range []string{"a", "b", "c", "d", "e"} {
			stageLeased(b, key, shard.Revision(2+i), 7)
		}
		stageLeased(b, "a", 8, 0)
		stageLeased(b, "c", 9, 8)
	})
	v := e.NewView()
	defer v.Close()
	q := &shard.LeaseRequest{IDs: []shard.LeaseID{7, 8}, KeysPerLease: 2, WithRevisions: true}
	keys, next, err := v.FindLeased(q, func([]byte) ([]*shard.Part, bool) { return nil, true })
	got := ""
	for _, k := range keys {
		got += fmt.Sprintf("%d:%s@%d ", k.Lease, k.Key[1:], k.Revision)
	}
	if got != "7:b@3 7:d@5 8:c@9 " || next.Lease != 0 || err != nil {
		t.Error(got, next, err)
	}
}
