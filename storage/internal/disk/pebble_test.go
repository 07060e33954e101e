package disk

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// These tests pin what this package assumes of Pebble's private parts.

func TestPebbleIsTheReviewedVersion(t *testing.T) {
	const reviewed = "github.com/cockroachdb/pebble/v2 v2.1.7\n"
	if mod, err := os.ReadFile("../../../go.mod"); err != nil || !bytes.Contains(mod, []byte(reviewed)) {
		t.Errorf("go.mod lacks %q (%v): read Pebble's changes for what doc.go lists, then name the new version here",
			reviewed, err)
	}
}

// Each byte of a WAL is part of a chunk, of the padding of a block, or of the trailer.
func TestPebbleWritesWALsThatAreScanned(t *testing.T) {
	fs := &WALFS{FS: vfs.NewMem(), Dir: "store"}
	db := openDB(t, testOptions(fs))
	must(t, db.Flush()) // the first WAL has no sync offsets
	for i := range 8 {
		must(t, db.Set(testKey(i), make([]byte, logBlockBytes/3), pebble.Sync))
	}
	wal := newestWAL(fs)
	scan := func() (walScan, uint64) {
		content := readFile(t, fs, "store/"+WALName(wal.File))
		s, err := scanWAL(bytes.NewReader(content), wal.File)
		must(t, err)
		return s, uint64(len(content))
	}
	if s, _ := scan(); s.intact != wal.Bytes || s.closed || s.synced < wal.Bytes/2 || s.synced > wal.Bytes {
		t.Errorf("a WAL with %d synced bytes: %+v", wal.Bytes, s)
	}
	must(t, db.Close())
	if s, size := scan(); s.intact != size || !s.closed {
		t.Errorf("a closed WAL of %d bytes: %+v", size, s)
	}
}

func TestPebbleWritesManifestsThatAreScanned(t *testing.T) {
	fs := &WALFS{FS: vfs.NewMem(), Dir: "store"}
	o := testOptions(fs)
	o.EventListener = &pebble.EventListener{ManifestCreated: fs.Recorder.SwitchManifest}
	db := openDB(t, o)
	defer db.Close()
	putLargeValues(t, db, 0, 1)
	scan, err := scanManifest(fs, "store")
	must(t, errors.Join(err, scan.damage))
	number, _ := manifestNumber(scan.Name)
	whole := LogLength{number, uint64(len(readFile(t, fs, "store/"+scan.Name)))}
	if synced := fs.Recorder.Current().manifest; scan.Intact != whole.Bytes || synced != whole {
		t.Errorf("the manifest is %+v, and %+v was synced: %+v", whole, synced, scan)
	}
	if wal := newestWAL(fs); scan.firstWAL != wal.File {
		t.Errorf("all before WAL %d is flushed: %+v", wal.File, scan)
	}
}

// categoryFS notes the categories of the tables and blob files that are created.
type categoryFS struct {
	vfs.FS
	mu   sync.Mutex
	seen []vfs.DiskWriteCategory
}

func (fs *categoryFS) Create(name string, c vfs.DiskWriteCategory) (vfs.File, error) {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	if (IsBlobFile(name) || strings.HasSuffix(name, ".sst")) && !slices.Contains(fs.seen, c) {
		fs.seen = append(fs.seen, c)
	}
	return fs.FS.Create(name, c)
}

func TestPebbleNamesTheCategoriesOfItsFiles(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fs := &categoryFS{FS: vfs.NewMem()}
		db := openDB(t, testOptions(fs))
		putLargeValues(t, db, 0, 20)
		putLargeValues(t, db, 1, 20) // most of the first blob file is garbage
		must(t, db.Compact(t.Context(), testKey(0), testKey(20), false))
		synctest.Wait()
		must(t, db.Close())
		if len(fs.seen) != 3 || fs.seen[1] != CompactionCategory || fs.seen[2] != BlobRewriteCategory {
			t.Errorf("flushes, a compaction and a rewrite have created files of %q", fs.seen)
		}
	})
}

func TestPebbleReadsBlobFilesByBlocks(t *testing.T) {
	mem, name := storeWithFile(t, ".blob")
	read := func() (reports int, err error) {
		fs := &BlobFS{FS: mem, Damaged: func(string, error) error { reports++; return errors.New("damaged") }}
		db := openDB(t, testOptions(fs))
		defer db.Close()
		must(t, CheckBlobFiles(db, fs, "store"))
		_, closer, err := db.Get(testKey(0))
		if err == nil {
			err = closer.Close()
		}
		return reports, err
	}
	if reports, err := read(); reports != 0 || err != nil {
		t.Errorf("a sound file: %d reports, %v", reports, err)
	}
	content := readFile(t, mem, name)
	content[100]++
	replace(t, mem, name, content)
	if reports, err := read(); reports == 0 || err == nil {
		t.Errorf("a corrupt value: %d reports, %v", reports, err)
	}
}

func TestPebbleReportsAShortTable(t *testing.T) {
	fs, name := storeWithFile(t, ".sst")
	replace(t, fs, name, readFile(t, fs, name)[:100])
	if _, err := pebble.Open("store", testOptions(fs)); err == nil || !IsDamage(err) {
		t.Error(err)
	}
}

// UsedBytes would count the blob files twice, or not at all, if Pebble counted them otherwise after a start.
func TestPebbleDescribesItsFilesAfterAStart(t *testing.T) {
	fs, name := storeWithFile(t, ".blob")
	db := openDB(t, testOptions(fs))
	defer db.Close()
	size := int64(len(readFile(t, fs, name)))
	if used := UsedBytes(db.Metrics()); used < size || used > size*3/2 {
		t.Errorf("%d bytes are used, with a blob file of %d", used, size)
	}
	must(t, WithFiles(db, func(files LSMFiles) error {
		if len(files.Tables) != 1 || files.Tables[0].SeparatedBytes != 20*largeValueBytes ||
			!bytes.Equal(files.Tables[0].Last, testKey(19)) || len(files.blobs) != 1 {
			t.Errorf("%+v", files)
		}
		return nil
	}))
}

