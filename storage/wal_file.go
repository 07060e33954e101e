package storage

import (
	"strings"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// A sync of the WAL is the most expensive step of a small write, and what it costs depends on the
// blocks that it writes:
//
//   - A file that grows gets new blocks, and the sync has to commit their place and the file's size
//     to the journal of the file system.
//   - Blocks that were reserved (fallocate) have a place, but count as unwritten. The sync has to
//     commit to the journal that they are written now.
//   - Blocks that were written before are written again in place. There is nothing to commit.
//
// The last kind takes half the processor time of the others and a third to a half of the time
// (ext4 on a virtual disk). Pebble reserves blocks, and later it reuses old files, whose blocks are
// written. But a store has no old files until it has filled a few memtables, and after each start it
// begins anew. So a new file is written ahead with zeros, walAheadBytes at a time. PostgreSQL does the
// same (wal_init_zero).
//
// After a crash the log may end in zeros. Pebble expects that, as it expects the remains of an older
// log in a reused file.
const walAheadBytes = 1 << 20

// walLargeSyncBytes: a log whose syncs write as much on average is not written ahead. To write it twice would cost
// more than the commits to the journal.
const walLargeSyncBytes = 32 << 10

var walZeros [walAheadBytes]byte

// walFS counts the syncs of WAL files, and writes these files ahead.
type walFS struct {
	vfs.FS
	syncs atomic.Uint64
}

// Unwrap implements vfs.FS.
func (fs *walFS) Unwrap() vfs.FS { return fs.FS }

// Create implements vfs.FS.
func (fs *walFS) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	f, err := fs.FS.Create(name, category)
	if err != nil || !isWAL(name) {
		return f, err
	}
	return &walFile{File: f, syncs: &fs.syncs}, nil
}

// ReuseForWrite implements vfs.FS.
func (fs *walFS) ReuseForWrite(oldName, newName string, category vfs.DiskWriteCategory) (vfs.File, error) {
	f, err := fs.FS.ReuseForWrite(oldName, newName, category)
	if err != nil || !isWAL(newName) {
		return f, err
	}
	w := &walFile{File: f, syncs: &fs.syncs}
	if info, err := f.Stat(); err == nil {
		w.written = info.Size()
	}
	return w, nil
}

func isWAL(name string) bool { return strings.HasSuffix(name, ".log") }

// walFile is a WAL file that is open for writing. Pebble writes it from one goroutine, from its
// beginning to its end.
type walFile struct {
	vfs.File
	syncs     *atomic.Uint64
	end       int64 // of the log
	written   int64 // the file's blocks up to here were written once
	reserved  int64 // the file system has reserved blocks up to here
	synced    int64 // end at the last sync
	syncBytes int64 // moving average of what a sync writes
}

// Preallocate implements vfs.File.
func (f *walFile) Preallocate(offset, length int64) error {
	err := f.File.Preallocate(offset, length)
	if err == nil {
		f.reserved = offset + length
	}
	return err
}

// Write implements vfs.File.
func (f *walFile) Write(p []byte) (int, error) {
	n, err := f.File.Write(p)
	f.end += int64(n)
	if err == nil && f.end > f.written && f.syncBytes < walLargeSyncBytes {
		f.writeAhead()
	}
	return n, err
}

// writeAhead writes zeros after the log's end, where blocks are reserved. So it takes no space that
// the log would not take. If it fails, the file is not written ahead any more. A disk that is broken
// fails the next write or sync, too.
func (f *walFile) writeAhead() {
	n := min(f.reserved-f.end, walAheadBytes)
	if n <= 0 {
		return
	}
	if _, err := f.File.WriteAt(walZeros[:n], f.end); err != nil {
		f.reserved = 0
		return
	}
	f.written = f.end + n
}

// Sync implements vfs.File.
func (f *walFile) Sync() error {
	f.countSync()
	return f.File.Sync()
}

// SyncData implements vfs.File.
func (f *walFile) SyncData() error {
	f.countSync()
	return f.File.SyncData()
}

func (f *walFile) countSync() {
	f.syncs.Add(1)
	f.syncBytes += (f.end - f.synced - f.syncBytes) / 8
	f.synced = f.end
}
