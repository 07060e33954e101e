package disk

import (
	"cmp"
	"errors"
	"io"
	iofs "io/fs"
	"os"
	"strings"

	"github.com/cockroachdb/pebble/v2/vfs"
)

const (
	privateFileMode = 0o600
	// othersPermissions are the bits of a mode that admit users other than the owner.
	othersPermissions = 0o077
)

// systemFS is the operating system's file system, also while a test has replaced vfs.Default.
var systemFS = vfs.Default

// privateFS creates files and directories that only their owner can access. Pebble leaves the modes to the umask, which
// a library must not change. A chmod after the creation would come too late for a reader that has opened the file.
type privateFS struct{ vfs.FS }

// Private returns fs with modes 0600 and 0700 for all that it creates. A file system other than the operating system's
// is returned as it is.
func Private(fs vfs.FS) vfs.FS {
	if fs != systemFS {
		return fs
	}
	return privateFS{fs}
}

// Unwrap implements vfs.FS.
func (fs privateFS) Unwrap() vfs.FS { return fs.FS }

// createEmpty fails with iofs.ErrExist if the path exists. It never opens an existing file, because closing that would
// release the process's lock on it.
func createEmpty(path string) error {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, privateFileMode)
	if err != nil {
		return err
	}
	return f.Close()
}

func createIfMissing(path string) error {
	if err := createEmpty(path); !errors.Is(err, iofs.ErrExist) {
		return err
	}
	return nil
}

// Create implements vfs.FS. Like Pebble, it replaces an existing file: truncation would also hit its hard links.
func (fs privateFS) Create(path string, c vfs.DiskWriteCategory) (vfs.File, error) {
	err := createEmpty(path)
	for errors.Is(err, iofs.ErrExist) {
		if err = os.Remove(path); err == nil || errors.Is(err, iofs.ErrNotExist) {
			err = createEmpty(path)
		} else {
			break // a directory that is not empty also counts as iofs.ErrExist
		}
	}
	if err != nil {
		return nil, err
	}
	return fs.FS.OpenReadWrite(path, c)
}

// OpenReadWrite implements vfs.FS.
func (fs privateFS) OpenReadWrite(path string, c vfs.DiskWriteCategory, options ...vfs.OpenOption) (vfs.File, error) {
	if err := createIfMissing(path); err != nil {
		return nil, err
	}
	return fs.FS.OpenReadWrite(path, c, options...)
}

// Lock implements vfs.FS.
func (fs privateFS) Lock(path string) (io.Closer, error) {
	if err := createIfMissing(path); err != nil {
		return nil, err
	}
	return fs.FS.Lock(path)
}

// MkdirAll implements vfs.FS.
func (fs privateFS) MkdirAll(path string, mode iofs.FileMode) error {
	return fs.FS.MkdirAll(path, mode&^othersPermissions)
}

// MakePrivate takes all permissions from the group and from other users, for the entries of dir that isOwn names, and
// for all that is below them. It follows no symbolic link among these. It does the same for dir itself, unless dir
// belongs to another user or is shared with one. It returns the first entry that other users can still read, or nil.
//
// It does nothing unless fs is a result of Private for the operating system's file system.
func MakePrivate(fs vfs.FS, dir string, isOwn func(name string) bool) (exposed error) {
	if _, ok := fs.(privateFS); !ok {
		return nil
	}
	root, err := os.OpenRoot(dir)
	if err != nil {
		return err
	}
	defer root.Close()
	self, err := root.Stat(".")
	if err != nil {
		return err
	}
	shared := !belongsToProcess(self) || self.Mode()&iofs.ModeSticky != 0
	_ = iofs.WalkDir(root.FS(), ".", func(path string, entry iofs.DirEntry, err error) error {
		if err != nil || path == "." {
			return nil // Open reports what it needs and cannot read
		}
		info, err := root.Lstat(path)
		switch first, _, _ := strings.Cut(path, "/"); {
		case err != nil:
			return nil // it was deleted meanwhile
		case isOwn(first):
			exposed = cmp.Or(exposed, restrict(root, path, info))
			return nil
		case first != "lost+found" && !belongsToProcess(info):
			shared = true
		}
		if entry.IsDir() {
			return iofs.SkipDir
		}
		return nil
	})
	if self.Mode()&othersPermissions == 0 || (!shared && restrict(root, ".", self) == nil) {
		return nil // nobody else gets as far as the entries
	}
	return exposed
}

// restrict keeps the owner's permissions, and the setgid bit that Kubernetes sets for an fsGroup.
func restrict(root *os.Root, path string, info iofs.FileInfo) error {
	if mode := info.Mode(); mode&othersPermissions != 0 && (mode.IsRegular() || mode.IsDir()) {
		return root.Chmod(path, mode&^othersPermissions)
	}
	return nil
}
