package encryption

import (
	"bytes"
	"errors"
	"io"
	"math/rand/v2"
	"syscall"
	"testing"
	"testing/iotest"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
)

var (
	key    = NewKey([secretBytes]byte{1})
	secret = bytes.Repeat([]byte("a value "), 2000)
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func create(fs vfs.FS, name string) vfs.File {
	return must(fs.Create(name, vfs.WriteCategoryUnspecified))
}

func write(fs vfs.FS, name string, content []byte) {
	f := create(fs, name)
	must(f.Write(bytes.Clone(content)))
	must(0, errors.Join(f.Sync(), f.Close()))
}

func read(fs vfs.FS, name string) ([]byte, error) {
	f := must(fs.Open(name))
	defer f.Close()
	return io.ReadAll(f)
}

func xor(a, b []byte) []byte {
	result := make([]byte, min(len(a), len(b)))
	for i := range result {
		result[i] = a[i] ^ b[i]
	}
	return result
}

// injecting is errorfs that also sees reused files.
type injecting struct {
	vfs.FS
	injector errorfs.InjectorFunc
}

func inject(fs vfs.FS, injector errorfs.InjectorFunc) vfs.FS {
	return injecting{errorfs.Wrap(fs, injector), injector}
}

func (fs injecting) ReuseForWrite(oldPath, newPath string, c vfs.DiskWriteCategory) (vfs.File, error) {
	f, err := fs.FS.ReuseForWrite(oldPath, newPath, c)
	return errorfs.WrapFile(f, fs.injector), err
}

func TestFileReadsAsItWasWritten(t *testing.T) {
	base := vfs.NewMem()
	fs := Wrap(base, key)
	f := create(fs, "1.sst")
	if raw := must(read(base, "1.sst")); len(raw) > 0 || len(must(read(fs, "1.sst"))) > 0 {
		t.Errorf("an empty file has %d bytes", len(raw))
	}
	must(f.Write(secret[:17]))
	must(f.Write(secret[17:]))
	if err := iotest.TestReader(must(fs.Open("1.sst")), secret); err != nil {
		t.Error(err)
	}
	if named, open := must(fs.Stat("1.sst")).Size(), must(f.Stat()).Size(); named != int64(len(secret)) || open != named {
		t.Errorf("the sizes are %d and %d", named, open)
	}
	if raw := must(read(base, "1.sst")); len(raw) != HeaderBytes+len(secret) || bytes.Contains(raw, secret[:8]) {
		t.Errorf("the disk has %d bytes, or shows the value", len(raw))
	}
	if _, err := read(Wrap(base, RandomKey()), "1.sst"); !errors.Is(err, ErrHeader) || !pebble.IsCorruptionError(err) {
		t.Errorf("another key: %v", err)
	}
	if write(base, "2.sst", secret); !errors.Is(second(read(fs, "2.sst")), ErrHeader) {
		t.Error("a plain file is read")
	}
	for _, name := range []string{"SYNCED", "SYNCED.point-1", "BALLAST", "CONDEMNED"} {
		if write(fs, name, secret); !bytes.Equal(must(read(base, name)), secret) || must(fs.Stat(name)).Size() != int64(len(secret)) {
			t.Errorf("%s is not plain", name)
		}
	}
	if Wrap(base, nil) != vfs.FS(base) {
		t.Error("a plain store has a wrapper")
	}
}

func second[T any](_ T, err error) error { return err }

func TestNothingIsOverwritten(t *testing.T) {
	fs := Wrap(vfs.NewMem(), key)
	f := create(fs, "1.log")
	must(f.Write(secret[:10]))
	for what, err := range map[string]error{
		"zeros in the log":  second(f.WriteAt([]byte{0}, 9)),
		"data after it":     second(f.WriteAt([]byte{0, 1}, 10)),
		"opening for write": second(fs.OpenReadWrite("1.log", vfs.WriteCategoryUnspecified)),
	} {
		if !errors.Is(err, errors.ErrUnsupported) {
			t.Errorf("%s: %v", what, err)
		}
	}
}

func TestTwoImagesOfAReusedFileShowNothing(t *testing.T) {
	base := vfs.NewMem()
	fs := Wrap(base, key)
	write(fs, "1.log", make([]byte, len(secret)))
	before := must(read(base, "1.log"))
	must(must(fs.ReuseForWrite("1.log", "2.log", vfs.WriteCategoryUnspecified)).Write(secret))
	if bytes.Contains(xor(before, must(read(base, "2.log"))), secret[:8]) {
		t.Error("their XOR has the value")
	}
}

func TestTwoImagesOfAFileThatIsWrittenAheadShowNothing(t *testing.T) {
	base := vfs.NewMem()
	f := create(Wrap(base, key), "1.log")
	must(f.WriteAt(make([]byte, len(secret)), 0))
	before := must(read(base, "1.log"))
	must(f.Write(secret))
	if len(before) != HeaderBytes+len(secret) || bytes.Contains(xor(before, must(read(base, "1.log"))), secret[:8]) {
		t.Errorf("the first has %d bytes, or their XOR has the value", len(before))
	}
}

// A file may lose any of its unsynced pages. That must not look like damage.
func TestCrashLeavesASoundHeaderOrNoBody(t *testing.T) {
	base, random := vfs.NewCrashableMem(), rand.New(rand.NewPCG(1, 2))
	f := create(Wrap(base, key), "1.log")
	must(0, must(base.OpenDir("")).Sync())
	must(f.Write(secret))
	for range 50 {
		image := base.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: 50, RNG: random})
		if _, err := read(Wrap(image, key), "1.log"); err != nil {
			t.Fatal(err)
		}
	}
}

