package storage

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage/internal/disk"
)

const v3 = clusterversion.V3

// storeFiles is the content of a store's folder, by name. It lacks the padding of encryption headers, which nothing reads.
type storeFiles map[string][]byte

func readStoreFiles(t testing.TB, fs vfs.FS) storeFiles {
	t.Helper()
	names, err := fs.List("store")
	if err != nil {
		t.Fatal(err)
	}
	files := storeFiles{}
	for _, name := range names {
		if info, _ := fs.Stat("store/" + name); name == "LOCK" || info.IsDir() {
			continue
		}
		files[name] = withoutPadding(readFile(t, fs, "store/"+name))
	}
	return files
}

// with returns the files with another content for one of them; nil removes it.
func (s storeFiles) with(name string, content []byte) storeFiles {
	s = maps.Clone(s)
	if s[name] = content; content == nil {
		delete(s, name)
	}
	return s
}

func (s storeFiles) flipped(name string, at, bit int) storeFiles {
	content := bytes.Clone(s[name])
	content[at] ^= 1 << (bit % 8)
	return s.with(name, content)
}

// named returns the names that begin or end with a text, oldest first.
func (s storeFiles) named(text string) []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(s)), func(name string) bool { return !strings.HasPrefix(name, text) && !strings.HasSuffix(name, text) })
}

// index returns the offset of a text in a file, which may be encrypted.
func (s storeFiles) index(t testing.TB, name string, text []byte) int {
	plain := readFile(t, decrypting(s.disk(t)), "store/"+name)
	return len(s[name]) - len(plain) + bytes.Index(plain, text)
}

func (s storeFiles) newest(text string) string { return slices.Max(s.named(text)) }

func (s storeFiles) disk(t testing.TB) *vfs.MemFS {
	t.Helper()
	fs := vfs.NewMem()
	if err := fs.MkdirAll("store", 0o700); err != nil {
		t.Fatal(err)
	}
	for name, content := range s {
		replace(t, fs, "store/"+name, withPadding(name, content))
	}
	return fs
}

// killed returns the disk as a crash of the process leaves it.
func killed(fs *vfs.MemFS) *vfs.MemFS {
	return fs.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: 100, RNG: rand.New(rand.NewPCG(0, 0))})
}

func putKey(t testing.TB, e *Engine, n, valueBytes int) {
	commitSync(t, e, func(b *Batch) {
		b.PutVersion(userKey(fmt.Sprintf("k%05d", n)), 1, VersionHeader{}, bytes.Repeat([]byte{byte(n) | 0x80}, valueBytes))
	})
}

// killedAfterPuts returns the files of a store that was killed after synced puts of several writers.
func killedAfterPuts(t *testing.T, v clusterversion.Version, writers, puts, valueBytes int) storeFiles {
	fs := vfs.NewCrashableMem()
	e := open(t, Config{FS: fs, InitialVersion: v1})
	raise(t, e, v)
	// The memtable grows until it holds the puts, so that they are all in one WAL.
	for size := 256 << 10; size < 2*puts*valueBytes; size *= 2 {
		commit(t, e, func(b *Batch) { b.PutUnversioned([]byte("\x01filler"), make([]byte, size*2/3)) })
		mustFlush(t, e)
	}
	var all sync.WaitGroup
	for w := range writers {
		all.Go(func() {
			for n := w; n < puts; n += writers {
				putKey(t, e, n, valueBytes)
			}
		})
	}
	all.Wait()
	files, wals := readStoreFiles(t, killed(fs)), e.fs.Recorder.Current().WALs
	for _, w := range wals[:len(wals)-1] {
		delete(files, disk.WALName(w.File))
	}
	name := files.newest(".log")
	return files.with(name, files[name][:bodyOffset()+int(wals[len(wals)-1].Bytes)]) // without the remains of an older log
}

