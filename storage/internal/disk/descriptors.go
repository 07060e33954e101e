package disk

import (
	"errors"
	"log/slog"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
)

const (
	// descriptorPause is the time between two attempts to open a file.
	descriptorPause = 50 * time.Millisecond
	// descriptorAttempts bounds them: 30 s altogether.
	descriptorAttempts = 600
)

// descriptorFS waits when the process, or the machine, has no file descriptor left. That is not a
// failure of the disk, and passes when a connection is closed. Without it a flush that cannot create
// its table would end the process.
type descriptorFS struct {
	vfs.FS
	log    *slog.Logger
	logged atomic.Bool
}

// WaitForDescriptors returns a file system that waits for a file descriptor if none is left.
func WaitForDescriptors(fs vfs.FS, log *slog.Logger) vfs.FS { return &descriptorFS{FS: fs, log: log} }

// Unwrap implements vfs.FS.
func (fs *descriptorFS) Unwrap() vfs.FS { return fs.FS }

// retry calls open until it does not fail for the lack of a descriptor.
func (fs *descriptorFS) retry(open func() (vfs.File, error)) (vfs.File, error) {
	for attempt := 1; ; attempt++ {
		f, err := open()
		if !errors.Is(err, syscall.EMFILE) && !errors.Is(err, syscall.ENFILE) || attempt == descriptorAttempts {
			return f, err
		}
		if !fs.logged.Swap(true) {
			fs.log.Warn("storage: out of file descriptors; waiting for one to be released; raise the limit on open files", slog.Any("error", err))
		}
		time.Sleep(descriptorPause)
	}
}

// Create implements vfs.FS.
func (fs *descriptorFS) Create(name string, c vfs.DiskWriteCategory) (vfs.File, error) {
	return fs.retry(func() (vfs.File, error) { return fs.FS.Create(name, c) })
}

// ReuseForWrite implements vfs.FS. The file was renamed before an attempt to open it failed, so a
// later attempt creates it.
func (fs *descriptorFS) ReuseForWrite(old, name string, c vfs.DiskWriteCategory) (vfs.File, error) {
	return fs.retry(func() (vfs.File, error) {
		if _, err := fs.FS.Stat(old); err != nil {
			return fs.FS.Create(name, c)
		}
		return fs.FS.ReuseForWrite(old, name, c)
	})
}

// Open implements vfs.FS.
func (fs *descriptorFS) Open(name string, options ...vfs.OpenOption) (vfs.File, error) {
	return fs.retry(func() (vfs.File, error) { return fs.FS.Open(name, options...) })
}

// OpenReadWrite implements vfs.FS.
func (fs *descriptorFS) OpenReadWrite(name string, c vfs.DiskWriteCategory, options ...vfs.OpenOption) (vfs.File, error) {
	return fs.retry(func() (vfs.File, error) { return fs.FS.OpenReadWrite(name, c, options...) })
}

// OpenDir implements vfs.FS.
func (fs *descriptorFS) OpenDir(name string) (vfs.File, error) {
	return fs.retry(func() (vfs.File, error) { return fs.FS.OpenDir(name) })
}
