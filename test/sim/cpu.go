package sim

import (
	"time"

	"github.com/kiloraft/kiloraft/node"
)

// CPU models the processors of each node, for the rules that look at them: placement gathers leaders, and background
// work yields to requests. Each step of a queue takes Step longer, and counts as that much CPU time. Queues do not
// compete for the processors. With the zero value their number is not known, and these rules are off.
type CPU struct {
	Processors float64
	Step       time.Duration
}

// restFactor is that of package server.
const restFactor = 2

// gatheringMessage is part of what placement logs when it begins or ends to gather leaders.
const gatheringMessage = "the leaders of write-heavy shards"

var (
	ampleCPU  = CPU{Processors: 4, Step: 20 * time.Microsecond}
	scarceCPU = CPU{Processors: 0.2, Step: 20 * time.Microsecond} // it cannot afford all leaders of a busy run
)

// awaitGathering delays the random faults of a run with a CPU until placement gathers leaders, if it does so soon. That
// takes five seconds under one leader of the meta shard, which the faults seldom allow.
func (r *run) awaitGathering() error {
	if r.cfg.CPU == (CPU{}) {
		return nil
	}
	_, err := r.runFor(9*time.Second, func() bool { return r.cluster.gatherings > 0 })
	return err
}

// attach makes an incarnation run on the CPU, and returns its node.Config.ProcessorTime.
func (c CPU) attach(e *Env) func() node.ProcessorTime {
	e.stepTime = c.Step
	return func() node.ProcessorTime {
		return node.ProcessorTime{Processors: c.Processors, Used: e.cpuTime.Seconds(), Idle: -1}
	}
}
