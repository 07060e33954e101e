package disk

import (
	"context"
	"errors"
	"fmt"
	iofs "io/fs"
	"strings"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/sstable"
	"github.com/cockroachdb/pebble/v2/sstable/blob"
	"github.com/cockroachdb/pebble/v2/sstable/block"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// Damage to a blob file must end the store as damage to a table does (storage/corruption.go). Pebble 2.1 falls short of that:
//
//   - pebble.Open compares only tables with the manifest.
//   - An iterator that meets a corrupt block returns an error, but sends no DataCorruption event.
//   - A missing file, a corrupt footer, and any failed read or write in a rewrite make Pebble panic.
//
// So CheckBlobFiles compares them with the manifest, and BlobFS checks what Pebble reads before Pebble does.

const blobSuffix = ".blob"

// IsBlobFile reports whether a name or a path is that of a blob file.
func IsBlobFile(name string) bool { return strings.HasSuffix(name, blobSuffix) }

// CheckBlobFiles returns an error unless each blob file exists and has its size.
func CheckBlobFiles(db *pebble.DB, fs vfs.FS, dir string) error {
	return WithFiles(db, func(files LSMFiles) error {
		for _, f := range files.blobs {
			info, err := fs.Stat(fs.PathJoin(dir, fmt.Sprintf("%06d%s", f.number, blobSuffix)))
			if err != nil {
				return err
			}
			if uint64(info.Size()) != f.bytes {
				return fmt.Errorf("%s: object size mismatch: %d bytes on disk, %d in the manifest", info.Name(), info.Size(), f.bytes)
			}
		}
		return nil
	})
}

// BlobFS checks the blob files that are read through it, and reads ahead in them (read_ahead.go).
type BlobFS struct {
	vfs.FS
	// Damaged reports damage, and returns an error in which Pebble does not recognize it.
	Damaged func(path string, cause error) error
	// ReadAheadBytes is about how much of the page cache a scan may fill in advance, in all files together.
	ReadAheadBytes int64

	open atomic.Int64 // blob files
}

// Unwrap implements vfs.FS.
func (fs *BlobFS) Unwrap() vfs.FS { return fs.FS }

// Open implements vfs.FS.
func (fs *BlobFS) Open(path string, options ...vfs.OpenOption) (vfs.File, error) {
	f, err := fs.FS.Open(path, options...)
	switch {
	case !IsBlobFile(path):
		return f, err
	case errors.Is(err, iofs.ErrNotExist):
		return nil, fs.Damaged(path, err)
	case err != nil:
		return nil, err
	}
	size, err := checkBlobFooter(f)
	if pebble.IsCorruptionError(err) {
		err = fs.Damaged(path, err)
	}
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	fs.open.Add(1)
	return &checkedBlobFile{File: f, fs: fs, path: path, size: size, ahead: readAhead{fileBytes: size}}, nil
}

// checkBlobFooter reads the footer of a blob file, and returns the size of the file. f stays open.
func checkBlobFooter(f vfs.File) (size int64, err error) {
	readable, err := sstable.NewSimpleReadable(keptOpen{f})
	if err != nil {
		return 0, err
	}
	size = readable.Size()
	reader, err := blob.NewFileReader(context.Background(), readable, blob.FileReaderOptions{})
	if err != nil {
		return 0, err
	}
	return size, reader.Close()
}

// keptOpen is a file that its reader cannot close.
type keptOpen struct{ vfs.File }

func (keptOpen) Close() error { return nil }

// checkedBlobFile is a blob file with a sound footer. Each of Pebble's reads is of that footer, or of one block and its trailer.
type checkedBlobFile struct {
	vfs.File
	fs   *BlobFS
	path string
	size int64

	ahead readAhead
}

// Close implements vfs.File.
func (f *checkedBlobFile) Close() error {
	f.fs.open.Add(-1)
	return f.File.Close()
}

// ReadAt implements vfs.File.
func (f *checkedBlobFile) ReadAt(p []byte, offset int64) (int, error) {
	start, length := f.ahead.note(offset, int64(len(p)), readAheadBytes(f.fs.ReadAheadBytes, f.fs.open.Load()))
	if length > 0 {
		_ = f.Prefetch(start, length) // only a hint
	}
	n, err := f.File.ReadAt(p, offset)
	if err != nil || offset+int64(n) == f.size {
		return n, err
	}
	handle := block.Handle{Offset: uint64(offset), Length: uint64(n - block.TrailerLen)}
	if err := block.ValidateChecksum(block.ChecksumTypeCRC32c, p, handle); err != nil {
		return 0, f.fs.Damaged(f.path, err)
	}
	return n, nil
}
