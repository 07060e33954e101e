//go:build unix

package disk

import (
	"errors"
	"log/slog"
	"os"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// unreservingFS has files whose Preallocate does nothing, as Pebble's on macOS.
type unreservingFS struct {
	vfs.FS
	err error
}

func (fs unreservingFS) Create(name string, c vfs.DiskWriteCategory) (vfs.File, error) {
	f, err := fs.FS.Create(name, c)
	return unreservingFile{f, fs.err}, err
}

type unreservingFile struct {
	vfs.File
	err error
}

func (f unreservingFile) Preallocate(int64, int64) error { return f.err }

func TestBallastTakesSpace(t *testing.T) {
	const size = 3<<20 + 100
	for name, disk := range map[string]vfs.FS{
		"this system":              vfs.Default,
		"Preallocate does nothing": unreservingFS{vfs.Default, nil},
		"Preallocate fails":        unreservingFS{vfs.Default, errors.ErrUnsupported},
	} {
		dir := t.TempDir()
		path := disk.PathJoin(dir, BallastFileName)
		if err := errors.Join(os.WriteFile(path, nil, 0o600), os.Truncate(path, size)); err != nil { // a sparse one is replaced
			t.Fatal(err)
		}
		_, b := WithBallast(disk, dir, slog.New(slog.DiscardHandler))
		b.Restore(size, 1<<40)
		f, err := os.Open(path)
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		syncErr := f.Sync() // some file systems count blocks only then
		info, err := f.Stat()
		if err := errors.Join(syncErr, err, f.Close()); err != nil {
			t.Fatal(err)
		}
		if allocated, _ := allocatedBytes(info); allocated < size || info.Size() != size {
			t.Errorf("%s: a ballast of %d bytes takes %d", name, info.Size(), allocated)
		}
	}
}