// requireRefused checks that a store is refused at every start, and is left as it was.
func requireRefused(t *testing.T, what string, files storeFiles) {
	t.Helper()
	fs := files.disk(t)
	for range 2 {
		e, err := Open(Config{Keys: testKeys, Dir: "store", FS: fs})
		if err == nil {
			defer e.Close()
			t.Fatalf("%s: the store opens with %d keys", what, len(dump(t, e, shard.UserSpan())))
		}
		if !errors.Is(err, ErrDamaged) {
			t.Fatalf("%s: %v", what, err)
		}
	}
	if !maps.EqualFunc(files, readStoreFiles(t, fs), bytes.Equal) {
		t.Fatalf("%s: the refusal has changed the store", what)
	}
}

func TestDamagedWALIsRefused(t *testing.T) {
	for _, c := range []struct {
		name                      string
		writers, puts, valueBytes int
	}{{"small puts", 1, 40, 10}, {"large puts", 1, 5, 100_000}, {"concurrent puts", 16, 80, 3000}} {
		t.Run(c.name, func(t *testing.T) {
			files := killedAfterPuts(t, v3, c.writers, c.puts, c.valueBytes)
			if e := open(t, Config{FS: files.disk(t)}); len(dump(t, e, shard.UserSpan())) != c.puts {
				t.Fatal("the sound store lacks keys")
			}
			name := files.newest(".log")
			wal := files[name]
			for i := range 12 {
				at := (len(wal) - 1) * i / 11
				requireRefused(t, fmt.Sprintf("a flip in byte %d of %d", at, len(wal)), files.flipped(name, at, i))
			}
			for _, at := range []int{0, len(wal) / 2, len(wal) &^ (32<<10 - 1), len(wal) - 1} {
				requireRefused(t, fmt.Sprintf("cut at %d", at), files.with(name, wal[:at]))
				requireRefused(t, fmt.Sprintf("zeros from %d", at), files.with(name, append(wal[:at:at], make([]byte, len(wal)-at)...)))
			}
			requireRefused(t, "no WAL", files.with(name, nil))
		})
	}
}

// Every bit counts, also in a header. One of them turns a chunk into what Pebble takes for the trailer.
func TestEveryBitOfASmallWAL(t *testing.T) {
	files := killedAfterPuts(t, v3, 1, 3, 1)
	name := files.newest(".log")
	for bit := range 8 * len(files[name]) {
		if _, err := refuseDamagedLogs(decrypting(files.flipped(name, bit/8, bit).disk(t)), "store", false); !errors.Is(err, ErrDamaged) {
			t.Fatalf("bit %d: %v", bit, err)
		}
	}
}

// Before version 3, and after a power failure, the WAL is its own witness for all but its last three syncs.
func TestDamagedWALIsRefusedWithoutTheFileSynced(t *testing.T) {
	for _, valueBytes := range []int{100, 5000, 40_000} {
		files := killedAfterPuts(t, v2, 1, 12, valueBytes)
		if _, written := files[disk.SyncedFileName]; written {
			t.Fatal("version 2 writes the file")
		}
		name := files.newest(".log")
		for n := range 12 - 4 {
			at := files.index(t, name, fmt.Appendf(nil, "k%05d", n))
			requireRefused(t, fmt.Sprintf("put %d of %d bytes", n, valueBytes), files.flipped(name, at, n))
		}
	}
}

// stuckFlushFS holds all flushes back while its lock is held.
type stuckFlushFS struct {
	vfs.FS
	mu sync.RWMutex
}

func (fs *stuckFlushFS) Create(name string, c vfs.DiskWriteCategory) (vfs.File, error) {
	if strings.HasSuffix(name, ".sst") {
		fs.mu.RLock()
		defer fs.mu.RUnlock()
	}
	return fs.FS.Create(name, c)
}

