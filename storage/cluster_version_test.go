package storage

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/internal/env/envtest"
	"github.com/kiloraft/kiloraft/shard"
)

const v1, v2 = clusterversion.V1, clusterversion.V2

func raise(t *testing.T, e *Engine, v clusterversion.Version) {
	t.Helper()
	if active := e.Gate().State().Active; active > v {
		t.Fatalf("the store is at version %d already; set Config.InitialVersion", active)
	}
	done := make(chan struct{})
	if err := errors.Join(e.RaiseMinimum(v), e.RaiseActive(v, func() { close(done) })); err != nil {
		t.Fatal(err)
	}
	<-done
}

// A newer binary leaves a store as an older one needs it, until the store is raised.
func TestRaisedStoreKeepsOlderBinariesOut(t *testing.T) {
	fs := vfs.NewCrashableMem()
	closeEngine(t, open(t, Config{FS: fs, InitialVersion: v1}))
	closeEngine(t, open(t, Config{FS: fs, NewestVersion: v1}))
	e := open(t, Config{FS: fs, NewestVersion: v2})
	if err := e.RaiseMinimum(clusterversion.ForTests); !errors.As(err, new(*clusterversion.TooOldError)) {
		t.Errorf("raising above the binary: %v", err)
	}
	raise(t, e, v2)

	crashed := fs.CrashClone(vfs.CrashCloneCfg{})
	before := files(t, crashed, "store")
	_, err := Open(Config{Dir: "store", FS: crashed, NewestVersion: v1})
	if !errors.Is(err, ErrNewer) || !strings.Contains(err.Error(), "format 5 is of cluster version 2, and this binary supports cluster versions up to 1") {
		t.Errorf("the older binary: %v", err)
	}
	if !maps.Equal(before, files(t, crashed, "store")) {
		t.Error("the refusal has changed the store")
	}
	if got := open(t, Config{FS: crashed}).Gate().State(); got.Minimum != v2 || got.Active != v2 {
		t.Errorf("after a power failure the store has %+v", got)
	}
}

// Whichever operation of the disk fails, the gate stays closed, and a second attempt raises the store.
func TestRaiseMinimumFails(t *testing.T) {
	for failing := int32(1); ; failing++ {
		var countdown atomic.Int32
		mem := vfs.NewCrashableMem()
		failingFS := errorfs.Wrap(mem, errorfs.InjectorFunc(func(op errorfs.Op) error {
			if (op.Path == "store" || strings.Contains(op.Path, formatFileName)) && countdown.Load() > 0 && countdown.Add(-1) == 0 {
				return errorfs.ErrInjected
			}
			return nil
		}))
		e := open(t, Config{Simulated: true, Env: envtest.New(1), FS: failingFS, InitialVersion: v1})
		countdown.Store(failing)
		err := e.RaiseMinimum(v2)
		if countdown.Swap(0) > 0 {
			if failing < 4 {
				t.Fatalf("only %d operations could fail", failing-1)
			}
			return
		}
		if !errors.Is(err, errorfs.ErrInjected) || e.Gate().State().Minimum != v1 {
			t.Fatalf("operation %d fails: %v, %+v", failing, err, e.Gate().State())
		}
		closeEngine(t, open(t, Config{FS: mem.CrashClone(vfs.CrashCloneCfg{})}))
		if err := e.RaiseMinimum(v2); err != nil {
			t.Fatal(err)
		}
		if got := open(t, Config{FS: mem.CrashClone(vfs.CrashCloneCfg{})}).Gate().State(); got.Minimum != v2 {
			t.Fatalf("after the second attempt: %+v", got)
		}
	}
}

// A crash may come between the format file and the ratchet of Pebble.
func TestOpenRatchetsPebbleToTheFormatFile(t *testing.T) {
	fs, o := vfs.NewMem(), baseOptions()
	o.FS, o.FormatMajorVersion = fs, pebbleFormat(v1)-1
	db, err := pebble.Open("store", o)
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(db.Close(), writeFormatFile(fs, "store", formatFile{storeReady, v2})); err != nil {
		t.Fatal(err)
	}
	if got := open(t, Config{FS: fs}).db.FormatMajorVersion(); got != pebbleFormat(v2) {
		t.Errorf("Pebble has format %d", got)
	}
}

