package main

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/bench"
	"github.com/kiloraft/kiloraft/bench/kubernetes"
)

// saveRounds writes a report with some rounds of etcd. Kiloraft serves all in each.
func saveRounds(t *testing.T, nodes int, retention time.Duration, etcd ...sustainedRun) string {
	t.Helper()
	r := &report{}
	for round := range etcd {
		for i, run := range []sustainedRun{etcd[round], servedWithP99(float64(2 + round))} {
			run.System, run.Nodes, run.Retention, run.Round = sustainedStores[i], nodes, retention, round+1
			r.addSustained(run)
		}
	}
	var b bytes.Buffer
	if err := r.write(&b, true); err != nil {
		t.Fatal(err)
	}
	file := filepath.Join(t.TempDir(), "report.json")
	if err := os.WriteFile(file, b.Bytes(), 0o600); err != nil {
		t.Fatal(err)
	}
	return file
}

func servedWithP99(millis float64) sustainedRun {
	return sustainedRun{Result: &kubernetes.Report{Ops: 168_000, Latency: bench.Latency{P99: millis}}}
}

func TestSustainedReportsAreJoined(t *testing.T) {
	behind := sustainedRun{Result: &kubernetes.Report{Ops: 84_000, NeverBegun: 9, Latency: bench.Latency{P99: 900}}}
	first := saveRounds(t, 1000, defaultRetention, servedWithP99(5), behind, servedWithP99(7))
	second := saveRounds(t, 2000, defaultRetention, behind, sustainedRun{Failure: "no disk"}, servedWithP99(9))
	r, err := readSustained([]string{second, first})
	if err != nil {
		t.Fatal(err)
	}
	var b strings.Builder
	if err := r.write(&b, false); err != nil {
		t.Fatal(err)
	}
	text := strings.Join(strings.Fields(b.String()), " ") + string(r.sustainedChart())
	for _, want := range []string{
		"| etcd | 2,000 | fell behind / failed / served all | 280 | 70 / – / 140 |",
		"| 2.0 / 3.0 / 4.0 |", "round 2 failed: no disk", ">etcd, falls behind at 280<", ">Kiloraft<", ">3.0<",
	} {
		if !strings.Contains(text, want) {
			t.Errorf("%s\nlacks %s", text, want)
		}
	}
	points := r.sustainedLine(etcdSystem).Points
	if len(points) != 1 || points[0].Y != 7 || points[0].Lowest != 5 || points[0].Highest != 900 {
		t.Errorf("etcd's line: %+v", points)
	}
	shorter := saveRounds(t, 3000, time.Minute, sustainedRun{})
	for other, want := range map[string]string{first: "repeats", shorter: "-sustained-time 2m", "doc.go": "has no runs"} {
		if _, err := readSustained([]string{first, other}); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%v, want %q", err, want)
		}
	}
}

func TestSustainedFailsOnABrokenPromise(t *testing.T) {
	run := sustainedRun{Result: &kubernetes.Report{LostEvents: 1, FirstErrors: []string{"missing"}}}
	r := &report{Sustained: []sustainedRun{run}}
	if outcome, _ := run.outcome(); outcome != failedRun || r.errors() != 1 {
		t.Errorf("%s, %d errors", outcome, r.errors())
	}
}

func TestStoreThatServesNothingHasCostsButNoLatency(t *testing.T) {
	run := sustainedRun{Result: &kubernetes.Report{NeverBegun: 9}, ServersCPU: 90}
	run.Retention = defaultRetention
	const want = "fell behind; served/s: 0; p50, ms: –; p99, ms: –; watch lag p99, ms: –; servers' CPU, %: 90;"
	if !strings.Contains(run.line(), want) {
		t.Error(run.line())
	}
}
