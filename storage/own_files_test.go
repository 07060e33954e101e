package storage

import (
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
)

// useStore opens a store, makes it write all kinds of files, and returns its log.
func useStore(t *testing.T, dir string) string {
	t.Helper()
	var log strings.Builder
	e, err := Open(Config{Dir: dir, MemoryBytes: memoryBytesMin, LiveCopies: true,
		Logger: slog.New(slog.NewTextHandler(&log, nil))})
	if err != nil {
		t.Fatal(err)
	}
	if _, err := e.SetAside(); err != nil {
		t.Fatal(err)
	}
	if err := e.Close(); err != nil {
		t.Fatal(err)
	}
	return log.String()
}

// openModes returns the modes of the entries of dir that admit other users. "." is dir itself.
func openModes(t *testing.T, dir string) map[string]fs.FileMode {
	t.Helper()
	modes := map[string]fs.FileMode{}
	err := fs.WalkDir(os.DirFS(dir), ".", func(path string, _ fs.DirEntry, _ error) error {
		info, err := os.Lstat(filepath.Join(dir, path))
		if err == nil && info.Mode().Perm()&0o077 != 0 {
			modes[path] = info.Mode().Perm()
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return modes
}

// openToAll gives a store the modes that an earlier release or Kubernetes leaves.
func openToAll(t *testing.T, dir string) {
	t.Helper()
	err := filepath.WalkDir(dir, func(path string, entry fs.DirEntry, _ error) error {
		if entry.IsDir() {
			return os.Chmod(path, fs.ModeSetgid|0o775)
		}
		return os.Chmod(path, 0o664)
	})
	if err != nil {
		t.Fatal(err)
	}
}

func TestStoreIsPrivate(t *testing.T) {
	defer syscall.Umask(syscall.Umask(0))
	dir := t.TempDir()
	for _, start := range []string{"in an existing directory", "with files that are open to all"} {
		openToAll(t, dir)
		if log := useStore(t, dir); strings.Contains(log, "private") {
			t.Errorf("%s: %s", start, log)
		}
		if modes := openModes(t, dir); len(modes) > 0 {
			t.Errorf("%s: %v", start, modes)
		}
	}
	entries, _ := os.ReadDir(dir)
	for _, entry := range entries {
		if !OwnsName(entry.Name()) {
			t.Errorf("the store does not know its %s", entry.Name())
		}
	}
}

func TestOtherFilesKeepTheirModes(t *testing.T) {
	const otherUser = 4242
	for _, c := range []struct {
		name, givenAway string
		dirStays        bool
	}{
		{"one user", "", false},
		{"a mounted file system", "lost+found", false},
		{"a volume of another user", ".", true},
		{"a shared directory", "notes.txt", true},
	} {
		t.Run(c.name, func(t *testing.T) {
			if c.givenAway != "" && os.Geteuid() != 0 {
				t.Skip("only root can give files away") //lacking: root
			}
			dir, outside := t.TempDir(), filepath.Join(t.TempDir(), "outside")
			in := func(name string) string { return filepath.Join(dir, name) }
			check := func(errs ...error) {
				for _, err := range errs {
					if err != nil {
						t.Fatal(err)
					}
				}
			}
			check(os.Mkdir(in("lost+found"), 0o700))
			useStore(t, dir)
			check(os.WriteFile(in("notes.txt"), nil, 0o600), os.WriteFile(in("lost+found/000001.log"), nil, 0o600),
				os.WriteFile(outside, nil, 0o600), os.Symlink(outside, in("set-aside/link")))
			openToAll(t, dir)
			if c.givenAway != "" {
				check(os.Chown(in(c.givenAway), otherUser, otherUser))
			}
			useStore(t, dir)

			modes := openModes(t, dir)
			if _, stays := modes["."]; stays != c.dirStays {
				t.Errorf("the directory is open to others: %v", stays)
			}
			delete(modes, ".")
			delete(modes, "set-aside/link")
			if len(modes) != 3 || modes["notes.txt"] != 0o664 || modes["lost+found"] != 0o775 ||
				modes["lost+found/000001.log"] != 0o664 {
				t.Errorf("open to others: %v", modes)
			}
			if info, err := os.Stat(outside); err != nil || info.Mode().Perm() != 0o664 {
				t.Errorf("the target of a link: %v, %v", info.Mode(), err)
			}
		})
	}
}
