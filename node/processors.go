package node

import (
	"math"
	"slices"
	"sync/atomic"
	"time"

	"github.com/kiloraft/kiloraft/placement"
)

// ProcessorTime is the processor time of a process and of its machine so far, in seconds of one
// processor.
type ProcessorTime struct {
	Processors float64 // that the process may use
	Used       float64 // by the process
	Idle       float64 // of the machine; negative: not known
}

// processors measures how busy the node's processors and the workers of its raft groups are. Placement
// decides from that whether a split by load helps, and whether the node can afford more leaders.
type processors struct {
	now  func() time.Duration
	time func() ProcessorTime
	busy func() []time.Duration // for which each worker has worked so far

	at       time.Duration // of the last measurement
	last     ProcessorTime
	lastBusy []time.Duration

	usage atomic.Pointer[processorUsage]
}

// processorUsage is an average in which older times weigh less. It is immutable.
type processorUsage struct {
	placement.Processors
	workers []float64 // part of the time for which each worker has worked
}

const (
	processorsInterval = 2 * time.Second // between two measurements
	processorsDecay    = 5 * time.Second // the time in which the weight of a measurement falls to 1/e
)

// measure takes a measurement. The first one only begins the count.
func (p *processors) measure() {
	now, total, busy := p.now(), p.time(), p.busy()
	passed := (now - p.at).Seconds()
	if p.lastBusy != nil && passed > 0 {
		one := &processorUsage{Processors: placement.Processors{Count: total.Processors, Used: (total.Used - p.last.Used) / passed, IdlestWorker: 1}}
		one.Latest = one.Used
		one.Idle = max(total.Processors-one.Used, 0)
		if total.Idle >= 0 {
			one.Idle = min(one.Idle, (total.Idle-p.last.Idle)/passed)
		}
		for i := range busy {
			one.workers = append(one.workers, (busy[i]-p.lastBusy[i]).Seconds()/passed)
		}
		if before := p.usage.Load(); before != nil {
			one.average(before, 1-math.Exp(-passed/processorsDecay.Seconds()))
		}
		for _, share := range one.workers {
			one.IdlestWorker = min(one.IdlestWorker, share)
		}
		p.usage.Store(one)
	}
	p.at, p.last, p.lastBusy = now, total, busy
}

// average makes u the average of itself, with a weight, and of what was before.
func (u *processorUsage) average(before *processorUsage, weight float64) {
	mean := func(value *float64, before float64) { *value = before + (*value-before)*weight }
	mean(&u.Used, before.Used)
	mean(&u.Idle, before.Idle)
	for i := range u.workers {
		mean(&u.workers[i], before.workers[i])
	}
}

// workerBusy returns the part of the time for which a worker has worked.
func (p *processors) workerBusy(worker int) float64 {
	if u := p.usage.Load(); u != nil {
		return u.workers[worker]
	}
	return 0
}

// limit reports whether processors limit what any leader here serves.
func (p *processors) limit() bool {
	u := p.usage.Load()
	return u != nil && slices.ContainsFunc(u.workers, u.Limits)
}

// current returns the last average; zero if there is none.
func (p *processors) current() placement.Processors {
	if u := p.usage.Load(); u != nil {
		return u.Processors
	}
	return placement.Processors{}
}

func (n *Node) measureProcessors() {
	n.processors.measure()
	n.periodically(processorsInterval, n.measureProcessors)
}
