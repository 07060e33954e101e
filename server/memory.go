package server

import (
	"cmp"
	"math"

	"github.com/prometheus/procfs"

	"github.com/kiloraft/kiloraft/internal/env/cgroup"
)

// memoryGauge tells how much memory the machine and the container leave to this process.
type memoryGauge struct {
	procDir        string
	containerBytes int64
}

func newMemoryGauge(procDir string, read cgroup.ReadFile) memoryGauge {
	return memoryGauge{procDir: procDir, containerBytes: cmp.Or(cgroup.MemoryBytes(read), math.MaxInt64)}
}

// usableBytes returns the size to which the process could grow now.
func (g memoryGauge) usableBytes() int64 { return min(g.containerBytes, g.machineBytes()) }

// machineBytes returns the machine's available memory and the process's own. The latter counts because most of it may
// be the garbage of an earlier response, which the next one reuses. A system that tells neither has no limit.
func (g memoryGauge) machineBytes() int64 {
	proc, err := procfs.NewFS(g.procDir)
	if err != nil {
		return math.MaxInt64
	}
	machine, err := proc.Meminfo()
	if err != nil || machine.MemAvailableBytes == nil || machine.MemTotalBytes == nil {
		return math.MaxInt64
	}
	return int64(min(*machine.MemAvailableBytes+anonymousBytes(proc), *machine.MemTotalBytes))
}

// anonymousBytes returns the resident memory of this process that no file backs, or 0 if the system does not tell it.
func anonymousBytes(proc procfs.FS) uint64 {
	self, err := proc.Self()
	if err != nil {
		return 0
	}
	status, err := self.NewStatus()
	if err != nil {
		return 0
	}
	return status.RssAnon
}
