package crashtest

import (
	"os"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// system is the machine's file system, also while a test has replaced vfs.Default.
var system = vfs.Default

// FS returns the file system through which a store uses the folder.
func (d *Disk) FS() vfs.FS { return watchedFS{system, d} }

type watchedFS struct {
	vfs.FS
	disk *Disk
}

func (fs watchedFS) Unwrap() vfs.FS { return fs.FS }

func (fs watchedFS) open(what, path string, open func() (vfs.File, error)) (vfs.File, error) {
	f := &watchedFile{disk: fs.disk, path: path}
	if err := fs.disk.do(what, path, func() (err error) { f.File, err = open(); return err }); err != nil {
		return nil, err
	}
	return f, nil
}

func (fs watchedFS) Create(path string, c vfs.DiskWriteCategory) (vfs.File, error) {
	return fs.open("creation", path, func() (vfs.File, error) { return fs.FS.Create(path, c) })
}

func (fs watchedFS) ReuseForWrite(source, target string, c vfs.DiskWriteCategory) (vfs.File, error) {
	return fs.open("reuse", target, func() (vfs.File, error) { return fs.FS.ReuseForWrite(source, target, c) })
}

func (fs watchedFS) OpenReadWrite(path string, c vfs.DiskWriteCategory, o ...vfs.OpenOption) (vfs.File, error) {
	return fs.open("opening", path, func() (vfs.File, error) { return fs.FS.OpenReadWrite(path, c, o...) })
}

func (fs watchedFS) OpenDir(path string) (vfs.File, error) {
	return fs.open("opening", path, func() (vfs.File, error) { return fs.FS.OpenDir(path) })
}

func (fs watchedFS) Link(source, target string) error {
	return fs.disk.do("link", target, func() error { return fs.FS.Link(source, target) })
}

func (fs watchedFS) Rename(source, target string) error {
	return fs.disk.do("rename", source, func() error { return fs.FS.Rename(source, target) })
}

func (fs watchedFS) Remove(path string) error {
	return fs.disk.do("removal", path, func() error { return fs.FS.Remove(path) })
}

func (fs watchedFS) RemoveAll(path string) error {
	return fs.disk.do("removal", path, func() error { return fs.FS.RemoveAll(path) })
}

func (fs watchedFS) MkdirAll(path string, mode os.FileMode) error {
	return fs.disk.do("creation", path, func() error { return fs.FS.MkdirAll(path, mode) })
}

// watchedFile has no crash point at a write: the next point has all of it, some blocks, or nothing.
type watchedFile struct {
	vfs.File
	disk *Disk
	path string
}

func (f *watchedFile) Write(p []byte) (int, error) {
	f.disk.mu.Lock()
	defer f.disk.mu.Unlock()
	return f.File.Write(p)
}

func (f *watchedFile) WriteAt(p []byte, offset int64) (int, error) {
	f.disk.mu.Lock()
	defer f.disk.mu.Unlock()
	return f.File.WriteAt(p, offset)
}

func (f *watchedFile) Sync() error     { return f.disk.sync(f.path) }
func (f *watchedFile) SyncData() error { return f.disk.sync(f.path) }

// SyncTo guarantees nothing.
func (f *watchedFile) SyncTo(int64) (full bool, err error) { return false, nil }