// killedWithThreeWALs returns a store with the keys 0 to 5, two in each of three WALs.
func killedWithThreeWALs(t *testing.T, v clusterversion.Version) (files storeFiles, wals []string) {
	mem := vfs.NewCrashableMem()
	fs := &stuckFlushFS{FS: mem}
	e := open(t, Config{FS: fs, InitialVersion: v1})
	raise(t, e, v)
	fs.mu.Lock()
	defer fs.mu.Unlock()
	for n := range 6 {
		if putKey(t, e, n, 100); n == 1 || n == 3 {
			if _, err := e.db.AsyncFlush(); err != nil {
				t.Fatal(err)
			}
		}
	}
	files = readStoreFiles(t, killed(mem))
	wals = files.named(".log")
	return files, wals[len(wals)-3:]
}

func TestDamageInAnOlderWALIsRefused(t *testing.T) {
	for _, v := range []clusterversion.Version{v2, v3} {
		files, wals := killedWithThreeWALs(t, v)
		for _, name := range wals[:2] {
			requireRefused(t, "an empty "+name, files.with(name, []byte{}))
			requireRefused(t, "a flip in "+name, files.flipped(name, len(files[name])-50, 0))
			if v == v3 {
				requireRefused(t, "no "+name, files.with(name, nil))
			}
		}
	}
}

func TestStoppedStoreNeedsNoWAL(t *testing.T) {
	fs := vfs.NewCrashableMem()
	e := open(t, Config{FS: fs})
	putKey(t, e, 1, 100)
	closeEngine(t, e)
	files := readStoreFiles(t, fs.CrashClone(vfs.CrashCloneCfg{}))
	for _, name := range files.named(".log") {
		files = files.with(name, []byte{})
	}
	if keys := dump(t, open(t, Config{FS: files.disk(t)}), shard.UserSpan()); len(keys) != 1 {
		t.Errorf("without its WAL the store has %v", keys)
	}
}

// The last record of the manifest, and what it names, are protected even if the power fails after the stop.
func TestDamageToAStoppedStoreIsRefused(t *testing.T) {
	fs := vfs.NewCrashableMem()
	e := open(t, Config{FS: fs})
	putKey(t, e, 1, 100)
	closeEngine(t, e)
	files := readStoreFiles(t, fs.CrashClone(vfs.CrashCloneCfg{}))
	name := files.newest("MANIFEST")
	for at := range files[name] {
		requireRefused(t, fmt.Sprintf("a flip in byte %d of the manifest", at), files.flipped(name, at, at))
		requireRefused(t, fmt.Sprintf("the manifest is cut at %d", at), files.with(name, files[name][:at]))
	}
	table := files.newest(".sst")
	requireRefused(t, "a short table", files.with(table, files[table][:100]))
	for _, name := range []string{table, name} {
		requireRefused(t, "no "+name, files.with(name, nil))
	}
}

// Whatever part of the unsynced data survives, the store opens and has all that was acknowledged. The
// disk also crashes while a store is opened.
func TestCrashIsNoDamage(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	for _, v := range []clusterversion.Version{v2, v3, clusterversion.Oldest} {
		fs := &busyMemFS{MemFS: vfs.NewCrashableMem()}
		e := open(t, Config{FS: fs, MemoryBytes: memoryBytesMin, InitialVersion: v})
		var acknowledged [4]atomic.Uint64
		var stop atomic.Bool
		var writers sync.WaitGroup
		turns := make(chan struct{}, 64) // bounds the data
		for w := range acknowledged {
			writers.Go(func() {
				for range turns {
					n := acknowledged[w].Load() + 1
					commit(t, e, func(b *Batch) { b.PutUnversioned([]byte("\x01filler"), bytes.Repeat([]byte{1}, 7000*w)) })
					commitSync(t, e, func(b *Batch) { b.PutAddress(shard.NodeID(w+1), NodeAddress{Address: "a", Incarnation: n}) })
					if acknowledged[w].Store(n); n%20 == 0 && !stop.Load() {
						e.db.AsyncFlush() // WALs are reused
					}
				}
			})
		}
		for crash := range 40 {
			for range 16 {
				turns <- struct{}{}
			}
			var want [len(acknowledged)]uint64
			for w := range want {
				want[w] = acknowledged[w].Load()
			}
			disk := fs
			for range 2 {
				disk = disk.crash(vfs.CrashCloneCfg{UnsyncedDataPercent: []int{0, 50, 90, 100}[random.IntN(4)], RNG: random})
				crashed, err := Open(Config{Keys: testKeys, Dir: "store", FS: disk, MemoryBytes: memoryBytesMin})
				if err != nil {
					t.Errorf("version %d, crash %d: %v", v, crash, err)
					break
				}
				book, err := crashed.AddressBook()
				for w, n := range want {
					if got := book[shard.NodeID(w+1)].Incarnation; err != nil || got < n {
						t.Errorf("version %d, crash %d: write %d of %d is there, %v", v, crash, got, n, err)
					}
				}
				defer crashed.Close()
			}
		}
		stop.Store(true)
		close(turns)
		writers.Wait()
	}
}

