package disk

import (
	"errors"
	"io"
	iofs "io/fs"
	"sync"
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
//
// The next sync has to write the zeros, so a larger portion would show in the tail latency of writes.
const walAheadBytes = 128 << 10

// walLargeSyncBytes: a log whose syncs write as much on average is not written ahead. To write it twice would cost
// more than the commits to the journal.
const walLargeSyncBytes = 32 << 10

// walReserveBytes is how much of a WAL is reserved at a time. Pebble asks for the size of its largest memtable.
const walReserveBytes = 2 << 20

// walZeros is one write of zeros. Linux caches a larger write in larger pages (folios), and each sync of a few bytes
// would dirty a whole one.
var walZeros [16 << 10]byte

// WALFS records the syncs of the store's WALs and manifests, and writes the WALs ahead. It leaves the
// files in other folders alone, which are those of copies.
type WALFS struct {
	vfs.FS
	Dir      string
	Syncs    atomic.Uint64 // of WALs
	Recorder SyncRecorder
	Reuse    WALReuse
	Stalls   *StallDetector // logs slow syncs; may be nil
	Copying  atomic.Bool    // the store is being copied
	// Fail, unless it is nil, gets the error of a WAL that cannot be created. Pebble panics then, and in a commit
	// that cannot be recovered: it unlocks a mutex twice.
	Fail func(error)

	manifest atomic.Pointer[manifestFile] // the newest one; nil until this process has begun one
	markers  sync.Map                     // the name of the valid marker file, by kind
	lock     io.Closer                    // see Relock
}

// Unwrap implements vfs.FS.
func (fs *WALFS) Unwrap() vfs.FS { return fs.FS }

// ownName returns the name of a file in the store's folder, and "" for any other path.
func (fs *WALFS) ownName(path string) string {
	if name := fs.PathBase(path); path == fs.PathJoin(fs.Dir, name) {
		return name
	}
	return ""
}

// Create implements vfs.FS.
func (fs *WALFS) Create(path string, category vfs.DiskWriteCategory) (vfs.File, error) {
	f, err := fs.FS.Create(path, category)
	if err != nil {
		return nil, fs.reportFailure(path, err)
	}
	name := fs.ownName(path)
	if number, ok := WALNumber(name); ok {
		return fs.newWAL(f, number), nil
	}
	if number, ok := manifestNumber(name); ok {
		manifest := &manifestFile{File: f, name: name, inode: fs.stableInode(f, name), recorder: &fs.Recorder,
			written: LogLength{File: number}}
		fs.manifest.Store(manifest)
		return manifest, nil
	}
	fs.NoteMarkers(name)
	return f, nil
}

// ReuseForWrite implements vfs.FS.
func (fs *WALFS) ReuseForWrite(oldPath, newPath string, category vfs.DiskWriteCategory) (vfs.File, error) {
	f, err := fs.Reuse.open(fs.FS, oldPath, newPath, category)
	if errors.Is(err, iofs.ErrNotExist) { // another program has deleted the old WAL, which nothing needs
		return fs.Create(newPath, category)
	}
	if err != nil {
		return nil, fs.reportFailure(newPath, err)
	}
	number, ok := WALNumber(fs.ownName(newPath))
	if !ok {
		return f, nil
	}
	w := fs.newWAL(f, number)
	if info, err := f.Stat(); err == nil {
		w.written = info.Size()
	}
	return w, nil
}

// reportFailure passes err to Fail if path is that of a WAL, and returns err.
func (fs *WALFS) reportFailure(path string, err error) error {
	if _, ok := WALNumber(fs.ownName(path)); ok && fs.Fail != nil {
		fs.Fail(err)
	}
	return err
}

func (fs *WALFS) newWAL(f vfs.File, number uint64) *walFile {
	fs.Recorder.addWAL(number, fs.stableInode(f, WALName(number)))
	return &walFile{File: f, fs: fs, number: number}
}

// Open implements vfs.FS. While the store is copied, a WAL is read up to its last sync. Pebble's
// Checkpoint copies a WAL while it grows. It would pass the end of the log, copy the zeros or the
// old log that lie there, and then meet newer chunks: a copy with a hole, which looks damaged.
func (fs *WALFS) Open(path string, options ...vfs.OpenOption) (vfs.File, error) {
	f, err := fs.FS.Open(path, options...)
	number, ok := WALNumber(fs.ownName(path))
	if err != nil || !ok || !fs.Copying.Load() {
		return f, err
	}
	lengths := fs.Recorder.Current()
	if synced, known := lengths.wal(number); known {
		return &prefixFile{f, io.LimitReader(f, int64(synced))}, nil
	}
	return f, nil
}

// prefixFile is a file of which Read returns only the beginning.
type prefixFile struct {
	vfs.File
	prefix io.Reader
}

// Read implements vfs.File.
func (f *prefixFile) Read(p []byte) (int, error) { return f.prefix.Read(p) }

// manifestFile is a manifest that is open for writing. Pebble uses it from one goroutine at a time.
type manifestFile struct {
	vfs.File
	name     string
	inode    uint64
	recorder *SyncRecorder
	written  LogLength
}

// Write implements vfs.File.
func (f *manifestFile) Write(p []byte) (int, error) {
	n, err := f.File.Write(p)
	f.written.Bytes += uint64(n)
	return n, err
}

// Sync implements vfs.File.
func (f *manifestFile) Sync() error {
	err := f.File.Sync()
	if err == nil {
		f.recorder.noteManifest(f.written)
	}
	return err
}

// walFile is a WAL file that is open for writing. Pebble writes it from one goroutine, from its
// beginning to its end.
type walFile struct {
	vfs.File
	fs        *WALFS
	number    uint64
	end       int64 // of the log
	written   int64 // the file's blocks up to here were written once
	requested int64 // Pebble has asked for blocks up to here
	reserved  int64 // the file system has reserved blocks up to here
	synced    int64 // end at the last sync
	syncBytes int64 // moving average of what a sync writes
}

// Preallocate implements vfs.File. The blocks are reserved when the log approaches them.
func (f *walFile) Preallocate(offset, length int64) error {
	f.requested = offset + length
	return nil
}

// reserve reserves the requested blocks for a log that ends at end, and for the zeros after it. After a failure the file
// grows by its writes.
func (f *walFile) reserve(end int64) {
	if end <= f.written || f.reserved >= min(end+walAheadBytes, f.requested) {
		return
	}
	limit := min(end+walReserveBytes, f.requested)
	if err := f.File.Preallocate(f.reserved, limit-f.reserved); err != nil {
		f.requested = 0
		return
	}
	f.reserved = limit
}

// Write implements vfs.File.
func (f *walFile) Write(p []byte) (int, error) {
	f.reserve(f.end + int64(len(p)))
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
	const size = int64(len(walZeros))
	limit := min(f.reserved, f.end+walAheadBytes)
	for f.written = f.end; f.written < limit; {
		n := min(size-f.written%size, limit-f.written)
		if _, err := f.File.WriteAt(walZeros[:n], f.written); err != nil {
			f.requested, f.reserved = 0, 0
			return
		}
		f.written += n
	}
}

// Sync implements vfs.File.
func (f *walFile) Sync() error { return f.noteSync(f.fs.Stalls.timeSync(f.File.Sync)) }

// SyncData implements vfs.File.
func (f *walFile) SyncData() error { return f.noteSync(f.fs.Stalls.timeSync(f.File.SyncData)) }

// noteSync takes note of a sync that has ended with err, and returns err.
func (f *walFile) noteSync(err error) error {
	f.fs.Syncs.Add(1)
	f.syncBytes += (f.end - f.synced - f.syncBytes) / 8
	f.synced = f.end
	if err == nil && f.end > walShortHeaderBytes { // a start does not need a WAL that has only its trailer
		f.fs.Recorder.noteWAL(LogLength{f.number, uint64(f.end)})
	}
	return err
}
