package main

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/prometheus/procfs"

	"github.com/kiloraft/kiloraft/test/internal/localcluster"
)

// limitProcessors limits the node at each address. The caller calls Remove.
func limitProcessors(addresses []string, processors float64) (*localcluster.CPULimit, error) {
	l := &localcluster.CPULimit{}
	for _, address := range addresses {
		p, err := findNode(address)
		if err == nil {
			err = l.Add(p.PID, processors)
		}
		if err != nil {
			l.Remove()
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
