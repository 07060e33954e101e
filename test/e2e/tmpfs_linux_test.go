package e2e

import (
	"errors"
	"os"
	"path/filepath"
	"strconv"
	"syscall"
	"testing"
)

// tmpfs is a small file system for the store of one node.
type tmpfs struct {
	t   *testing.T
	dir string
}

// moveToTmpfs moves the store of a stopped node to a new tmpfs. If this process may not mount
// one, the test is skipped.
func moveToTmpfs(p *process, options string) *tmpfs {
	t := p.t
	t.Helper()
	fs := &tmpfs{t: t, dir: p.Store + ".disk"}
	if err := os.Mkdir(fs.dir, 0o700); err != nil {
		t.Fatal(err)
	}
	err := syscall.Mount("tmpfs", fs.dir, "tmpfs", 0, options)
	if errors.Is(err, syscall.EPERM) || errors.Is(err, syscall.EACCES) || errors.Is(err, syscall.ENODEV) {
		t.Skipf("a tmpfs cannot be mounted here (it takes root): %v", err) //lacking: the right to mount
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { // runs before the temporary folder is removed
		p.Kill()
		if err := syscall.Unmount(fs.dir, 0); err != nil {
			t.Error(err)
		}
	})
	moved := filepath.Join(fs.dir, "store")
	if err := os.CopyFS(moved, os.DirFS(p.Store)); err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(os.Chmod(moved, 0o700), os.RemoveAll(p.Store), os.Symlink(moved, p.Store)); err != nil {
		t.Fatal(err)
	}
	return fs
}

func (fs *tmpfs) stat() (s syscall.Statfs_t) {
	fs.t.Helper()
	if err := syscall.Statfs(fs.dir, &s); err != nil {
		fs.t.Fatal(err)
	}
	return s
}

func (fs *tmpfs) ballastFile() string { return filepath.Join(fs.dir, "ballast") }

// fill writes a file until at most free bytes are free.
func (fs *tmpfs) fill(free int64) {
	fs.t.Helper()
	f, err := os.OpenFile(fs.ballastFile(), os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o600)
	if err != nil {
		fs.t.Fatal(err)
	}
	defer f.Close()
	for {
		s := fs.stat()
		missing := int64(s.Bavail)*s.Bsize - free
		if missing <= 0 {
			return
		}
		if _, err := f.Write(make([]byte, min(missing, 1<<20))); err != nil && !errors.Is(err, syscall.ENOSPC) {
			fs.t.Fatal(err)
		}
	}
}

// removeBallast removes what fill has written.
func (fs *tmpfs) removeBallast() {
	fs.t.Helper()
	if err := os.Remove(fs.ballastFile()); err != nil {
		fs.t.Fatal(err)
	}
}

// limitNewFiles sets how many more files can be created. With 0, files that exist can still
// grow, and creating one fails with ENOSPC.
func (fs *tmpfs) limitNewFiles(more uint64) {
	fs.t.Helper()
	s := fs.stat()
	if err := syscall.Mount("tmpfs", fs.dir, "tmpfs", syscall.MS_REMOUNT, "nr_inodes="+strconv.FormatUint(s.Files-s.Ffree+more, 10)); err != nil {
		fs.t.Fatal(err)
	}
}
