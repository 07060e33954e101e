package scratch

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
)

func create(t *testing.T, parent string) *Store {
	t.Helper()
	s, err := Create(parent)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func TestAbandonedStoresAreRemoved(t *testing.T) {
	parent := t.TempDir()
	other := filepath.Join(parent, "other")
	if err := errors.Join(os.MkdirAll(other+"/file", 0o700), os.Symlink(other, filepath.Join(parent, folderPrefix+"link"))); err != nil {
		t.Fatal(err)
	}
	running, killed := create(t, parent), create(t, parent)
	_ = killed.folder.lock.Close()
	if err := create(t, parent).Close(); err != nil {
		t.Fatal(err)
	}
	for path, stays := range map[string]bool{running.folder.path(): true, killed.folder.path(): false, other + "/file": true} {
		if _, err := os.Stat(path); (err == nil) != stays {
			t.Errorf("%s: %v", path, err)
		}
	}
	if err := running.Close(); err != nil {
		t.Fatal(err)
	}
	if left, _ := os.ReadDir(parent); len(left) != 2 {
		t.Errorf("left: %v", left)
	}
}

// fullDisk creates files, and cannot write to them.
type fullDisk struct{ vfs.FS }

func (fs fullDisk) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	f, err := fs.FS.Create(name, category)
	return fullFile{f}, err
}

type fullFile struct{ vfs.File }

func (fullFile) Write([]byte) (int, error) { return 0, syscall.ENOSPC }

func TestFullDiskIsAnError(t *testing.T) {
	s := create(t, t.TempDir())
	defer s.Close()
	s.fs = fullDisk{s.fs}
	value := []byte(strings.Repeat("x", 1<<20))
	for i := range 3 * memTableBytes / len(value) {
		if err := s.Set(fmt.Append(nil, i), nil, value); errors.Is(err, syscall.ENOSPC) {
			return
		} else if err != nil {
			t.Fatal(err)
		}
	}
	t.Error("the store grows in memory")
}

// Small flushes make sublevels as large ones would.
func TestLastValueWinsAcrossCompactions(t *testing.T) {
	s := create(t, t.TempDir())
	defer s.Close()
	const rounds = 3 * sublevelsMax
	for i := range rounds {
		value := fmt.Append(nil, i)
		s.unflushedBytes = memTableBytes
		if err := errors.Join(s.Set([]byte("a"), []byte("round "), value), s.Set([]byte("z"), nil, value), s.Flush()); err != nil {
			t.Fatal(err)
		}
		if n := s.db.Metrics().Levels[0].Sublevels; n > sublevelsMax+1 {
			t.Fatalf("%d sublevels", n)
		}
	}
	cursor, err := s.Scan(nil, []byte("z"))
	if err != nil {
		t.Fatal(err)
	}
	defer cursor.Close()
	for _, want := range []string{fmt.Sprint("a=round ", rounds-1), "="} {
		if key, value, err := cursor.Next(); err != nil || string(key)+"="+string(value) != want {
			t.Errorf("got %s=%s, %v; want %s", key, value, err, want)
		}
	}
}

func TestDiskShowsNoValue(t *testing.T) {
	s, value := create(t, t.TempDir()), "a-secret-0123456789"
	defer s.Close()
	if err := errors.Join(s.Set([]byte("k"), nil, []byte(value)), s.Flush(), s.db.Flush()); err != nil {
		t.Fatal(err)
	}
	tables, _ := filepath.Glob(filepath.Join(s.folder.path(), "db", "*.sst"))
	if len(tables) != 1 {
		t.Fatalf("the tables are %v", tables)
	}
	if content, err := os.ReadFile(tables[0]); err != nil || strings.Contains(string(content), value) {
		t.Errorf("the table shows the value; %v", err)
	}
}
