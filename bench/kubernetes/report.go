package kubernetes

import (
	"errors"
	"fmt"
	"time"

	"github.com/kiloraft/kiloraft/bench"
	"github.com/kiloraft/kiloraft/internal/words"
)

// Report is the result of a run. `kiloraft bench kubernetes -o json` prints it. Latencies and the numbers of writes and reads
// are those of the requests that have ended after the warmup, whenever they were due. What went wrong also counts in
// the warmup.
type Report struct {
	Workload   string  `json:"workload"`
	Version    Version `json:"kubernetes_version"`
	Nodes      int     `json:"nodes"`
	APIServers int     `json:"apiservers"`
	Objects    int64   `json:"objects"` // leases and pods in the store at the end

	Seconds     float64 `json:"seconds"` // up to the last answer
	Interrupted bool    `json:"interrupted"`
	Ops         uint64  `json:"ops"` // writes without an error
	OpsPerSec   float64 `json:"ops_per_sec"`
	// Errors counts the requests of all kinds that have failed in all their attempts, and Retries the further attempts.
	Errors  uint64 `json:"errors"`
	Retries uint64 `json:"retries"`
	// NeverBegun counts the writes that were due while all writers, or the object, were busy. They have no latency.
	NeverBegun   uint64        `json:"never_begun"`
	Latency      bench.Latency `json:"latency_ms"`       // of all writes, from the time when they were due
	LeaseLatency bench.Latency `json:"lease_latency_ms"` // of the updates of leases alone
	Periods      []Period      `json:"periods"`          // whole ones, of a minute each

	Events           uint64        `json:"events"`         // of all apiservers that are not stalled
	WatchLag         bench.Latency `json:"watch_lag_ms"`   // from when a write was sent until its event has arrived
	EventsExpired    uint64        `json:"events_expired"` // Kubernetes' Events that their leases have deleted
	Watches          int           `json:"watches"`
	WatchesResumed   uint64        `json:"watches_resumed"`
	WatchesCompacted uint64        `json:"watches_compacted"` // their events up to the compacted revision are not checked

	LostEvents      uint64   `json:"lost_events"`
	RepeatedEvents  uint64   `json:"repeated_events"`
	ReorderedEvents uint64   `json:"reordered_events"`
	WrongEvents     uint64   `json:"wrong_events"`  // with a wrong key, value, revision or prev_kv
	WrongAnswers    uint64   `json:"wrong_answers"` // of compares, counts and pages
	FirstErrors     []string `json:"first_errors"`  // examples of these five, and then of Errors

	Lists              uint64        `json:"lists"` // consistent ones
	ListsFellBack      uint64        `json:"lists_fell_back"`
	ListLatency        bench.Latency `json:"list_latency_ms"`
	Counts             uint64        `json:"counts"`
	CountLatency       bench.Latency `json:"count_latency_ms"`
	Pages              uint64        `json:"pages"`
	PageLatency        bench.Latency `json:"page_latency_ms"`
	Compactions        uint64        `json:"compactions"`
	CompactionsSkipped uint64        `json:"compactions_skipped"` // because the store has other keys

	Checks  []Pass `json:"checks"`  // the first 1,440 consistency checks, by their ends
	Restart *Pass  `json:"restart"` // null if no apiserver has restarted

	// Counts and lists of everything. Those that the store has refused are no errors.
	BulkReads   uint64        `json:"bulk_reads"`
	BulkRefused uint64        `json:"bulk_refused"`
	BulkLatency bench.Latency `json:"bulk_latency_ms"`

	Limit       *Limit            `json:"limit"` // null without Config.FindLimit
	Environment bench.Environment `json:"environment"`

	endedEarly bool
}

