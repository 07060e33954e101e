package storage

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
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

func TestHangingDiskFailsTheEngine(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk, failed := &slowSyncFS{FS: vfs.NewMem()}, make(chan error, 1)
		cfg := quietConfig()
		cfg.Dir, cfg.FS, cfg.Fatal = "", disk, func(err error) { failed <- err }
		e := newEngine(cfg)
		defer e.stalls.close()
		wal, err := e.pebbleOptions().FS.Create(walName(1), vfs.WriteCategoryUnspecified)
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

		disk.delay = 1900 * time.Millisecond
		for range 50 {
			_ = wal.SyncData()
			expect("on a disk that is only slow", false, false)
		}

		disk.delay = DiskStallMax - time.Second
		go wal.SyncData()
		time.Sleep(5 * time.Second)
		expect("after 5 s", true, false)
		time.Sleep(disk.delay)
		expect("after the disk has recovered in time", false, false)

		disk.delay = DiskStallMax + 4*time.Second
		go wal.SyncData()
		time.Sleep(disk.delay - time.Second)
		expect("after the limit", true, true)
		time.Sleep(2 * time.Second)
		if err := e.failure(); err == nil || !strings.Contains(err.Error(), "the disk hangs: a syncdata of "+walName(1)) {
			t.Error(err)
		}
	})
}

// A process that is paused during a sync finds it very old when it goes on.
func TestPauseIsNoStall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cfg := quietConfig()
		cfg.FS, cfg.Fatal = vfs.NewMem(), func(err error) { t.Error(err) }
		e := newEngine(cfg)
		began := time.Now()
		for _, gap := range []time.Duration{2 * time.Second, time.Hour, time.Millisecond, time.Minute} {
			time.Sleep(gap)
			e.stalls.report(vfs.DiskSlowInfo{Path: walName(1), OpType: vfs.OpTypeSyncData, Duration: time.Since(began)})
			if stall := e.DiskStall(); stall != 0 {
				t.Errorf("a stall of %v after %v", stall, gap)
			}
		}
	})
}
