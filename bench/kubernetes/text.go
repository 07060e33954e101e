package kubernetes

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/kiloraft/kiloraft/bench"
	"github.com/kiloraft/kiloraft/internal/words"
)

// checksInText bounds the lines about consistency checks.
const checksInText = 24

// Intro returns two lines that say what will run, and what becomes of the keys.
func (c *Config) Intro() string {
	writes := c.newSchedule(0, c.Nodes).total
	load := fmt.Sprintf("%s nodes, %s writes/s", words.Count(uint64(c.Nodes)),
		bench.RateText(float64(writes)/c.Interval.Seconds()))
	if c.FindLimit {
		load = fmt.Sprintf("finding the most nodes with both p99s below %v, in steps of %v starting at %s", c.Threshold, c.Warmup+c.Duration, words.Count(uint64(c.Nodes)))
	}
	keys := "deleted afterward"
	if c.Keep {
		keys = "kept until a run without --keep"
	}
	return fmt.Sprintf("%s; apiservers: %d; open loop\nkeys are under %s (%s)", load, c.APIServers, c.Prefix, keys)
}

// String returns a line of text.
func (p Progress) String() string {
	elapsed, nodes := fmt.Sprintf("%4.0fs", p.Elapsed.Seconds()), words.Count(uint64(p.Nodes))
	rate := words.Count(uint64(float64(p.Done) / max(p.Elapsed, time.Millisecond).Seconds()))
	switch p.Phase {
	case Loading:
		return fmt.Sprintf("%s  loading %s of %s objects  %s/s", elapsed, words.Count(p.Done), words.Count(p.Total), rate)
	case Removing:
		return fmt.Sprintf("%s  deleting keys: %s  %s/s", elapsed, words.Count(p.Done), rate)
	case Measuring:
		_, writes := p.step.writes.Summary()
		_, lag := p.step.lag.Summary()
		return fmt.Sprintf("%s  %s nodes  %s/s  write p99 %.1f ms  watch lag p99 %.1f ms  errors %s", elapsed, nodes, rate, writes.P99, lag.P99, words.Count(p.Problems))
	case StepEnded:
		return p.Step.text()
	}
	return fmt.Sprintf("%s  %s nodes  %s", elapsed, nodes, p.Phase)
}

func (s *LimitStep) text() string {
	verdict := "passed"
	switch {
	case s.Errors > 0:
		verdict = "failed with errors: " + words.Count(s.Errors)
	case !s.Passed && s.NeverBegun > 0:
		verdict = "failed; never started: " + words.Count(s.NeverBegun)
	case !s.Passed:
		verdict = "failed"
	}
	return fmt.Sprintf("%7s nodes  %6s/s  p99 %6.1f ms, of watch lag %6.1f ms  %s", words.Count(uint64(s.Nodes)),
		bench.RateText(s.OpsPerSec),
		s.WriteP99Millis, s.LagP99Millis, verdict)
}

// Text returns the report as lines of text.
func (r *Report) Text() string {
	var b strings.Builder
	line := func(label, format string, args ...any) {
		fmt.Fprintf(&b, "%-9s %s\n", label, fmt.Sprintf(format, args...))
	}
	n := words.Count[uint64]
	if l := r.Limit; l != nil {
		line("limit", "%s nodes with both p99 below %g ms, after %d steps", n(uint64(l.Nodes)), l.ThresholdMillis, len(l.Steps))
	}
	line("cluster", "%s nodes, %s leases and pods; apiservers: %d", n(uint64(r.Nodes)), n(uint64(r.Objects)), r.APIServers)
	line("writes", "%s in %.1f s   %s/s   %s errors   %s retries", n(r.Ops), r.Seconds, bench.RateText(r.OpsPerSec),
		n(r.Errors), n(r.Retries))
	if r.NeverBegun > 0 {
		line("", "%s more were due but never started: the store cannot keep up", n(r.NeverBegun))
	}
	line("latency", "%s", r.Latency.Text())
	if len(r.Periods) > 1 {
		byP99 := func(a, b Period) int { return cmp.Compare(a.WriteP99Millis, b.WriteP99Millis) }
		worst := slices.MaxFunc(r.Periods, byP99)
		line("", "p99 %.1f ms in the first of %d periods, and %.1f ms in the worst, which ended after %.0f s",
			r.Periods[0].WriteP99Millis, len(r.Periods), worst.WriteP99Millis, worst.EndSeconds)
	}
	line("leases", "%s", r.LeaseLatency.Text())
	line("watch lag", "%s", r.WatchLag.Text())
	line("events", "%s   watches resumed: %s, compacted: %s", n(r.Events), n(r.WatchesResumed), n(r.WatchesCompacted))
	line("check", "%s", r.checkText())
	line("lists", "%s   p99 %.1f ms   %s fell back to the store", n(r.Lists), r.ListLatency.P99, n(r.ListsFellBack))
	line("counts", "%s   p99 %.1f ms", n(r.Counts), r.CountLatency.P99)
	line("pages", "%s   p99 %.1f ms", n(r.Pages), r.PageLatency.P99)
	if r.Version != Version133 {
		line("watches", "%s, as of Kubernetes %s", n(uint64(r.Watches)), r.Version)
		line("expired", "%s Event objects", n(r.EventsExpired))
	}
	for _, p := range r.Checks[:min(len(r.Checks), checksInText)] {
		line("full list", "%s", p.text())
	}
	if more := len(r.Checks) - checksInText; more > 0 {
		line("", "and %s more; see -o json", n(uint64(more)))
	}
	if r.Restart != nil {
		line("restart", "%s", r.Restart.text())
	}
	if r.BulkReads+r.BulkRefused > 0 {
		line("bulk", "%s counts and lists of everything   p99 %.1f ms   %s rejected", n(r.BulkReads), r.BulkLatency.P99, n(r.BulkRefused))
	}
	if r.CompactionsSkipped > 0 {
		line("compacted", "%s times; skipped %s times: the store has other keys (--compact)", n(r.Compactions), n(r.CompactionsSkipped))
	} else {
		line("compacted", "%s times", n(r.Compactions))
	}
	e := r.Environment
	line("machine", "%d cores, %s, %s, kiloraft %s", e.Cores, strings.TrimSpace(e.OS+" "+e.Kernel), e.Go, e.Kiloraft)
	for _, text := range r.FirstErrors {
		line("error", "%s", text)
	}
	if r.Interrupted {
		line("note", "the run was interrupted; its last events were not checked")
	}
	return b.String()
}

func (p *Pass) text() string {
	text := fmt.Sprintf("apiserver %d at %.0f s: %.1f s   %s objects   %.1f MB/s",
		p.APIServer, p.StartSeconds, p.Seconds, words.Count(p.Objects), p.MBPerSec)
	if p.StartedOver > 0 {
		text += "   started over: " + words.Count(p.StartedOver)
	}
	if p.Outcome != PassDone {
		text += "   " + string(p.Outcome)
	}
	return text
}

func (r *Report) checkText() string {
	n := words.Count[uint64]
	return fmt.Sprintf("%s events lost, %s repeated, %s reordered, %s wrong; %s wrong answers",
		n(r.LostEvents), n(r.RepeatedEvents), n(r.ReorderedEvents), n(r.WrongEvents), n(r.WrongAnswers))
}
