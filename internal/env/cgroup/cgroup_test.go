package cgroup

import (
	"math"
	"os"
	"testing"
)

func TestProcessors(t *testing.T) {
	for name, c := range map[string]struct { //order-free: each is checked on its own
		files map[string]string
		want  float64
	}{
		"no control groups": {nil, math.Inf(1)},
		"version 2, the parent's limit is lower": {map[string]string{"/proc/self/cgroup": "0::/a.slice/b.scope\n",
			"/sys/fs/cgroup/a.slice/b.scope/cpu.max": "max 100000\n", "/sys/fs/cgroup/a.slice/cpu.max": "150000 100000\n"}, 1.5},
		"version 2, in a container": {map[string]string{"/proc/self/cgroup": "0::/../../pod\n", "/sys/fs/cgroup/cpu.max": "50000 100000\n"}, 0.5},
		"version 1": {map[string]string{"/proc/self/cgroup": "4:memory:/x\n2:cpu,cpuacct:/x\n0::/\n",
			"/sys/fs/cgroup/cpu/x/cpu.cfs_quota_us": "400000\n", "/sys/fs/cgroup/cpu/x/cpu.cfs_period_us": "100000\n",
			"/sys/fs/cgroup/cpu/cpu.cfs_quota_us": "-1\n", "/sys/fs/cgroup/cpu/cpu.cfs_period_us": "100000\n"}, 4},
	} {
		if got := Processors(readerOf(c.files)); got != c.want {
			t.Errorf("%s: %v, want %v", name, got, c.want)
		}
	}
}

func readerOf(files map[string]string) ReadFile {
	return func(name string) ([]byte, error) {
		if text, ok := files[name]; ok {
			return []byte(text), nil
		}
		return nil, os.ErrNotExist
	}
}

func TestMemoryBytes(t *testing.T) {
	const own, root, none = "/proc/self/cgroup", "/sys/fs/cgroup/", "9223372036854771712\n"
	for _, c := range []struct {
		name  string
		files map[string]string
		want  int64
	}{
		{"no control groups", nil, 0},
		{"version 2, no limit", map[string]string{own: "0::/\n", root + "memory.max": "max\n"}, 0},
		{"version 2, in a container", map[string]string{own: "0::/\n", root + "memory.max": "4096\n", root + "memory.high": "max\n"}, 4096},
		{"version 2, the parent's limit is lower", map[string]string{own: "0::/a/b/c\n", root + "a/b/c/memory.max": "8192\n", root + "a/b/memory.max": "max\n", root + "a/memory.max": "4096\n"}, 4096},
		{"version 2, MemoryHigh", map[string]string{own: "0::/a\n", root + "a/memory.max": "8192\n", root + "a/memory.high": "4096\n"}, 4096},
		{"version 2, another group's limit", map[string]string{own: "0::/a\n", root + "b/memory.max": "4096\n"}, 0},
		{"version 1, no limit", map[string]string{own: "4:memory:/\n", root + "memory/memory.limit_in_bytes": none}, 0},
		{"version 1, in a container", map[string]string{own: "4:memory:/docker/1\n0::/\n", root + "memory/memory.limit_in_bytes": "4096\n"}, 4096},
		{"version 1, nested", map[string]string{own: "4:memory:/a/b\n", root + "memory/a/b/memory.limit_in_bytes": none, root + "memory/a/memory.limit_in_bytes": "4096\n"}, 4096},
		{"version 1, the pod's limit", map[string]string{own: "4:memory:/pod/1\n", root + "memory/memory.limit_in_bytes": none,
			root + "memory/memory.stat": "cache 1\nhierarchical_memory_limit 4096\ntotal_cache 1\n"}, 4096},
	} {
		if got := MemoryBytes(readerOf(c.files)); got != c.want {
			t.Errorf("%s: %d, want %d", c.name, got, c.want)
		}
	}
}

func FuzzParseLimit(f *testing.F) {
	f.Add("4096\n")
	f.Fuzz(func(t *testing.T, text string) {
		if n := parseLimit(text); n <= 0 {
			t.Errorf("%q: %d", text, n)
		}
	})
}

func FuzzParseQuota(f *testing.F) {
	f.Add("50000 100000")
	f.Fuzz(func(t *testing.T, text string) {
		if n := parseQuota(text); !(n > 0) {
			t.Errorf("%q: %v", text, n)
		}
	})
}
