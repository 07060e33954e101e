package spool

import (
	"crypto/rand"
	"errors"
	"os"

	"github.com/kiloraft/kiloraft/internal/keystream"
)

// File is a temporary file, encrypted with a key that exists only in memory. The disk keeps its blocks after it is
// closed, and may be that of an encrypted store. Only calls of ReadAt may overlap.
type File struct {
	file   *os.File
	stream *keystream.Stream
	bytes  int64
}

// TempFile returns an empty file without a name on the disk of dir; "" is os.TempDir. The caller closes it.
func TempFile(dir string) (*File, error) {
	f, err := PlainTempFile(dir)
	if err != nil {
		return nil, err
	}
	var key [keystream.KeyBytes]byte
	_, _ = rand.Read(key[:]) // never fails
	return &File{file: f, stream: keystream.New(key)}, nil
}

// PlainTempFile is TempFile without encryption. It is for a database of etcd, which bbolt maps into memory.
func PlainTempFile(dir string) (*os.File, error) {
	f, err := os.CreateTemp(dir, "kiloraft-spool-")
	if err != nil {
		return nil, err
	}
	if err := os.Remove(f.Name()); err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return f, nil
}

// Write appends to the file.
func (f *File) Write(p []byte) (int, error) {
	n, err := f.stream.Write(f.file, p, f.bytes)
	f.bytes += int64(n)
	return n, err
}

// ReadAt implements io.ReaderAt.
func (f *File) ReadAt(p []byte, offset int64) (int, error) {
	n, err := f.file.ReadAt(p, offset)
	f.stream.XOR(p[:n], p[:n], offset)
	return n, err
}

// Close gives the file's space back.
func (f *File) Close() error { return f.file.Close() }
