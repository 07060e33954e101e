package encryption

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	iofs "io/fs"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kiloraft/kiloraft/internal/keystream"
)

// file is the body of an encrypted file. As with any vfs.File, only calls of ReadAt may overlap with others.
type file struct {
	vfs.File
	key      *Key
	path     string
	readOnly bool

	reading    atomic.Pointer[keystream.Stream] // nil until a read-only file has shown a sound header
	readOffset int64

	writing     *keystream.Stream // nil before the first write
	header      []byte            // what remains to be written of it; nil once it is synced
	syncErr     error             // of the header
	writeOffset int64
}

// writeHeader writes and syncs a new header, unless that is done. After a failed write it continues where that ended.
func (f *file) writeHeader() error {
	if f.writing == nil {
		salt := f.key.newSalt()
		f.header, f.writing = f.key.newHeader(salt[:])
		f.header = append(f.header, make([]byte, HeaderBytes-len(f.header))...)
	}
	if f.header == nil {
		return f.syncErr
	}
	n, err := f.File.Write(f.header)
	if err != nil {
		f.header = f.header[n:]
		return err
	}
	f.header, f.syncErr = nil, f.File.SyncData()
	return f.syncErr
}

// Write implements vfs.File.
func (f *file) Write(p []byte) (int, error) {
	if err := f.writeHeader(); err != nil {
		return 0, err
	}
	n, err := f.writing.Write(f.File, p, f.writeOffset)
	f.writeOffset += int64(n)
	return n, err
}

// WriteAt implements vfs.File. It takes only zeros beyond what was written, and does not encrypt them.
func (f *file) WriteAt(p []byte, offset int64) (int, error) {
	if offset < f.writeOffset || bytes.Count(p, []byte{0}) != len(p) {
		return 0, &iofs.PathError{Op: "overwrite an encrypted file", Path: f.path, Err: errors.ErrUnsupported}
	}
	if err := f.writeHeader(); err != nil {
		return 0, err
	}
	return f.File.WriteAt(p, HeaderBytes+offset)
}

// readStream returns the stream that the header on the disk names, or io.EOF if the file is empty. A writer is asked
// only whether its file is still sound, so it checks the header each time.
func (f *file) readStream() (*keystream.Stream, error) {
	if stream := f.reading.Load(); stream != nil {
		return stream, nil
	}
	header, err := readHeader(f.File)
	if err != nil {
		return nil, err
	}
	if !header.HasBody {
		return nil, io.EOF
	}
	stream := header.stream(f.key)
	if stream == nil {
		return nil, fmt.Errorf("%s: %w", f.path, ErrHeader)
	}
	if f.readOnly {
		f.reading.Store(stream)
	}
	return stream, nil
}

// ReadAt implements vfs.File.
func (f *file) ReadAt(p []byte, offset int64) (int, error) {
	stream, err := f.readStream()
	if err != nil {
		return 0, err
	}
	n, err := f.File.ReadAt(p, HeaderBytes+offset)
	stream.XOR(p[:n], p[:n], offset)
	return n, err
}

// Read implements vfs.File.
func (f *file) Read(p []byte) (int, error) {
	n, err := f.ReadAt(p, f.readOffset)
	f.readOffset += int64(n)
	if n > 0 && errors.Is(err, io.EOF) {
		err = nil
	}
	return n, err
}

// Preallocate implements vfs.File.
func (f *file) Preallocate(offset, length int64) error {
	return f.File.Preallocate(HeaderBytes+offset, length)
}

// Prefetch implements vfs.File.
func (f *file) Prefetch(offset, length int64) error {
	return f.File.Prefetch(HeaderBytes+offset, length)
}

// SyncTo implements vfs.File.
func (f *file) SyncTo(length int64) (fullSync bool, err error) {
	return f.File.SyncTo(HeaderBytes + length)
}

// Stat implements vfs.File.
func (f *file) Stat() (vfs.FileInfo, error) {
	info, err := f.File.Stat()
	if err != nil {
		return nil, err
	}
	return bodyInfo{info}, nil
}
