package bench

import (
	"context"
	"fmt"
	"time"

	"github.com/kiloraft/kiloraft/internal/words"
)

const (
	// MaxRateSteps bounds the steps of a search for a rate. About nine are usual.
	MaxRateSteps = 24
	// minSearchRate ends a search in which no step passes.
	minSearchRate = 10
	// moreClientsGain is the factor by which twice the clients must raise the throughput to count as the limit.
	moreClientsGain = 1.25
)

// Limit names what has kept a search from a higher rate.
type Limit string

// The limits. All but the first are the generator's.
const (
	LimitCluster Limit = "cluster"
	LimitClients Limit = "clients" // all were busy, and more of them get more done
	LimitCPU     Limit = "cpu"     // the generator has used all of it, or has started operations late
)

// RateSearch is the result of the search for the highest rate that meets Config.GoalP99.
type RateSearch struct {
	Rate              int        `json:"rate"` // 0: none does
	GoalP99Millis     float64    `json:"goal_p99_ms"`
	GeneratorWasLimit bool       `json:"generator_was_limit"`
	LimitedBy         Limit      `json:"limited_by"` // empty: the search has not come to its end
	Steps             []RateStep `json:"steps"`
}

// RateStep is a step of the search.
type RateStep struct {
	Rate    int  `json:"rate"` // 0: a closed loop, which is not judged
	Clients int  `json:"clients"`
	Passed  bool `json:"passed"`
	Figures
	NeverBegun uint64    `json:"never_begun"`
	Generator  Generator `json:"generator"`
}

// fellBehind reports whether over 1% of the operations never began. They have no latency, so that fails a step by
// itself.
func (s *RateStep) fellBehind() bool { return s.NeverBegun > s.Ops/100 }

// rateFinder is the state of a search.
type rateFinder struct {
	config  Config
	measure func(Config) (*Report, error)
	result  *RateSearch
	best    *Report // of the highest rate that has passed, or else of the last step
}

// findRate measures the throughput of a closed loop, and searches from there. It returns the report of the highest rate
// that has passed, or else that of the last step.
func findRate(ctx context.Context, c Config, measure func(Config) (*Report, error)) (*Report, error) {
	f := &rateFinder{config: c, measure: measure,
		result: &RateSearch{GoalP99Millis: c.GoalP99.Seconds() * 1e3, Steps: []RateStep{}}}
	err := f.search()
	if f.best == nil || (err != nil && ctx.Err() == nil) {
		return nil, err
	}
	f.best.FindRate, f.best.Interrupted = f.result, ctx.Err() != nil
	return f.best, nil
}

func (f *rateFinder) search() error {
	peak, err := f.step(0, f.config.Clients)
	if err != nil || f.best.emptyError() != nil {
		return err
	}
	search := Search{Min: minSearchRate, Max: maxRate}
	// Latency rises steeply just below the peak. One step is left for limit.
	for rate := threeDigitsOf(0.75 * peak.OpsPerSec); rate != 0 && len(f.result.Steps) < MaxRateSteps-1; {
		step, err := f.step(rate, f.config.Clients)
		if err != nil {
			return err
		}
		search.Note(rate, step.Passed)
		f.result.Rate, rate = search.Passed(), search.Next()
	}
	var failed RateStep // the lowest rate above the result
	for _, step := range f.result.Steps {
		if step.Rate > f.result.Rate && (failed.Rate == 0 || step.Rate <= failed.Rate) {
			failed = step
		}
	}
	if failed.Rate == 0 {
		return nil
	}
	limit, err := f.limit(peak, failed)
	if err == nil {
		f.result.LimitedBy, f.result.GeneratorWasLimit = limit, limit != LimitCluster
	}
	return err
}

// step runs and judges a step. An interrupt is an error.
func (f *rateFinder) step(rate, clients int) (RateStep, error) {
	c := f.config
	c.Rate, c.Clients, c.Progress = float64(rate), clients, nil
	c.Seed += uint64(len(f.result.Steps)) // or a step would find the keys of the last one in the caches
	step := RateStep{Rate: rate, Clients: clients}
	f.config.report(Progress{Phase: "step", Step: &step})
	r, err := f.measure(c)
	if err != nil {
		return step, err
	}
	if r.Interrupted {
		if f.best == nil {
			f.best = r
		}
		return step, context.Canceled
	}
	step.Figures = Figures{Ops: r.Ops, Errors: r.Errors, OpsPerSec: r.OpsPerSec, Latency: r.Latency}
	step.NeverBegun, step.Generator = r.NeverBegun, r.Generator
	step.Passed = rate > 0 && r.Ops > 0 && r.Errors == 0 && r.Latency.P99 <= f.result.GoalP99Millis &&
		!step.fellBehind()
	if f.best == nil || step.Passed || (f.result.Rate == 0 && rate > 0) {
		f.best = r
	}
	f.result.Steps = append(f.result.Steps, step)
	f.config.report(Progress{Phase: "step ended", Step: &step})
	return step, nil
}

// limit finds out why a step has failed.
//
// Clients are also all busy if the cluster is saturated, because its answers slow down. So it tries twice as many.
func (f *rateFinder) limit(peak, failed RateStep) (Limit, error) {
	g, goal := failed.Generator, f.result.GoalP99Millis
	switch {
	case g.lacksCPU():
		return LimitCPU, nil
	case failed.Errors > 0 || g.FromSendP99Millis > goal:
		return LimitCluster, nil
	case g.OversleptP99Millis > goal/2:
		return LimitCPU, nil
	case float64(failed.Rate) < peak.OpsPerSec/2 && g.BusyClients < float64(failed.Clients)/2:
		return LimitCluster, nil // a stall has delayed many operations, of which only the first were sent
	}
	more, err := f.step(0, min(2*peak.Clients, maxClients))
	if more.OpsPerSec >= moreClientsGain*peak.OpsPerSec {
		return LimitClients, err
	}
	return LimitCluster, err
}

// text returns the line of a step that has ended.
func (s *RateStep) text() string {
	verdict := "  misses the goal"
	switch {
	case s.Rate == 0:
		verdict = ""
	case s.Passed:
		verdict = "  meets the goal"
	case s.fellBehind():
		verdict = "  falls behind"
	}
	return fmt.Sprintf("%-24s served %9s/s  p99 %8s  errors %s%s", s.name(), RateText(s.OpsPerSec),
		threeDigits(s.Latency.P99)+" ms", words.Count(s.Errors), verdict)
}

func (s *RateStep) name() string {
	if s.Rate == 0 {
		return "no limit, " + words.Plural(s.Clients, "client")
	}
	return "at " + words.Count(s.Rate) + "/s"
}

func (s *RateSearch) goal() time.Duration { return time.Duration(s.GoalP99Millis*1e6 + 0.5) }

func (s *RateSearch) resultText() string {
	switch {
	case s.Rate == 0:
		return fmt.Sprintf("no rate that was tried meets the goal of a p99 of %v", s.goal())
	case s.LimitedBy == "":
		return fmt.Sprintf("%s/s meets the goal of a p99 of %v, and a higher rate may, too", words.Count(s.Rate),
			s.goal())
	}
	return fmt.Sprintf("%s/s is the highest rate that meets the goal of a p99 of %v", words.Count(s.Rate), s.goal())
}

var limitTexts = map[Limit]string{
	LimitCluster: "the cluster; the generator was not the limit",
	LimitClients: "the generator was the limit: its clients were all busy; raise --clients",
	LimitCPU: "the generator was the limit: it was short of CPU; run it on a larger machine, or on several " +
		"machines with a --prefix each",
}
