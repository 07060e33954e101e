package storage

import (
	"bytes"
	"errors"
	"fmt"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage/internal/disk"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

// storeWithEdits creates a store whose manifest has several records. The last one begins at
// last.
func storeWithEdits(t testing.TB) (fs *vfs.MemFS, manifest string, content []byte, last int) {
	t.Helper()
	fs = vfs.NewMem()
	e := open(t, Config{FS: fs})
	size := func() int {
		desc, err := pebble.Peek("store", fs)
		if err != nil {
			t.Fatal(err)
		}
		manifest = desc.ManifestFilename
		b, err := fs.UnsafeGetFileDataBuffer(manifest)
		if err != nil {
			t.Fatal(err)
		}
		content = bytes.Clone(b)
		return len(b)
	}
	for i := range 4 {
		last = size()
		commit(t, e, func(b *Batch) {
			b.PutVersion(userKey(fmt.Sprintf("k%d", i)), shard.Revision(i+1), VersionHeader{}, make([]byte, 100))
		})
		mustFlush(t, e)
	}
	size()
	closeEngine(t, e)
	return fs, manifest, content, last
}

// If any byte of the manifest is corrupt, the store is refused and nothing in it changes.
// The last record is an exception: a crash might have left it so.
func TestCorruptManifestIsRefused(t *testing.T) {
	cputest.Long(t)
	_, _, content, last := storeWithEdits(t)
	if last == 0 || last >= len(content) {
		t.Fatalf("the last of %d bytes begins at %d", len(content), last)
	}
	for at := range last {
		fs, manifest, _, _ := storeWithEdits(t)
		spoiled := bytes.Clone(content)
		spoiled[at] ^= 1 << (at % 8)
		replace(t, fs, manifest, spoiled)
		before, err := fs.List("store")
		if err != nil {
			t.Fatal(err)
		}
		_, err = Open(Config{FS: fs, Dir: "store", Logger: quietConfig().Logger, Fatal: func(error) {}})
		if !errors.Is(err, ErrDamaged) {
			t.Fatalf("byte %d of %d: %v", at, len(content), err)
		}
		if names, err := fs.List("store"); err != nil || len(names) != len(before) {
			t.Fatalf("byte %d: the folder has changed: %v became %v, %v", at, before, names, err)
		}
	}
}

// A manifest whose last record is incomplete is valid: a crash has interrupted the write.
func TestManifestWithATornEnd(t *testing.T) {
	fs, manifest, content, last := storeWithEdits(t)
	for cut := last; cut <= len(content); cut++ {
		for _, more := range []int{0, 100} { // the file may have grown before its content was written
			replace(t, fs, manifest, append(bytes.Clone(content[:cut]), make([]byte, more)...))
			if err := disk.CheckManifest(fs, "store"); err != nil {
				t.Fatalf("cut at %d of %d, %d more: %v", cut, len(content), more, err)
			}
		}
	}
}

func replace(t testing.TB, fs vfs.FS, path string, content []byte) {
	t.Helper()
	f, err := fs.Create(path, vfs.WriteCategoryUnspecified)
	if err == nil {
		_, err = f.Write(bytes.Clone(content))
		err = errors.Join(err, f.Close())
	}
	if err != nil {
		t.Fatal(err)
	}
}
