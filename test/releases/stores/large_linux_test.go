//go:build releases

package stores

import (
	"flag"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
	"github.com/kiloraft/kiloraft/storage/format1"
	"github.com/kiloraft/kiloraft/test/internal/subprocess"
	"github.com/kiloraft/kiloraft/test/releases/history"
	"github.com/kiloraft/kiloraft/test/releases/releasetest"
)

var mebibytes = flag.Int("mebibytes", 2, "size of the tables of each store in TestLargeStore")

// TestLargeStore logs the time that `kiloraft start` takes to convert a store, and bounds its memory.
func TestLargeStore(t *testing.T) {
	for _, shape := range []struct{ name, valueBytes, versionsPerKey string }{
		{"values of 1 KiB", "1024", "1"},
		{"values of 8 bytes", "8", "1"},
		{"one key", "8", "1000000000"},
	} {
		t.Run(shape.name, func(t *testing.T) {
			store := filepath.Join(t.TempDir(), "store")
			out, err := subprocess.Command(t.Context(), releasetest.Program(t, history.ReleaseF564b88, "testdata/large"), store, strconv.Itoa(*mebibytes), shape.valueBytes, shape.versionsPerKey).CombinedOutput()
			if err != nil {
				t.Fatalf("%v: %s", err, out)
			}
			p := startNode(t, today, store)
			p.AwaitLog("keeping the format 1 store")
			p.Kill()
			usage := p.State().SysUsage().(*syscall.Rusage)
			versions := strings.TrimSpace(string(out))
			t.Logf("%s versions, %d MiB before and %d MiB after: %s, %d s of CPU, %d MiB resident at most", versions,
				sizeOf(t, filepath.Join(store, format1.KeptDir))>>20, sizeOf(t, store)>>20,
				regexp.MustCompile(`took\S+`).FindString(p.Log()), usage.Utime.Sec+usage.Stime.Sec, usage.Maxrss>>10)
			if usage.Maxrss > 512<<10 {
				t.Errorf("the conversion takes more than 512 MiB")
			}
			if got := countVersions(t, store); strconv.FormatUint(got, 10) != versions {
				t.Errorf("the converted store has %d versions", got)
			}
		})
	}
}

// sizeOf returns the bytes of the tables and WALs in a folder.
func sizeOf(t *testing.T, dir string) (bytes int64) {
	files, err := os.ReadDir(dir)
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range files {
		if info, err := f.Info(); err != nil {
			t.Fatal(err)
		} else if kind := filepath.Ext(f.Name()); kind == ".sst" || kind == ".log" {
			bytes += info.Size()
		}
	}
	return bytes
}

func countVersions(t *testing.T, store string) uint64 {
	e, err := storage.Open(storage.Config{Dir: store, MemoryBytes: 16 << 20})
	if err != nil {
		t.Fatal(err)
	}
	defer e.Close()
	snapshot := e.NewSnapshot()
	defer snapshot.Close()
	digest := snapshot.NewDigest(storage.DigestOptions{Span: shard.UserSpan(), UpTo: shard.MaxRevision})
	if _, _, err := digest.Part(1 << 62); err != nil {
		t.Fatal(err)
	}
	return digest.Versions
}
