package disk

import (
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// WALReuse chooses the file of a new WAL when Pebble offers an obsolete one. While memtables are small, it removes two
// kinds instead of reusing them:
//
//   - A large WAL, which would keep its space for ever.
//   - A recent WAL, if files linger. Small WALs follow each other within seconds, and a copy of the folder may still need
//     it. An older one that lingers is reused in its place.
//
// Pebble creates one WAL at a time.
type WALReuse struct {
	BytesMax atomic.Int64 // of a WAL that is reused; 0: each is reused at once
	Lingers  bool         // the file system is a LingerFS

	delayed []string // paths of WALs that linger, the oldest first
}

// open is vfs.FS.ReuseForWrite.
func (r *WALReuse) open(fs vfs.FS, oldPath, newPath string, category vfs.DiskWriteCategory) (vfs.File, error) {
	bytesMax := r.BytesMax.Load()
	if bytesMax == 0 {
		return fs.ReuseForWrite(oldPath, newPath, category)
	}
	info, err := fs.Stat(oldPath)
	if err != nil {
		return nil, err
	}
	recent := r.Lingers && isRecent(info)
	if info.Size() <= bytesMax && !recent {
		return fs.ReuseForWrite(oldPath, newPath, category)
	}
	if err := unlink(fs, oldPath); err != nil {
		return fs.ReuseForWrite(oldPath, newPath, category)
	}
	if recent {
		r.delayed = append(r.delayed, oldPath)
	}
	if path, ok := r.takeDelayed(fs, bytesMax); ok {
		if f, err := fs.ReuseForWrite(path, newPath, category); err == nil { // it may have ceased to linger
			return f, nil
		}
	}
	return fs.Create(newPath, category)
}

// takeDelayed returns a WAL that still has its blocks, and that no copy needs any more.
func (r *WALReuse) takeDelayed(fs vfs.FS, bytesMax int64) (path string, ok bool) {
	for len(r.delayed) > 0 && !ok {
		path = r.delayed[0]
		info, err := fs.Stat(path)
		ok = err == nil && info.Size() > 0 && info.Size() <= bytesMax
		if ok && isRecent(info) {
			return "", false
		}
		r.delayed = r.delayed[1:]
	}
	return path, ok
}

func isRecent(wal vfs.FileInfo) bool { return time.Since(wal.ModTime()) < lingerContentTime }

// unlink removes a file, and frees its blocks in the background. All commits wait for the caller.
func unlink(fs vfs.FS, path string) error {
	f, err := fs.Open(path)
	if err != nil {
		return err
	}
	err = fs.Remove(path)
	go f.Close()
	return err
}
