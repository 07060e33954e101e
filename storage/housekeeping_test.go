//go:build unix

package storage

import (
	"bytes"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

func emptyFile(path string) error { return os.Truncate(path, 0) }

func replaceByCopy(path string) error {
	return errors.Join(vfs.Copy(vfs.Default, path, path+"~"), os.Rename(path+"~", path))
}

func deleteIfEmpty(path string) error {
	if info, err := os.Stat(path); err != nil || info.Size() > 0 {
		return err
	}
	return os.Remove(path)
}

// Each kind of file is deleted, emptied, or replaced by a copy while the store runs. Then the store is killed.
func TestHousekeepingUnderARunningStore(t *testing.T) {
	cputest.Long(t)
	const (
		unharmed = iota // the store keeps running, and the next start has all keys
		repaired        // as unharmed, and the file is back
		restarts        // the engine fails, and the next start has all keys
		reported        // the store asks for a backup, and the next start is refused
	)
	jobs := [...]func(string) error{os.Remove, emptyFile, replaceByCopy}
	kinds := map[string][len(jobs)]int{
		"*.log":                   {repaired, repaired, repaired},
		"*.sst":                   {reported, reported, unharmed},
		"*.blob":                  {reported, reported, unharmed},
		"MANIFEST-*":              {restarts, reported, restarts},
		"marker.manifest.*":       {repaired, unharmed, unharmed},
		"marker.format-version.*": {repaired, unharmed, unharmed},
		"LOCK":                    {repaired, unharmed, unharmed},
		"KILORAFT":                {repaired, repaired, unharmed},
		"BALLAST":                 {repaired, repaired, unharmed},
		"OPTIONS-*":               {unharmed, unharmed, unharmed},
		"SYNCED":                  {unharmed, unharmed, unharmed},
		"SYNCED.link":             {unharmed, unharmed, unharmed},
		"SYNCED.point-*":          {unharmed, unharmed, unharmed},
	}
	for pattern, outcomes := range kinds {
		for job, verb := range []string{"deleted", "emptied", "replaced"} {
			t.Run(pattern+" "+verb, func(t *testing.T) {
				s, want, keys := newCleanedStore(t, true), outcomes[job], 6
				s.RestoreBallast()
				s.each("*", func(path string) error {
					for kind := range kinds {
						if ok, _ := filepath.Match(kind, filepath.Base(path)); ok {
							return nil
						}
					}
					return fmt.Errorf("the table lacks %s", path)
				})
				dump(t, s.Engine, shard.UserSpan()) // opens the tables
				s.each(pattern, jobs[job])
				putKey(t, s.Engine, 5, 10)
				s.RestoreBallast()
				var checks fileChecks
				if err := checks.run(s.Engine, s.db.Metrics(), time.Second); (err != nil) != (want == restarts) {
					t.Fatalf("the check returns %v", err)
				}
				if want != restarts {
					putKey(t, s.Engine, 6, 10)
					keys++
				}
				if want == repaired && verb == "emptied" {
					s.each(pattern, deleteIfEmpty)
				}
				if want == repaired && len(s.glob(pattern)) == 0 {
					t.Error("the file is not back")
				}
				if want == reported && (verb == "deleted" || pattern == "MANIFEST-*") {
					if got := dump(t, s.Engine, shard.UserSpan()); len(got) != keys {
						t.Errorf("a backup would have %d of %d keys", len(got), keys)
					}
				}
				s.kill()
				if strings.Contains(s.errors.String(), "Take a backup") != (want == reported) {
					t.Errorf("the errors: %s", &s.errors)
				}
				if want != reported {
					s.reopen(keys)
				} else if _, err := Open(s.config); !errors.Is(err, ErrDamaged) {
					t.Errorf("the next start: %v", err)
				}
			})
		}
	}
}

func TestSmallStoreReportsALossSoonAndOnce(t *testing.T) {
	s := newCleanedStore(t, false)
	var checks fileChecks
	must(checks.run(s.Engine, s.db.Metrics(), time.Second))
	s.each("MANIFEST-*", emptyFile)
	mustFlush(t, s.Engine) // gives the file its size back
	must(checks.run(s.Engine, s.db.Metrics(), 3*time.Second))
	must(checks.run(s.Engine, s.db.Metrics(), time.Minute))
	s.kill()
	if strings.Count(s.errors.String(), "Take a backup") != 1 {
		t.Errorf("the errors: %s", &s.errors)
	}
}

func TestEmptyFilesAreDeletedAroundAStop(t *testing.T) {
	s := newCleanedStore(t, false)
	s.kill()
	s.each("*", deleteIfEmpty)
	s.reopen(5)
	for _, pattern := range []string{"*", "marker.manifest.*", "marker.format-version.*"} {
		s.each("*", deleteIfEmpty)
		must(s.checkOpenLogs(s.db.Metrics()))
		s.each("*", deleteIfEmpty)
		closeEngine(t, s.Engine)
		if len(s.glob("marker.*")) != 2 || len(s.glob("LOCK")) != 1 {
			t.Errorf("the closed store has %v", s.glob("*"))
		}
		s.each(pattern, deleteIfEmpty)
		s.reopen(5)
	}
}

// tidyFS deletes each table and blob file while it is still empty, once.
type tidyFS struct {
	vfs.FS
	seen sync.Map
}

func (fs *tidyFS) Create(path string, category vfs.DiskWriteCategory) (vfs.File, error) {
	f, err := fs.FS.Create(path, category)
	_, seen := fs.seen.LoadOrStore(path, true)
	if ext := filepath.Ext(path); (ext == ".sst" || ext == ".blob") && !seen {
		err = errors.Join(err, os.Remove(path))
	}
	return f, err
}

func TestNewTablesAreDeletedWhileEmpty(t *testing.T) {
	s := newCleanedStore(t, false)
	closeEngine(t, s.Engine)
	s.config.FS = &tidyFS{FS: vfs.Default}
	s.reopen(5)
	putKey(t, s.Engine, 0, 2000)
	putKey(t, s.Engine, 5, 2000)
	mustFlush(t, s.Engine)
	if s.reportMissingFile() {
		t.Fatal(&s.errors)
	}
	must(s.db.Compact(t.Context(), []byte{0}, []byte{0xff, 0}, false))
	closeEngine(t, s.Engine)
	s.reopen(6)
	must(receive(t, s.Engine, testShard, 2, exportNew(t, userSpan("d", "f"), 9000)).Install(shard.Span{}))
}

func TestOnlyAcceptLossGuessesTheManifest(t *testing.T) {
	for _, lost := range []string{"SYNCED", "MANIFEST-*"} {
		s := newCleanedStore(t, false)
		closeEngine(t, s.Engine)
		s.reopen(5) // Pebble keeps the previous manifest
		closeEngine(t, s.Engine)
		s.each("marker.*", os.Remove)
		paths := s.glob(lost)
		must(os.Remove(paths[len(paths)-1]))
		if _, err := Open(s.config); !errors.Is(err, ErrDamaged) || len(s.glob("marker.*")) > 0 {
			t.Fatalf("without %s: %v, and the markers %v", lost, err, s.glob("marker.*"))
		}
		s.config.AcceptLoss = true
		s.reopen(5)
		if s.AcceptedDamage() == "" || len(s.glob("damaged-1/*.sst")) == 0 || len(s.glob(condemnedFileName)) == 0 {
			t.Errorf("without %s: %q, and the files %v", lost, s.AcceptedDamage(), s.glob("*"))
		}
	}
}

// missedFS calls missed when a check has not found the manifest.
type missedFS struct {
	vfs.FS
	missed atomic.Pointer[func()]
}

func (fs *missedFS) Stat(path string) (vfs.FileInfo, error) {
	info, err := fs.FS.Stat(path)
	if err != nil && strings.Contains(path, "MANIFEST") {
		if missed := fs.missed.Swap(nil); missed != nil {
			(*missed)()
		}
	}
	return info, err
}

// restartOn opens the store again on fs. It waits for Pebble's reader of table statistics, which could otherwise miss
// the directory before the test does.
func (s *cleanedStore) restartOn(fs vfs.FS) {
	closeEngine(s.t, s.Engine)
	s.config.FS = fs
	s.Engine = open(s.t, s.config)
	awaitTableStats(s.t, s.Engine)
}

func TestWorkWaitsForARenamedDirectory(t *testing.T) {
	for name, work := range map[string]func(e *Engine) error{
		"flush":      func(e *Engine) error { return e.flush() },
		"compaction": func(e *Engine) error { return e.db.Compact(t.Context(), []byte{0}, []byte{0xff, 0}, false) },
		"read":       func(e *Engine) error { dump(t, e, shard.UserSpan()); return nil },
		"import":     func(e *Engine) error { _, err := e.newIncomingPath(1); return err },
		"ingest":     func(e *Engine) error { return e.fs.Link(e.cfg.Dir+"/KILORAFT", e.cfg.Dir+"/linked") },
		"check":      func(e *Engine) error { adjustFootprint(e, 2*time.Hour); return nil },
	} {
		s, fs := newCleanedStore(t, false), &missedFS{FS: vfs.Default}
		s.restartOn(fs)
		dir := s.config.Dir
		must(os.Rename(dir, dir+".moved"))
		adjustFootprint(s.Engine, time.Second)
		must(os.Rename(dir+".moved", dir))
		must(s.footprint.files.run(s.Engine, s.db.Metrics(), time.Hour)) // the next absence counts from zero
		must(os.Rename(dir, dir+".moved"))
		if !s.diskHasRoomForFlush() {
			t.Error("the disk counts as full")
		}
		fs.missed.Store(new(func() { must(os.Symlink(dir+".moved", dir)) }))
		if err := errors.Join(work(s.Engine), s.failure()); err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		closeEngine(t, s.Engine)
		s.reopen(5)
	}
}

// renamingFS renames the store's directory just before each of the next attempts to open a file. The directory stays
// away until the engine has missed it, and then returns.
type renamingFS struct {
	missedFS
	renames atomic.Int32
}

func (fs *renamingFS) Open(path string, options ...vfs.OpenOption) (vfs.File, error) {
	if dir := filepath.Dir(path); fs.renames.Add(-1) >= 0 {
		must(os.Rename(dir, dir+".moved"))
		fs.missed.Store(new(func() { must(os.Rename(dir+".moved", dir)) }))
	}
	return fs.FS.Open(path, options...)
}

// Pebble takes a table that it cannot find for corrupt, and the engine then condemns the store.
func TestFileIsMissingOnlyWhileTheDirectoryIsInPlace(t *testing.T) {
	s, fs := newCleanedStore(t, false), &renamingFS{missedFS: missedFS{FS: vfs.Default}}
	s.restartOn(fs)
	table := s.glob("*.sst")[0]
	for renames := range int32(4) {
		fs.renames.Store(renames)
		f, err := s.fs.Open(table)
		if err != nil {
			t.Fatalf("after %d renames: %v", renames, err)
		}
		must(f.Close())
		fs.renames.Store(renames)
		if _, err := s.fs.Open(table + ".other"); !errors.Is(err, os.ErrNotExist) {
			t.Fatalf("a file that does not exist, after %d renames: %v", renames, err)
		}
	}
}

func TestWaitForTheDirectoryEnds(t *testing.T) {
	s := newCleanedStore(t, false)
	defer s.kill()
	s.each("", os.RemoveAll)
	synctest.Test(t, func(t *testing.T) {
		_, err := s.fs.Open(filepath.Join(s.config.Dir, "000001.sst"))
		if !errors.Is(err, errDirectoryAbsent) || errors.Is(err, os.ErrNotExist) || s.failure() == nil {
			t.Errorf("got %v", err)
		}
	})
}

func TestStopEndsTheWaitForTheDirectory(t *testing.T) {
	s := newCleanedStore(t, false)
	closeEngine(t, s.Engine)
	stopping := make(chan struct{})
	s.config.Stopping = stopping
	s.Engine = open(t, s.config)
	defer s.kill()
	close(stopping)
	if _, err := s.awaitDirectory(); err != nil {
		t.Fatalf("with the directory in place: %v", err)
	}
	s.each("", func(dir string) error { return os.Rename(dir, dir+".gone") }) // a removal would race with new files
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		if _, err := s.awaitDirectory(); !errors.Is(err, errDirectoryAbsent) || time.Since(began) > 0 {
			t.Errorf("got %v after %v", err, time.Since(began))
		}
	})
}

