package sim

import (
	"bufio"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"os"
	"runtime/debug"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/internal/cputest"
)

// job is one run of a worker process.
type job struct {
	Seed     uint64
	Bug      string // planted; empty: none
	Scenario string // empty: random faults
	Ignore   string // see plantedBugs
	Trace    string // file for the whole trace; empty: none
	Timeline bool   // return the timeline even if the run passes
}

type result struct {
	Report   Report
	Phase    string // that failed
	Error    string // empty: passed
	Timeline string
	CPUTime  time.Duration
}

var workerFlag = flag.Bool("sim.worker", false, "run the jobs from standard input")

// TestWorker is a worker process of make sim. It runs its jobs one after the other, because a run
// seeds the randomness of the whole process.
func TestWorker(t *testing.T) {
	if !*workerFlag {
		return // only make sim starts workers
	}
	debug.SetGCPercent(200)
	jobs, results := json.NewDecoder(bufio.NewReader(os.Stdin)), json.NewEncoder(os.NewFile(3, "results"))
	for {
		var j job
		if jobs.Decode(&j) != nil {
			return
		}
		r, err := runJob(t, &j)
		if err != nil {
			r.Error = err.Error()
		}
		if err := results.Encode(r); err != nil {
			t.Fatal(err)
		}
	}
}

// seedsWithoutPolicy are the first seeds, which TestSeeds and the planted bugs use. One in four later ones changes users and roles.
const seedsWithoutPolicy = 60

func runJob(t *testing.T, j *job) (r result, err error) {
	plant(j.Bug)
	cfg := config(t, j.Seed)
	cfg.Policy = j.Seed > seedsWithoutPolicy && j.Seed%4 == 0
	if j.Scenario != "" {
		cfg = scenarioConfig(t, j.Seed, j.Scenario)
	}
	if j.Ignore != "" {
		cfg.Ignore = func(err error) bool { return contains(err.Error(), j.Ignore) }
	}
	if j.Trace != "" {
		f, err := os.Create(j.Trace)
		if err != nil {
			return r, err
		}
		defer f.Close()
		b := bufio.NewWriter(f)
		defer b.Flush()
		cfg.TraceTo = b
	}
	if j.Timeline {
		cfg.OnTimeline = func(timeline string) { r.Timeline = timeline }
	}
	began := cputest.Used()
	report, err := Run(cfg)
	r.Report, r.CPUTime = report, cputest.Used()-began
	var f *Failure
	if errors.As(err, &f) {
		r.Phase, r.Timeline, err = f.Phase, f.Timeline, f.Err
	}
	return r, err
}

// contains reports whether a text contains one of several parts, separated by bars.
func contains(text, parts string) bool {
	return slices.ContainsFunc(strings.Split(parts, "|"), func(part string) bool { return strings.Contains(text, part) })
}

func (r *result) verdict() string {
	if r.Error == "" {
		return "ok"
	}
	return fmt.Sprintf("failed while %s: %s", r.Phase, r.Error)
}
