package main

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"

	"github.com/prometheus/procfs"
)

// coreHalves divides the CPUs that this process may use into two lists for taskset.
func coreHalves() (halves [2]string, err error) {
	if _, err := exec.LookPath("taskset"); err != nil {
		return halves, fmt.Errorf("the part sustained needs Linux and taskset; install util-linux: %w", err)
	}
	self, err := procfs.Self()
	if err != nil {
		return halves, err
	}
	status, err := self.NewStatus()
	if err != nil {
		return halves, err
	}
	return halveCores(status.CpusAllowedList, func(cpu uint64) string {
		siblings, _ := os.ReadFile(fmt.Sprintf("/sys/devices/system/cpu/cpu%d/topology/thread_siblings_list", cpu))
		return cmp.Or(string(siblings), strconv.FormatUint(cpu, 10))
	})
}

// halveCores keeps the hardware threads of a core together. It leaves an odd core out.
func halveCores(cpus []uint64, coreOf func(cpu uint64) string) (halves [2]string, err error) {
	var cores []string
	threads := map[string][]string{}
	for _, cpu := range cpus {
		core := coreOf(cpu)
		if !slices.Contains(cores, core) {
			cores = append(cores, core)
		}
		threads[core] = append(threads[core], strconv.FormatUint(cpu, 10))
	}
	size := len(cores) / 2
	if size == 0 {
		return halves, errors.New("the part sustained needs a machine with two cores, one for each store")
	}
	for i := range halves {
		var list []string
		for _, core := range cores[i*size:][:size] {
			list = append(list, threads[core]...)
		}
		halves[i] = strings.Join(list, ",")
	}
	return halves, nil
}
