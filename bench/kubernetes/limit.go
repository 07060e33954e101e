package kubernetes

import (
	"context"

	"github.com/kiloraft/kiloraft/bench"
)

// minSearchNodes ends a search in which no step passes.
const minSearchNodes = 50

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
	search := bench.Search{Min: minSearchNodes, Max: maxNodes}
	for nodes := r.Nodes; nodes != 0; nodes = search.Next() {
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
		search.Note(nodes, step.Passed)
		if limit.Nodes = search.Passed(); step.Passed || limit.Nodes == 0 {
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
