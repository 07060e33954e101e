package cgroup

import (
	"math"
	"path"
	"slices"
	"strconv"
	"strings"
)

// ReadFile reads a file, like os.ReadFile.
type ReadFile func(name string) ([]byte, error)

// text returns the content of a file in a folder, or "".
func (read ReadFile) text(dir, name string) string {
	content, err := read(path.Join(dir, name))
	if err != nil {
		return ""
	}
	return string(content)
}

// folders returns the folders of this process's group and of all above it: those of version 2, and those of a controller of
// version 1. Some may not exist, because within a container the folder of its own group may be the root.
func (read ReadFile) folders(controller string) (v1, v2 []string) {
	for line := range strings.Lines(read.text("/proc/self", "cgroup")) { // like "0::/user.slice" or "4:cpu,cpuacct:/user.slice"
		fields := strings.SplitN(strings.TrimSpace(line), ":", 3)
		if len(fields) != 3 {
			continue
		}
		for group := path.Clean("/" + fields[2]); ; group = path.Dir(group) {
			switch {
			case fields[0] == "0":
				v2 = append(v2, path.Join("/sys/fs/cgroup", group))
			case slices.Contains(strings.Split(fields[1], ","), controller):
				v1 = append(v1, path.Join("/sys/fs/cgroup", controller, group))
			}
			if group == "/" {
				break
			}
		}
	}
	return v1, v2
}

// Processors returns the processors that this process may use; infinite without a limit.
//
// GOMAXPROCS follows this limit as well, but in whole numbers and not below 2.
func Processors(read ReadFile) float64 {
	limit := math.Inf(1)
	v1, v2 := read.folders("cpu")
	for _, dir := range v1 {
		limit = min(limit, parseQuota(read.text(dir, "cpu.cfs_quota_us")+" "+read.text(dir, "cpu.cfs_period_us")))
	}
	for _, dir := range v2 {
		limit = min(limit, parseQuota(read.text(dir, "cpu.max")))
	}
	return limit
}

// unlimited is below what version 1 shows for no limit, which depends on the size of a page.
const unlimited = 1 << 60

// MemoryBytes returns the memory that this process may use; 0 without a limit. memory.high counts as a limit: above it
// the kernel stalls the process.
func MemoryBytes(read ReadFile) int64 {
	limit := int64(unlimited)
	v1, v2 := read.folders("memory")
	for _, dir := range v1 {
		// This line also covers the groups that a container cannot see.
		_, inherited, _ := strings.Cut(read.text(dir, "memory.stat"), "hierarchical_memory_limit ")
		limit = min(limit, parseLimit(read.text(dir, "memory.limit_in_bytes")), parseLimit(inherited))
	}
	for _, dir := range v2 {
		limit = min(limit, parseLimit(read.text(dir, "memory.max")), parseLimit(read.text(dir, "memory.high")))
	}
	if limit == unlimited {
		return 0
	}
	return limit
}

// parseLimit returns the bytes in the first line of a text. "max" is unlimited.
func parseLimit(text string) int64 {
	line, _, _ := strings.Cut(text, "\n")
	if n, err := strconv.ParseInt(line, 10, 64); err == nil && n > 0 {
		return n
	}
	return unlimited
}

// parseQuota returns the processors in "QUOTA PERIOD", both in microseconds. It returns infinity for a quota
// of "max" or -1, which is none.
func parseQuota(text string) float64 {
	fields := strings.Fields(text)
	if len(fields) != 2 {
		return math.Inf(1)
	}
	quota, err := strconv.ParseUint(fields[0], 10, 64)
	period, periodErr := strconv.ParseUint(fields[1], 10, 64)
	if err != nil || periodErr != nil || quota == 0 || period == 0 {
		return math.Inf(1)
	}
	return float64(quota) / float64(period)
}