// A value may hold anything, also the chunks of a WAL with the same number. They prove nothing.
func TestWALInAValueIsNoWitness(t *testing.T) {
	files := killedAfterPuts(t, v2, 1, 10, 10)
	name := files.newest(".log")
	fs := vfs.NewCrashableMem()
	e := open(t, Config{FS: fs, InitialVersion: v1})
	commitSync(t, e, func(b *Batch) {
		b.PutVersion(userKey("k"), 1, VersionHeader{}, append(bytes.Clone(files[name]), "end"...))
	})
	files = readStoreFiles(t, killed(fs))
	if files.newest(".log") != name {
		t.Fatalf("the WALs are %s and %s", name, files.newest(".log"))
	}
	open(t, Config{FS: files.with(name, files[name][:len(files[name])-2]).disk(t)})
}

func TestMalformedFileSyncedProvesNothing(t *testing.T) {
	files := killedAfterPuts(t, v3, 1, 3, 10)
	for at := range 80 {
		if _, err := refuseDamagedLogs(files.flipped(disk.SyncedFileName, at, 7).disk(t), "store", false); err != nil {
			t.Fatalf("byte %d: %v", at, err)
		}
	}
	for _, content := range [][]byte{nil, {}, files[disk.SyncedFileName][:20], make([]byte, len(files[disk.SyncedFileName]))} {
		open(t, Config{FS: files.with(disk.SyncedFileName, content).disk(t)})
	}
}

// A store on a real disk opens again although its WAL ends in zeros, as after a crash.
func TestWALWithZerosAtItsEnd(t *testing.T) {
	dir, copied := t.TempDir(), t.TempDir()
	e := open(t, Config{Dir: dir, FS: vfs.Default})
	commitSync(t, e, func(b *Batch) { b.PutVersion(userKey("k"), 1, VersionHeader{}, []byte("v")) })
	if err := os.CopyFS(filepath.Join(copied, "store"), os.DirFS(dir)); err != nil {
		t.Fatal(err)
	}
	v := open(t, Config{Dir: filepath.Join(copied, "store"), FS: vfs.Default}).NewView()
	defer v.Close()
	if value, _, found, err := v.Get(userKey("k"), shard.MaxRevision); !found || err != nil || string(value) != "v" {
		t.Errorf("%q, %v, %v", value, found, err)
	}
}

// busyMemFS can crash while others write. MemFS.ReuseForWrite takes a read lock twice, and so deadlocks with CrashClone.
type busyMemFS struct {
	*vfs.MemFS
	mu sync.Mutex
}

func (fs *busyMemFS) ReuseForWrite(old, name string, c vfs.DiskWriteCategory) (vfs.File, error) {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	return fs.MemFS.ReuseForWrite(old, name, c)
}

func (fs *busyMemFS) crash(cfg vfs.CrashCloneCfg) *busyMemFS {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	return &busyMemFS{MemFS: fs.CrashClone(cfg)}
}
