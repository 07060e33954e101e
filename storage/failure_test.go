package storage

import (
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kiloraft/kiloraft/internal/env/envtest"
	"github.com/kiloraft/kiloraft/shard"
)

var errDisk = errors.New("the disk is broken")

// brokenFS fails writes, syncs and creations of files whose name contains a text, after
// breakFiles.
type brokenFS struct {
	vfs.FS
	broken    atomic.Pointer[string]
	abandoned atomic.Bool
}

func (fs *brokenFS) breakFiles(text string) { fs.broken.Store(&text) }

func (fs *brokenFS) check(name string) error {
	if fs.abandoned.Load() {
		select {} // Pebble repeats a failed flush without a pause, and would take a core from all later tests
	}
	if text := fs.broken.Load(); text != nil && strings.Contains(fs.PathBase(name), *text) {
		return errDisk
	}
	return nil
}

func (fs *brokenFS) Create(name string, c vfs.DiskWriteCategory) (vfs.File, error) {
	if err := fs.check(name); err != nil {
		return nil, err
	}
	f, err := fs.FS.Create(name, c)
	return &brokenFile{f, fs, name}, err
}

type brokenFile struct {
	vfs.File
	fs   *brokenFS
	name string
}

func (f *brokenFile) Write(b []byte) (int, error) {
	if err := f.fs.check(f.name); err != nil {
		return 0, err
	}
	return f.File.Write(b)
}

func (f *brokenFile) Sync() error {
	if err := f.fs.check(f.name); err != nil {
		return err
	}
	return f.File.Sync()
}

func (f *brokenFile) SyncData() error {
	if err := f.fs.check(f.name); err != nil {
		return err
	}
	return f.File.SyncData()
}

// fatalProbe opens an engine whose failure is sent to a channel.
func fatalProbe(t *testing.T, cfg Config) (e *Engine, fs *brokenFS, failed chan error) {
	t.Helper()
	fs = &brokenFS{FS: vfs.NewMem()}
	t.Cleanup(func() { fs.abandoned.Store(true) })
	failed = make(chan error, 100)
	cfg.FS, cfg.Fatal = fs, func(err error) { failed <- err }
	return open(t, cfg), fs, failed
}

// checkStopped checks that Fatal was called once, that nothing is accepted any more, and
// that no done callback of a refused commit is called.
func checkStopped(t *testing.T, e *Engine, failed chan error) {
	t.Helper()
	err := <-failed
	if !errors.Is(err, errDisk) && !strings.Contains(err.Error(), errDisk.Error()) {
		t.Errorf("Fatal was called with %v", err)
	}
	b := e.NewBatch()
	b.PutIdentity(Identity{Node: 1})
	if err := e.Commit(b); err == nil {
		t.Error("a commit after the failure was accepted")
	}
	if err := e.CommitSync(e.NewBatch(), 0, func() { t.Error("done was called after the failure") }); err == nil {
		t.Error("a synced commit after the failure was accepted")
	}
	if err := e.Close(); err == nil {
		t.Error("Close hides the failure")
	}
	e.db = nil // abandoned
	if n := len(failed); n > 0 {
		t.Errorf("Fatal was called %d times more", n)
	}
}

func TestFailedWALSyncStopsTheEngine(t *testing.T) {
	e, fs, failed := fatalProbe(t, Config{})
	fs.breakFiles(".log")
	b := e.NewBatch()
	b.PutIdentity(Identity{Node: 1})
	if err := e.CommitSync(b, 0, func() { t.Error("done was called for a failed sync") }); err != nil {
		t.Logf("refused at once: %v", err)
	}
	checkStopped(t, e, failed)
}

func TestFailedFlushStopsTheEngine(t *testing.T) {
	e, fs, failed := fatalProbe(t, Config{})
	commit(t, e, func(b *Batch) { b.PutIdentity(Identity{Node: 1}) })
	fs.breakFiles(".sst")
	if _, err := e.db.AsyncFlush(); err != nil {
		t.Fatal(err)
	}
	checkStopped(t, e, failed)
}

