package disk

import (
	"errors"
	"fmt"
	iofs "io/fs"
	"sync/atomic"
	"syscall"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// DirectoryFS waits while the store's directory is renamed. Otherwise a new WAL or table would end the process, and a
// table that cannot be opened would count as corrupt.
type DirectoryFS struct {
	vfs.FS
	// Await blocks until the directory is in place, and reports whether it was absent. It fails if the directory does
	// not return.
	Await func() (wasAbsent bool, err error)
	// Absent makes the syncs of WALs wait too. The directory may be deleted, or a copy may be about to replace it, so
	// no write must be acknowledged.
	Absent atomic.Bool
}

// Unwrap implements vfs.FS.
func (fs *DirectoryFS) Unwrap() vfs.FS { return fs.FS }

// retry repeats an operation that has not found its path, once the directory is in place. The directory may be renamed
// again at any time, so the path counts as missing only if the directory was in place both before and after an attempt.
func (fs *DirectoryFS) retry(operation func() error) error {
	for attempt := 0; ; attempt++ {
		err := operation()
		if !errors.Is(err, iofs.ErrNotExist) {
			return err
		}
		wasAbsent, awaitErr := fs.Await()
		if awaitErr != nil {
			return awaitErr
		}
		if attempt > 0 && !wasAbsent {
			return err
		}
	}
}

func (fs *DirectoryFS) retryOpen(open func() (vfs.File, error)) (f vfs.File, err error) {
	err = fs.retry(func() error {
		f, err = open()
		return err
	})
	return f, err
}

// Create implements vfs.FS. Its error says if inodes are lacking.
func (fs *DirectoryFS) Create(path string, c vfs.DiskWriteCategory) (vfs.File, error) {
	f, err := fs.retryOpen(func() (vfs.File, error) { return fs.FS.Create(path, c) })
	if errors.Is(err, syscall.ENOSPC) {
		const ampleBytes = 1 << 20 // for an empty file
		usage, usageErr := fs.GetDiskUsage(fs.PathDir(path))
		if usageErr == nil && (usage.AvailBytes >= ampleBytes || usage.TotalBytes == 0) {
			err = fmt.Errorf("the disk has free space, but has probably run out of inodes (check `df -i`): %w", err)
		}
	}
	if err != nil {
		return nil, err
	}
	return directoryFile{f, fs}, nil
}

// ReuseForWrite implements vfs.FS.
func (fs *DirectoryFS) ReuseForWrite(oldPath, newPath string, c vfs.DiskWriteCategory) (vfs.File, error) {
	f, err := fs.FS.ReuseForWrite(oldPath, newPath, c)
	if err != nil {
		return nil, err
	}
	return directoryFile{f, fs}, nil
}

// directoryFile is a file that is open for writing.
type directoryFile struct {
	vfs.File
	fs *DirectoryFS
}

// SyncData implements vfs.File. Pebble syncs its WALs with this method.
func (f directoryFile) SyncData() error {
	if f.fs.Absent.Load() {
		if _, err := f.fs.Await(); err != nil {
			return err
		}
	}
	return f.File.SyncData()
}

// Open implements vfs.FS.
func (fs *DirectoryFS) Open(path string, options ...vfs.OpenOption) (vfs.File, error) {
	return fs.retryOpen(func() (vfs.File, error) { return fs.FS.Open(path, options...) })
}

// Link implements vfs.FS.
func (fs *DirectoryFS) Link(oldPath, newPath string) error {
	return fs.retry(func() error { return fs.FS.Link(oldPath, newPath) })
}

// MkdirAll implements vfs.FS. It waits first, or it would put a new directory in the way of the renamed one.
func (fs *DirectoryFS) MkdirAll(path string, mode iofs.FileMode) error {
	if _, err := fs.Await(); err != nil {
		return err
	}
	return fs.FS.MkdirAll(path, mode)
}
