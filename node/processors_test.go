package node

import (
	"math"
	"testing"
	"time"
)

// The average follows what the process, its machine and its workers do.
func TestProcessors(t *testing.T) {
	var now time.Duration
	total := ProcessorTime{Processors: 4}
	busy := make([]time.Duration, 2)
	p := processors{now: func() time.Duration { return now }, time: func() ProcessorTime { return total },
		busy: func() []time.Duration { return append([]time.Duration(nil), busy...) }}
	pass := func(seconds int, used, idle float64, workers ...float64) {
		for range seconds {
			now += time.Second
			total.Used += used
			total.Idle += idle
			for i, share := range workers {
				busy[i] += time.Duration(share * float64(time.Second))
			}
			p.measure()
		}
	}
	if p.measure(); p.current().Count != 0 || p.workerBusy(1) != 0 || p.limit() {
		t.Error("there is an average before the second measurement")
	}
	near := func(got, want float64) bool { return math.Abs(got-want) < 0.02 }
	pass(40, 1, 0.5, 0.9, 0.1)
	if c := p.current(); !near(c.Used, 1) || !near(c.Idle, 0.5) || !near(c.IdlestWorker, 0.1) || !near(p.workerBusy(0), 0.9) || !c.Bottleneck() {
		t.Errorf("other processes use the machine: %+v", c)
	}
	pass(40, 3.9, 20, 0.2, 0.6) // the machine has more processors than the node may use
	if c := p.current(); !near(c.Idle, 0.1) || !near(c.IdlestWorker, 0.2) || !c.Bottleneck() {
		t.Errorf("the node uses all that it may: %+v", c)
	}
	total.Idle = -1
	pass(1, 1, 0, 0, 0)
	p.last.Idle = -1
	pass(40, 1, 0, 0, 0)
	if c := p.current(); !near(c.Idle, 3) || p.limit() {
		t.Errorf("the system does not know the machine's idle time: %+v", c)
	}
	if pass(40, 1, 0, 0.1, 0.9); !p.limit() {
		t.Error("a busy worker limits nothing")
	}
}
