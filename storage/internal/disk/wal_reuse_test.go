package disk

import (
	"os"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
)

func TestWALReuse(t *testing.T) {
	dir := t.TempDir()
	fs := &WALFS{FS: &LingerFS{FS: vfs.Default, wake: make(chan struct{})}, Dir: dir, Reuse: WALReuse{Lingers: true}}
	path := func(n uint64) string { return fs.PathJoin(dir, WALName(n)) }
	for i, step := range []struct {
		bytesMax        int64
		offered, reused string // contents
		aged            uint64 // a WAL whose last write is long ago
	}{
		{0, "large and recent", "large and recent", 0},
		{5, "old", "old", 2},
		{5, "large and old", "", 3},
		{5, "four", "", 0},
		{5, "five", "", 0},
		{5, "six", "four", 4},
		{3, "new", "", 5},
	} {
		n := uint64(i + 1)
		must(t, os.WriteFile(path(n), []byte(step.offered), 0o600))
		must(t, os.Chtimes(path(n), time.Time{}, time.Now().Add(time.Hour)))
		if step.aged > 0 {
			must(t, os.Chtimes(path(step.aged), time.Time{}, time.Now().Add(-lingerContentTime)))
		}
		fs.Reuse.BytesMax.Store(step.bytesMax)
		f, err := fs.ReuseForWrite(path(n), path(100+n), vfs.WriteCategoryUnspecified)
		must(t, err)
		must(t, f.Close())
		if got := string(readFile(t, fs, path(100+n))); got != step.reused {
			t.Errorf("%+v: the new WAL has %q", step, got)
		}
		if got := string(readFile(t, fs, path(n))); step.reused != step.offered && got != step.offered {
			t.Errorf("%+v: %q lingers", step, got)
		}
	}
}
