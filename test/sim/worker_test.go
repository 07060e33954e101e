package sim

import (
	"bufio"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/test/kit/cputest"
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

// plainSeeds are the first seeds, which TestSeeds and the planted bugs use.
const plainSeeds = 60

// randomConfig returns the configuration of a seed with random faults. The later seeds have further features. Their numbers choose
// these, since a random choice would change the runs of all seeds.
func randomConfig(t *testing.T, seed uint64) Config {
	cfg := config(t, seed)
	if seed > plainSeeds {
		cfg.Policy, cfg.Relays = seed%4 == 0, seed%3 != 0
		cfg.NodeWatches, cfg.Adds, cfg.OrderedBatches = true, seed%17 < 6, seed%23 < 6
		cfg.Readers, cfg.Outbox = seed%19 < 7, seed%29 < 10
		cfg.Crowded = seed%11 < 4 // with those of randomRaftConfig, half of the seeds
		cfg.FaultyClocks, cfg.ChangingTrust = seed%13 < 5, seed%13 >= 5 && seed%13 < 8
		if seed%7 == 0 {
			cfg.Nodes, cfg.FiveReplicas = 5, true
		}
		if seed%wideSeedInterval == 0 {
			cfg.Nodes, cfg.Zones = 12+int(seed%4), 3+int(seed%3/2)
		}
		cfg.WideLeases = seed%25 == 13 && cfg.Nodes == 0 // with more replicas or nodes it would take too long
		if seed%8 == 1 {
			cfg.CPU = []CPU{ampleCPU, scarceCPU}[seed/8%2]
		}
		if seed%5 == 0 {
			cfg.RoundTrip = RandomRoundTrips(seed)
		}
	}
	return cfg
}

func runJob(t *testing.T, j *job) (r result, err error) {
	plant(j.Bug)
	cfg := randomConfig(t, j.Seed)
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

// wideSeedInterval says which seeds have twelve or more nodes in zones.
const wideSeedInterval = 19

func TestWideSeed(t *testing.T) {
	cputest.Long(t)
	seed := uint64(plainSeeds/wideSeedInterval+1) * wideSeedInterval
	if r := runSeed(t, randomConfig(t, seed)); r.Nodes < 12 || r.Acked == 0 {
		t.Errorf("%d nodes have acknowledged %d writes", r.Nodes, r.Acked)
	}
}
