package storage

import (
	"errors"
	"strings"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kiloraft/kiloraft/storage/internal/disk"
)

// compactionPause is the time after which a compaction that was postponed is tried again.
const compactionPause = time.Second

// compactionFS postpones compactions while the disk is nearly full, after it has given them the
// space of the ballast. Pebble tries a failed compaction again at once, so Create waits before it
// fails. It runs on the compaction's own goroutine, and holds no lock.
//
// A rewrite of a blob file is postponed before it begins or not at all. Pebble panics if one fails halfway.
type compactionFS struct {
	vfs.FS
	engine *Engine
	// rewrittenBytes is the size of the blob file that is being rewritten. Pebble rewrites one at a time.
	rewrittenBytes atomic.Uint64
}

// Unwrap implements vfs.FS.
func (fs *compactionFS) Unwrap() vfs.FS { return fs.FS }

// Create implements vfs.FS.
func (fs *compactionFS) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	f, err := fs.create(name, category)
	if err == nil && (strings.HasSuffix(name, ".sst") || disk.IsBlobFile(name)) {
		f = &newTableFile{File: f, engine: fs.engine, path: name}
	}
	return f, err
}

func (fs *compactionFS) create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	space := spaceCheck{engine: fs.engine, memtables: compactionReserveMemtables}
	switch category {
	case disk.CompactionCategory:
	case disk.BlobRewriteCategory:
		space.extraBytes = fs.rewrittenBytes.Load()
	default:
		return fs.FS.Create(name, category)
	}
	if err := space.write(1); err != nil {
		fs.engine.ballast.Release()
		time.Sleep(compactionPause)
		return nil, err
	}
	f, err := fs.FS.Create(name, category)
	if err != nil || category == disk.BlobRewriteCategory {
		return f, err
	}
	return &compactionFile{File: f, fs: fs.FS, name: name, space: space}, nil
}

// compactionFile is a table or a blob file that a compaction writes.
type compactionFile struct {
	vfs.File
	fs    vfs.FS
	name  string
	space spaceCheck
}

// Write implements vfs.File.
func (f *compactionFile) Write(p []byte) (int, error) {
	err := f.space.write(len(p))
	switch {
	case err == nil:
		return f.File.Write(p)
	case disk.IsBlobFile(f.name): // Pebble would remove it at the next start
		return 0, errors.Join(err, f.fs.Remove(f.name))
	}
	return 0, err
}
