package scratch

import (
	"strings"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// volatileFS is for a database that is never opened again. It syncs nothing, and writes only tables. So a full disk
// cannot fail a write to the manifest, for which Pebble would end the process.
type volatileFS struct{ vfs.FS }

func (fs volatileFS) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	f, err := fs.FS.Create(name, category)
	switch {
	case err != nil:
		return nil, err
	case strings.HasSuffix(name, ".sst"):
		return unsyncedFile{f}, nil
	}
	return emptyFile{unsyncedFile{f}}, nil
}

func (fs volatileFS) OpenDir(name string) (vfs.File, error) {
	f, err := fs.FS.OpenDir(name)
	if err != nil {
		return nil, err
	}
	return unsyncedFile{f}, nil
}

type unsyncedFile struct{ vfs.File }

func (unsyncedFile) Sync() error                { return nil }
func (unsyncedFile) SyncData() error            { return nil }
func (unsyncedFile) SyncTo(int64) (bool, error) { return false, nil }

type emptyFile struct{ unsyncedFile }

func (emptyFile) Write(b []byte) (int, error) { return len(b), nil }
