package bench

import (
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/kiloraft/kiloraft/internal/words"
)

// Intro returns a line that says what will run.
func (c *Config) Intro() string {
	loop := "closed loop"
	if c.Rate > 0 {
		loop = fmt.Sprintf("open loop at %s/s", words.Count(uint64(c.Rate+0.5)))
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
	return fmt.Sprintf("%s, %s B values, %s, %s clients, %s", keys, words.Count(uint64(c.ValueBytes)),
		c.Distribution, words.Count(uint64(c.Clients)), loop)
}

// barCells is the width of a progress bar.
const barCells = 20

// String returns a line of text.
func (p Progress) String() string {
	switch p.Phase {
	case "load":
		line := fmt.Sprintf("%4.0fs  loading %s of %s keys  %s/s", p.Elapsed.Seconds(), words.Count(p.Done), words.Count(p.Keys), words.Count(uint64(p.OpsPerSec)))
		if p.OpsPerSec > 0 && p.Done < p.Keys {
			left := time.Duration(float64(p.Keys-min(p.Done, p.Keys)) / p.OpsPerSec * float64(time.Second))
			line += fmt.Sprintf("  %v left", left.Round(time.Second))
		}
		return line + "   " + bar(float64(p.Done)/float64(max(p.Keys, 1)))
	case "warmup":
		return fmt.Sprintf("%4.0fs  warming up", p.Elapsed.Seconds())
	}
	latency := "no responses"
	if p.OpsPerSec > 0 {
		latency = fmt.Sprintf("p50 %s  p99 %s  max %s", milliseconds(p.P50), milliseconds(p.P99), milliseconds(p.Max))
	}
	return fmt.Sprintf("%4.0fs  %s/s  %s  errors %s   %s", p.Elapsed.Seconds(), words.Count(uint64(p.OpsPerSec)), latency, words.Count(p.Errors),
		bar(p.Elapsed.Seconds()/p.Of.Seconds()))
}

func bar(done float64) string {
	full := int(min(max(done, 0), 1) * barCells)
	return strings.Repeat("▇", full) + strings.Repeat("▁", barCells-full)
}

// WriteText writes the report as text.
func (r *Report) WriteText(w io.Writer) error {
	var b strings.Builder
	fmt.Fprintf(&b, "%-9s %s in %.1f s   %s/s   %s errors\n", r.Workload, words.Count(r.Ops), r.Seconds, words.Count(uint64(r.OpsPerSec)), words.Count(r.Errors))
	if r.Ops > 0 {
		fmt.Fprintf(&b, "%-9s %s\n", "latency", r.Latency.Text())
	}
	if f := r.Watch; f != nil {
		fmt.Fprintf(&b, "%-9s %s   %s/s   %s arrived before their put's response\n", "events", words.Count(f.Events), words.Count(uint64(f.EventsPerSec)), words.Count(f.BeforeAnswer))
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
		fmt.Fprintf(&b, "%-9s asked for %s/s; %s operations were due but never started\n", "rate", words.Count(uint64(r.Rate+0.5)), words.Count(r.NeverBegun))
	}
	if r.NotFound > 0 {
		fmt.Fprintf(&b, "%-9s %s of %s gets found no value; pass --load to write all keys first\n", "misses", words.Count(r.NotFound), words.Count(r.Gets+txnReads*r.Txns))
	}
	if r.AttemptsPerTxn != nil {
		fmt.Fprintf(&b, "%-9s %.2f per transaction\n", "attempts", *r.AttemptsPerTxn)
	}
	if r.Scans > 0 {
		fmt.Fprintf(&b, "%-9s %s, %s/s\n", "rows", words.Count(r.Rows), words.Count(uint64(float64(r.Rows)/r.Seconds)))
	}
	if c := r.Cluster; c != nil {
		fmt.Fprintf(&b, "%-9s %s\n", "cluster", strings.Join(c.figures(), ", "))
	}
	e := r.Environment
	fmt.Fprintf(&b, "%-9s %d cores, %s, %s, kiloraft %s\n", "machine", e.Cores, strings.TrimSpace(e.OS+" "+e.Kernel), e.Go, e.Kiloraft)
	for _, text := range r.FirstErrors {
		fmt.Fprintf(&b, "%-9s %s\n", "error", text)
	}
	if r.Interrupted {
		fmt.Fprintf(&b, "%-9s the run was interrupted; the figures cover the time until then\n", "note")
	}
	_, err := io.WriteString(w, b.String())
	return err
}

// Text returns the percentiles on one line.
func (l Latency) Text() string {
	return fmt.Sprintf("p50 %s   p95 %s   p99 %s   p99.9 %s   max %s ms", threeDigits(l.P50), threeDigits(l.P95), threeDigits(l.P99), threeDigits(l.P999), threeDigits(l.Max))
}

// figures returns the texts of the known figures.
func (c *Cluster) figures() []string {
	list := []string{fmt.Sprintf("%d shards on %d nodes", c.Shards, c.Nodes)}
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
