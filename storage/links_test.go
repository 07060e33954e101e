package storage

import (
	"os"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// linklessFS fails as vfat and VirtualBox's shared folders do.
type linklessFS struct{ vfs.FS }

func (linklessFS) Link(source, target string) error {
	return &os.LinkError{Op: "link", Old: source, New: target, Err: syscall.EPERM}
}

func TestFilesAreCopiedWithoutHardLinks(t *testing.T) {
	fs := linklessFS{vfs.NewMem()}
	e := open(t, Config{Dir: "store", FS: fs})
	commit(t, e, func(b *Batch) { b.PutVersion(userKey("k"), 1, VersionHeader{}, nil) })
	if err := e.db.Flush(); err != nil {
		t.Fatal(err)
	}
	if _, err := e.SetAside(); err != nil {
		t.Error(err)
	}
	if err := keepLogs(fs, "store", "store/cut-1", []string{formatFileName}); err != nil {
		t.Error(err)
	}
}