func TestPebbleShowsItsSequenceNumber(t *testing.T) {
	db := openDB(t, testOptions(vfs.NewMem()))
	defer db.Close()
	next, err := NextSeqNum(db)
	b := db.NewBatch()
	must(t, errors.Join(err, b.Set(testKey(0), nil, nil), b.Commit(pebble.NoSync)))
	if uint64(b.SeqNum()) != next {
		t.Errorf("%d was announced, and the batch has %d", next, b.SeqNum())
	}
}

func TestPebbleRetainsSmallBatches(t *testing.T) {
	for _, size := range []int{RetainedBatchBytes, RetainedBatchBytes + 1} {
		var b pebble.Batch
		must(t, b.Set(testKey(0), nil, nil))
		must(t, b.SetRepr(append(make([]byte, 0, size), b.Repr()...)))
		b.Reset()
		if kept := cap(b.Repr()) == size; kept != (size == RetainedBatchBytes) {
			t.Errorf("a buffer of %d bytes is kept: %t", size, kept)
		}
	}
}

const largeValueBytes = 4 << 10

// testOptions put large values into blob files, and rewrite those as soon as they have garbage.
func testOptions(fs vfs.FS) *pebble.Options {
	o := &pebble.Options{FS: fs, FormatMajorVersion: pebble.FormatValueSeparation, Logger: quietLogger{}}
	o.Experimental.ValueSeparationPolicy = func() pebble.ValueSeparationPolicy {
		return pebble.ValueSeparationPolicy{Enabled: true, MinimumSize: largeValueBytes, MaxBlobReferenceDepth: 10,
			TargetGarbageRatio: 0.1}
	}
	o.ApplyCompressionSettings(func() pebble.DBCompressionSettings { return pebble.DBCompressionNone })
	return o
}

type quietLogger struct{}

func (quietLogger) Infof(string, ...any)              {}
func (quietLogger) Errorf(format string, args ...any) { slog.Error(fmt.Sprintf(format, args...)) }
func (quietLogger) Fatalf(format string, args ...any) { panic(fmt.Sprintf(format, args...)) }

func openDB(t *testing.T, o *pebble.Options) *pebble.DB {
	t.Helper()
	db, err := pebble.Open("store", o)
	must(t, err)
	return db
}

func testKey(i int) []byte { return fmt.Appendf(nil, "%05d", i) }

// putLargeValues flushes one table and one blob file.
func putLargeValues(t *testing.T, db *pebble.DB, start, end int) {
	t.Helper()
	for i := start; i < end; i++ {
		must(t, db.Set(testKey(i), make([]byte, largeValueBytes), pebble.NoSync))
	}
	must(t, db.Flush())
}

// storeWithFile returns a closed store with 20 keys, and the path of its file with a suffix.
func storeWithFile(t *testing.T, suffix string) (fs vfs.FS, path string) {
	t.Helper()
	fs = vfs.NewMem()
	db := openDB(t, testOptions(fs))
	putLargeValues(t, db, 0, 20)
	names, err := fs.List("store")
	must(t, errors.Join(err, db.Close()))
	return fs, "store/" + names[slices.IndexFunc(names, func(name string) bool { return strings.HasSuffix(name, suffix) })]
}

// emptyStore returns a closed store, and the path of its manifest.
func emptyStore(t *testing.T) (fs vfs.FS, manifest string) {
	t.Helper()
	fs = vfs.NewMem()
	must(t, openDB(t, testOptions(fs)).Close())
	desc, err := pebble.Peek("store", fs)
	must(t, err)
	return fs, desc.ManifestFilename
}

func newestWAL(fs *WALFS) LogLength {
	wals := fs.Recorder.Current().WALs
	return wals[len(wals)-1]
}

func readFile(t *testing.T, fs vfs.FS, path string) []byte {
	t.Helper()
	f, err := fs.Open(path)
	must(t, err)
	content, err := io.ReadAll(f)
	must(t, errors.Join(err, f.Close()))
	return content
}

func replace(t *testing.T, fs vfs.FS, path string, content []byte) {
	t.Helper()
	f, err := fs.Create(path, vfs.WriteCategoryUnspecified)
	must(t, err)
	_, err = f.Write(bytes.Clone(content))
	must(t, errors.Join(err, f.Close()))
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func TestPebbleTakesTheSizeOfItsNextMemtable(t *testing.T) {
	o := testOptions(vfs.NewMem())
	o.MemTableSize = 8 << 20
	db := openDB(t, o)
	defer db.Close()
	size := NewMemtableSize(db)
	if size == nil {
		t.Fatal("Pebble lacks the fields")
	}
	for i, want := range []uint64{8 << 20, 1 << 20, 3 << 20} {
		must(t, db.Set(testKey(i), nil, pebble.NoSync))
		size.SetNext(int64(want))
		must(t, errors.Join(db.Apply(size.RotatingBatch(), pebble.NoSync), db.Flush()))
		if got := db.Metrics().MemTable.Size; got != want {
			t.Errorf("a memtable of %d bytes, want %d", got, want)
		}
	}
	for _, path := range [][]string{{"missing"}, {"missing", "field"}, {"mu", "mem"}} {
		if privateField[uint64](db, path...) != nil {
			t.Errorf("%v passes for a number", path)
		}
	}
}
