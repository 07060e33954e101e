package format1

import (
	"encoding/hex"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kiloraft/kiloraft/storage"
)

const dir = "store"

func check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

type record struct{ key, value []byte }

// golden returns a file of testdata. It has a line for each record: its key and its value, in hex.
// format1.golden was written by the packages of f564b88 (test/releases/stores/testdata/replicas).
func golden(t testing.TB, name string) string {
	text, err := os.ReadFile("testdata/" + name + ".golden")
	check(t, err)
	return string(text)
}

func oldRecords(t testing.TB) (records []record) {
	for line := range strings.Lines(golden(t, "format1")) {
		fields := strings.Fields(line)
		key, err := hex.DecodeString(fields[0])
		check(t, err)
		value, err := hex.DecodeString(fields[1])
		check(t, err)
		records = append(records, record{key, value})
	}
	return records
}

// oldStore returns a disk with a store of format 1, durably. Its records are in two tables and in the WAL. It was
// receiving a snapshot, and its operator has put a file there.
func oldStore(t testing.TB, records []record) *vfs.MemFS {
	fs := vfs.NewCrashableMem()
	db, err := pebble.Open(dir, pebbleOptions(fs))
	check(t, err)
	for i, r := range records {
		check(t, db.Set(r.key, r.value, pebble.Sync))
		if i == len(records)/3 || i == len(records)*2/3 {
			check(t, db.Flush())
		}
	}
	check(t, db.Close())
	check(t, fs.MkdirAll(dir+"/incoming", 0o700))
	writeFile(t, fs, dir+"/incoming/2-1.sst", "half a snapshot")
	writeFile(t, fs, dir+"/node.log", "the operator's")
	c := newConversion(Config{Dir: dir, FS: fs})
	check(t, c.writeStage(dir, stageOld))
	check(t, c.syncDir(dir+"/incoming"))
	check(t, c.syncDir(""))
	return fs
}

func writeFile(t testing.TB, fs vfs.FS, path, text string) {
	f, err := fs.Create(path, vfs.WriteCategoryUnspecified)
	check(t, err)
	_, err = f.Write([]byte(text))
	check(t, err)
	check(t, f.Sync())
	check(t, f.Close())
}

// files returns the content of all files below a folder, but for the lock.
func files(t testing.TB, fs vfs.FS, dir string) map[string]string {
	names, err := fs.List(dir)
	check(t, err)
	all := map[string]string{}
	for _, name := range slices.DeleteFunc(names, func(n string) bool { return n == "LOCK" }) {
		path := fs.PathJoin(dir, name)
		info, err := fs.Stat(path)
		if check(t, err); info.IsDir() {
			all[name+"/"] = ""
			for below, text := range files(t, fs, path) {
				all[name+"/"+below] = text
			}
			continue
		}
		f, err := fs.Open(path)
		check(t, err)
		text, err := io.ReadAll(f)
		check(t, err)
		check(t, f.Close())
		all[name] = string(text)
	}
	return all
}

// dump returns the records of a store like a golden file.
func dump(t testing.TB, fs vfs.FS, dir string) string {
	o := pebbleOptions(fs)
	o.ReadOnly = true
	db, err := pebble.Open(dir, o)
	check(t, err)
	defer db.Close()
	it, err := db.NewIter(nil)
	check(t, err)
	var text strings.Builder
	for ok := it.First(); ok; ok = it.Next() {
		fmt.Fprintf(&text, "%x %x\n", it.Key(), it.Value())
	}
	check(t, it.Close())
	return text.String()
}

// convert makes several tables of the golden records.
func convert(t testing.TB, fs vfs.FS) error {
	return Convert(t.Context(), Config{Dir: dir, FS: fs, tableBytes: 2 << 10})
}

// expectConverted expects the golden records of format 4, and the old files in their folder.
func expectConverted(t testing.TB, fs vfs.FS, old map[string]string) {
	t.Helper()
	all := files(t, fs, dir)
	if got := all[formatFileName]; got != "kiloraft store, format 4, ready\n" {
		t.Fatalf("the format file is %q", got)
	}
	for name, text := range old {
		if name != "node.log" {
			name = KeptDir + "/" + name
		}
		if got, ok := all[name]; !ok || got != text {
			t.Fatalf("%s is missing or has changed", name)
		}
	}
	if _, ok := all[stagingDir+"/"]; ok {
		t.Fatalf("%s is left", stagingDir)
	}
	if got := dump(t, fs, dir); got != golden(t, "format4") {
		t.Fatalf("the records are not those of format4.golden:\n%s", got)
	}
	e, err := storage.Open(storage.Config{Dir: dir, FS: fs, MemoryBytes: 16 << 20})
	check(t, err)
	check(t, e.Close())
}