// The disk is full at one operation, which the ballast repeats.
func TestFullDiskAtEachOperation(t *testing.T) {
	for _, reuse := range []bool{false, true} {
		for full, reached := 1, true; reached; full++ {
			base, operations := vfs.NewMem(), 0
			write(Wrap(base, key), "1.log", secret[:100])
			fs := vfs.OnDiskFull(Wrap(inject(base, func(op errorfs.Op) error {
				if op.Kind == errorfs.OpFileWrite || op.Kind == errorfs.OpCreate {
					if operations++; operations == full {
						return syscall.ENOSPC
					}
				}
				return nil
			}), key), func() {})
			var f vfs.File
			var err error
			if reuse {
				f, err = fs.ReuseForWrite("1.log", "2.log", vfs.WriteCategoryUnspecified)
			} else {
				f, err = fs.Create("2.log", vfs.WriteCategoryUnspecified)
			}
			if err != nil {
				t.Fatalf("reuse=%v, operation %d: %v", reuse, full, err)
			}
			_, writeErr := f.Write(bytes.Clone(secret))
			if got, err := read(Wrap(base, key), "2.log"); errors.Join(writeErr, err) != nil || !bytes.Equal(got, secret) {
				t.Errorf("reuse=%v, operation %d: %.20q, %v, %v", reuse, full, got, writeErr, err)
			}
			reached = operations >= full
		}
	}
}

func TestFailedSyncOfTheHeaderIsNotRepeated(t *testing.T) {
	failed := false
	fs := vfs.OnDiskFull(Wrap(failingSync{vfs.NewMem(), &failed}, key), func() {})
	if n, err := create(fs, "1.log").Write(secret); n != 0 || !errors.Is(err, syscall.ENOSPC) {
		t.Errorf("wrote %d bytes, %v", n, err)
	}
}

// failingSync fails the first sync.
type failingSync struct {
	vfs.FS
	failed *bool
}

func (fs failingSync) Create(name string, c vfs.DiskWriteCategory) (vfs.File, error) {
	f, err := fs.FS.Create(name, c)
	return failingSyncFile{f, fs.failed}, err
}

type failingSyncFile struct {
	vfs.File
	failed *bool
}

func (f failingSyncFile) SyncData() error {
	if *f.failed {
		return nil
	}
	*f.failed = true
	return syscall.ENOSPC
}
