package disk

import (
	"encoding/binary"
	"errors"
	iofs "io/fs"
	"log/slog"
	"sync"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// Ballast is a file that only takes up space. It is deleted when a write finds the disk full,
// and the write is repeated. So a store whose disk was filled, by whomever, can still start, replay
// its WAL and flush it, and serve the deletes that free space. The ballast is as large as the
// largest memtable: that is what a flush needs before it can delete a WAL. It does not shrink with the
// memtables, because they can grow on a disk that has no space for a larger ballast.
//
// A failed write may be repeated, because the file system has refused it before it took any data.
// A failed sync may not, and ends the process as on any other disk.
type Ballast struct {
	fs   vfs.FS // below the one that calls Release
	log  *slog.Logger
	path string

	mu     sync.Mutex
	bytes  int64 // of the file; 0: there is none
	failed bool  // it cannot be created
}

// BallastFileName does not end in a number and a type, so Pebble ignores the file.
const BallastFileName = "BALLAST"

// WithBallast returns a file system that deletes the ballast when the disk is full, and then
// repeats the write that failed.
func WithBallast(fs vfs.FS, dir string, log *slog.Logger) (vfs.FS, *Ballast) {
	b := &Ballast{fs: fs, log: log, path: fs.PathJoin(dir, BallastFileName)}
	if info, err := fs.Stat(b.path); err == nil {
		b.bytes = info.Size()
		if allocated, known := allocatedBytes(info); known {
			b.bytes = min(b.bytes, allocated) // Restore replaces a sparse file
		}
	}
	return vfs.OnDiskFull(fs, b.Release), b
}

// Release deletes the file.
func (b *Ballast) Release() {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.bytes == 0 {
		return
	}
	if err := b.fs.Remove(b.path); err != nil {
		b.log.Error("storage: the disk is full, and the ballast file cannot be deleted", slog.String("file", b.path), slog.Any("error", err))
		return
	}
	b.bytes = 0
	b.log.Warn("storage: the disk is full; deleted the ballast file to keep the store running; free up disk space", slog.String("file", b.path))
}

// Restore creates the file with a size, unless it is there or would take more than the spare
// bytes of the disk. It needs no sync: after a crash the file is there, or is created again.
func (b *Ballast) Restore(bytes, spare int64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if info, err := b.fs.Stat(b.path); errors.Is(err, iofs.ErrNotExist) || (err == nil && info.Size() < b.bytes) {
		b.bytes = 0 // another program has deleted or truncated it
	}
	if b.bytes >= bytes || b.failed || spare+b.bytes < bytes {
		return
	}
	if err := b.create(bytes); err != nil {
		_ = b.fs.Remove(b.path)
		b.bytes, b.failed = 0, true
		b.log.Warn("storage: failed to create the ballast file; without it the node may not start on a full disk", slog.String("file", b.path), slog.Any("error", err))
		return
	}
	b.bytes = bytes
}

func (b *Ballast) create(bytes int64) error {
	f, err := b.fs.Create(b.path, vfs.WriteCategoryUnspecified)
	if err != nil {
		return err
	}
	if !reserveBlocks(f, bytes) {
		err = writeNoise(f, bytes)
	}
	return errors.Join(err, f.Close())
}

// reserveBlocks gives a file a size without writing it, and reports whether it takes that much space. Outside
// Linux Pebble's Preallocate does nothing, and some file systems refuse it or only pretend.
func reserveBlocks(f vfs.File, bytes int64) bool {
	if f.Preallocate(0, bytes) != nil {
		return false
	}
	info, err := f.Stat()
	if err != nil {
		return false
	}
	if allocated, _ := allocatedBytes(info); allocated < bytes {
		return false
	}
	_, err = f.WriteAt([]byte{0}, bytes-1)
	return err == nil
}

// writeNoise writes bytes that a file system cannot compress.
func writeNoise(f vfs.File, bytes int64) error {
	buffer, state := make([]byte, 1<<20), uint64(1)
	for ; bytes > 0; bytes -= int64(len(buffer)) {
		for i := 0; i < len(buffer); i += 8 { // xorshift
			state ^= state << 13
			state ^= state >> 7
			state ^= state << 17
			binary.LittleEndian.PutUint64(buffer[i:], state)
		}
		if _, err := f.Write(buffer[:min(bytes, int64(len(buffer)))]); err != nil {
			return err
		}
	}
	return nil
}
