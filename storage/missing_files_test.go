//go:build unix

package storage

import (
	"bytes"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

// cleanedStore is a running store on the real disk, with four keys in tables and a fifth in the WAL.
type cleanedStore struct {
	*Engine
	t      *testing.T
	config Config
	errors bytes.Buffer // that it has logged
}

func newCleanedStore(t *testing.T, liveCopies bool) *cleanedStore {
	s := &cleanedStore{t: t, config: liveConfig(filepath.Join(t.TempDir(), "store"))}
	s.config.LiveCopies, s.config.Fatal = liveCopies, func(error) {}
	s.config.Logger = slog.New(slog.NewTextHandler(&s.errors, &slog.HandlerOptions{Level: slog.LevelError}))
	s.Engine = open(t, s.config)
	raise(t, s.Engine, clusterversion.Newest)
	for n := range 4 {
		putKey(t, s.Engine, n, 2000)
		if n%2 == 1 {
			mustFlush(t, s.Engine)
		}
	}
	putKey(t, s.Engine, 4, 10)
	// A compaction, or the reader of the statistics, would race with a test that removes files.
	for s.db.Metrics().Compact.NumInProgress > 0 {
		time.Sleep(time.Millisecond)
	}
	awaitTableStats(t, s.Engine)
	return s
}

// each runs job on the files that match pattern, of which there must be one. Pebble deletes obsolete files in the
// background, so job may find that a listed file is gone, as a real cleanup job would.
func (s *cleanedStore) each(pattern string, job func(path string) error) {
	s.t.Helper()
	reached := 0
	for _, path := range s.glob(pattern) {
		if err := job(path); err == nil {
			reached++
		} else if !errors.Is(err, os.ErrNotExist) {
			s.t.Fatal(err)
		}
	}
	if reached == 0 {
		s.t.Fatalf("no file matches %s", pattern)
	}
}

func (s *cleanedStore) glob(pattern string) []string {
	paths, _ := filepath.Glob(filepath.Join(s.config.Dir, pattern))
	return paths
}

// kill closes the store without a flush.
func (s *cleanedStore) kill() {
	_ = s.Abandon() // its files may be gone
	s.db = nil
}

func (s *cleanedStore) reopen(keys int) {
	s.t.Helper()
	s.Engine = open(s.t, s.config)
	if got := len(dump(s.t, s.Engine, shard.UserSpan())); got != keys {
		s.t.Errorf("the store has %d of %d keys", got, keys)
	}
}

func TestStoreOutlivesAJobThatCleansUpLogFiles(t *testing.T) {
	cputest.Long(t)
	for name, job := range map[string]func(string) error{
		"delete":   os.Remove,
		"truncate": func(path string) error { return os.Truncate(path, 0) },
		"compress": func(path string) error { return os.Rename(path, path+".gz") },
		"rotate": func(path string) error {
			return errors.Join(os.Rename(path, path+".1"), os.WriteFile(path, nil, 0o600))
		},
	} {
		t.Run(name, func(t *testing.T) {
			for _, liveCopies := range []bool{false, true} {
				s := newCleanedStore(t, liveCopies)
				s.each("*.log", job)
				putKey(t, s.Engine, 5, 10)
				adjustFootprint(s.Engine, time.Second)
				putKey(t, s.Engine, 6, 10)
				adjustFootprint(s.Engine, 2*time.Second)
				s.kill()
				if strings.Count(s.errors.String(), "write-ahead log") != 1 {
					t.Errorf("the errors: %s", &s.errors)
				}
				s.reopen(7)

				must(s.syncWAL()) // it has nothing else to flush when it closes
				s.each("*.log", job)
				closeEngine(t, s.Engine)
				s.each("*.log", job) // a closed store needs none
				s.reopen(7)

				putKey(t, s.Engine, 7, 10)
				s.kill()
				s.each("*.log", job)
				if _, err := Open(s.config); !errors.Is(err, ErrDamaged) {
					t.Errorf("a start without a WAL that it needs: %v", err)
				}
			}
		})
	}
}

// A small memtable that is full waits for the next ones.
func TestOlderUnflushedWALIsMissed(t *testing.T) {
	fs := vfs.NewCrashableMem()
	e, keys := open(t, Config{FS: fs}), 0
	oldest := readStoreFiles(t, fs).newest(".log")
	for ; e.db.Metrics().WAL.Files < 2; keys++ {
		putKey(t, e, keys, 100<<10)
	}
	must(errors.Join(fs.Remove("store/"+oldest), syncDirectory(fs, "store")))
	must(e.checkOpenLogs(e.db.Metrics()))
	if got := len(dump(t, open(t, Config{FS: killed(fs)}), shard.UserSpan())); got != keys {
		t.Errorf("the store has %d of %d keys", got, keys)
	}
}

func TestStoreFailsWithoutItsDirectory(t *testing.T) {
	move := func(path string) error { return os.Rename(path, path+".old") }
	for name, job := range map[string]func(s *cleanedStore){
		"deleted":     func(s *cleanedStore) { s.each("", os.RemoveAll) },
		"emptied":     func(s *cleanedStore) { s.each("*", os.RemoveAll) },
		"moved":       func(s *cleanedStore) { s.each("", move) },
		"no manifest": func(s *cleanedStore) { s.each("MANIFEST-*", os.Remove) },
		"replaced by a copy": func(s *cleanedStore) {
			s.each("", func(dir string) error { return errors.Join(move(dir), os.CopyFS(dir, os.DirFS(dir+".old"))) })
		},
		"emptied after a start without a WAL": func(s *cleanedStore) {
			closeEngine(s.t, s.Engine)
			s.each("*.log", os.Remove)
			s.reopen(5)
			s.each("*", os.RemoveAll)
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := newCleanedStore(t, false)
			defer s.kill()
			job(s)
			adjustFootprint(s.Engine, time.Second)
			if name == "deleted" || name == "moved" {
				adjustFootprint(s.Engine, directoryAbsenceMax)
				if err := s.failure(); err != nil {
					t.Fatalf("the engine has not waited: %v", err)
				}
				adjustFootprint(s.Engine, directoryAbsenceMax+time.Second)
			}
			if name == "emptied" && len(s.glob("*")) > 0 {
				t.Errorf("the wiped directory has %v", s.glob("*"))
			}
			if err := s.syncWAL(); err == nil || !strings.Contains(err.Error(), "deleted or moved") {
				t.Errorf("a sync returns %v", err)
			}
		})
	}
}

