package location_test

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"syscall"
	"testing"

	"github.com/kiloraft/kiloraft/backup/location"
)

const serviceUser = 65534

func expectEverywhere(t *testing.T, root string, holds func(fs.FileInfo) bool) {
	t.Helper()
	check(t, filepath.Walk(root, func(path string, info fs.FileInfo, err error) error {
		if err == nil && !holds(info) {
			t.Errorf("%s has the mode %v and the owner %d", path, info.Mode(), info.Sys().(*syscall.Stat_t).Uid)
		}
		return err
	}))
}

func TestRootLeavesItsFilesToTheOwner(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("it needs root") //lacking: root
	}
	isOfService := func(info fs.FileInfo) bool { return info.Sys().(*syscall.Stat_t).Uid == serviceUser }
	root := t.TempDir()
	check(t, os.Chown(root, serviceUser, serviceUser))
	put(t, openFolder(t, root), "repository", "first/events/1")
	expectEverywhere(t, root, isOfService)

	check(t, os.Chown(root, 0, 0)) // as the root of a volume that everybody may write
	l := openFolder(t, root)
	_, err := l.Get(t.Context(), "repository")
	check(t, err)
	put(t, l, "second/events/1")
	expectEverywhere(t, root+"/second", isOfService)
}

func TestUmaskTakesNoRightOfTheOwner(t *testing.T) {
	root := t.TempDir() + "/backup"
	defer syscall.Umask(syscall.Umask(0o777))
	put(t, openFolder(t, root), "chain/events/1")
	expectEverywhere(t, root, func(info fs.FileInfo) bool { return info.Mode() == 0o600 || info.Mode() == fs.ModeDir|0o700 })
}

func TestOnlyAWriterSkipsClosedFiles(t *testing.T) {
	root := t.TempDir()
	check(t, errors.Join(os.Chmod(filepath.Dir(root), 0o755), os.Chmod(root, 0o777)))
	if os.Geteuid() == 0 { // root reads everything
		runtime.LockOSThread() // the thread ends with the test
		check(t, syscall.Setfsuid(serviceUser))
		defer func() { check(t, syscall.Setfsuid(0)) }()
	}
	reader := openFolder(t, root)
	put(t, reader, "repository", "closed/1", "open/1", "open/closed")
	check(t, errors.Join(os.Chmod(root+"/closed", 0), os.Chmod(root+"/open/closed", 0)))
	defer os.Chmod(root+"/closed", 0o700)

	var warnings []error
	writer, err := location.Open(t.Context(), root, location.Options{Closed: func(err error) { warnings = append(warnings, err) }})
	check(t, err)
	expectNames(t, writer, "open/1 open/closed repository")
	for _, name := range []string{"closed/1", "open/closed"} {
		if _, err := writer.Get(t.Context(), name); !errors.Is(err, location.ErrNotFound) {
			t.Errorf("the writer reads %s: %v", name, err)
		}
		_, err := reader.Get(t.Context(), name)
		expectError(t, err, "chown -R")
	}
	if err := writer.Delete(t.Context(), "closed/1"); !errors.Is(err, location.ErrDenied) { // an expiry goes on with other files
		t.Errorf("a delete: %v", err)
	}
	if len(warnings) != 2 {
		t.Errorf("the warnings are %v", warnings)
	}
	for _, err = range reader.List(t.Context(), "") {
	}
	expectError(t, err, "chown -R")

	// Nothing counts as absent while the repository itself is out of reach.
	_, err = writer.Get(t.Context(), "repository")
	check(t, err)
	check(t, os.Rename(root+"/repository", root+"/closed-repository"))
	if _, err := writer.Get(t.Context(), "closed/1"); err == nil || errors.Is(err, location.ErrNotFound) {
		t.Errorf("without the repository: %v", err)
	}
}
