package storage

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage/internal/disk"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

const largeValueBytes = 4 << 10

func numberedKey(n int) []byte { return userKey(fmt.Sprintf("k%05d", n)) }

// largeValue returns bytes that cannot be compressed, and differ for each key and revision.
func largeValue(n int, rev shard.Revision) []byte {
	value := make([]byte, largeValueBytes)
	_, _ = rand.NewChaCha8([32]byte{byte(n), byte(n >> 8), byte(rev), byte(rev >> 8)}).Read(value)
	return value
}

// putLarge writes every step-th of the keys below end, durably. They were created at revision 1, and written at each since.
func putLarge(t *testing.T, e *Engine, end, step int, rev shard.Revision) {
	t.Helper()
	commitSync(t, e, func(b *Batch) {
		for n := 0; n < end; n += step {
			b.PutVersion(numberedKey(n), rev, VersionHeader{KeyMeta: shard.KeyMeta{CreateRevision: 1, Version: uint64(rev)}}, largeValue(n, rev))
		}
	})
}

// requireLarge checks the keys of putLarge in both directions.
func requireLarge(t *testing.T, e *Engine, keys int, revision func(n int) shard.Revision) {
	t.Helper()
	v := e.NewView()
	defer v.Close()
	for _, reverse := range []bool{false, true} {
		rows, _, err := v.Scan(ScanOptions{Span: shard.UserSpan(), At: shard.MaxRevision, Reverse: reverse, BytesMax: 1 << 30})
		if err != nil || len(rows) != keys {
			t.Fatalf("%d of %d rows: %v", len(rows), keys, err)
		}
		if reverse {
			slices.Reverse(rows)
		}
		for n, row := range rows {
			if want := revision(n); row.Revision != want || !slices.Equal(row.Value, largeValue(n, want)) {
				t.Fatalf("key %d has revision %d, want the value of %d", n, row.Revision, want)
			}
		}
	}
}

func allAt(rev shard.Revision) func(int) shard.Revision {
	return func(int) shard.Revision { return rev }
}

func mustCompact(t *testing.T, e *Engine) {
	t.Helper()
	if err := e.CompactReplica(t.Context(), testShard, shard.UserSpan()); err != nil {
		t.Fatal(err)
	}
}

// removeShadowed removes all versions that are shadowed at a threshold.
func removeShadowed(t *testing.T, e *Engine, threshold shard.Revision) {
	t.Helper()
	collectGarbage(t, e, GarbageOptions{Span: shard.UserSpan(), GCThreshold: threshold, VisitsMax: 1 << 20, DeletesMax: 1 << 20})
}

