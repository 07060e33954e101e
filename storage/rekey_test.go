package storage

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage/encryption"
	"github.com/kiloraft/kiloraft/test/kit/goldentest"
)

// keptStore returns a store that was killed with four keys: in a table, in a blob file and in the WAL. It has a copy
// in each kind of directory, and a file of the operator.
func keptStore(t *testing.T, keys ...*encryption.Key) *vfs.MemFS {
	fs := vfs.NewCrashableMem()
	e := open(t, Config{FS: fs, Keys: keys, MemoryBytes: memoryBytesMin})
	for n := range 4 {
		if putKey(t, e, n, 10+n%2*5000); n == 1 {
			mustFlush(t, e)
		}
	}
	_, copyErr := e.SetAside()
	names, listErr := fs.List("store")
	_, keepErr := keepFiles(e.cfg.FS, "store", names)
	cutErr := keepLogs(e.cfg.FS, "store", "store/cut-1", nil)
	cutErr = errors.Join(cutErr, writeSyncedFile(e.cfg.FS, "store/cut-1/000001.log", strings.NewReader("k00000")),
		syncDirectory(fs, "store/cut-1"))
	notesErr := writeSyncedFile(fs, "store/notes.txt", strings.NewReader("the operator's"))
	if err := errors.Join(copyErr, listErr, keepErr, cutErr, notesErr, syncDirectory(fs, "store")); err != nil {
		t.Fatal(err)
	}
	return fs.CrashClone(vfs.CrashCloneCfg{})
}

// allFiles returns the content of all files below a directory that are not empty, by path.
func allFiles(t *testing.T, fs vfs.FS, dir string) map[string]string {
	all := map[string]string{}
	names, err := fs.List(dir)
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range names {
		path := dir + "/" + name
		if info, _ := fs.Stat(path); info.IsDir() {
			maps.Copy(all, allFiles(t, fs, path))
		} else if info.Size() > 0 {
			all[path] = string(readFile(t, fs, path))
		}
	}
	return all
}

// rekeyOnly is the part of Open that changes the key.
func rekeyOnly(cfg Config) error {
	cfg.Dir = "store"
	cfg.setDefaults()
	_, _, err := prepareLocked(cfg)
	return err
}

// requireUnder checks that a store has exactly the files of a plain one, under a key.
func requireUnder(t *testing.T, what string, fs vfs.FS, key *encryption.Key, plain map[string]string) {
	t.Helper()
	raw := allFiles(t, fs, "store")
	if got, want := slices.Sorted(maps.Keys(raw)), slices.Sorted(maps.Keys(plain)); !slices.Equal(got, want) {
		t.Fatalf("%s: the store has %v, want %v", what, got, want)
	}
	for path, want := range plain {
		got := raw[path]
		if path != "store/notes.txt" {
			got = string(readFile(t, encryption.Wrap(fs, key), path))
		}
		if got != want || (key != nil && strings.Contains(raw[path], "k0000")) {
			t.Fatalf("%s: %s is not under the key %s", what, path, key)
		}
	}
}

func TestStoreIsEncryptedRotatedAndDecrypted(t *testing.T) {
	fs := keptStore(t)
	for _, keys := range []encryption.Keys{{oldKey}, {oldKey}, {newKey, oldKey}, {newKey}, {nil, newKey}, nil} {
		for _, cfg := range []Config{{Dir: "store"}, {Dir: "store/set-aside/1", SetAside: true, KeepKey: true}} {
			cfg.FS, cfg.Keys = fs, keys
			e := open(t, cfg)
			if rows := dump(t, e, shard.UserSpan()); len(rows) != 4 || e.key != keys.First() {
				t.Fatalf("%s with %s has %d keys, under %s", cfg.Dir, keys, len(rows), e.key)
			}
			closeEngine(t, e)
		}
		for path := range allFiles(t, fs, "store") {
			header, err := encryption.ReadHeader(fs, path)
			isExempt := encryption.StaysPlain(fs.PathBase(path)) || path == "store/notes.txt"
			if err != nil || (header.Fingerprint() != keys.First().String() && !isExempt) {
				t.Errorf("with %s, %s is under %s; %v", keys, path, header.Fingerprint(), err)
			}
		}
	}
}

