package kubernetes

import (
	"context"
	"math"
)

const (
	// limitPrecision ends the search: the fewest nodes that have failed are at most so many times the most that have passed.
	limitPrecision = 1.06
	// minSearchNodes ends a search in which no step passes.
	minSearchNodes = 50
	// maxSecondTries bounds how often a search goes on because a failure was not confirmed.
	maxSecondTries = 2
)

// Limit is the result of the search for the most nodes.
type Limit struct {
	Nodes           int         `json:"nodes"` // 0: no step has passed
	ThresholdMillis float64     `json:"threshold_ms"`
	Steps           []LimitStep `json:"steps"`
}

// LimitStep is a step of the search. One that cannot pass any more ends early.
type LimitStep struct {
	Nodes          int     `json:"nodes"`
	Passed         bool    `json:"passed"`
	Seconds        float64 `json:"seconds"`
	OpsPerSec      float64 `json:"ops_per_sec"`
	WriteP99Millis float64 `json:"write_p99_ms"`
	LagP99Millis   float64 `json:"watch_lag_p99_ms"`
	ListsFellBack  uint64  `json:"lists_fell_back"`
	NeverBegun     uint64  `json:"never_begun"`
	Errors         uint64  `json:"errors"`
}

// findLimit searches for the most nodes that pass. It returns the report of that step. If none has passed, or if the store
// has broken a promise, it returns that of the last one.
func (r *run) findLimit(ctx context.Context) (best *Report, err error) {
	limit := &Limit{ThresholdMillis: r.Threshold.Seconds() * 1e3, Steps: []LimitStep{}}
	var search search
	for nodes := r.Nodes; nodes != 0; nodes = search.next() {
		report, err := r.runStep(ctx, nodes)
		if err != nil {
			return best, err
		}
		report.Limit = limit
		if report.Interrupted {
			if best == nil {
				best = report
			}
			best.Interrupted = true
			return best, nil
		}
		step := limit.judge(report)
		limit.Steps = append(limit.Steps, step)
		r.report(Progress{Phase: StepEnded, Nodes: nodes, Step: &step})
		if report.Violations() > 0 {
			return report, nil
		}
		search.note(nodes, step.Passed)
		if limit.Nodes = search.passed; step.Passed || limit.Nodes == 0 {
			best = report
		}
	}
	return best, nil
}

func (l *Limit) judge(r *Report) LimitStep {
	fast := r.Ops > 0 && r.Latency.P99 < l.ThresholdMillis && r.WatchLag.P99 < l.ThresholdMillis
	return LimitStep{
		Nodes: r.Nodes, Passed: fast && !r.endedEarly && r.Errors+r.NeverBegun+r.Violations() == 0,
		Seconds: r.Seconds, OpsPerSec: r.OpsPerSec, WriteP99Millis: r.Latency.P99, LagP99Millis: r.WatchLag.P99,
		ListsFellBack: r.ListsFellBack, NeverBegun: r.NeverBegun, Errors: r.Errors,
	}
}

// search doubles or halves the nodes until one step has passed and one has failed, and then bisects.
//
// One stall of the machine fails a step far below the limit, and bisecting would end just under it. So the failure that ends
// the search is tried a second time. If that passes, the search goes on above it.
type search struct {
	passed      int   // the most nodes that have; 0: none
	failed      []int // the nodes above that which have, falling
	confirmed   bool  // the last of them has failed twice
	secondTries int
}

func (s *search) note(nodes int, passed bool) {
	last := len(s.failed) - 1
	again := last >= 0 && nodes == s.failed[last]
	if again {
		s.failed = s.failed[:last]
		s.secondTries++
	}
	if passed {
		s.passed = nodes
	} else {
		s.failed, s.confirmed = append(s.failed, nodes), again
	}
}

// next returns the nodes of the next step, or 0 at the end.
func (s *search) next() int {
	switch {
	case s.passed == maxNodes:
		return 0
	case len(s.failed) == 0:
		return min(2*s.passed, maxNodes)
	}
	failed := s.failed[len(s.failed)-1]
	precise := float64(failed) <= max(limitPrecision*float64(s.passed), float64(s.passed+1))
	switch {
	case s.passed == 0 && failed/2 >= minSearchNodes:
		return failed / 2
	case s.passed == 0, precise && (s.confirmed || s.secondTries == maxSecondTries):
		return 0
	case precise:
		return failed
	}
	middle := math.Sqrt(float64(s.passed) * float64(failed))
	unit := max(math.Pow(10, math.Floor(math.Log10(middle))-2), 1) // three digits
	return int(math.Round(middle/unit) * unit)
}
