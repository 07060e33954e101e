package location_test

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/kiloraft/kiloraft/backup/location"
)

func openFolder(t *testing.T, root string) location.Location {
	t.Helper()
	l, err := location.Open(t.Context(), root, variables())
	check(t, err)
	return l
}

// expectOnDisk compares all that lies below root, also folders and hidden files.
func expectOnDisk(t *testing.T, root, want string) {
	t.Helper()
	var paths []string
	check(t, fs.WalkDir(os.DirFS(root), ".", func(path string, _ fs.DirEntry, err error) error {
		paths = append(paths, path)
		return err
	}))
	if got := strings.Join(paths[1:], " "); got != want {
		t.Fatalf("the folder holds %q, want %q", got, want)
	}
}

func TestOnlyPutCreatesTheFolder(t *testing.T) {
	t.Parallel()
	parent := t.TempDir()
	l := openFolder(t, parent+"/backup")
	if _, err := l.Get(t.Context(), "repository"); !errors.Is(err, location.ErrNotFound) || !strings.Contains(err.Error(), "does not exist") {
		t.Fatal(err)
	}
	expectNames(t, l, "")
	expectError(t, openFolder(t, parent+"/disk/backup").Put(t.Context(), "repository", nil), parent+"/disk does not exist; mount")
	expectOnDisk(t, parent, "")

	put(t, l, "chain/file")
	for _, path := range []string{"backup", "backup/chain", "backup/chain/file"} {
		info, err := os.Stat(filepath.Join(parent, path))
		if check(t, err); info.Mode().Perm()&0o077 != 0 {
			t.Errorf("%s has the mode %v", path, info.Mode())
		}
	}
}

func TestUnmountedFolder(t *testing.T) {
	t.Parallel()
	for _, leaves := range []string{"nothing", "an empty mount point"} {
		t.Run(leaves, func(t *testing.T) {
			parent, away := t.TempDir(), filepath.Join(t.TempDir(), "away")
			root, left := parent+"/backup", ""
			writer, reader := openFolder(t, root), openFolder(t, root)
			put(t, writer, "repository", "chain/file")
			_, err := reader.Get(t.Context(), "repository")
			check(t, err)

			check(t, os.Rename(root, away))
			if leaves != "nothing" {
				check(t, os.Mkdir(root, 0o700))
				left = "backup"
			}
			expectAllFail(t, writer, "unmounted")
			expectAllFail(t, reader, "unmounted")
			expectOnDisk(t, parent, left)

			check(t, os.RemoveAll(root))
			check(t, os.Rename(away, root))
			put(t, writer, "chain/later")
			expectNames(t, reader, "chain/file chain/later repository")
		})
	}
}

func TestLeftoversOfAKill(t *testing.T) {
	t.Parallel()
	root := t.TempDir()
	check(t, os.Mkdir(root+"/lost+found", 0o700))
	for _, name := range []string{".kiloraft-tmp-old", ".kiloraft-tmp-busy", ".DS_Store", "lost+found/1"} {
		check(t, os.WriteFile(filepath.Join(root, name), []byte("half"), 0o600))
		written := time.Now().Add(-time.Hour)
		if strings.HasSuffix(name, "busy") {
			written = time.Now().Add(time.Hour) // however slow the test is
		}
		check(t, os.Chtimes(filepath.Join(root, name), written, written))
	}
	l := openFolder(t, root)
	expectNames(t, l, "")
	expectOnDisk(t, root, ".DS_Store .kiloraft-tmp-busy .kiloraft-tmp-old lost+found lost+found/1")
	put(t, l, "file")
	expectOnDisk(t, root, ".DS_Store .kiloraft-tmp-busy file lost+found lost+found/1")
}

func TestFailedPutLeavesNothing(t *testing.T) {
	t.Parallel()
	root := t.TempDir()
	l := openFolder(t, root)
	put(t, l, "file")
	expectError(t, l.Put(t.Context(), "file/below", nil), "write "+root+"/file/below: not a directory")
	expectOnDisk(t, root, "file")
}

func TestEmptyFoldersGo(t *testing.T) {
	t.Parallel()
	root := t.TempDir()
	l := openFolder(t, root)
	put(t, l, "chain/full/1/range", "chain/events/1")
	check(t, l.Delete(t.Context(), "chain/full/1/range"))
	expectOnDisk(t, root, "chain chain/events chain/events/1")
	check(t, l.Delete(t.Context(), "chain/events/1"))
	expectOnDisk(t, root, "")
}

// Each process removes the folder that the other is about to write into.
func TestTwoProcessesShareAFolder(t *testing.T) {
	t.Parallel()
	root := t.TempDir()
	var group errgroup.Group
	for process := range 2 {
		l, name := openFolder(t, root), fmt.Sprint("chain/events/", process)
		group.Go(func() (err error) {
			for i := 0; i < 20 && err == nil; i++ {
				err = errors.Join(l.Put(t.Context(), name, nil), l.Delete(t.Context(), name))
			}
			return err
		})
	}
	check(t, group.Wait())
}

func TestForeignFilesInAFolder(t *testing.T) {
	t.Parallel()
	root := t.TempDir()
	check(t, os.WriteFile(root+"/huge", nil, 0o600))
	check(t, os.Truncate(root+"/huge", location.FileSizeMax+1))
	check(t, syscall.Mkfifo(root+"/pipe", 0o600))
	check(t, os.Symlink("nowhere", root+"/dangling"))
	l := openFolder(t, root)
	put(t, l, "chain/file", "chain.txt")
	expectNames(t, l, "chain.txt chain/file huge")
	missing := location.ErrNotFound
	for name, want := range map[string]error{"huge": location.ErrTooLarge, "pipe": missing, "dangling": missing, "chain": missing} {
		if _, err := l.Get(t.Context(), name); !errors.Is(err, want) {
			t.Errorf("%s: %v", name, err)
		}
	}
}
