package format1

import (
	"errors"
	iofs "io/fs"
	"maps"
	"math/rand/v2"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/kiloraft/kiloraft/storage"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

// beforeWrites calls f before each operation that changes the disk. Its error fails the operation.
func beforeWrites(fs vfs.FS, f func(errorfs.Op) error) vfs.FS {
	var mu sync.Mutex
	return errorfs.Wrap(fs, errorfs.InjectorFunc(func(op errorfs.Op) error {
		if op.Kind.ReadOrWrite() == errorfs.OpIsRead || op.Kind == errorfs.OpFileClose || op.Kind == errorfs.OpLock {
			return nil
		}
		mu.Lock()
		defer mu.Unlock()
		return f(op)
	}))
}

// crashesOf converts a store, and returns what a crash before each operation and after the last would leave:
// with none, some and all of what was not synced. All is what kill -9 leaves.
func crashesOf(t *testing.T, fs *vfs.MemFS, random *rand.Rand) (disks []*vfs.MemFS) {
	crash := func(errorfs.Op) error {
		for _, percent := range []int{0, 50, 100} {
			disks = append(disks, fs.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: percent, RNG: random}))
		}
		return nil
	}
	check(t, convert(t, beforeWrites(fs, crash)))
	_ = crash(errorfs.Op{})
	return disks
}

// expectWholeOrRefused expects that a binary starts only on a whole store, here and in the kept folder.
func expectWholeOrRefused(t *testing.T, fs vfs.FS) {
	t.Helper()
	all := files(t, fs, dir)
	switch stage(all[formatFileName]) {
	case stageOld:
		if dump(t, fs, dir) != golden(t, "format1") {
			t.Fatal("the store of format 1 is not whole")
		}
	case stageMovingOut, stageMovingIn:
		if _, err := storage.Open(storage.Config{Dir: dir, FS: fs}); !errors.Is(err, storage.ErrOlder) {
			t.Fatalf("a half-converted store gives %v", err)
		}
	case stageConverted: // expectConverted follows, and nothing repairs it
	default:
		t.Fatalf("the format file is %q", all[formatFileName])
	}
	if stage(all[KeptDir+"/"+formatFileName]) == stageOld && dump(t, fs, dir+"/"+KeptDir) != golden(t, "format1") {
		t.Fatal("the kept store is not whole")
	}
}

func TestEveryCrashPoint(t *testing.T) {
	cputest.Long(t)
	fs, random := oldStore(t, oldRecords(t)), rand.New(rand.NewPCG(1, 1))
	old := files(t, fs, dir)
	disks, stages := crashesOf(t, fs, random), map[string]int{}
	for _, disk := range disks {
		stages[files(t, disk, dir)[formatFileName]]++
		expectWholeOrRefused(t, disk)
		// The next attempt crashes, too.
		again := crashesOf(t, disk, random)
		expectConverted(t, disk, old)
		disk = again[random.IntN(len(again))]
		expectWholeOrRefused(t, disk)
		check(t, convert(t, disk))
		expectConverted(t, disk.CrashClone(vfs.CrashCloneCfg{}), old)
	}
	if t.Logf("%d crashes", len(disks)); len(stages) != 4 {
		t.Errorf("the crashes leave the format files %v", stages)
	}
}

// The disk is full from some operation on. Files can still be removed.
func TestDiskFillsAtEveryPoint(t *testing.T) {
	cputest.Long(t)
	original := oldStore(t, oldRecords(t))
	old, outcomes := files(t, original, dir), map[bool]int{}
	for works := 0; ; works++ {
		fs, left := original.CrashClone(vfs.CrashCloneCfg{}), works
		err := convert(t, beforeWrites(fs, func(op errorfs.Op) error {
			if op.Kind == errorfs.OpRemove || op.Kind == errorfs.OpRemoveAll {
				return nil
			}
			if left--; left < 0 {
				return &iofs.PathError{Op: "write", Path: op.Path, Err: syscall.ENOSPC}
			}
			return nil
		}))
		if err == nil && left >= 0 {
			break
		}
		if !errors.Is(err, ErrNoSpace) {
			t.Fatalf("after %d operations: %v", works, err)
		}
		unchanged := maps.Equal(files(t, fs, dir), old)
		if outcomes[unchanged]++; unchanged != strings.Contains(err.Error(), "is unchanged") || !strings.Contains(err.Error(), "start the node again") {
			t.Fatalf("after %d operations the store is unchanged: %v, and the error is: %v", works, unchanged, err)
		}
		expectWholeOrRefused(t, fs)
		check(t, convert(t, fs))
		expectConverted(t, fs, old)
		expectConverted(t, fs.CrashClone(vfs.CrashCloneCfg{}), old) // once it was opened, that is durable
	}
	if len(outcomes) != 2 {
		t.Errorf("unchanged stores: %v", outcomes)
	}
}
