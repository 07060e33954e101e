package main

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/internal/bench"
	"github.com/kiloraft/kiloraft/internal/bench/kubernetes"
)

// saveSide writes the report of one side, on which Kiloraft serves all.
func saveSide(t *testing.T, side int, retention time.Duration, etcd sustainedRun) string {
	t.Helper()
	result := &kubernetes.Report{Ops: 168_000, Latency: bench.Latency{P50: float64(side)}}
	r := &report{}
	for i, run := range []sustainedRun{etcd, {Result: result}} {
		run.System, run.Nodes, run.Retention = sustainedStores[i], 1000, retention
		run.Side, run.CPUs = side, fmt.Sprint((i+side-1)%2)
		r.addSustained(run)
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

func TestSustainedReportsAreJoined(t *testing.T) {
	first := saveSide(t, 1, defaultRetention, sustainedRun{Result: &kubernetes.Report{Ops: 84_000, NeverBegun: 84_000}})
	second := saveSide(t, 2, defaultRetention, sustainedRun{Failure: "no disk"})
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
		"| etcd | 1,000 | fell behind / failed | 140 | 70 / – |",
		"| Kiloraft | 1,000 | served all | 140 | 140 / 140 | 1.0 / 2.0 |",
		"share the disk", "side 2 (CPU 1) failed: no disk", ">etcd fell behind / failed<", ">1.5<", ">70<",
	} {
		if !strings.Contains(text, want) {
			t.Errorf("%s\nlacks %s", text, want)
		}
	}
	shorter := saveSide(t, 2, time.Minute, sustainedRun{})
	for other, want := range map[string]string{first: "repeats", shorter: "-retention 1m", "doc.go": "has no runs"} {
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

func TestStoresShareNoCore(t *testing.T) {
	coreOf := func(cpu uint64) string { return fmt.Sprint(cpu % 3) }
	if got, err := halveCores([]uint64{0, 1, 2, 3, 4, 5}, coreOf); err != nil || got != [2]string{"0,3", "1,4"} {
		t.Errorf("three cores with two threads each: %q, %v", got, err)
	}
	if got, err := halveCores([]uint64{0, 3}, coreOf); err == nil {
		t.Errorf("one core: %q", got)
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