func TestFailedManifestStopsTheEngine(t *testing.T) {
	e, fs, failed := fatalProbe(t, Config{})
	commit(t, e, func(b *Batch) { b.PutIdentity(Identity{Node: 1}) })
	fs.breakFiles("MANIFEST")
	e.db.AsyncFlush()
	checkStopped(t, e, failed)
}

func TestFailedSimulatedSyncStopsTheEngine(t *testing.T) {
	env := envtest.New(1)
	e, fs, failed := fatalProbe(t, Config{Simulated: true, Env: env})
	b := e.NewBatch()
	b.PutIdentity(Identity{Node: 1})
	if err := e.CommitSync(b, 0, func() { t.Error("done was called for a failed sync") }); err != nil {
		t.Fatal(err)
	}
	fs.breakFiles(".log")
	for env.Step() {
	}
	checkStopped(t, e, failed)
}

// A flush rotates the WAL, and Pebble panics if that is broken.
func TestFailedSimulatedEngineDoesNotFlush(t *testing.T) {
	e, fs, failed := fatalProbe(t, Config{Simulated: true, Env: envtest.New(1)})
	commit(t, e, func(b *Batch) { b.PutIdentity(Identity{Node: 1}) })
	fs.breakFiles(".log")
	if err := e.syncWAL(); err == nil {
		t.Fatal("the sync succeeded")
	}
	b := e.NewBatch()
	b.PutAddress(1, NodeAddress{Address: strings.Repeat("a", simulatedFlushBytes)})
	if err := e.Commit(b); err == nil {
		t.Error("a commit after the failure was accepted")
	}
	checkStopped(t, e, failed)
}

func TestFailedInstallStopsTheEngine(t *testing.T) {
	source := open(t, Config{})
	commit(t, source, func(b *Batch) { b.PutInitialReplica(1, testState(5, shard.UserSpan())) })
	chunks := export(t, source, 5)
	e, fs, failed := fatalProbe(t, Config{})
	i := receive(t, e, 5, 2, chunks)
	fs.breakFiles(".sst")
	if err := i.Install(shard.Span{}); err == nil {
		t.Error("the installation succeeded")
	}
	checkStopped(t, e, failed)
}

// Fatal is called once if the engine fails in several ways at the same time.
func TestFatalIsCalledOnce(t *testing.T) {
	var calls atomic.Int64
	cfg := quietConfig()
	cfg.Fatal = func(error) { calls.Add(1) }
	e := newEngine(cfg)
	o := serverOptions(64<<20, 0)
	o.EventListener = e.pebbleOptions().EventListener
	var wg sync.WaitGroup
	for i := range 30 {
		wg.Go(func() {
			switch i % 3 {
			case 0:
				pebbleLogger{e}.Fatalf("disk %d", i)
			case 1:
				o.EventListener.BackgroundError(fmt.Errorf("disk %d", i))
			case 2:
				e.fail(fmt.Errorf("disk %d", i))
			}
		})
	}
	wg.Wait()
	if n := calls.Load(); n != 1 {
		t.Errorf("Fatal was called %d times", n)
	}
	if e.failure() == nil {
		t.Error("the failure is forgotten")
	}
}

// Pebble reports a failed flush from its own goroutine. A commit must not return that failure
// before Fatal has it, or a simulated node would crash some steps later, depending on timing.
func TestFatalComesBeforeTheError(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fatalMayReturn := make(chan struct{})
		cfg := quietConfig()
		cfg.Fatal = func(error) { <-fatalMayReturn }
		e := newEngine(cfg)
		go e.backgroundError(errDisk)
		synctest.Wait()

		returned := make(chan error, 1)
		go func() {
			_, err := e.apply(nil, false)
			returned <- err
		}()
		synctest.Wait()
		if len(returned) > 0 {
			t.Error("a commit returned before Fatal did")
		}
		close(fatalMayReturn)
		if err := <-returned; !errors.Is(err, errDisk) {
			t.Errorf("the commit returned %v", err)
		}
	})
}

