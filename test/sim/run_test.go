package sim

import (
	"bytes"
	"strconv"
	"testing"
	"testing/cryptotest"

	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

const firstSeed, fewSeeds, moreSeeds = 1, 3, 7

func config(t *testing.T, seed uint64) Config {
	return Config{Seed: seed, PinRandom: func(s uint64) { cryptotest.SetGlobalRandom(t, s) }}
}

// TestSeeds runs a few seeds with random faults; make sim runs many. The race detector makes a
// run ten times slower and finds little on one goroutine.
func TestSeeds(t *testing.T) {
	var acked int
	var injected FaultCounts
	for seed := uint64(firstSeed); seed < firstSeed+fewSeeds; seed++ {
		r := runSeed(t, config(t, seed))
		acked += r.Acked
		for k, n := range r.Injected {
			injected[k] += n
		}
		if t.Failed() {
			return
		}
	}
	if acked == 0 || injected[CrashNode] == 0 {
		t.Fatal("the seeds show nothing: no write was acknowledged, or no node crashed")
	}
}

func TestMoreSeeds(t *testing.T) {
	cputest.Long(t)
	for seed := uint64(firstSeed + fewSeeds); seed < firstSeed+moreSeeds && !raceDetector; seed++ {
		runSeed(t, config(t, seed))
	}
}

// runSeed runs one seed. A failure is reported with its timeline.
func runSeed(t *testing.T, cfg Config) Report {
	t.Helper()
	r, err := Run(cfg)
	if err != nil {
		t.Errorf("%v\nreplay: make sim SEED=%d, if the seed decided everything", err, cfg.Seed)
		return r
	}
	t.Log(&r)
	return r
}

// TestSameSeedSameRun runs seeds twice and compares everything that happened. It reports where
// the runs diverge.
func TestSameSeedSameRun(t *testing.T) {
	cputest.Long(t)
	last := uint64(102)
	if raceDetector {
		last = 101
	}
	for seed := uint64(101); seed <= last; seed++ {
		var reports [2]Report
		var traces [2]bytes.Buffer
		for i := range reports {
			cfg := randomConfig(t, seed)
			cfg.TraceTo = &traces[i]
			reports[i] = runSeed(t, cfg)
		}
		if reports[0] != reports[1] {
			t.Fatalf("seed %d differs between two runs: %s", seed, firstDifference(traces[0].Bytes(), traces[1].Bytes()))
		}
	}
}

// firstDifference returns the first line in which two traces differ, and some lines before it.
func firstDifference(one, other []byte) string {
	a, b := bytes.Split(one, []byte("\n")), bytes.Split(other, []byte("\n"))
	for i := range min(len(a), len(b)) {
		if !bytes.Equal(a[i], b[i]) {
			return "line " + strconv.Itoa(i) + "\n< " + string(bytes.Join(a[max(0, i-10):i+1], []byte("\n< "))) + "\n> " + string(b[i])
		}
	}
	return "the traces are equal, but not the reports"
}

// longWithoutRace begins a long test that has no smaller share for the race detector. That takes ten times as long, and
// a simulation has one thread, so it would see nothing here that the other tests do not show it.
func longWithoutRace(t *testing.T) {
	t.Helper()
	cputest.Long(t)
	if raceDetector {
		t.Skip("too long under the race detector") //lacking: a build without it
	}
}