// keepUpUntil does what a node does for its blob files, until a condition holds.
func keepUpUntil(t *testing.T, e *Engine, what string, holds func(Stats) bool) {
	t.Helper()
	for deadline := time.Now().Add(time.Minute); !holds(e.Stats()); time.Sleep(2 * time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatalf("%s: %+v", what, e.Stats())
		}
		if e.BlobsNeedUpkeep() {
			if err := e.KeepUpBlobs(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
	}
}

// Each state of an upgrade is left by a power failure, with values in files and in the WAL.
func TestBlobFilesBeginWithVersion4(t *testing.T) {
	fs := vfs.NewCrashableMem()
	e, rev := open(t, Config{FS: fs, InitialVersion: v1}), shard.Revision(0)
	writeAndCrash := func(state string, wantBlobs bool) {
		t.Helper()
		putLarge(t, e, 20, 1, rev+1)
		mustCompact(t, e)
		rev += 2
		putLarge(t, e, 20, 1, rev)
		before := hasBlobFiles(fs)
		crashed := open(t, Config{FS: fs.CrashClone(vfs.CrashCloneCfg{})})
		requireLarge(t, crashed, 20, allAt(rev))
		mustCompact(t, crashed)
		requireLarge(t, crashed, 20, allAt(rev))
		if after := hasBlobFiles(crashed.cfg.FS); before != wantBlobs || after != wantBlobs {
			t.Fatalf("%s: blob files before the crash: %v, after it: %v", state, before, after)
		}
		if s := crashed.Stats(); wantBlobs && s.BlobBytes < 2*20*largeValueBytes {
			t.Errorf("%s: the values of the WAL were not separated: %+v", state, s)
		}
	}
	writeAndCrash("version 1", false)
	raise(t, e, clusterversion.V3)
	writeAndCrash("version 3", false)
	if err := e.RaiseMinimum(clusterversion.V4); err != nil {
		t.Fatal(err)
	}
	writeAndCrash("minimum 4", false)
	raise(t, e, clusterversion.V4)
	mustFlush(t, e)
	writeAndCrash("version 4", true)
}

func TestOnlyLargeVersionsAreSeparated(t *testing.T) {
	e := open(t, Config{})
	commit(t, e, func(b *Batch) {
		b.set(logKey(testShard, 11), largeValue(0, 1))
		b.PutUnversioned([]byte("\x01record"), largeValue(1, 1))
		b.PutVersion(numberedKey(2), 1, VersionHeader{}, make([]byte, separatedBytesMin-versionHeaderBytesMax))
	})
	mustFlush(t, e)
	if s := e.Stats(); s.BlobBytes != 0 {
		t.Errorf("%d bytes in blob files", s.BlobBytes)
	}
}

// blobReadsFS counts the reads of blob files.
type blobReadsFS struct {
	vfs.FS
	reads atomic.Int64
}

func (fs *blobReadsFS) Open(name string, options ...vfs.OpenOption) (vfs.File, error) {
	if disk.IsBlobFile(name) {
		fs.reads.Add(1)
	}
	return fs.FS.Open(name, options...)
}

func TestWalksFetchNoValue(t *testing.T) {
	fs := &blobReadsFS{FS: vfs.NewMem()}
	e := open(t, Config{FS: fs})
	putLarge(t, e, 100, 1, 1)
	putLarge(t, e, 50, 1, 2)
	commit(t, e, func(b *Batch) {
		b.PutVersion(numberedKey(0), 3, VersionHeader{Tombstone: true}, nil)
		b.PutVersion(numberedKey(1), 3, VersionHeader{Marker: true, ValueRevision: 2}, nil)
	})
	mustFlush(t, e)
	v, span := e.NewView(), shard.UserSpan()
	defer v.Close()
	nearly := func(bytes int) bool {
		exact := 99 * (len(numberedKey(0)) + largeValueBytes)
		return exact <= bytes && bytes <= exact+99*(versionHeaderBytesMax-versionHeaderBytesMin)
	}

	if keys, _, err := v.Count(span, shard.MaxRevision); keys != 99 || err != nil {
		t.Errorf("count: %d, %v", keys, err)
	}
	if steps, err := v.RangeCost(span, shard.MaxRevision, 1000); steps != 99 || err != nil {
		t.Errorf("cost: %d, %v", steps, err)
	}
	if written, err := v.WrittenBetween(span, 1, 2); written == nil || err != nil {
		t.Errorf("written: %v, %v", written, err)
	}
	if h, err := v.ListHistory(span, shard.EventPosition{Revision: 1}, 3, 1<<20); h.Len() != 152 || err != nil {
		t.Errorf("history: %d, %v", h.Len(), err)
	}
	sum := 0
	if _, err := v.Sizes(SizesOptions{Span: span, KeysMax: 1000, BytesMax: 1 << 30}, func(_ []byte, n int) { sum += n }); !nearly(sum) || err != nil {
		t.Errorf("sizes: %d, %v", sum, err)
	}
	if g, err := v.Garbage(GarbageOptions{Span: span, GCThreshold: 3, VisitsMax: 1000, DeletesMax: 1000}); g.Deletes() != 53 || !nearly(int(g.Bytes)) || err != nil {
		t.Errorf("garbage: %d versions, %d bytes stay, %v", g.Deletes(), g.Bytes, err)
	}
	rows, _, err := v.Scan(ScanOptions{Span: span, At: 1, KeysOnly: true})
	if len(rows) != 100 || err != nil || rows[7].KeyMeta != createdAt(1) {
		t.Errorf("keys that were written once: %d, %v", len(rows), err)
	}
	if meta, err := v.KeyMeta(numberedKey(70)); meta != createdAt(1) || err != nil {
		t.Errorf("a key that was written once: %+v, %v", meta, err)
	}
	if bytes, err := e.SpanBytes(span); bytes < 150*largeValueBytes || err != nil {
		t.Errorf("the span has %d bytes: %v", bytes, err)
	}
	if fs.reads.Load() != 0 {
		t.Error("a blob file was read")
	}
	if meta, err := v.KeyMeta(numberedKey(7)); meta.Version != 2 || err != nil || fs.reads.Load() == 0 {
		t.Errorf("a key that was written twice: %+v, %v, %d blob files read", meta, err, fs.reads.Load())
	}
}

// A key with a lease, and one that an import has brought, do not have the KeyMeta that follows from their revision.
func TestKeyMetaOfSeparatedValues(t *testing.T) {
	e := open(t, Config{})
	metas := []shard.KeyMeta{createdAt(9), {CreateRevision: 9, Version: 1, Lease: 5}, {CreateRevision: 4, Version: 1}, {CreateRevision: 9, Version: 2}}
	commit(t, e, func(b *Batch) {
		for n, meta := range metas {
			b.PutVersion(numberedKey(n), 9, VersionHeader{KeyMeta: meta}, largeValue(n, 9))
		}
	})
	mustFlush(t, e)
	v := e.NewView()
	defer v.Close()
	for n, want := range metas {
		if meta, err := v.KeyMeta(numberedKey(n)); meta != want || err != nil {
			t.Errorf("%+v, want %+v: %v", meta, want, err)
		}
	}
}

// Half of the keys are updated, so no blob file loses all of its values. Nothing is written afterwards.
func TestSpaceOfBlobFilesComesBack(t *testing.T) {
	cputest.Long(t)
	t.Parallel()
	const keys, live = 400, 400 * largeValueBytes
	e := open(t, Config{blobAgeMin: 1100 * time.Millisecond}) // Pebble counts whole seconds
	putLarge(t, e, keys, 1, 1)
	mustFlush(t, e)
	putLarge(t, e, keys, 2, 2)
	removeShadowed(t, e, 2)
	mustCompact(t, e)
	keepUpUntil(t, e, "the space of updated values", func(s Stats) bool { return s.TableBytes < live*21/20 })

	// A tenth is tolerated, but not on a full disk.
	putLarge(t, e, keys, 10, 3)
	removeShadowed(t, e, 3)
	mustCompact(t, e)
	if s := e.Stats(); s.BlobGarbageBytes < live/11 {
		t.Errorf("with free space: %+v", s)
	}
	e.SetDiskPressure(100)
	keepUpUntil(t, e, "on a full disk", func(s Stats) bool { return s.TableBytes < live*21/20 })
	requireLarge(t, e, keys, func(n int) shard.Revision {
		switch {
		case n%10 == 0:
			return 3
		case n%2 == 0:
			return 2
		}
		return 1
	})
}

// The tables of a snapshot are separated, although newer ones with references overlap them.
func TestSnapshotIsSeparatedLater(t *testing.T) {
	const keys = 200
	source := open(t, Config{})
	commit(t, source, func(b *Batch) { b.PutReplicaState(testShard, testState(testShard, shard.UserSpan())) })
	putLarge(t, source, keys, 1, 1)
	mustFlush(t, source)

	e := open(t, Config{blobAgeMin: time.Millisecond})
	keepUpUntil(t, e, "the pass after the start", func(Stats) bool { return e.upkeep.passAt.IsZero() })
	if err := receive(t, e, testShard, 1, export(t, source, testShard)).Install(shard.Span{}); err != nil {
		t.Fatal(err)
	}
	putLarge(t, e, keys, keys-1, 2)
	mustCompact(t, e)
	if s := e.Stats(); s.BlobBytes > s.TableBytes/2 {
		t.Fatalf("Pebble separates such tables by itself: %+v", s)
	}
	awaitTableStats(t, e)
	keepUpUntil(t, e, "the snapshot's values", func(s Stats) bool { return s.BlobBytes > keys*largeValueBytes && e.upkeep.passAt.IsZero() })
	requireLarge(t, e, keys, func(n int) shard.Revision {
		if n%(keys-1) == 0 {
			return 2
		}
		return 1
	})
}

// awaitTableStats waits until Pebble has read the figures of all tables. A node waits much longer before a pass.
func awaitTableStats(t *testing.T, e *Engine) {
	t.Helper()
	for pending := true; pending; time.Sleep(time.Millisecond) {
		err := disk.WithFiles(e.db, func(files disk.LSMFiles) error {
			pending = slices.ContainsFunc(files.Tables, func(t disk.TableFile) bool { return t.Entries == 0 })
			return nil
		})
		if err != nil {
			t.Fatal(err)
		}
	}
}

// A snapshot replaces most of a table. The values of that part go, too.
func TestExcisedValuesAreFreed(t *testing.T) {
	for _, left := range []int{20, 1} {
		source := open(t, Config{})
		commit(t, source, func(b *Batch) {
			b.PutReplicaState(testShard, testState(testShard, userSpan(fmt.Sprintf("k%05d", left), "")))
		})
		e := open(t, Config{blobAgeMin: time.Millisecond})
		putLarge(t, e, 200, 1, 1)
		mustCompact(t, e)
		if err := receive(t, e, testShard, 1, export(t, source, testShard)).Install(shard.Span{}); err != nil {
			t.Fatal(err)
		}
		keepUpUntil(t, e, "the excised values", func(s Stats) bool { return s.TableBytes < int64(left+5)*largeValueBytes })
		requireLarge(t, e, left, allAt(1))
	}
}

func TestDiskBytesHaveTheWALAndOldBlobFiles(t *testing.T) {
	e := open(t, Config{})
	check := func(when string) {
		t.Helper()
		if s := e.Stats(); s.DiskBytes < max(100*largeValueBytes, s.TableBytes) {
			t.Errorf("%s: %+v", when, s)
		}
	}
	putLarge(t, e, 100, 1, 1)
	check("in the WAL")
	mustCompact(t, e)
	for range 2 { // the first start leaves a WAL behind
		closeEngine(t, e)
		e = open(t, Config{FS: e.cfg.FS})
	}
	check("after a restart")
}

func TestCopyHasItsBlobFiles(t *testing.T) {
	e := open(t, Config{})
	putLarge(t, e, 100, 1, 1)
	mustFlush(t, e)
	dir, err := e.SetAside()
	if err != nil {
		t.Fatal(err)
	}
	_, one := e.SetAsideCopies()
	if _, err := e.SetAside(); err != nil {
		t.Fatal(err)
	}
	if _, two := e.SetAsideCopies(); one < 100*largeValueBytes || two > one+50*largeValueBytes {
		t.Errorf("one copy takes %d bytes, two take %d", one, two)
	}
	requireLarge(t, open(t, Config{FS: e.cfg.FS, Dir: dir, SetAside: true}), 100, allAt(1))
}

// storeWithBlobFile returns a stopped store with one blob file.
func storeWithBlobFile(t *testing.T) (files storeFiles, name string) {
	e := open(t, Config{FS: storeFiles{}.disk(t)})
	putLarge(t, e, 20, 1, 1)
	closeEngine(t, e)
	files = readStoreFiles(t, e.cfg.FS)
	return files, files.newest(".blob")
}

func TestStoreWithoutItsBlobFileIsRefused(t *testing.T) {
	files, name := storeWithBlobFile(t)
	missing := files.with(name, nil)
	delete(missing, name)
	for what, damaged := range map[string]storeFiles{"missing": missing, "short": files.with(name, files[name][:1000])} {
		fs := damaged.disk(t)
		for range 2 {
			if _, err := Open(Config{Dir: "store", FS: fs}); !errors.Is(err, ErrDamaged) || !strings.Contains(err.Error(), name) {
				t.Errorf("%s: %v", what, err)
			}
		}
	}
}

// As TestCorruptTableCondemnsTheStore. Fatal does not return, as in production: Pebble panics after a rewrite has failed.
func TestCorruptBlobFileCondemnsTheStore(t *testing.T) {
	files, name := storeWithBlobFile(t)
	for reader, read := range map[string]func(e *Engine){
		"a scan": func(e *Engine) {
			v := e.NewView()
			defer v.Close()
			_, _, err := v.Scan(ScanOptions{Span: shard.UserSpan(), At: shard.MaxRevision})
			e.fail(fmt.Errorf("the scan has returned %v", err))
		},
		"a rewrite": func(e *Engine) {
			b := e.NewBatch()
			b.DeleteSpan(userSpan("k00005", ""))
			if err := errors.Join(e.Commit(b), e.CompactReplica(context.Background(), testShard, shard.UserSpan())); err != nil {
				e.fail(err)
			}
		},
	} {
		for part, at := range map[string]int{"a value": 300, "the index": len(files[name]) - 50, "the footer": len(files[name]) - 3} {
			fs, failed := files.flipped(name, at, 0).disk(t), make(chan error)
			e, err := Open(Config{Dir: "store", FS: fs, blobAgeMin: 1, Fatal: func(err error) { failed <- err; select {} }})
			if err != nil {
				t.Fatal(err)
			}
			go read(e)
			if err := <-failed; !errors.Is(err, ErrDamaged) || !strings.Contains(err.Error(), name) {
				t.Errorf("%s meets damage in %s: %v", reader, part, err)
			}
			if err := checkCondemned(fs, "store"); !errors.Is(err, ErrCondemned) {
				t.Errorf("the start after %s has met damage in %s: %v", reader, part, err)
			}
		}
	}
}

// A copy is of use despite its damage.
func TestCorruptBlobFileInACopy(t *testing.T) {
	files, name := storeWithBlobFile(t)
	fs := files.flipped(name, 300, 0).disk(t)
	if err := writeFormatFile(fs, "store", formatFile{storeSetAside, clusterversion.Oldest}); err != nil {
		t.Fatal(err)
	}
	v := open(t, Config{FS: fs, SetAside: true}).NewView()
	defer v.Close()
	if value, _, _, err := v.Get(numberedKey(19), 1); !slices.Equal(value, largeValue(19, 1)) {
		t.Errorf("a sound value: %v", err)
	}
	if _, _, _, err := v.Get(numberedKey(0), 1); !errors.Is(err, ErrDamaged) {
		t.Errorf("the corrupt value: %v", err)
	}
}

// A compaction that runs out of space within a blob file leaves nothing of it. A rewrite does not begin without space for its file.
func TestBlobFilesLeaveDiskSpace(t *testing.T) {
	cputest.Long(t)
	t.Parallel()
	mem := &fullFS{MemFS: vfs.NewMem()}
	mem.setFree(1 << 30)
	e := open(t, Config{FS: mem})
	fs := &compactionFS{FS: mem, engine: e}
	f, err := fs.Create("1.blob", disk.CompactionCategory)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	reserve := compactionReserveMemtables * e.memtableBytes
	mem.setFree(reserve - 1)
	_, err = f.Write(make([]byte, 2*diskCheckBytes))
	if _, statErr := mem.Stat("1.blob"); !errors.Is(err, errDiskNearlyFull) || statErr == nil {
		t.Errorf("the write: %v; the file: %v", err, statErr)
	}
	mem.setFree(reserve + 1<<20)
	fs.rewrittenBytes.Store(2 << 20)
	if _, err := fs.Create("2.blob", disk.BlobRewriteCategory); !errors.Is(err, errDiskNearlyFull) {
		t.Errorf("the rewrite: %v", err)
	}
}

func TestSortingOfValuesGivesWayToADeepL0(t *testing.T) {
	p := blobPolicy{found: true}
	p.mayRead.Store(true)
	for _, x := range []struct {
		files     uint64
		sublevels int32
		givesWay  bool
	}{{10_000, 24, true}, {10_000, 4, false}, {100, 24, false}} {
		var m pebble.Metrics
		m.BlobFiles.LiveCount, m.Levels[0].Sublevels = x.files, x.sublevels
		moreSlots := p.observe(&m)
		if depth := p.current().MaxBlobReferenceDepth; moreSlots != x.givesWay || (depth > blobDepthMax) != x.givesWay {
			t.Errorf("%+v: more slots: %t, depth %d", x, moreSlots, depth)
		}
	}
}

func hasBlobFiles(fs vfs.FS) bool {
	names, _ := fs.List("store")
	return slices.ContainsFunc(names, disk.IsBlobFile)
}