// The power fails before each write. The next start finishes the change, or takes it back.
func TestPowerFailsDuringAChangeOfKey(t *testing.T) {
	fs, random := keptStore(t), rand.New(rand.NewPCG(1, 2))
	plain, crashes := allFiles(t, fs, "store"), 0
	for _, change := range [][2]*encryption.Key{{nil, oldKey}, {oldKey, newKey}, {newKey, nil}} {
		source, target := change[0], change[1]
		crash := func(op errorfs.Op) error {
			if op.Kind.ReadOrWrite() != errorfs.OpIsWrite {
				return nil
			}
			crashes++
			image := fs.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: 50, RNG: random})
			what := fmt.Sprintf("from %s to %s, crash %d", source, target, crashes)
			files := allFiles(t, image, "store")
			if !strings.HasPrefix(files["store/KILORAFT"], "KRCRYPT") {
				for path, content := range files {
					if strings.HasPrefix(content, "KRCRYPT") && !strings.HasSuffix(path, rekeyingFileTemp) {
						t.Fatalf("%s: an older binary would open the store, and %s is encrypted", what, path)
					}
				}
			}
			keys := encryption.Keys{target, source}
			if _, noted := files["store/REKEYING"]; noted && crashes%3 == 0 {
				slices.Reverse(keys)
			}
			if err := rekeyOnly(Config{FS: image, Keys: keys}); err != nil {
				t.Fatalf("%s: %v", what, err)
			}
			requireUnder(t, what, image, keys[0], plain)
			return nil
		}
		watched := errorfs.Wrap(fs, errorfs.InjectorFunc(crash))
		if err := rekeyOnly(Config{FS: watched, Keys: encryption.Keys{target, source}}); err != nil {
			t.Fatal(err)
		}
		requireUnder(t, "a crash after the change", fs.CrashClone(vfs.CrashCloneCfg{}), target, plain)
	}
	t.Log(crashes, "crashes")
}

// requireUntouched checks that Open fails with an error that has some texts, and changes nothing.
func requireUntouched(t *testing.T, cfg Config, want error, texts ...string) {
	t.Helper()
	before := allFiles(t, cfg.FS, "store")
	if cfg.Dir == "" {
		cfg.Dir = "store"
	}
	_, err := Open(cfg)
	if !errors.Is(err, want) || (want != ErrDamaged && strings.Contains(err.Error(), "is damaged")) {
		t.Fatalf("with %s: %v, want %v", cfg.Keys, err, want)
	}
	for _, text := range texts {
		if !strings.Contains(err.Error(), text) {
			t.Errorf("with %s: %q lacks %q", cfg.Keys, err, text)
		}
	}
	if !maps.Equal(before, allFiles(t, cfg.FS, "store")) {
		t.Errorf("with %s: the refusal has changed the store", cfg.Keys)
	}
}

func TestMissingKeyIsRefused(t *testing.T) {
	fs := keptStore(t, oldKey)
	for _, keys := range []encryption.Keys{nil, {nil}, {newKey}, {nil, newKey}} {
		requireUntouched(t, Config{FS: fs, Keys: keys}, ErrKey, "--store-key-file", oldKey.String())
	}

	stopping := make(chan struct{})
	close(stopping)
	both := encryption.Keys{newKey, oldKey}
	if _, err := Open(Config{Dir: "store", FS: fs, Keys: both, Stopping: stopping}); !errors.Is(err, context.Canceled) {
		t.Fatalf("a stop during the change: %v", err)
	}
	requireUntouched(t, Config{FS: fs, Keys: both[:1]}, ErrKey, "interrupted", "fingerprint "+oldKey.String())
	requireUntouched(t, Config{FS: fs, Keys: both[1:]}, ErrKey, "interrupted", "fingerprint "+newKey.String())
	requireUntouched(t, Config{FS: fs, Keys: both, KeepKey: true}, ErrKey, "start the node")
	requireUntouched(t, Config{Dir: "store/set-aside/1", SetAside: true, FS: fs, Keys: both, KeepKey: true}, ErrKey)
	open(t, Config{FS: fs, Keys: both})
}

func TestKeepKeyChangesNoKey(t *testing.T) {
	for _, key := range []*encryption.Key{nil, oldKey} {
		fs := keptStore(t, key)
		closeEngine(t, open(t, Config{FS: fs, Keys: encryption.Keys{newKey, oldKey}, KeepKey: true}))
		if e := open(t, Config{FS: fs, Keys: encryption.Keys{key}}); len(dump(t, e, shard.UserSpan())) != 4 {
			t.Errorf("the store under %s has lost keys", key)
		}
	}
}

