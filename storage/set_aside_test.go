package storage

import (
	"errors"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage/internal/disk"
)

// TestSetAside makes two copies of a store. Each has what was committed before it, whatever the
// store deletes afterwards. Only a reader may open one, and an incomplete one is removed.
func TestSetAside(t *testing.T) {
	fs := vfs.NewMem()
	e := open(t, Config{Dir: "store", FS: fs})
	key := userKey("k")
	for i, want := range []string{"store/set-aside/1", "store/set-aside/2"} {
		commit(t, e, func(b *Batch) { b.PutVersion(key, shard.Revision(i+1), VersionHeader{}, []byte{byte('a' + i)}) })
		if dir, err := e.SetAside(); err != nil || dir != want {
			t.Fatalf("%q, %v", dir, err)
		}
	}
	commit(t, e, func(b *Batch) { b.DeleteSpan(shard.UserSpan()) })
	fs.TestingSetDiskUsage(vfs.DiskUsage{AvailBytes: diskReserveMemtables * e.memtableBytes, TotalBytes: 1 << 40})
	if _, err := e.SetAside(); !errors.Is(err, errDiskNearlyFull) {
		t.Errorf("on a disk that is nearly full: %v", err)
	}
	copies, bytes := e.SetAsideCopies()
	if copies != 2 || bytes == 0 {
		t.Errorf("%d copies of %d bytes", copies, bytes)
	}
	if err := fs.MkdirAll("store/set-aside/3.tmp/x", 0o700); err != nil {
		t.Fatal(err)
	}
	closeEngine(t, e)
	if _, err := Open(Config{Dir: "store", FS: fs, SetAside: true}); !errors.Is(err, ErrNotSetAside) {
		t.Errorf("the store as a copy: %v", err)
	}
	for dir, want := range map[string]string{"store/set-aside/1": "a", "store/set-aside/2": "b"} {
		if _, err := Open(Config{Dir: dir, FS: fs}); !errors.Is(err, ErrSetAside) {
			t.Errorf("%s as a store: %v", dir, err)
		}
		for range 2 { // it stays a copy
			c := open(t, Config{Dir: dir, FS: fs, SetAside: true})
			v := c.NewView()
			value, _, _, err := v.Get(key, shard.MaxRevision)
			if err != nil || string(value) != want {
				t.Errorf("%s has %q, %v", dir, value, err)
			}
			v.Close()
			closeEngine(t, c)
		}
	}
	if err := fs.RemoveAll("store/set-aside/1"); err != nil {
		t.Fatal(err)
	}
	e = open(t, Config{Dir: "store", FS: fs})
	if now, less := e.SetAsideCopies(); now != 1 || less == 0 || less >= bytes {
		t.Errorf("%d copies of %d bytes, with two there were %d", now, less, bytes)
	}
	if _, err := fs.Stat("store/set-aside/3.tmp"); err == nil {
		t.Error("an incomplete copy was not removed")
	}
}

// growingWALFS calls grow when a reader has the first bytes of a WAL.
type growingWALFS struct {
	vfs.FS
	grow func()
}

func (fs *growingWALFS) Open(name string, options ...vfs.OpenOption) (vfs.File, error) {
	f, err := fs.FS.Open(name, options...)
	if err != nil || !strings.HasSuffix(name, ".log") {
		return f, err
	}
	return &growingWAL{f, fs}, nil
}

type growingWAL struct {
	vfs.File
	fs *growingWALFS
}

func (f *growingWAL) Read(p []byte) (int, error) {
	n, err := f.File.Read(p)
	if grow := f.fs.grow; grow != nil {
		f.fs.grow = nil
		grow()
	}
	return n, err
}

// The WAL lies in a reused file, and overtakes the reader that copies it.
func TestSetAsideWhileTheWALGrows(t *testing.T) {
	fs := &growingWALFS{FS: vfs.NewMem()}
	e := open(t, Config{FS: fs})
	for range 3 {
		for n := range 100 {
			putKey(t, e, n, 1000)
		}
		mustFlush(t, e)
	}
	putKey(t, e, 100, 10)
	fs.grow = func() {
		for n := range 100 {
			putKey(t, e, 200+n, 1000)
		}
	}
	dir, err := e.SetAside()
	if err != nil || fs.grow != nil {
		t.Fatalf("%v; the WAL was read: %t", err, fs.grow == nil)
	}

	// The copy is protected like the store.
	wals := e.fs.Recorder.Current().WALs
	wal := fs.PathJoin(dir, disk.WALName(wals[len(wals)-1].File))
	if err := fs.Rename(wal, "away"); err != nil {
		t.Fatal(err)
	}
	if _, err := Open(Config{Dir: dir, FS: fs, SetAside: true}); !errors.Is(err, ErrDamaged) {
		t.Fatalf("the copy without its WAL: %v", err)
	}
	if err := fs.Rename("away", wal); err != nil {
		t.Fatal(err)
	}
	if keys := dump(t, open(t, Config{Dir: dir, FS: fs, SetAside: true}), shard.UserSpan()); len(keys) != 101 {
		t.Errorf("the copy has %d of 101 keys", len(keys))
	}
}
