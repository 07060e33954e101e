package main

import (
	"encoding/json"
	"fmt"
	"io"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/kiloraft/kiloraft/bench"
	"github.com/kiloraft/kiloraft/internal/words"
)

// report is the result of a part.
type report struct {
	Part        string            `json:"part"`
	OK          bool              `json:"ok"`
	Failures    []string          `json:"wrong"`
	Figures     json.RawMessage   `json:"figures"`
	Environment bench.Environment `json:"environment"`
	Table       string            `json:"table"`   // formatted text
	Summary     string            `json:"summary"` // name=value ...
}

// fail adds a failure.
func (r *report) fail(format string, args ...any) {
	r.Failures = append(r.Failures, fmt.Sprintf(format, args...))
}

// setFigures sets the figures, which must be encodable as JSON.
func (r *report) setFigures(figures any) {
	text, err := json.Marshal(figures)
	if err != nil {
		panic(err)
	}
	r.Figures = text
}

// checkLoad adds failures for operations that failed, and for many that never started.
func (r *report) checkLoad(what string, b *bench.Report) {
	if b.Errors > 0 {
		r.fail("%s: %s operations failed; the first error: %s", what, words.Count(b.Errors), b.FirstErrors[0])
	}
	if b.NotFound > 0 {
		r.fail("%s: %s gets did not find a key that was written", what, words.Count(b.NotFound))
	}
	// Operations that never started have no latency, so many of them make p99 look too good. A load
	// that was interrupted always has some.
	if !b.Interrupted && b.NeverBegun > b.Ops/1000 {
		r.fail("%s: %s operations were due but never started: the load was too high, and the percentiles look too good", what, words.Count(b.NeverBegun))
	}
}

// print writes the report as text.
func (r *report) print(w io.Writer) {
	fmt.Fprint(w, r.Table)
	if e := r.Environment; e.Cores > 0 {
		fmt.Fprintf(w, "machine: %d cores, %s %s, %s\n", e.Cores, e.OS, e.Kernel, e.Go)
	}
	for _, text := range r.Failures {
		fmt.Fprintln(w, "FAILED:", text)
	}
	words := []string{"elastic:", "part=" + r.Part, r.Summary, "ok"}
	if r.Summary == "" {
		words = append(words[:2], "ok")
	}
	if !r.OK {
		words[len(words)-1] = "FAILED"
	}
	fmt.Fprintln(w, strings.Join(words, " "))
}

// formatTable returns rows in columns. The first row is the heading.
func formatTable(rows [][]string) string {
	var b strings.Builder
	w := tabwriter.NewWriter(&b, 0, 0, 2, ' ', tabwriter.AlignRight)
	for _, row := range rows {
		fmt.Fprintln(w, strings.Join(row, "\t")+"\t")
	}
	_ = w.Flush() // a strings.Builder returns no errors
	return b.String()
}

// toMillis returns d in milliseconds.
func toMillis(d time.Duration) float64 { return float64(d.Microseconds()) / 1e3 }

func millisText(v float64) string { return fmt.Sprintf("%.1f ms", v) }