func TestChangeOfKeyIsRefusedBeforeItBegins(t *testing.T) {
	both := encryption.Keys{newKey, oldKey}
	flip := func(fs *vfs.MemFS, path string, at int) {
		content := readFile(t, fs, path)
		content[at] ^= 1
		replace(t, fs, path, content)
	}
	fs := keptStore(t, oldKey)
	fs.TestingSetDiskUsage(vfs.DiskUsage{AvailBytes: 20 << 10, TotalBytes: 1 << 30})
	requireUntouched(t, Config{FS: fs, Keys: both}, ErrUnusable, "free disk space")

	fs = keptStore(t, oldKey)
	replace(t, fs, "store/"+condemnedFileName, []byte("for a reason"))
	requireUntouched(t, Config{FS: fs, Keys: both}, ErrCondemned)

	for _, at := range []int{8, 20, headerFieldBytes - 1} { // the fingerprint, the salt and the check
		fs = keptStore(t, oldKey)
		flip(fs, "store/"+formatFileName, at)
		requireUntouched(t, Config{FS: fs, Keys: both}, ErrDamaged, "header")
	}

	// No file passes for plain, not even when the store is decrypted.
	fs = keptStore(t, oldKey)
	table := "store/" + readStoreFiles(t, fs).newest(".sst")
	flip(fs, table, 0)
	for _, keys := range []encryption.Keys{both, {nil, oldKey}} {
		requireUntouched(t, Config{FS: fs, Keys: keys}, ErrUnusable, table)
	}

	// A kept file may be kept because of its header, and so must not be in the way.
	fs = keptStore(t, oldKey)
	flip(fs, "store/cut-1/000001.log", 20)
	before := readFile(t, fs, "store/cut-1/000001.log")
	if open(t, Config{FS: fs, Keys: both}); !bytes.Equal(before, readFile(t, fs, "store/cut-1/000001.log")) {
		t.Error("a kept file with a corrupt header was changed")
	}
}

func TestInterruptedChangeOfKeyEndsBesideACorruptHeader(t *testing.T) {
	for _, pattern := range []string{"OPTIONS-*", "*.log", "*.sst", "MANIFEST-*"} {
		fs, path := keptStore(t, oldKey), ""
		for _, name := range slices.Sorted(maps.Keys(allFiles(t, fs, "store"))) {
			if matches, _ := filepath.Match("store/"+pattern, name); matches {
				path = name
			}
		}
		content := readFile(t, fs, path)
		content[20] ^= 1
		replace(t, fs, path, content)
		replace(t, fs, "store/"+rekeyingFileName, []byte(rekeyingNote(encryption.Keys{oldKey, nil})))
		requireUntouched(t, Config{FS: fs, Keys: encryption.Keys{nil, oldKey}}, ErrUnusable, path, "as the first line")

		e, err := Open(Config{Dir: "store", FS: fs, Keys: encryption.Keys{oldKey}, Fatal: func(error) {}})
		if err == nil { // a table is read later
			err = e.db.CheckLevels(nil)
			_ = e.Abandon() // it has failed
		}
		if err == nil || errors.Is(err, ErrUnusable) {
			t.Errorf("%s: %v, want damage", path, err)
		}
		if _, noted := allFiles(t, fs, "store")["store/"+rekeyingFileName]; noted {
			t.Errorf("%s: the change has not ended, so `debug accept-loss` would refuse", path)
		}
	}
}

func TestChangeOfKeyTakesTheBallast(t *testing.T) {
	fs := &fullFS{MemFS: keptStore(t)}
	replace(t, fs, "store/BALLAST", make([]byte, 1<<20))
	fs.setFree(0)
	fs.full.Store(true)
	if e := open(t, Config{FS: fs, Keys: encryption.Keys{oldKey}}); len(dump(t, e, shard.UserSpan())) != 4 {
		t.Error("the store has lost keys")
	}
}

func TestFormatOfTheRekeyingNote(t *testing.T) {
	s := goldentest.NewSamples(t, "v16_rekeying_note", *update)
	s.Text("name", "%s", rekeyingFileName)
	s.Text("two keys and plain files", "%q", rekeyingNote(encryption.Keys{oldKey, nil, newKey, oldKey}))
	s.Check()
	if !encryption.StaysPlain(rekeyingFileName) || !encryption.StaysPlain(condemnedFileName) {
		t.Error("the notes must be readable without a key")
	}
}