// If the disk fails while a snapshot is received, the snapshot is refused and its files are
// removed. The engine goes on.
func TestFailedImportIsNotFatal(t *testing.T) {
	chunks := exportNew(t, userSpan("d", "f"), 3000)
	e, fs, failed := fatalProbe(t, Config{})
	fs.breakFiles(".sst")
	i, err := e.NewImport(testShard, 2)
	for n := 0; err == nil && n < len(chunks); n++ {
		err = i.Add(chunks[n])
	}
	if !errors.Is(err, errDisk) || errors.Is(err, shard.ErrMalformed) {
		t.Fatalf("the broken disk gives %v", err)
	}
	if err := i.Add(chunks[0]); err == nil {
		t.Error("a failed import takes more")
	}
	if err := i.Close(); err != nil {
		t.Logf("closing: %v", err)
	}
	if names, _ := fs.List(fs.PathJoin(e.cfg.Dir, incomingDir)); len(names) > 0 {
		t.Errorf("left behind: %v", names)
	}
	if len(failed) > 0 {
		t.Fatalf("the engine stopped: %v", <-failed)
	}
	fs.broken.Store(nil)
	commit(t, e, func(b *Batch) { b.PutIdentity(Identity{Node: 1}) })
}

// An import stops before the disk is full, so that the log can grow, and leaves no files.
func TestImportLeavesDiskSpace(t *testing.T) {
	chunks := exportNew(t, userSpan("d", "f"), 9000)
	fs := vfs.NewMem()
	free := func(n uint64) {
		fs.TestingSetDiskUsage(vfs.DiskUsage{AvailBytes: n, TotalBytes: 1 << 30, UsedBytes: 1<<30 - n})
	}
	e := open(t, Config{FS: fs})
	reserved := diskReserveMemtables * e.memtableBytes
	add := func(i *Import) (taken int, err error) {
		for ; err == nil && taken < len(chunks); taken++ {
			if taken == len(chunks)/2 {
				free(reserved - 1)
			}
			err = i.Add(chunks[taken])
		}
		return taken, err
	}
	for _, spare := range []uint64{reserved, reserved - 1} {
		free(spare)
		i, err := e.NewImport(testShard, 2)
		if err != nil {
			t.Fatal(err)
		}
		taken, err := add(i)
		if !errors.Is(err, errDiskNearlyFull) || errors.Is(err, shard.ErrMalformed) {
			t.Fatalf("the full disk gives %v", err)
		}
		if half := taken > len(chunks)/2; half != (spare == reserved) {
			t.Errorf("with %d bytes to spare it is refused after %d of %d chunks", spare, taken, len(chunks))
		}
		if err := i.Close(); err != nil {
			t.Error(err)
		}
		if names, _ := fs.List(fs.PathJoin(e.cfg.Dir, incomingDir)); len(names) > 0 {
			t.Errorf("left behind: %v", names)
		}
	}
	free(reserved)
	if err := receive(t, e, testShard, 2, chunks).Install(shard.Span{}); err != nil {
		t.Errorf("with free space again: %v", err)
	}
}

type sizelessFS struct{ vfs.FS }

func (sizelessFS) GetDiskUsage(string) (vfs.DiskUsage, error) { return vfs.DiskUsage{}, nil }

func TestDiskWithoutASizeIsNotFull(t *testing.T) {
	e := open(t, Config{FS: sizelessFS{vfs.NewMem()}})
	err := receive(t, e, testShard, 2, exportNew(t, userSpan("d", "f"), 9000)).Install(shard.Span{})
	if _, copyErr := e.SetAside(); err != nil || copyErr != nil {
		t.Error(err, copyErr)
	}
}