// renumberingFS gives a file another inode number at each look.
type renumberingFS struct {
	vfs.FS
	looks atomic.Uint64
}

func (fs *renumberingFS) Stat(path string) (vfs.FileInfo, error) {
	info, err := fs.FS.Stat(path)
	if err == nil {
		info.Sys().(*syscall.Stat_t).Ino += fs.looks.Add(1)
	}
	return info, err
}

func TestUnstableInodeNumbersAreNoDamage(t *testing.T) {
	var logged bytes.Buffer
	e := open(t, Config{Dir: t.TempDir(), FS: &renumberingFS{FS: vfs.Default},
		Logger: slog.New(slog.NewTextHandler(&logged, &slog.HandlerOptions{Level: slog.LevelError}))})
	putKey(t, e, 0, 10)
	adjustFootprint(e, time.Second)
	closeEngine(t, e)
	if logged.Len() > 0 {
		t.Error(&logged)
	}
}

// No caller can recover from Pebble's panic in a commit, so Config.Fatal has to come first.
func TestLackOfInodesIsReportedBeforePebblePanics(t *testing.T) {
	for _, free := range []uint64{0, 1 << 29} {
		var exhausted atomic.Bool
		mem, failed := vfs.NewMem(), make(chan error)
		mem.TestingSetDiskUsage(vfs.DiskUsage{AvailBytes: free, TotalBytes: 1 << 30})
		fs := errorfs.Wrap(mem, errorfs.InjectorFunc(func(op errorfs.Op) error {
			if exhausted.Load() && op.Kind == errorfs.OpCreate && strings.HasSuffix(op.Path, ".log") {
				return &os.PathError{Op: "open", Path: op.Path, Err: syscall.ENOSPC}
			}
			return nil
		}))
		e, err := Open(Config{Dir: "store", FS: fs, Fatal: func(err error) { failed <- err; select {} }})
		must(err)
		e.fs.Reuse.BytesMax.Store(1)
		exhausted.Store(true)
		go func() {
			for {
				must(e.db.Set(lastIngestKey(), make([]byte, 100<<10), pebble.NoSync))
			}
		}()
		if err := <-failed; !errors.Is(err, syscall.ENOSPC) || strings.Contains(err.Error(), "inodes") != (free > 0) {
			t.Errorf("with %d free bytes: %v", free, err)
		}
	}
}
