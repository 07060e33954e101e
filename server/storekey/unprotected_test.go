package storekey

import (
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/kiloraft/kiloraft/etcd/datadir"
	"github.com/kiloraft/kiloraft/storage"
	"github.com/kiloraft/kiloraft/storage/encryption"
)

func TestKeptDataIsFound(t *testing.T) {
	t.Chdir(t.TempDir())
	dir, key := datadir.Dir("d[1]"), encryption.NewKey([32]byte{1})
	old, err := storage.Open(storage.Config{Dir: dir.OldStore(), Keys: encryption.Keys{key}})
	must(t, err)
	must(t, old.Close())
	must(t, dir.PlaceDecoy())
	if paths := Unprotected(dir.Store(), dir, dir.File("elsewhere"), key.String()); len(paths) > 0 {
		t.Errorf("all is under the key, except %q", paths)
	}
	for _, name := range []string{"kiloraft/format1/000001.sst", "snap/db.etcd.1", "snap/db.etcd.2", "snap/9.snap.db",
		"wal/0-0.wal", "elsewhere/0-0.wal"} {
		must(t, os.MkdirAll(filepath.Dir(dir.File(name)), 0o700))
		must(t, os.WriteFile(dir.File(name), nil, 0o600))
	}
	want := []string{dir.File("kiloraft/format1"), dir.File("snap/db.etcd*"), dir.File("snap/*.snap*"),
		dir.File("wal/*.wal"), dir.File("elsewhere/*.wal"), dir.OldStore()}
	if paths := Unprotected(dir.Store(), dir, dir.File("elsewhere"), "another"); !slices.Equal(paths, want) {
		t.Errorf("%q, want %q", paths, want)
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
