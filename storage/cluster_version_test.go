package storage

import (
	"errors"
	"maps"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/internal/env/envtest"
)

const v1, v2 = clusterversion.V1, clusterversion.V2

func raise(t *testing.T, e *Engine, v clusterversion.Version) {
	t.Helper()
	done := make(chan struct{})
	if err := errors.Join(e.RaiseMinimum(v), e.RaiseActive(v, func() { close(done) })); err != nil {
		t.Fatal(err)
	}
	<-done
}

// A newer binary leaves a store as an older one needs it, until the store is raised.
func TestRaisedStoreKeepsOlderBinariesOut(t *testing.T) {
	fs := vfs.NewCrashableMem()
	closeEngine(t, open(t, Config{FS: fs}))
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
		e := open(t, Config{Simulated: true, Env: envtest.New(1), FS: errorfs.Wrap(mem, errorfs.InjectorFunc(func(op errorfs.Op) error {
			if (op.Path == "store" || strings.Contains(op.Path, formatFileName)) && countdown.Load() > 0 && countdown.Add(-1) == 0 {
				return errorfs.ErrInjected
			}
			return nil
		}))})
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
	e := open(t, Config{FS: fs})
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
	e := open(t, Config{FS: fs})
	raise(t, e, v2)
	closeEngine(t, e)
	replace(t, fs, "store/"+formatFileName, []byte(formatFile{storeReady, v1}.text()))
	if _, err := Open(Config{Dir: "store", FS: fs}); !errors.Is(err, ErrDamaged) {
		t.Error(err)
	}
}
