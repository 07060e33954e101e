package output

import (
	"bytes"
	"strings"
	"testing"
	"time"
)

// Without a terminal there is a line every few seconds, with the rate and the time left.
func TestProgressInLines(t *testing.T) {
	var out bytes.Buffer
	now := time.Unix(1000, 0)
	p := &Progress{w: &out, now: func() time.Time { return now }}
	at := func(seconds int, do func()) { now = time.Unix(1000+int64(seconds), 0); do() }
	at(0, func() { p.Show(ProgressUpdate{Text: "begins"}) })
	at(1, func() { p.Show(ProgressUpdate{Text: "too early for another line"}) })
	at(4, func() { p.Show(ProgressUpdate{Text: "sends", Done: 0, Total: 40 << 20, Unit: "bytes"}) })
	at(8, func() { p.Show(ProgressUpdate{Text: "sends", Done: 8 << 20, Total: 40 << 20, Unit: "bytes"}) })
	at(12, func() { p.ShowRemaining("left: 8", 8, "replicas") })
	at(16, func() { p.ShowRemaining("left: 6", 6, "replicas") })
	at(20, func() { p.ShowRemaining("left: 6; shard 7 waits", 6, "replicas") })
	at(24, func() { p.ShowRemaining("left: 6; shard 7 waits", 6, "replicas") })
	at(28, func() { p.Show(ProgressUpdate{Text: "waits"}) })
	at(32, func() { p.Show(ProgressUpdate{Text: "waits"}) })
	p.Clear()
	want := `begins
sends; 0 B of about 40.0 MiB
sends; 8.0 MiB of about 40.0 MiB, 2.0 MiB/s, about 16s left
left: 8; 0 of 8 replicas
left: 6; 2 of 8 replicas
left: 6; shard 7 waits; 2 of 8 replicas
left: 6; shard 7 waits; 2 of 8 replicas, unchanged for 8s
waits
waits, still
`
	if out.String() != want {
		t.Errorf("got\n%swant\n%s", out.String(), want)
	}
}

// On a terminal there is a bar, which is removed at the end.
func TestProgressAsABar(t *testing.T) {
	var out bytes.Buffer
	now := time.Unix(1000, 0)
	p := &Progress{w: &out, onTerminal: true, now: func() time.Time { return now }}
	p.Show(ProgressUpdate{Text: "begins"})
	p.Show(ProgressUpdate{Text: "a snapshot", Done: 10 << 20, Total: 40 << 20, Unit: "bytes"})
	now = now.Add(time.Second)
	p.Show(ProgressUpdate{Text: "a snapshot", Done: 12 << 20, Total: 40 << 20, Unit: "bytes"})
	p.Show(ProgressUpdate{Text: "all of it", Done: 40 << 20, Total: 40 << 20, Unit: "bytes"})
	p.ShowRemaining("left: 2", 2, "replicas")
	p.ShowRemaining("left: 1", 1, "replicas")
	now = now.Add(stalledAfter)
	reason := "left: 1; shard 7: no other voter has caught up, its snapshot waits"
	p.ShowRemaining(reason, 1, "replicas")
	drawn := out.String()
	for _, want := range []string{"begins", "a snapshot, 2.0 MiB/s, about 14s left", reason, " 25% |", "50% |", "█"} {
		if !strings.Contains(drawn, want) {
			t.Errorf("no %q in %q", want, drawn)
		}
	}
	if strings.Contains(drawn, "100%") || strings.Contains(drawn, "\n") {
		t.Errorf("the bar has reached its end: %q", drawn)
	}
	p.Clear()
	if rest := strings.TrimPrefix(out.String(), drawn); rest == "" || strings.Trim(rest, "\r ") != "" {
		t.Errorf("what is left on the screen: %q", rest)
	}
}

// Without a terminal there is a new line every 5 s. On a terminal one line changes.
func TestDeletionProgress(t *testing.T) {
	show := func(onTerminal bool) string {
		var b strings.Builder
		line := &ProgressLine{w: &b, OnTerminal: onTerminal}
		for _, p := range []struct {
			elapsed time.Duration
			deleted uint64
		}{
			{time.Second, 1000},
			{5 * time.Second, 5000},
			{6 * time.Second, 6000},
			{10 * time.Second, 20000},
		} {
			line.Show(p.elapsed, DeletionText(p.elapsed, p.deleted))
		}
		line.End()
		return b.String()
	}
	if got, want := show(false), "   5s  deleted 5,000 keys  1,000/s\n  10s  deleted 20,000 keys  2,000/s\n"; got != want {
		t.Errorf("progress:\n%s\nwant\n%s", got, want)
	}
	if got, last := show(true), clearLine+"  10s  deleted 20,000 keys  2,000/s\n"; !strings.HasSuffix(got, last) || strings.Count(got, "\n") != 1 {
		t.Errorf("on a terminal: %q, want %q at the end", got, last)
	}
}
