package disk

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	iofs "io/fs"
	"math"
	"slices"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// An open file can be written and synced after its name was deleted, so Pebble does not notice that. The checks here
// look for the files by name, as the next start will. They report only what is certain: any other error of the file
// system counts as a file that is there.

// LockFileName is the empty file that Pebble locks.
const LockFileName = "LOCK"

// IsAbsent reports whether the store's directory lacks a name. "." is the directory itself.
func (fs *WALFS) IsAbsent(name string) bool { return fs.IsShorter(name, 0) }

// IsShorter reports whether a file of the store is absent or has fewer bytes.
func (fs *WALFS) IsShorter(name string, bytes uint64) bool {
	info, err := fs.Stat(fs.PathJoin(fs.Dir, name))
	return errors.Is(err, iofs.ErrNotExist) || (err == nil && uint64(info.Size()) < bytes)
}

// stableInode returns the inode number of a new file, or 0 if its path and its descriptor disagree on it.
func (fs *WALFS) stableInode(f vfs.File, name string) uint64 {
	open, err := f.Stat()
	named, namedErr := fs.Stat(fs.PathJoin(fs.Dir, name))
	if err != nil || (namedErr == nil && inode(open) != inode(named)) {
		return 0
	}
	return inode(open)
}

// isReplaced reports whether a name leads to no file, or to another than that with a result of stableInode.
func (fs *WALFS) isReplaced(name string, original uint64) bool {
	info, err := fs.Stat(fs.PathJoin(fs.Dir, name))
	return errors.Is(err, iofs.ErrNotExist) || (err == nil && original != 0 && inode(info) != original)
}

// MissingManifest returns the name of the current manifest if that name no longer leads to the file, and otherwise "".
func (fs *WALFS) MissingManifest() string {
	open := fs.manifest.Load()
	// Pebble deletes a manifest that it has replaced.
	if open == nil || !fs.isReplaced(open.name, open.inode) || fs.manifest.Load() != open {
		return ""
	}
	return open.name
}

// EmptiedManifest returns the name of the current manifest if it was truncated to nothing, and otherwise "". The next
// write leaves zeros at its beginning.
func (fs *WALFS) EmptiedManifest() string {
	open := fs.manifest.Load()
	if open == nil {
		return ""
	}
	if number, _ := manifestNumber(open.name); number != fs.Recorder.Manifest().File { // it is not written yet
		return ""
	}
	var header [chunkHeaderBytes]byte
	if _, err := open.ReadAt(header[:], 0); wasEmptied(err) || (err == nil && isZero(header[:])) {
		return open.name
	}
	return ""
}

// wasEmptied reports whether the error of reading the first bytes of a log shows that it was truncated. An encrypted
// log that was written afterwards has zeros in place of its header.
func wasEmptied(err error) bool { return errors.Is(err, io.EOF) || pebble.IsCorruptionError(err) }

// OpenManifest returns the content of the manifest that MissingManifest has named. ok is false if the newest WAL is
// missing as well: then the directory was wiped, or is another one.
func (fs *WALFS) OpenManifest() (content io.Reader, ok bool) {
	wals := fs.Recorder.Current().WALs
	return io.NewSectionReader(fs.manifest.Load(), 0, math.MaxInt64), !fs.isMissing(wals[len(wals)-1])
}

// Relock locks a new lock file in place of a deleted one, which keeps no process out. Calls of Relock and
// ReleaseLock must not overlap.
func (fs *WALFS) Relock() (err error) {
	fs.ReleaseLock()
	// Pebble still holds the old lock, and rejects a second one whose path is spelled the same.
	fs.lock, err = fs.Lock(fs.Dir + "/./" + LockFileName)
	return err
}

// ReleaseLock releases the lock of Relock, if there is one.
func (fs *WALFS) ReleaseLock() {
	if fs.lock != nil {
		_ = fs.lock.Close() // nothing was written
		fs.lock = nil
	}
}

// MissingWAL returns the name of an unflushed WAL that was deleted, emptied or replaced, and otherwise "". m is a
// recent result of db.Metrics.
func (fs *WALFS) MissingWAL(db *pebble.DB, m *pebble.Metrics) string {
	for _, wal := range fs.unflushedWALs(m) {
		isSame := func(other LogLength) bool { return other.File == wal.File }
		// The WAL may have been flushed and reused since m was taken.
		if fs.isMissing(wal) && slices.ContainsFunc(fs.unflushedWALs(db.Metrics()), isSame) {
			return WALName(wal.File)
		}
	}
	return ""
}

func (fs *WALFS) unflushedWALs(m *pebble.Metrics) []LogLength {
	wals := fs.Recorder.Current().WALs
	return wals[max(0, len(wals)-int(m.WAL.Files)):]
}

// isMissing reads the first header, because a truncated file gets its size back with the next write.
func (fs *WALFS) isMissing(wal LogLength) bool {
	if fs.isReplaced(WALName(wal.File), fs.Recorder.inode(wal.File)) {
		return true
	}
	f, err := fs.FS.Open(fs.PathJoin(fs.Dir, WALName(wal.File)))
	if err != nil {
		return errors.Is(err, iofs.ErrNotExist)
	}
	defer f.Close()
	if wal.Bytes == 0 {
		return false
	}
	var header [walShortHeaderBytes]byte
	if _, err := f.ReadAt(header[:], 0); err != nil {
		return wasEmptied(err)
	}
	return binary.LittleEndian.Uint32(header[7:]) != uint32(wal.File)
}

// MissingTable returns the name of a table or blob file of db that was deleted or truncated, and otherwise "".
func (fs *WALFS) MissingTable(db *pebble.DB) (missing string) {
	check := func(number, bytes uint64, suffix string) {
		name := fmt.Sprintf("%06d%s", number, suffix)
		if fs.IsShorter(name, bytes) {
			missing = name
		}
	}
	_ = WithFiles(db, func(files LSMFiles) error {
		for _, table := range files.Tables {
			check(table.file, table.fileBytes, ".sst")
		}
		for _, blob := range files.blobs {
			check(blob.number, blob.bytes, blobSuffix)
		}
		return nil
	})
	return missing
}
