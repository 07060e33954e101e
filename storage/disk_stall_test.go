package storage

import (
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kiloraft/kiloraft/storage/internal/disk"
)

// slowSyncFS takes a time for each sync.
type slowSyncFS struct {
	vfs.FS
	delay time.Duration
}

func (fs *slowSyncFS) Create(name string, c vfs.DiskWriteCategory) (vfs.File, error) {
	f, err := fs.FS.Create(name, c)
	return &slowSyncFile{f, fs}, err
}

type slowSyncFile struct {
	vfs.File
	fs *slowSyncFS
}

func (f *slowSyncFile) SyncData() error {
	time.Sleep(f.fs.delay)
	return f.File.SyncData()
}

func TestSlowSyncIsLogged(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		slow, log, cfg := &slowSyncFS{FS: vfs.NewMem()}, new(strings.Builder), quietConfig()
		cfg.Dir, cfg.FS, cfg.Logger = "", slow, slog.New(slog.NewTextHandler(log, nil))
		e := newEngine(cfg)
		defer e.stalls.Close()
		wal, err := e.pebbleOptions().FS.Create(disk.WALName(1), vfs.WriteCategoryUnspecified)
		if err != nil {
			t.Fatal(err)
		}
		defer wal.Close()
		for _, slow.delay = range []time.Duration{900 * time.Millisecond, 1300 * time.Millisecond} {
			if err := wal.SyncData(); err != nil {
				t.Fatal(err)
			}
		}
		synctest.Wait()
		if text := log.String(); strings.Count(text, "slow fdatasync") != 1 || !strings.Contains(text, "took=1.3s") {
			t.Errorf("the log has %q", text)
		}
	})
}

func TestHangingDiskFailsTheEngine(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		slow, failed := &slowSyncFS{FS: vfs.NewMem()}, make(chan error, 1)
		cfg := quietConfig()
		cfg.Dir, cfg.FS, cfg.Fatal = "", slow, func(err error) { failed <- err }
		e := newEngine(cfg)
		defer e.stalls.Close()
		wal, err := e.pebbleOptions().FS.Create(disk.WALName(1), vfs.WriteCategoryUnspecified)
		if err != nil {
			t.Fatal(err)
		}
		defer wal.Close()
		expect := func(when string, stalled, ended bool) {
			t.Helper()
			synctest.Wait()
			if (e.DiskStall() > 0) != stalled || (len(failed) > 0) != ended {
				t.Errorf("%s: a stall of %v, %d failures", when, e.DiskStall(), len(failed))
			}
		}

		slow.delay = 1900 * time.Millisecond
		for range 50 {
			_ = wal.SyncData()
			expect("on a disk that is only slow", false, false)
		}

		slow.delay = DiskStallMax - time.Second
		go wal.SyncData()
		time.Sleep(5 * time.Second)
		expect("after 5 s", true, false)
		time.Sleep(slow.delay)
		expect("after the disk has recovered in time", false, false)

		slow.delay = DiskStallMax + 4*time.Second
		go wal.SyncData()
		time.Sleep(slow.delay - time.Second)
		expect("after the limit", true, true)
		time.Sleep(2 * time.Second)
		if err := e.failure(); err == nil || !strings.Contains(err.Error(), "the disk hangs: a syncdata of "+disk.WALName(1)) {
			t.Error(err)
		}
	})
}
