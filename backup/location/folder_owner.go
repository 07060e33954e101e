package location

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"
	"syscall"
)

// Only its owner can read a file of a backup. So one command with sudo, or with an odd umask, could leave files that
// the service cannot read. adopt prevents that, and skipClosed lets a backup go on beside those that are there.

// adopt gives a new file or folder the rights that a umask has taken, and if root has made it, the repository's owner.
// It ignores errors, because some file systems have neither modes nor owners.
func (f *folder) adopt(path string, mode fs.FileMode) {
	if info, err := os.Lstat(path); err == nil && info.Mode()&mode != mode {
		_ = os.Chmod(path, info.Mode()|mode)
	}
	if os.Geteuid() != 0 {
		return
	}
	if info, err := os.Stat(f.anchor()); err == nil {
		if owner := info.Sys().(*syscall.Stat_t); owner.Uid != 0 {
			_ = os.Lchown(path, int(owner.Uid), int(owner.Gid))
		}
	}
}

// skipClosed reports whether a file or folder that has failed with err counts as absent. See Options.Closed.
func (f *folder) skipClosed(name string, err error) bool {
	top, _, below := strings.Cut(name, "/")
	if f.closed == nil || !below || !errors.Is(err, fs.ErrPermission) || f.checkAnchor() != nil {
		return false
	}
	if _, known := f.reportedClosed.LoadOrStore(top, true); !known {
		f.closed(fmt.Errorf("read %s: %w", f.path(name), explainFileError(err)))
	}
	return true
}
