package main

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"

	"github.com/prometheus/procfs"
)

// processorLimit limits the nodes of a demo to processors of their own, as if each had a machine: a control
// group for each. Only root may create them, on Linux.
type processorLimit struct {
	folders []string // of the control groups
	pids    []string
}

// limitPeriod is the time in microseconds in which a node gets its share. The default of 100 ms would make
// it stop for most of that.
const limitPeriod = 10_000

// limitProcessors limits the node at each address. The caller calls remove.
func limitProcessors(addresses []string, processors float64) (*processorLimit, error) {
	l := &processorLimit{}
	for _, address := range addresses {
		p, err := findNode(address)
		if err == nil {
			err = l.add(strconv.Itoa(p.PID), int(processors*limitPeriod))
		}
		if err != nil {
			l.remove()
			return nil, fmt.Errorf("limiting the processors of the node at %s: %w", address, err)
		}
	}
	return l, nil
}

// findNode returns the process of the node that listens at an address.
func findNode(address string) (procfs.Proc, error) {
	processes, err := procfs.AllProcs()
	for _, p := range processes {
		args, _ := p.CmdLine() // it may have ended
		if i := slices.Index(args, address); i > 0 && args[i-1] == "--listen" {
			return p, nil
		}
	}
	return procfs.Proc{}, cmp.Or(err, errors.New("its process is not found"))
}

const cgroupRoot = "/sys/fs/cgroup"

// add creates a control group, of version 1 or 2, with one process.
func (l *processorLimit) add(pid string, quota int) error {
	root, files := cgroupRoot, map[string]string{"cpu.max": fmt.Sprintf("%d %d", quota, limitPeriod)}
	if v1 := filepath.Join(cgroupRoot, "cpu"); isFolder(v1) {
		root, files = v1, map[string]string{"cpu.cfs_period_us": strconv.Itoa(limitPeriod), "cpu.cfs_quota_us": strconv.Itoa(quota)}
	}
	folder := filepath.Join(root, "kiloraft-elastic-"+pid)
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

// quotaPeriods counts the periods in which a node has run, and those in which it has used up its quota.
type quotaPeriods struct{ all, throttled uint64 }

// periods returns the counts of each node so far, in the order of the addresses.
func (l *processorLimit) periods() (counts []quotaPeriods, err error) {
	for _, folder := range l.folders {
		text, err := os.ReadFile(filepath.Join(folder, "cpu.stat"))
		if err != nil {
			return nil, err
		}
		var p quotaPeriods
		_, rest, _ := bytes.Cut(text, []byte("nr_periods"))
		if _, err := fmt.Sscanf(string(rest), " %d\nnr_throttled %d", &p.all, &p.throttled); err != nil {
			return nil, fmt.Errorf("cpu.stat of %s: %w", folder, err)
		}
		counts = append(counts, p)
	}
	return counts, nil
}

// remove ends the limits. A group without processes can be removed.
func (l *processorLimit) remove() {
	for i, folder := range l.folders {
		_ = os.WriteFile(filepath.Join(filepath.Dir(folder), "cgroup.procs"), []byte(l.pids[i]), 0o644) // fails if the node has ended
		if err := os.Remove(folder); err != nil {
			fmt.Fprintln(os.Stderr, "elastic:", err)
		}
	}
}

func isFolder(name string) bool {
	info, err := os.Stat(name)
	return err == nil && info.IsDir()
}
