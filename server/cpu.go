package server

import (
	"os"
	"runtime"

	"github.com/prometheus/procfs"
	"golang.org/x/sys/unix"

	"github.com/kiloraft/kiloraft/internal/env/cgroup"
	"github.com/kiloraft/kiloraft/node"
)

// processorTime returns the processor time of this process, user and system, and the idle time of the
// machine.
func processorTime() node.ProcessorTime {
	return node.ProcessorTime{Processors: min(float64(runtime.GOMAXPROCS(0)), cgroup.Processors(os.ReadFile)), Used: processCPUSeconds(), Idle: machineIdleSeconds()}
}

// processCPUSeconds returns the user and system time of this process, or 0 if the system does not tell it.
func processCPUSeconds() float64 {
	var u unix.Rusage
	if unix.Getrusage(unix.RUSAGE_SELF, &u) != nil {
		return 0
	}
	seconds := func(t unix.Timeval) float64 { return float64(t.Sec) + float64(t.Usec)/1e6 }
	return seconds(u.Utime) + seconds(u.Stime)
}

// sweepRestFactor leaves at least two thirds of the time to requests, if there are any.
const sweepRestFactor = 2

// sweepStepsMax returns how many steps of sweeps the node has in flight. A step keeps a CPU busy on each of its replicas. More steps
// than the CPUs can serve would end no sooner, and other writes would queue behind them.
func sweepStepsMax() int { return min(max(runtime.GOMAXPROCS(0)/2, 1), 4) }

// machineIdleSeconds returns for how long the machine's processors have been idle or have waited for disks, in seconds of one
// processor; or -1 if the system does not say so.
func machineIdleSeconds() float64 {
	proc, err := procfs.NewDefaultFS()
	if err != nil {
		return -1
	}
	stat, err := proc.Stat()
	if err != nil {
		return -1
	}
	return stat.CPUTotal.Idle + stat.CPUTotal.Iowait
}
