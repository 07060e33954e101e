package encryption

import (
	"errors"
	iofs "io/fs"
	"strings"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kiloraft/kiloraft/storage/internal/disk"
)

// StaysPlain reports whether the files with a name are never encrypted. They are overwritten in place, or must be
// readable without a key. None has a key or a value of a user.
func StaysPlain(name string) bool {
	switch name {
	case disk.LockFileName, disk.BallastFileName, disk.SyncedFileName, "CONDEMNED", "REKEYING":
		return true
	}
	return strings.HasPrefix(name, disk.SyncedFileName+".")
}

// Wrap returns a file system that keeps its files in base, encrypted with key. For the nil key it returns base itself.
func Wrap(base vfs.FS, key *Key) vfs.FS {
	if key == nil {
		return base
	}
	return &encryptedFS{base, key}
}

// encryptedFS returns the errors of its base as they are. Pebble would not find ENOSPC in a joined one.
type encryptedFS struct {
	vfs.FS
	key *Key
}

// Unwrap implements vfs.FS.
func (fs *encryptedFS) Unwrap() vfs.FS { return fs.FS }

// Create implements vfs.FS.
func (fs *encryptedFS) Create(path string, category vfs.DiskWriteCategory) (vfs.File, error) {
	f, err := fs.FS.Create(path, category)
	return fs.wrap(path, f, err)
}

// ReuseForWrite implements vfs.FS.
func (fs *encryptedFS) ReuseForWrite(oldPath, newPath string, category vfs.DiskWriteCategory) (vfs.File, error) {
	f, err := fs.FS.ReuseForWrite(oldPath, newPath, category)
	return fs.wrap(newPath, f, err)
}

// Open implements vfs.FS.
func (fs *encryptedFS) Open(path string, options ...vfs.OpenOption) (vfs.File, error) {
	f, err := fs.FS.Open(path, options...)
	if err != nil || StaysPlain(fs.PathBase(path)) {
		return f, err
	}
	return &file{File: f, key: fs.key, path: path, readOnly: true}, nil
}

func (fs *encryptedFS) wrap(path string, writable vfs.File, err error) (vfs.File, error) {
	if err != nil || StaysPlain(fs.PathBase(path)) {
		return writable, err
	}
	return &file{File: writable, key: fs.key, path: path}, nil
}

// OpenReadWrite implements vfs.FS. It fails, because a write would use the file's key stream a second time.
func (fs *encryptedFS) OpenReadWrite(path string, _ vfs.DiskWriteCategory, _ ...vfs.OpenOption) (vfs.File, error) {
	return nil, &iofs.PathError{Op: "reopen an encrypted file", Path: path, Err: errors.ErrUnsupported}
}

// Stat implements vfs.FS.
func (fs *encryptedFS) Stat(path string) (vfs.FileInfo, error) {
	info, err := fs.FS.Stat(path)
	if err != nil || info.IsDir() || StaysPlain(fs.PathBase(path)) {
		return info, err
	}
	return bodyInfo{info}, nil
}

// bodyInfo describes a file without its header.
type bodyInfo struct{ vfs.FileInfo }

// Size implements vfs.FileInfo.
func (i bodyInfo) Size() int64 { return max(i.FileInfo.Size()-HeaderBytes, 0) }
