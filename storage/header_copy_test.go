package storage

import (
	"bytes"
	"fmt"
	"reflect"
	"testing"

	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/test/kit/goldentest"
)

// putUpdates writes keys at a revision. Stores with another history give the same versions other headers.
func putUpdates(t *testing.T, e *Engine, keys, valueBytes int, rev shard.Revision, history uint64) {
	commit(t, e, func(b *Batch) {
		for n := range keys {
			meta := shard.KeyMeta{CreateRevision: 1, Version: history + uint64(n), Lease: shard.LeaseID(n % 3)}
			b.PutVersion(numberedKey(n), rev, VersionHeader{KeyMeta: meta}, make([]byte, valueBytes))
		}
	})
}

// readKeysOnly reads all keys without their values in each way, and compares that with the rows of a plain scan. It
// returns the bytes that it has fetched from blob files.
func readKeysOnly(t *testing.T, e *Engine, at shard.Revision, keys int) (fetched uint64) {
	t.Helper()
	mustFlush(t, e)
	plain, v := e.NewView(), e.NewView()
	defer plain.Close()
	defer v.Close()
	for _, reverse := range []bool{false, true} {
		o := ScanOptions{Span: shard.UserSpan(), At: at, Reverse: reverse, BytesMax: 1 << 30}
		want, _, err := plain.Scan(o)
		o.KeysOnly = true
		got, _, keysErr := v.Scan(o)
		if err != nil || keysErr != nil || len(got) != keys || len(want) != keys {
			t.Fatalf("%d and %d of %d keys: %v, %v", len(want), len(got), keys, err, keysErr)
		}
		for i, row := range want {
			single, _, _, err := v.row(row.Key, at, true)
			row.Value, got[i].Value, single.Value = nil, nil, nil
			if err != nil || !reflect.DeepEqual(got[i], row) || !reflect.DeepEqual(single, row) {
				t.Fatalf("a scan has %+v and a get %+v, want %+v: %v", got[i], single, row, err)
			}
			if got, want := historyOf(v, row.Key, at, true), historyOf(plain, row.Key, at, false); got != want {
				t.Fatalf("the history is %s, want %s", got, want)
			}
		}
	}
	return v.it.Stats().InternalStats.SeparatedPointValue.ValueBytesFetched
}

func historyOf(v *View, key []byte, at shard.Revision, keyOnly bool) (text string) {
	must(v.EachVersion(key, at, keyOnly, func(rev shard.Revision, h VersionHeader, _ []byte) bool {
		text += fmt.Sprintln(rev, h.Changes(), h.Tombstone, h.KeyMeta)
		return true
	}))
	return text
}

func countHeaderCopies(t *testing.T, e *Engine) (copies int) {
	it, err := e.db.NewIter(nil)
	if err != nil {
		t.Fatal(err)
	}
	defer it.Close()
	for ok := it.First(); ok; ok = it.Next() {
		if bytes.HasPrefix(it.Key(), []byte{localPrefix, headerCopies}) {
			copies++
		}
	}
	return copies
}

func TestKeysOfUpdatedValuesFetchNoValue(t *testing.T) {
	for _, valueBytes := range []int{copiedRecordBytesMin, 10 * copiedRecordBytesMin} {
		e := open(t, Config{})
		putUpdates(t, e, 20, valueBytes, 2, 100)
		mustFlush(t, e)
		putUpdates(t, e, 20, valueBytes, 3, 200)
		commit(t, e, func(b *Batch) {
			b.PutVersion(numberedKey(5), 4, VersionHeader{Marker: true, ValueRevision: 3}, nil)
		})
		for _, at := range []shard.Revision{2, 3, shard.MaxRevision} {
			if fetched := readKeysOnly(t, e, at, 20); fetched != 0 {
				t.Errorf("values of %d bytes at revision %d: %d bytes were fetched", valueBytes, at, fetched)
			}
		}
	}
}

func TestHeaderCopiesBeginWithVersion14(t *testing.T) {
	early, late := open(t, Config{}), open(t, Config{InitialVersion: clusterversion.V13})
	if err := late.RaiseMinimum(clusterversion.V14); err != nil {
		t.Fatal(err)
	}
	var sums [][]byte
	for e, copies := range map[*Engine]int{early: 30, late: 10} {
		putUpdates(t, e, 20, copiedRecordBytesMin, 2, 100)
		raise(t, e, clusterversion.V14)
		putUpdates(t, e, 10, copiedRecordBytesMin, 3, 200)
		putUpdates(t, e, 5, copiedRecordBytesMin-versionHeaderBytesMax, 4, 300)
		if readKeysOnly(t, e, shard.MaxRevision, 20); countHeaderCopies(t, e) != copies {
			t.Errorf("%d copies, want %d", countHeaderCopies(t, e), copies)
		}
		s := e.NewSnapshot()
		d := s.NewDigest(DigestOptions{Span: shard.UserSpan(), UpTo: 4})
		if _, done, err := d.Part(1 << 30); err != nil || !done || s.Close() != nil {
			t.Fatal(err)
		}
		sums = append(sums, d.Sum(nil))
	}
	if !bytes.Equal(sums[0], sums[1]) {
		t.Error("the digests differ")
	}
}

