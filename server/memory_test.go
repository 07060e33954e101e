package server

import (
	"io/fs"
	"math"
	"os"
	"strings"
	"testing"
	"testing/fstest"
)

func TestUsableMemoryFollowsTheMachineAndTheContainer(t *testing.T) {
	const machine = "MemTotal: 8000 kB\nMemAvailable: 3000 kB\n"
	for _, c := range []struct {
		name, meminfo, status, limit string
		want                         int64
	}{
		{"a machine", machine, "RssAnon: 500 kB\n", "max", 3500 << 10},
		{"no more than it has", machine, "RssAnon: 6000 kB\n", "max", 8000 << 10},
		{"a small container", machine, "", "4096", 4096},
		{"a container on a full machine", machine, "", "1073741824", 3000 << 10},
		{"a system that tells nothing", "", "", "", math.MaxInt64},
	} {
		dir, files := t.TempDir(), fstest.MapFS{
			"proc/meminfo":             {Data: []byte(c.meminfo)},
			"proc/self":                {Data: []byte("7"), Mode: fs.ModeSymlink},
			"proc/7/status":            {Data: []byte(c.status)},
			"proc/7/cgroup":            {Data: []byte("0::/\n")},
			"sys/fs/cgroup/memory.max": {Data: []byte(c.limit)},
		}
		succeed(0, os.CopyFS(dir, files))
		read := func(name string) ([]byte, error) { return files.ReadFile(strings.TrimPrefix(name, "/")) }
		if got := newMemoryGauge(dir+"/proc", read).usableBytes(); got != c.want {
			t.Errorf("%s: %d bytes, want %d", c.name, got, c.want)
		}
	}
}