func TestCopyKeepsItsFormat(t *testing.T) {
	fs := vfs.NewMem()
	e := open(t, Config{FS: fs, InitialVersion: v1})
	copies := map[clusterversion.Version]string{}
	for _, v := range []clusterversion.Version{v1, v2} {
		raise(t, e, v)
		dir, err := e.SetAside()
		if err != nil {
			t.Fatal(err)
		}
		copies[v] = dir
	}
	for v, dir := range copies {
		if got := open(t, Config{FS: fs, Dir: dir, SetAside: true}).Gate().State(); got.Minimum != v || got.Active != v {
			t.Errorf("the copy from version %d has %+v", v, got)
		}
	}
}

// Editing the format file is no way back.
func TestLoweredFormatFileIsDamage(t *testing.T) {
	fs := vfs.NewMem()
	e := open(t, Config{FS: fs, InitialVersion: v1})
	raise(t, e, v2)
	closeEngine(t, e)
	replace(t, fs, "store/"+formatFileName, []byte(formatFile{storeReady, v1}.text()))
	if _, err := Open(Config{Dir: "store", FS: fs}); !errors.Is(err, ErrDamaged) {
		t.Error(err)
	}
}

// oldStore returns a store of an old version after a power failure, and a check of its content. It has replicas with
// logs, and large values in tables and in the WAL.
func oldStore(t *testing.T, v clusterversion.Version) (fs *busyMemFS, check func(*Engine)) {
	const keys = 8
	s := newJournalStore(t, v, 3, 1<<20)
	for rev := shard.Revision(1); rev <= 2; rev++ {
		mustFlush(t, s.e)
		putLarge(t, s.e, keys, 1, rev)
		s.round(s.replicas, 1)
	}
	return &busyMemFS{MemFS: s.crashed()}, func(e *Engine) {
		t.Helper()
		s.check(e)
		requireLarge(t, e, keys, allAt(2))
		view := e.NewView()
		defer view.Close()
		for n := range keys {
			if value, _, _, err := view.Get(numberedKey(n), 1); err != nil || !bytes.Equal(value, largeValue(n, 1)) {
				t.Fatalf("the first version of key %d: %d bytes, %v", n, len(value), err)
			}
		}
	}
}

// crashesWhileRaising raises the store on fs. It returns what a power failure would leave before each operation on the
// disk and after the last one, with none, a part and all of the unsynced data.
func crashesWhileRaising(t *testing.T, fs *busyMemFS, v clusterversion.Version) []*busyMemFS {
	var crashes collector[*busyMemFS]
	var raising atomic.Bool
	var seed atomic.Uint64
	crash := func() {
		for _, percent := range []int{0, 50, 100} {
			random := rand.New(rand.NewPCG(seed.Add(1), 0))
			crashes.add(fs.crash(vfs.CrashCloneCfg{UnsyncedDataPercent: percent, RNG: random}))
		}
	}
	e := open(t, Config{MemoryBytes: memoryBytesMin, FS: errorfs.Wrap(fs, errorfs.InjectorFunc(func(errorfs.Op) error {
		if raising.Load() {
			crash()
		}
		return nil
	}))})
	raising.Store(true)
	raise(t, e, v)
	raising.Store(false)
	crash()
	all := crashes.all()
	closeEngine(t, e)
	return all
}

// The migration of an old store may be interrupted anywhere. It loses nothing, and can be repeated.
func TestPowerFailsWhileAnOldStoreIsRaised(t *testing.T) {
	const oldest = clusterversion.Oldest
	for _, old := range []clusterversion.Version{v1, clusterversion.V13} {
		t.Run(fmt.Sprint("version ", old), func(t *testing.T) {
			fs, check := oldStore(t, old)
			raised := clusterversion.State{Newest: clusterversion.Newest, Minimum: oldest, Active: oldest}
			found := map[[2]clusterversion.Version]bool{} // minimum and active version
			for _, crashed := range crashesWhileRaising(t, fs, oldest) {
				e := open(t, Config{FS: crashed, MemoryBytes: memoryBytesMin})
				state := e.Gate().State()
				found[[2]clusterversion.Version{state.Minimum, state.Active}] = true
				check(e)
				raise(t, e, oldest)
				again := open(t, Config{FS: crashed.crash(vfs.CrashCloneCfg{}), MemoryBytes: memoryBytesMin})
				if got := again.Gate().State(); got != raised {
					t.Errorf("a store that had %+v was raised again, and has %+v", state, got)
				}
				check(again)
				closeEngine(t, again)
				closeEngine(t, e)
			}
			want := map[[2]clusterversion.Version]bool{{old, old}: true, {oldest, old}: true, {oldest, oldest}: true}
			if !maps.Equal(found, want) {
				t.Errorf("the crashes have left the minimum and active versions %v", found)
			}
		})
	}
}