func (s *step) newReport(ended time.Duration, interrupted bool) *Report {
	found := s.findings.counts()
	r := &Report{
		Workload: "kubernetes", Nodes: s.nodes, APIServers: s.APIServers, Interrupted: interrupted, endedEarly: ended < s.end,
		Seconds: (max(ended, time.Duration(s.lastAnswer.Load())) - s.measureStart).Seconds(),
		Errors:  found[failedRequest], Retries: s.retries.Load(), NeverBegun: s.overtaken.Load(),
		WatchesResumed: s.watchesResumed.Load(), WatchesCompacted: s.watchesCompacted.Load(),
		LostEvents: found[lostEvent], RepeatedEvents: found[repeatedEvent], ReorderedEvents: found[reorderedEvent],
		WrongEvents: found[wrongEvent], WrongAnswers: found[wrongAnswer], FirstErrors: s.findings.texts(),
		ListsFellBack: s.listsFellBack.Load(), Compactions: s.compactions.Load(), CompactionsSkipped: s.compactionsSkipped.Load(),
		BulkRefused: s.bulkRefused.Load(), Environment: bench.CurrentEnvironment(""),
		Version: s.Version, Watches: len(s.watches), EventsExpired: s.eventsExpired.Load(),
		Checks: append([]Pass{}, s.passes.checks...), Restart: s.passes.restart,
	}
	if r.endedEarly {
		ended -= graceTime
	}
	if due, begun := s.schedule.dueBefore(ended), s.begun.Load(); due > begun {
		r.NeverBegun += due - begun
	}
	for _, c := range s.collections[:events] {
		own, _ := c.countBounds()
		r.Objects += c.others + own
	}
	r.Periods = append([]Period{}, s.periods.closed...)
	r.Ops, r.Latency = s.writes.Summary()
	_, r.LeaseLatency = s.leaseUpdates.Summary()
	r.Events, r.WatchLag = s.lag.Summary()
	r.Lists, r.ListLatency = s.lists.Summary()
	r.Counts, r.CountLatency = s.counts.Summary()
	r.Pages, r.PageLatency = s.pages.Summary()
	r.BulkReads, r.BulkLatency = s.bulkReads.Summary()
	if r.Seconds > 0 {
		r.OpsPerSec = float64(r.Ops) / r.Seconds
	}
	return r
}

// Violations returns how often the store has broken a promise.
func (r *Report) Violations() uint64 {
	return r.LostEvents + r.RepeatedEvents + r.ReorderedEvents + r.WrongEvents + r.WrongAnswers
}

// Err returns an error if the store has broken a promise, if a request has failed, if a search has found no limit,
// or if no write was measured.
func (r *Report) Err() error {
	switch {
	case r.Violations() > 0:
		return fmt.Errorf("the check has failed: %s; %s", r.checkText(), r.FirstErrors[0])
	case r.Errors > 0:
		return fmt.Errorf("failed requests: %s; the first: %s", words.Count(r.Errors), r.FirstErrors[0])
	case r.Limit != nil && r.Limit.Nodes == 0 && !r.Interrupted:
		return fmt.Errorf("not even %s nodes stay below %g ms (--threshold)", words.Count(uint64(r.Nodes)), r.Limit.ThresholdMillis)
	case r.Ops == 0 && !r.Interrupted:
		return errors.New("no write was answered in the measured time; raise --duration or --nodes")
	}
	return nil
}

// Phase is what a run is doing.
type Phase string

// The phases. A search repeats all but the last one.
const (
	Loading   Phase = "loading"
	WarmingUp Phase = "warming up"
	Measuring Phase = "measuring"
	Checking  Phase = "checking"
	StepEnded Phase = "step ended" // only in a search
	Removing  Phase = "removing"
)

// Progress is the progress of a run.
type Progress struct {
	Phase   Phase
	Elapsed time.Duration // in the phase
	Nodes   int           // 0 while objects are loaded or removed
	// Done counts the objects that were loaded or removed, or the writes that were begun in the phase.
	Done, Total uint64
	Problems    uint64     // failed requests and broken promises in the step
	Step        *LimitStep // for StepEnded
	Periods     []Period   // while measuring, those that have ended

	step *step // for the latencies, which only String computes
}

func (s *step) progress() Progress {
	p := Progress{Phase: WarmingUp, Elapsed: s.now() - s.schedule.start, Nodes: s.nodes, Done: s.begun.Load(), step: s}
	if p.Elapsed >= s.Warmup {
		p.Phase, p.Elapsed, p.Periods = Measuring, p.Elapsed-s.Warmup, s.periods.closed
		p.Done -= min(p.Done, s.schedule.dueBefore(s.measureStart))
	}
	for _, n := range s.findings.counts() {
		p.Problems += n
	}
	return p
}
