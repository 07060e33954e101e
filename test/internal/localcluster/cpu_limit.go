package localcluster

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
)

// CPULimit limits nodes to CPUs of their own, as if each had a machine: a control
// group for each. Only root may create them, on Linux. The zero value limits nothing.
type CPULimit struct {
	folders []string // of the control groups
	pids    []string
}

// limitPeriod is the time in microseconds in which a node gets its share. The default of 100 ms would make
// it stop for most of that.
const limitPeriod = 10_000

// CgroupRoot must be writable for a CPULimit.
const CgroupRoot = "/sys/fs/cgroup"

// Add creates a control group, of version 1 or 2, with one process. Call Remove even after an error.
func (l *CPULimit) Add(process int, cores float64) error {
	pid, quota := strconv.Itoa(process), int(cores*limitPeriod)
	root, files := CgroupRoot, map[string]string{"cpu.max": fmt.Sprintf("%d %d", quota, limitPeriod)}
	if v1 := filepath.Join(CgroupRoot, "cpu"); isFolder(v1) {
		root, files = v1, map[string]string{
			"cpu.cfs_period_us": strconv.Itoa(limitPeriod), "cpu.cfs_quota_us": strconv.Itoa(quota)}
	}
	folder := filepath.Join(root, "kiloraft-node-"+pid)
	if err := os.Mkdir(folder, 0o755); err != nil {
		return err
	}
	l.folders, l.pids = append(l.folders, folder), append(l.pids, pid)
	for name, value := range files { //order-free: the limits are independent
		if err := os.WriteFile(filepath.Join(folder, name), []byte(value), 0o644); err != nil {
			return err
		}
	}
	return os.WriteFile(filepath.Join(folder, "cgroup.procs"), []byte(pid), 0o644)
}

// QuotaPeriods counts the periods in which a node has run, and those in which it has used up its quota.
type QuotaPeriods struct{ All, Throttled uint64 }

// Periods returns the counts of each node so far, in the order in which they were added.
func (l *CPULimit) Periods() (counts []QuotaPeriods, err error) {
	for _, folder := range l.folders {
		text, err := os.ReadFile(filepath.Join(folder, "cpu.stat"))
		if err != nil {
			return nil, err
		}
		var p QuotaPeriods
		_, rest, _ := bytes.Cut(text, []byte("nr_periods"))
		if _, err := fmt.Sscanf(string(rest), " %d\nnr_throttled %d", &p.All, &p.Throttled); err != nil {
			return nil, fmt.Errorf("cpu.stat of %s: %w", folder, err)
		}
		counts = append(counts, p)
	}
	return counts, nil
}

// Remove ends the limits. A group without processes can be removed.
func (l *CPULimit) Remove() {
	for i, folder := range l.folders {
		// This fails if the node has ended.
		_ = os.WriteFile(filepath.Join(filepath.Dir(folder), "cgroup.procs"), []byte(l.pids[i]), 0o644)
		if err := os.Remove(folder); err != nil {
			fmt.Fprintln(os.Stderr, "cannot remove a CPU limit:", err)
		}
	}
}

func isFolder(name string) bool {
	info, err := os.Stat(name)
	return err == nil && info.IsDir()
}
