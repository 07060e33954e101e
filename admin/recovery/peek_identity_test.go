package recovery

import (
	"bytes"
	"errors"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"testing"

	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
)

func copyWithoutWALs(source, target string) error {
	entries, err := os.ReadDir(source)
	for _, entry := range entries {
		if name := entry.Name(); !entry.IsDir() && filepath.Ext(name) != ".log" && name != "BALLAST" {
			// Pebble may be deleting an obsolete file.
			if e := copyStoreFile(filepath.Join(source, name), filepath.Join(target, name)); !os.IsNotExist(e) {
				err = errors.Join(err, e)
			}
		}
	}
	return err
}

func TestPeekIdentityLeavesADamagedStoreAsItIs(t *testing.T) {
	dir, want := t.TempDir(), storage.Identity{Cluster: shard.ClusterID{7}, Node: 1}
	live := t.TempDir()
	for start := range 2 { // the second start moves the identity into a table
		e, err := storage.Open(storage.Config{Dir: live, Logger: slog.New(slog.DiscardHandler)})
		if err != nil {
			t.Fatal(err)
		}
		b := e.NewBatch()
		b.PutIdentity(want)
		synced := make(chan struct{})
		if err := e.CommitSync(b, 0, func() { close(synced) }); err != nil {
			t.Fatal(err)
		}
		if <-synced; start == 1 { // the files as a crash leaves them
			err = copyWithoutWALs(live, dir)
		}
		if err := errors.Join(err, e.Close()); err != nil {
			t.Fatal(err)
		}
	}
	files := func() map[string][]byte {
		all := map[string][]byte{}
		names, _ := filepath.Glob(filepath.Join(dir, "*"))
		for _, name := range names {
			all[name], _ = os.ReadFile(name)
		}
		return all
	}
	before := files()
	if got, err := PeekIdentity(dir); err != nil || got.Cluster != want.Cluster {
		t.Errorf("got %+v, %v", got, err)
	}
	if !maps.EqualFunc(before, files(), bytes.Equal) {
		t.Error("the store has changed")
	}
	if _, err := OpenOffline(dir); !errors.Is(err, storage.ErrDamaged) {
		t.Errorf("the store is not damaged: %v", err)
	}
}
