package datadir

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	bolt "go.etcd.io/bbolt"
)

func TestInspect(t *testing.T) {
	const db, intent, store, log = "snap/db", "kiloraft.json", "kiloraft/KILORAFT", "wal/0-0.wal"
	const waiting, fulfilled = `{"initial-cluster-state":"new"}`, `{"fulfilled":true}`
	for name, c := range map[string]struct {
		files   map[string]string
		state   State
		refusal string
	}{
		"new":                    {nil, Empty, ""},
		"crash before the decoy": {map[string]string{intent: waiting}, Empty, ""},
		"crash before the store": {map[string]string{intent: waiting, db: decoy}, Kiloraft, ""},
		"a node":                 {map[string]string{intent: fulfilled, db: decoy, store: ""}, Kiloraft, ""},
		"a node after etcd":      {map[string]string{intent: fulfilled, db: decoy, store: "", log: ""}, Kiloraft, ""},
		"etcd's":                 {map[string]string{db: "\x00\x00"}, Etcd, ""},
		"etcd's, cut to nothing": {map[string]string{db: ""}, Etcd, ""},
		"more than the decoy":    {map[string]string{db: decoy + "x"}, Etcd, ""},
		"etcd's log alone":       {map[string]string{log: ""}, 0, "snap/db is missing"},
		"a copy of snap/db":      {map[string]string{db: decoy}, 0, "kiloraft is missing"},
		"the store is lost":      {map[string]string{intent: fulfilled, db: decoy}, 0, "kiloraft is missing"},
		"store and decoy lost":   {map[string]string{intent: fulfilled}, 0, "kiloraft is missing"},
		"a damaged intent":       {map[string]string{intent: "{", db: decoy}, 0, "remove it"},
	} {
		d := Dir(filepath.Join(t.TempDir(), "a[b"))
		for path, content := range c.files {
			if err := WriteFile(filepath.Join(string(d), "member", path), []byte(content)); err != nil {
				t.Fatal(err)
			}
		}
		switch state, err := d.Inspect(); {
		case c.refusal != "" && (err == nil || !strings.Contains(err.Error(), c.refusal)):
			t.Errorf("%s: got %v, want %q", name, err, c.refusal)
		case c.refusal == "" && (err != nil || state != c.state):
			t.Errorf("%s: got %v, %v; want %v", name, state, err, c.state)
		}
	}
}

// bbolt turns a missing or empty file into an empty database.
func TestEtcdCannotOpenTheDecoy(t *testing.T) {
	d := Dir(t.TempDir())
	if err := d.PlaceDecoy(); err != nil {
		t.Fatal(err)
	}
	if db, err := bolt.Open(d.Database(), 0o600, nil); err == nil {
		t.Error("bbolt opens it", db.Close())
	}
	if _, err := os.Stat(d.WAL()); err != nil {
		t.Error(err)
	}
}

func TestFenceKeepsTheDatabasesOfEarlierTakeovers(t *testing.T) {
	d := Dir(t.TempDir())
	for _, content := range []string{"first", "second", "third"} {
		err := WriteFile(d.Database(), []byte(content))
		if content == "first" { // as after a crash before the decoy
			err = errors.Join(err, os.Link(d.Database(), d.Database()+".etcd"))
		}
		if err = errors.Join(err, d.Fence()); err != nil {
			t.Fatal(err)
		}
	}
	for suffix, want := range map[string]string{"": decoy, ".etcd": "third", ".etcd.1": "first", ".etcd.2": "second"} {
		if got, err := os.ReadFile(d.Database() + suffix); string(got) != want {
			t.Errorf("db%s has %q, %v; want %q", suffix, got, err, want)
		}
	}
}

func TestKeeperRestoresFilesOnlyBesideAStore(t *testing.T) {
	files := []string{"kiloraft.json", "kiloraft.peers", "kiloraft.pem", "snap/db"}
	for _, c := range []struct {
		name, want string
		job        func(path string) error
	}{
		{"deleted", "old", os.Remove},
		{"emptied", "old", func(path string) error { return os.Truncate(path, 0) }},
		{"replaced", "new", func(path string) error { return WriteFile(path, []byte("new")) }},
		{"wiped", "", func(path string) error { return os.RemoveAll(filepath.Dir(path)) }},
	} {
		d := Dir(t.TempDir())
		k, err := NewKeeper(d), WriteFile(d.File("kiloraft/KILORAFT"), nil)
		for _, job := range []func(string) error{func(p string) error { return WriteFile(p, []byte("old")) }, c.job} {
			for _, file := range files {
				err = errors.Join(err, job(d.File(file)))
			}
			_, restoreErr := k.Restore()
			err = errors.Join(err, restoreErr)
		}
		if _, walErr := os.Stat(d.WAL()); err != nil || (walErr == nil) != (c.want != "") {
			t.Errorf("%s: %v; wal: %v", c.name, err, walErr)
		}
		for _, file := range files {
			if got, _ := os.ReadFile(d.File(file)); string(got) != c.want {
				t.Errorf("%s: %s has %q, want %q", c.name, file, got, c.want)
			}
		}
	}
}

func TestSavePeersLeavesTheNameOfARenamedDirectoryFree(t *testing.T) {
	if err := Dir(filepath.Join(t.TempDir(), "renamed")).SavePeers(Peers{}); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("got %v", err)
	}
}