func TestHeaderCopiesGoWithTheirVersions(t *testing.T) {
	const versions = rangeVersionsMin + 100
	for _, deletesMax := range []int{7, rangeVersionsMin, 10 * versions} { // the second deletes a range
		e := open(t, Config{})
		putUpdates(t, e, 3, copiedRecordBytesMin, 2, 100)
		for rev := shard.Revision(3); rev <= versions; rev++ {
			putUpdates(t, e, 1, copiedRecordBytesMin, rev, uint64(rev))
		}
		mustFlush(t, e)
		o := GarbageOptions{Span: shard.UserSpan(), GCThreshold: versions, VisitsMax: 1 << 20, DeletesMax: deletesMax}
		for o.Span.Start != nil {
			o.Span.Start = collectGarbage(t, e, o).Resume
		}
		if copies, fetched := countHeaderCopies(t, e), readKeysOnly(t, e, versions, 3); copies != 3 || fetched != 0 {
			t.Errorf("deletes of %d leave %d copies, and %d bytes are fetched", deletesMax, copies, fetched)
		}
		commit(t, e, func(b *Batch) { b.PutInitialReplica(1, testState(testShard, shard.UserSpan())) })
		commit(t, e, func(b *Batch) { must(e.StageRemoval(b, testShard, 5)) })
		if copies := countHeaderCopies(t, e); copies != 0 {
			t.Errorf("a removed replica leaves %d copies", copies)
		}
	}
}

func TestDiscardedSpanLeavesNoHeaderCopies(t *testing.T) {
	e := open(t, Config{})
	putUpdates(t, e, 20, copiedRecordBytesMin, 2, 100)
	commit(t, e, func(b *Batch) { b.DeleteSpan(shard.Span{Start: numberedKey(5), End: shard.UserSpan().End}) })
	if copies, fetched := countHeaderCopies(t, e), readKeysOnly(t, e, 2, 5); copies != 5 || fetched != 0 {
		t.Errorf("%d copies, and %d bytes are fetched", copies, fetched)
	}
}

// The receiver has more keys, a wider span and another history. The sender has no copies.
func TestSnapshotReplacesHeaderCopies(t *testing.T) {
	for _, c := range []struct {
		keys   int
		staged bool
	}{{0, false}, {10, true}, {10, false}, {100, false}} {
		t.Run(fmt.Sprint(c), func(t *testing.T) {
			source, e := open(t, Config{InitialVersion: clusterversion.V13}), open(t, Config{})
			fill(t, source, userSpan("k", "k00150"), 0, "", 0)
			putUpdates(t, source, c.keys, copiedRecordBytesMin, 2, 100)
			putUpdates(t, e, 200, copiedRecordBytesMin, 2, 500)
			i := receive(t, e, testShard, 2, export(t, source, testShard))
			defer i.Close()
			if c.staged {
				commit(t, e, func(b *Batch) { must(i.StageInstall(b, shard.UserSpan())) })
			} else if err := i.Install(shard.UserSpan()); err != nil {
				t.Fatal(err)
			}
			putUpdates(t, e, min(c.keys, 1), 0, 3, 0) // so that the compaction separates the values
			mustCompact(t, e)
			copies, fetched := countHeaderCopies(t, e), readKeysOnly(t, e, 2, c.keys)
			if copies != c.keys || fetched != 0 {
				t.Errorf("%d copies, and %d bytes are fetched", copies, fetched)
			}
		})
	}
}

func TestRestoredRowsHaveHeaderCopies(t *testing.T) {
	var rows shard.RestoreRows
	for n := range 100 {
		meta := shard.KeyMeta{CreateRevision: 2, Version: uint64(n + 2)}
		rows = rows.Append(numberedKey(n)[1:], make([]byte, copiedRecordBytesMin), 500, meta)
	}
	e := open(t, Config{})
	commit(t, e, func(b *Batch) { b.IngestRows(&testState(7, shard.UserSpan()).Descriptor, rows) })
	if readKeysOnly(t, e, 500, 100); countHeaderCopies(t, e) != 100 {
		t.Errorf("%d copies", countHeaderCopies(t, e))
	}
}

func TestFormatOfHeaderCopies(t *testing.T) {
	h := VersionHeader{Op: shard.OpID{Session: 7, Sequence: 300}}
	h.KeyMeta = shard.KeyMeta{CreateRevision: 2, Version: 3, Lease: 9}
	key, header := open(t, Config{}).headerCopy(userKey("k"), 500, h, copiedRecordBytesMin)
	s := goldentest.NewSamples(t, "v14_header_copies", *update)
	s.Bytes("key", key)
	s.Bytes("value", header)
	s.Check()
}
