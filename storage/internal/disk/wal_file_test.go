package disk

import (
	"bytes"
	"errors"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// reservingFS is a disk in memory whose files reserve blocks, as those of a real one do.
type reservingFS struct {
	vfs.FS
	full bool // zeros cannot be written ahead

	reserved int64
	zerosMax int
}

func (fs *reservingFS) Create(name string, c vfs.DiskWriteCategory) (vfs.File, error) {
	f, err := fs.FS.Create(name, c)
	return &reservingFile{f, fs}, err
}

type reservingFile struct {
	vfs.File
	fs *reservingFS
}

func (f *reservingFile) WriteAt(p []byte, offset int64) (int, error) {
	if f.fs.full {
		return 0, errors.New("full")
	}
	f.fs.zerosMax = max(f.fs.zerosMax, len(p))
	return f.File.WriteAt(p, offset)
}

func (f *reservingFile) Preallocate(_, length int64) error {
	f.fs.reserved += length
	return nil
}

// A new WAL file is written ahead, but not beyond its reserved blocks. A reused one has been written.
func TestWALIsWrittenAhead(t *testing.T) {
	write := func(f vfs.File, text string) {
		if n, err := f.Write([]byte(text)); n != len(text) || err != nil {
			t.Fatal(n, err)
		}
	}
	disk := &reservingFS{FS: vfs.NewMem()}
	fs := &WALFS{FS: disk}
	f, err := fs.Create("1.log", vfs.WriteCategoryUnspecified)
	if err != nil {
		t.Fatal(err)
	}
	write(f, "not reserved")
	if got := readFile(t, fs, "1.log"); string(got) != "not reserved" {
		t.Errorf("%d bytes without reserved blocks", len(got))
	}
	if err := f.Preallocate(0, walAheadBytes+100); err != nil {
		t.Fatal(err)
	}
	write(f, ", reserved")
	if got := readFile(t, fs, "1.log"); len(got) != len("not reserved, reserved")+walAheadBytes || !bytes.HasPrefix(got, []byte("not reserved, reserved\x00")) {
		t.Errorf("%d bytes after the first write", len(got))
	}
	write(f, string(bytes.Repeat([]byte{1}, walAheadBytes)))
	write(f, "x")
	if got := readFile(t, fs, "1.log"); len(got) != walAheadBytes+100 || got[walAheadBytes+22] != 'x' || got[walAheadBytes+23] != 0 {
		t.Errorf("%d bytes at the end of the reserved blocks", len(got))
	}
	if err := f.Close(); err != nil {
		t.Fatal(err)
	}

	if f, err = fs.ReuseForWrite("1.log", "2.log", vfs.WriteCategoryUnspecified); err != nil {
		t.Fatal(err)
	}
	if err := f.Preallocate(0, 10*walAheadBytes); err != nil {
		t.Fatal(err)
	}
	write(f, "again")
	if got := readFile(t, fs, "2.log"); len(got) != walAheadBytes+100 || got[5] == 0 {
		t.Errorf("a reused file has %d bytes, %q", len(got), got[:10])
	}
	f.Close()

	disk.full = true
	if f, err = fs.Create("3.log", vfs.WriteCategoryUnspecified); err != nil {
		t.Fatal(err)
	}
	_ = f.Preallocate(0, walAheadBytes)
	write(f, "goes on")
	write(f, " without zeros")
	if got := readFile(t, fs, "3.log"); string(got) != "goes on without zeros" {
		t.Errorf("%q", got[:min(len(got), 50)])
	}
	f.Close()
}

func TestWALWithLargeSyncsIsWrittenOnce(t *testing.T) {
	f, err := (&WALFS{FS: &reservingFS{FS: vfs.NewMem()}}).Create("1.log", vfs.WriteCategoryUnspecified)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	_ = f.Preallocate(0, 64<<20)
	var end int64
	for _, size := range []int64{4 * walLargeSyncBytes, 100} {
		for range 30 {
			_, err := f.Write(make([]byte, size))
			if err := errors.Join(err, f.SyncData()); err != nil {
				t.Fatal(err)
			}
			end += size
		}
		if info, _ := f.Stat(); (info.Size() > end) != (size == 100) {
			t.Errorf("after syncs of %d bytes the log has %d bytes and its file %d", size, end, info.Size())
		}
	}
}

func TestWALTakesSpaceInSmallSteps(t *testing.T) {
	disk := &reservingFS{FS: vfs.NewMem()}
	f, err := (&WALFS{FS: disk}).Create("1.log", vfs.WriteCategoryUnspecified)
	must(t, err)
	defer f.Close()
	must(t, f.Preallocate(0, 64<<20))
	const size = 100_000
	for end := int64(size); end < 3*walReserveBytes; end += size {
		_, err := f.Write(make([]byte, size))
		if must(t, err); disk.reserved < end || disk.reserved > end+walReserveBytes {
			t.Fatalf("%d bytes are reserved for a log of %d", disk.reserved, end)
		}
	}
	if disk.zerosMax != 16<<10 {
		t.Errorf("%d zeros were written at once", disk.zerosMax)
	}
}
