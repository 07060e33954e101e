package bench

import (
	"os"
	"runtime"
	"syscall"
	"time"

	"github.com/kiloraft/kiloraft/internal/env/cgroup"
)

// Generator describes the process that has made the load. It tells a slow generator from a slow cluster.
type Generator struct {
	Cores       float64 `json:"cores"` // that it may use
	CoresUsed   float64 `json:"cores_used"`
	BusyClients float64 `json:"busy_clients"` // that were waiting for an answer, on average
	// Of an open loop: the p99 of the time from sending an operation to its answer, and that of the time by which a
	// free client has started an operation late.
	FromSendP99Millis  float64 `json:"from_send_p99_ms"`
	OversleptP99Millis float64 `json:"overslept_p99_ms"`
}

// saturated is the utilization from which the generator's CPU or its clients count as used up.
const saturated = 0.85

func (g *Generator) lacksCPU() bool { return g.Cores > 0 && g.CoresUsed >= saturated*g.Cores }

func (r *run) newGenerator(cpu time.Duration, seconds float64) Generator {
	return Generator{
		Cores:     min(float64(runtime.GOMAXPROCS(0)), cgroup.Processors(os.ReadFile)),
		CoresUsed: cpu.Seconds() / seconds, BusyClients: r.records.clientTime.Seconds() / seconds,
		FromSendP99Millis: newLatency(r.records.fromSend).P99, OversleptP99Millis: newLatency(r.records.overslept).P99,
	}
}

// processCPU returns the user and system time of this process, or 0 if the system does not tell it.
func processCPU() time.Duration {
	var u syscall.Rusage
	if syscall.Getrusage(syscall.RUSAGE_SELF, &u) != nil {
		return 0
	}
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}
