package location

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
)

// An unmounted disk leaves a missing or an empty folder, and files that are written there land on the
// wrong disk. So the first Put creates the root but never its parent, and once the root has been seen,
// every operation requires its anchor. The anchor is the first file directly in the root that was read
// or written, or else the root itself. Unlike a device number, it is the same after the next mount.

// ensureRoot creates the root if it has never been seen, and otherwise checks its anchor.
func (f *folder) ensureRoot() error {
	f.tree.Lock()
	defer f.tree.Unlock()
	if f.anchor() != "" {
		return f.checkAnchor()
	}
	parent := filepath.Dir(f.root)
	switch err := os.Mkdir(f.root, folderMode); {
	case errors.Is(err, fs.ErrNotExist):
		return fmt.Errorf("the directory %s does not exist; mount its disk, or create it", parent)
	case err != nil && !errors.Is(err, fs.ErrExist):
		return err
	case err == nil:
		f.adopt(f.root, folderMode)
	}
	if err := syncFolder(parent); err != nil {
		return err
	}
	f.saw("")
	return nil
}

func (f *folder) anchor() string {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.mu.anchor
}

// checkAnchor returns an error if the root is not the one that has been seen.
func (f *folder) checkAnchor() error {
	anchor := f.anchor()
	if anchor == "" {
		return nil
	}
	_, err := os.Stat(anchor)
	switch {
	case !isAbsent(err):
		return err
	case f.anchor() != anchor:
		return f.checkAnchor() // Delete has removed it
	}
	return fmt.Errorf("%s has vanished: its disk is unmounted, or it was deleted; bring it back", anchor)
}

// saw notes that a file exists, or the root if name is empty.
func (f *folder) saw(name string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.mu.anchor == "" {
		f.mu.anchor = f.root
	}
	if f.mu.anchor == f.root && !strings.Contains(name, "/") {
		f.mu.anchor = f.path(name)
	}
}

// forget notes that a file is about to be deleted.
func (f *folder) forget(name string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.mu.anchor == f.path(name) {
		f.mu.anchor = f.root
	}
}

// mountTables are the paths of two files in the format of fstab.
type mountTables struct{ configured, mounted string }

var systemMounts = mountTables{configured: "/etc/fstab", mounted: "/proc/self/mounts"}

// checkMounted returns an error if root would land in the empty mount point of a disk that is not mounted. A new process has no
// anchor, and would begin a second repository there. A system that lacks a table passes.
func (t mountTables) checkMounted(root string) error {
	dir, err := filepath.EvalSymlinks(root)
	if errors.Is(err, fs.ErrNotExist) {
		dir, err = filepath.EvalSymlinks(filepath.Dir(root))
	}
	if err != nil || !isEmptyFolder(dir) {
		return nil
	}
	configured, configuredErr := os.ReadFile(t.configured)
	mounted, mountedErr := os.ReadFile(t.mounted)
	if configuredErr == nil && mountedErr == nil && hasMountPoint(string(configured), dir) && !hasMountPoint(string(mounted), dir) {
		return fmt.Errorf("%s is not mounted, though %s lists it; mount it", dir, t.configured)
	}
	return nil
}

func hasMountPoint(table, dir string) bool {
	for line := range strings.Lines(table) {
		fields := strings.Fields(line)
		if len(fields) >= 2 && !strings.HasPrefix(fields[0], "#") && filepath.Clean(strings.ReplaceAll(fields[1], `\040`, " ")) == dir {
			return true
		}
	}
	return false
}

func isEmptyFolder(path string) bool {
	dir, err := os.Open(path)
	if err != nil {
		return false
	}
	defer dir.Close()
	_, err = dir.Readdirnames(1)
	return err == io.EOF
}