func TestNoWriteToAnAbsentDirectoryIsAcknowledged(t *testing.T) {
	s := newCleanedStore(t, false)
	defer s.kill()
	must(os.Rename(s.config.Dir, s.config.Dir+".old"))
	adjustFootprint(s.Engine, time.Second)
	var waited atomic.Bool
	s.directory.Await = func() (bool, error) {
		waited.Store(true)
		return true, nil
	}
	if err := s.syncWAL(); err != nil || !waited.Load() {
		t.Errorf("a sync has ended without waiting for the directory: %v", err)
	}
}

func TestManifestIsSavedBesideAFileThatHasItsName(t *testing.T) {
	s := newCleanedStore(t, false)
	s.each("MANIFEST-*", func(path string) error { return errors.Join(os.Remove(path), os.WriteFile(path, nil, 0o600)) })
	if err := s.checkOpenLogs(s.db.Metrics()); err == nil || !strings.Contains(err.Error(), ".saved") {
		t.Errorf("the check returns %v", err)
	}
	s.kill()
	s.each("*.saved", func(path string) error { return os.Rename(path, strings.TrimSuffix(path, ".saved")) })
	s.reopen(5)
}

func TestFilesThatPebbleReplacesAreNotMissed(t *testing.T) {
	cputest.Long(t)
	var logged bytes.Buffer
	e := open(t, Config{Dir: filepath.Join(t.TempDir(), "store"), FS: vfs.Default, ManifestBytesMax: 1,
		Logger: slog.New(slog.NewTextHandler(&logged, &slog.HandlerOptions{Level: slog.LevelWarn}))})
	raise(t, e, clusterversion.Newest)
	for range 100 {
		putKey(t, e, 0, 2000)
		before := e.db.Metrics()
		flushed := make(chan error, 1)
		go func() { flushed <- e.flush() }()
		for len(flushed) == 0 {
			must(e.checkOpenLogs(before))
			e.reportMissingFile()
		}
		must(<-flushed)
	}
	closeEngine(t, e)
	if strings.Contains(logged.String(), "ERROR") || strings.Contains(logged.String(), "recreated") {
		t.Error(&logged)
	}
}
