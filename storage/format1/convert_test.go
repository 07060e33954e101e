package format1

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/objstorage/objstorageprovider"
	"github.com/cockroachdb/pebble/v2/sstable"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kiloraft/kiloraft/storage"
)

// The golden files never change: 6e50a5b must read the result, whatever today's formats are.
func TestOutputIsFormat4ForGood(t *testing.T) {
	fs := oldStore(t, oldRecords(t))
	old := files(t, fs, dir)
	check(t, convert(t, fs))
	if peek, err := pebble.Peek(dir, fs); err != nil || peek.FormatMajorVersion != 24 {
		t.Errorf("Pebble's format is %v, %v", peek, err)
	}
	expectConverted(t, fs, old)
}

func TestOtherFoldersAreLeftAlone(t *testing.T) {
	fs := vfs.NewMem()
	check(t, convert(t, fs))
	check(t, fs.MkdirAll(dir, 0o700))
	for _, text := range []string{"", "kiloraft store, format 1, what\n", "kiloraft store, format 2, ready\n", string(stageConverted), "kiloraft store, format 5, ready\n"} {
		writeFile(t, fs, dir+"/"+formatFileName, text)
		check(t, convert(t, fs))
		if names, _ := fs.List(dir); len(names) != 1 || files(t, fs, dir)[formatFileName] != text || Pending(Config{Dir: dir, FS: fs}) {
			t.Errorf("the format file %q leads to %v", text, names)
		}
	}
}

func TestStoreThatWasNeverCompletedIsEmpty(t *testing.T) {
	fs := vfs.NewMem()
	check(t, fs.MkdirAll(dir, 0o700))
	writeFile(t, fs, dir+"/"+formatFileName, string(stageOldEmpty))
	writeFile(t, fs, dir+"/MANIFEST-000001", "half")
	check(t, convert(t, fs))
	e, err := storage.Open(storage.Config{Dir: dir, FS: fs})
	check(t, err)
	defer e.Close()
	if _, found, err := e.Identity(); found || err != nil {
		t.Errorf("identity: %v, %v", found, err)
	}
}

// An installed snapshot may be known only to the WAL. It replaces all that was in its span.
func TestIngestInTheWALCounts(t *testing.T) {
	fs := oldStore(t, nil)
	version := func(key string) []byte { return []byte(userPrefix + key + "\x00\x00\x00\x00\x00\x00\x00\x00\x05\x09") }
	value := []byte("\x01\x00session1\x01value")
	o, armed, ingested := pebbleOptions(fs), false, make(chan struct{})
	o.EventListener.TableCreated = func(info pebble.TableCreateInfo) {
		if info.Reason == "flushing" && armed { // the flush must not get to the manifest
			<-ingested
		}
	}
	o.MemTableStopWritesThreshold = 4 // the ingest queues behind the flush
	db, err := pebble.Open(dir, o)
	check(t, err)
	check(t, db.Set(version("a"), value, pebble.Sync))
	check(t, db.Flush())
	check(t, db.Set(version("b"), value, pebble.Sync))
	f, err := fs.Create("snapshot.sst", vfs.WriteCategoryUnspecified)
	check(t, err)
	w := sstable.NewWriter(objstorageprovider.NewFileWritable(f), newOutput(fs, "", 1).options)
	check(t, errors.Join(w.Set(version("c"), value), w.Close()))
	armed = true
	_, err = db.IngestAndExcise(t.Context(), []string{"snapshot.sst"}, nil, nil, pebble.KeyRange{Start: []byte(userPrefix + "\x00"), End: []byte(userPrefix + "z\x00")})
	check(t, err)
	crashed := fs.CrashClone(vfs.CrashCloneCfg{})
	close(ingested)
	check(t, db.Close())

	check(t, convert(t, crashed))
	if got := dump(t, crashed, dir); strings.Count(got, "\n") != 1 || !strings.HasPrefix(got, "020263") {
		t.Errorf("the records are\n%s", got)
	}
}

// expectRefusal expects an error with a text, and that the store is unchanged.
func expectRefusal(t *testing.T, fs vfs.FS, run func() error, want error, text string) {
	t.Helper()
	before := files(t, fs, dir)
	if err := run(); !errors.Is(err, want) || !strings.Contains(err.Error(), text) {
		t.Errorf("got %v, want %v with %q", err, want, text)
	}
	if after := files(t, fs, dir); !maps.Equal(before, after) {
		t.Errorf("the store has changed: %v", slices.Sorted(maps.Keys(after)))
	}
}

func TestLockedStoreIsRefused(t *testing.T) {
	fs := oldStore(t, oldRecords(t))
	lock, err := pebble.LockDirectory(dir, fs)
	check(t, err)
	defer lock.Close()
	expectRefusal(t, fs, func() error { return convert(t, fs) }, storage.ErrLocked, "stop all nodes")
}

func TestKeptStoreIsNotOverwritten(t *testing.T) {
	fs := oldStore(t, oldRecords(t))
	check(t, fs.MkdirAll(dir+"/"+KeptDir, 0o700))
	expectRefusal(t, fs, func() error { return convert(t, fs) }, storage.ErrUnusable, "must be moved away")
}

type smallDisk struct{ vfs.FS }

func (smallDisk) GetDiskUsage(string) (vfs.DiskUsage, error) {
	return vfs.DiskUsage{AvailBytes: spareBytes, TotalBytes: 1 << 30}, nil
}

func TestFreeSpaceIsCheckedFirst(t *testing.T) {
	fs := smallDisk{oldStore(t, oldRecords(t))}
	expectRefusal(t, fs, func() error { return convert(t, fs) }, ErrNoSpace, "are needed beside the old store, and 64.0 MiB are free; free some space")
}

type sizelessDisk struct{ vfs.FS }

func (sizelessDisk) GetDiskUsage(string) (vfs.DiskUsage, error) { return vfs.DiskUsage{}, nil }

func TestDiskWithoutASizeIsNotFull(t *testing.T) {
	if err := convert(t, sizelessDisk{oldStore(t, oldRecords(t))}); err != nil {
		t.Error(err)
	}
}

// largeRecords have several steps of progress.
func largeRecords() (records []record) {
	for i := range byte(8) {
		records = append(records, record{[]byte{2, 1, 'a' + i, sentinel}, bytes.Repeat([]byte{recordFormat}, progressStepBytes)})
	}
	return records
}

type writerFunc func(line string)

func (f writerFunc) Write(b []byte) (int, error) { f(string(b)); return len(b), nil }

func TestProgressAndInterruption(t *testing.T) {
	fs := oldStore(t, largeRecords())
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	var lines []string
	log := slog.New(slog.NewTextHandler(writerFunc(func(line string) {
		if strings.Contains(line, "records=") {
			lines = append(lines, line)
		}
		if strings.Contains(line, "records=4") {
			cancel()
		}
	}), nil))
	expectRefusal(t, fs, func() error {
		return Convert(ctx, Config{Dir: dir, FS: fs, Logger: log, progressInterval: -time.Second})
	}, context.Canceled, "is unchanged")
	if len(lines) != 4 || !strings.Contains(lines[3], "done=") || !strings.Contains(lines[3], "left=") {
		t.Errorf("the progress is %q", lines)
	}
}
