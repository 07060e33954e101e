package bench

import (
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/kiloraft/kiloraft/internal/words"
)

// Intro returns a line that says what will run.
func (c *Config) Intro() string {
	loop := "closed loop"
	if c.Rate > 0 {
		loop = fmt.Sprintf("open loop at %s/s", RateText(c.Rate))
	}
	if c.GoalP99 > 0 {
		loop = fmt.Sprintf("finding the highest rate with a p99 of %v, in at most %d steps of %v", c.GoalP99,
			MaxRateSteps, c.Warmup+c.Duration)
	}
	if c.Ops > 0 {
		loop += ", " + words.Plural(c.Ops, "operation")
	}
	if c.Workload == Watch {
		loop += ", watchers: " + words.Count(uint64(c.Watchers))
	}
	keys := words.Count(c.Keys) + " keys"
	if c.TTL != 0 {
		keys = fmt.Sprintf("new keys with a TTL of %v", c.TTL)
	}
	if c.Load {
		keys += " (preloaded)"
	}
	size := words.Count(c.ValueBytes)
	if shortest := c.Core.Fields * c.Core.FieldBytes.Min; c.Workload == YCSB && shortest < c.ValueBytes {
		size = words.Count(shortest) + " to " + size
	}
	text := fmt.Sprintf("%s, %s B values, %s, %s, %s", keys, size, c.Distribution, words.Plural(c.Clients, "client"),
		loop)
	if c.Mix != (Mix{}) {
		text = c.mixText() + "; " + text
	}
	return text
}

// barCells is the width of a progress bar.
const barCells = 20

// String returns a line of text.
func (p Progress) String() string {
	switch p.Phase {
	case "load":
		line := fmt.Sprintf("%4.0fs  loading %s of %s keys  %s/s", p.Elapsed.Seconds(), words.Count(p.Done),
			words.Count(p.Keys), RateText(p.OpsPerSec))
		if p.OpsPerSec > 0 && p.Done < p.Keys {
			left := time.Duration(float64(p.Keys-min(p.Done, p.Keys)) / p.OpsPerSec * float64(time.Second))
			line += fmt.Sprintf("  %v left", left.Round(time.Second))
		}
		return line + "   " + bar(float64(p.Done)/float64(max(p.Keys, 1)))
	case "warmup":
		return fmt.Sprintf("%4.0fs  warming up", p.Elapsed.Seconds())
	case "step":
		return p.Step.name() + " ..."
	case "step ended":
		return p.Step.text()
	}
	latency := "no responses"
	if p.OpsPerSec > 0 {
		latency = fmt.Sprintf("p50 %s  p99 %s  max %s", milliseconds(p.P50), milliseconds(p.P99), milliseconds(p.Max))
	}
	done := p.Elapsed.Seconds() / p.Of.Seconds()
	if p.Ops > 0 {
		done = max(done, float64(p.Done)/float64(p.Ops))
	}
	return fmt.Sprintf("%4.0fs  %s/s  %s  errors %s   %s", p.Elapsed.Seconds(), RateText(p.OpsPerSec), latency,
		words.Count(p.Errors), bar(done))
}

// RateText formats a number of operations per second: 41,203 or 12.5 or 0.1.
func RateText(rate float64) string {
	if rate >= 100 {
		return words.Count(uint64(rate + 0.5))
	}
	return strconv.FormatFloat(rate, 'g', 3, 64)
}

func bar(done float64) string {
	full := int(min(max(done, 0), 1) * barCells)
	return strings.Repeat("▇", full) + strings.Repeat("▁", barCells-full)
}

// WriteText writes the report as text.
func (r *Report) WriteText(w io.Writer) error {
	var b strings.Builder
	fmt.Fprintf(&b, "%-9s %s in %.1f s   %s/s   %s errors\n", r.Workload, words.Count(r.Ops), r.Seconds,
		RateText(r.OpsPerSec), words.Count(r.Errors))
	if r.Latency.Max > 0 {
		fmt.Fprintf(&b, "%-9s %s\n", "latency", r.Latency.Text())
	}
	r.writeKinds(&b)
	if silent := r.silentSeconds(); silent > 0 {
		fmt.Fprintf(&b, "%-9s no operation succeeded in %s of %s\n", "stall", words.Count(silent),
			words.Plural(int(r.Seconds), "second"))
	}
	if f := r.Watch; f != nil {
		fmt.Fprintf(&b, "%-9s %s   %s/s   %s arrived before their put's response\n", "events", words.Count(f.Events),
			RateText(f.EventsPerSec), words.Count(f.BeforeAnswer))
		fmt.Fprintf(&b, "%-9s %s after the put was sent\n", "", f.FromSend.Text())
		fmt.Fprintf(&b, "%-9s %s after its response\n", "", f.FromAnswer.Text())
	}
	if f := r.Expiry; f != nil {
		fmt.Fprintf(&b, "%-9s %s after the TTL, of %s sampled keys\n", "lateness", f.Lateness.Text(), words.Count(f.Samples))
		fmt.Fprintf(&b, "%-9s", "backlog")
		for _, keys := range f.Backlog {
			fmt.Fprintf(&b, " %s", words.Count(keys))
		}
		b.WriteString(" keys past their TTL, in each tenth of the run\n")
	}
	if r.Rate > 0 {
		fmt.Fprintf(&b, "%-9s asked for %s/s; %s operations were due but never started\n", "rate", RateText(r.Rate),
			words.Count(r.NeverBegun))
	}
	if r.NotFound > 0 {
		fmt.Fprintf(&b, "%-9s %s of %s gets found no value; %s\n", "misses", words.Count(r.NotFound),
			words.Count(r.gets), r.loadAdvice())
	}
	if r.AttemptsPerTxn != nil {
		fmt.Fprintf(&b, "%-9s %.2f per transaction\n", "attempts", *r.AttemptsPerTxn)
	}
	if r.Scans > 0 {
		fmt.Fprintf(&b, "%-9s %s, %s/s\n", "rows", words.Count(r.Rows), RateText(float64(r.Rows)/r.Seconds))
	}
	if r.Spread != nil && r.Spread.Shards > 0 {
		fmt.Fprintf(&b, "%-9s %s\n", "load", r.Spread.text(r.Cluster))
	}
	if c := r.Cluster; c != nil && len(c.figures()) > 0 {
		fmt.Fprintf(&b, "%-9s %s\n", "cluster", strings.Join(c.figures(), ", "))
	}
	fmt.Fprintf(&b, "%-9s used %.2f of %.3g cores\n", "generator", r.Generator.CoresUsed, r.Generator.Cores)
	e := r.Environment
	fmt.Fprintf(&b, "%-9s %d cores, %s, %s, kiloraft %s\n", "machine", e.Cores, strings.TrimSpace(e.OS+" "+e.Kernel), e.Go, e.Kiloraft)
	for _, text := range r.FirstErrors {
		fmt.Fprintf(&b, "%-9s %s\n", "error", text)
	}
	if s := r.FindRate; s != nil {
		fmt.Fprintf(&b, "%-9s %s\n", "result", s.resultText())
		if s.LimitedBy != "" {
			fmt.Fprintf(&b, "%-9s %s\n", "limit", limitTexts[s.LimitedBy])
		}
	}
	for _, note := range r.Notes {
		fmt.Fprintf(&b, "%-9s %s\n", "note", note)
	}
	if r.Interrupted {
		fmt.Fprintf(&b, "%-9s the run was interrupted; the figures cover the time until then\n", "note")
	}
	_, err := io.WriteString(w, b.String())
	return err
}

// writeKinds writes a line for each kind of operation, if there are several.
func (r *Report) writeKinds(b *strings.Builder) {
	if len(r.kinds) < 2 {
		return
	}
	width := len(slices.MaxFunc(r.kinds, func(a, b string) int { return len(a) - len(b) }))
	for _, name := range r.kinds {
		f := r.Operations[name]
		fmt.Fprintf(b, "  %-*s %s   %s/s\n", max(width, 7), name, f.Latency.Text(), RateText(f.OpsPerSec))
	}
}

// silentSeconds returns the number of whole seconds in which operations were due and none succeeded.
func (r *Report) silentSeconds() (silent int) {
	const lowestRate = 2 // below it a healthy run has such seconds
	for _, s := range r.Series {
		if s.Ops == 0 && float64(s.Second) <= r.Seconds && (r.Rate == 0 || r.Rate >= lowestRate) {
			silent++
		}
	}
	return silent
}

// notes returns why the figures may be below what the cluster can do.
func (r *Report) notes(search bool) []string {
	notes := []string{}
	if r.Spread != nil {
		if advice := r.Spread.advice(r.Cluster); advice != "" {
			notes = append(notes, advice)
		}
	}
	if r.Generator.lacksCPU() && !search {
		notes = append(notes, limitTexts[LimitCPU])
	}
	return notes
}

// Text returns the percentiles on one line.
func (l Latency) Text() string {
	return fmt.Sprintf("p50 %s   p95 %s   p99 %s   p99.9 %s   max %s ms", threeDigits(l.P50), threeDigits(l.P95), threeDigits(l.P99), threeDigits(l.P999), threeDigits(l.Max))
}

// figures returns the texts of the known figures.
func (c *Cluster) figures() (list []string) {
	for _, f := range []struct {
		value  *float64
		format string
	}{
		{c.FsyncsPerPut, "%.2f fsyncs per put"}, {c.GroupsPerRound, "%.1f groups per round"},
		{c.OperationsPerEntry, "%.1f operations per entry"}, {c.RevisionsPerAllocation, "%.1f revisions per allocation"},
		{c.ServerCPUMicrosPerOp, "%.0f µs server CPU per operation"},
	} {
		if f.value != nil {
			list = append(list, fmt.Sprintf(f.format, *f.value))
		}
	}
	return list
}

func milliseconds(d time.Duration) string {
	return threeDigits(float64(d)/float64(time.Millisecond)) + " ms"
}

// threeDigits formats v with about three digits.
func threeDigits(v float64) string {
	switch {
	case v < 1:
		return fmt.Sprintf("%.2f", v)
	case v < 100:
		return fmt.Sprintf("%.1f", v)
	}
	return fmt.Sprintf("%.0f", v)
}
