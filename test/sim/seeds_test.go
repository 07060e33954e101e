package sim

import (
	"bytes"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"maps"
	"os"
	"os/exec"
	"runtime"
	"runtime/debug"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"
)

// make sim builds the test binary of this package and runs it with these flags. The process then
// starts itself again as workers, one per core.
var (
	seedsFlag   = flag.Uint64("sim.seeds", 0, "run this many seeds in parallel")
	startFlag   = flag.Uint64("sim.start", firstSeed, "first seed")
	seedFlag    = flag.String("sim.seed", "", "replay one seed and print its timeline")
	traceFlag   = flag.String("sim.trace", "", "write the whole trace of the replayed seed to this file")
	plantedFlag = flag.Bool("sim.planted", false, "run until the planted bugs are caught")
	orderFlag   = flag.String("sim.order", "", "write the hash of each seed's steps, without texts, to this file")
	eachFlag    = flag.Bool("sim.each", false, "print the report of each seed")
	procsFlag   = flag.Int("sim.procs", runtime.NumCPU(), "number of worker processes")
)

func TestMain(m *testing.M) {
	flag.Parse()
	debug.SetGCPercent(400) // saves a fifth of the CPU time
	debug.SetMemoryLimit(2 << 30)
	switch {
	case *workerFlag:
		os.Exit(m.Run())
	case *seedFlag != "":
		os.Exit(replay(*seedFlag))
	case *seedsFlag > 0:
		os.Exit(runSeeds())
	case *plantedFlag:
		os.Exit(runPlanted())
	}
	os.Exit(m.Run())
}

// seedTimeout bounds the real time of one run, which is some seconds on a loaded machine.
const seedTimeout = 4 * time.Minute

// workerProcess is a process that runs jobs.
type workerProcess struct {
	process *exec.Cmd
	jobs    io.WriteCloser
	results *json.Decoder
	output  bytes.Buffer // stdout and stderr
}

func startWorker() (*workerProcess, error) {
	w := &workerProcess{process: exec.Command(os.Args[0], "-test.run=^TestWorker$", "-test.timeout=0", "-sim.worker")}
	// A run uses one core: Pebble's goroutines and the run wait for each other.
	w.process.Env = append(os.Environ(), "GOMAXPROCS=1")
	w.process.Stdout, w.process.Stderr = &w.output, &w.output
	in, err := w.process.StdinPipe()
	if err != nil {
		return nil, err
	}
	r, out, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	w.process.ExtraFiles = []*os.File{out}
	w.jobs, w.results = in, json.NewDecoder(r)
	err = w.process.Start()
	out.Close()
	return w, err
}

// do runs a job. If it returns an error, the process has ended.
func (w *workerProcess) do(j *job) (r result, err error) {
	timeout := time.AfterFunc(seedTimeout, func() { w.process.Process.Kill() })
	defer timeout.Stop()
	if err = json.NewEncoder(w.jobs).Encode(j); err == nil {
		err = w.results.Decode(&r)
	}
	if err != nil {
		w.process.Process.Kill()
		err = fmt.Errorf("the process ended or exceeded %v: %w\n%s", seedTimeout, errors.Join(err, w.process.Wait()), lastBytes(w.output.String(), 20_000))
	}
	return r, err
}

func (w *workerProcess) close() {
	w.jobs.Close()
	w.process.Wait()
}

func lastBytes(s string, n int) string { return s[max(0, len(s)-n):] }

// workerJobs is the number of jobs after which a process is replaced, because a failed store
// cannot release everything.
const workerJobs = 20

// inParallel runs tasks in several worker processes. Each task runs its jobs one after the other
// in one process.
func inParallel(procs int, tasks []func(run func(*job) result)) {
	waiting := make(chan func(func(*job) result), len(tasks))
	for _, task := range tasks {
		waiting <- task
	}
	close(waiting)
	var all sync.WaitGroup
	for range procs {
		all.Go(func() {
			var w *workerProcess
			jobs := 0
			run := func(j *job) (r result) {
				var err error
				if jobs++; w != nil && jobs%workerJobs == 0 {
					w.close()
					w = nil
				}
				if w == nil {
					w, err = startWorker()
				}
				if err == nil {
					r, err = w.do(j)
				}
				if err != nil {
					w = nil
					return result{Report: Report{Seed: j.Seed}, Phase: "running", Error: err.Error()}
				}
				return r
			}
			for task := range waiting {
				task(run)
			}
			if w != nil {
				w.close()
			}
		})
	}
	all.Wait()
}

// replay runs one seed and prints what each node did.
func replay(which string) int {
	j := &job{Trace: *traceFlag, Timeline: true}
	if _, err := fmt.Sscanf(which, "%d", &j.Seed); err != nil {
		fmt.Fprintf(os.Stderr, "sim: %q is not a seed\n", which)
		return 2
	}
	var res result
	inParallel(1, []func(func(*job) result){func(run func(*job) result) { res = run(j) }})
	fmt.Printf("%s%v\nsim: seed %d %s\n", res.Timeline, &res.Report, j.Seed, res.verdict())
	if res.Error != "" {
		return 1
	}
	return 0
}

// One seed in repeatEvery runs twice, and both runs must be equal.
const repeatEvery = 100

// summary is the sum over all seeds.
type summary struct {
	mu                 sync.Mutex // guards what follows
	began              time.Time
	seeds              int
	repeated           int
	ops                int
	keys               int
	injected           FaultCounts
	faults             int
	leases, leasedKeys int
	watches, events    int
	splits             int
	moves              int
	changes            changeCounts
	simulated          time.Duration
	cpuTime            time.Duration
	hashes             map[uint64]uint64
	orders             map[uint64]uint64 // see Trace.Order
	failed             []uint64
	unknown            int
}

// changeCounts sums up the merges and large deletes. Each run checks that it has had enough of them.
type changeCounts struct {
	seeds, mergesMin, deletesMin int
	sum                          Report
}

func (c *changeCounts) add(r *Report) {
	if c.seeds++; c.seeds == 1 {
		c.mergesMin, c.deletesMin = r.Merges, r.LargeDeletes
	}
	c.mergesMin, c.deletesMin = min(c.mergesMin, r.Merges), min(c.deletesMin, r.LargeDeletes)
	c.sum.Gatherings += r.Gatherings
	c.sum.Merges += r.Merges
	c.sum.MergesUnderFaults += r.MergesUnderFaults
	c.sum.MergesAborted += r.MergesAborted
	c.sum.LargeDeletes += r.LargeDeletes
	c.sum.LargeLeaseEnds += r.LargeLeaseEnds
	c.sum.WideLeaseEnds += r.WideLeaseEnds
	c.sum.SweepSteps += r.SweepSteps
	c.sum.SweptKeys += r.SweptKeys
	c.sum.Fragments += r.Fragments
	c.sum.WatchLoans += r.WatchLoans
	c.sum.WatchRecalls += r.WatchRecalls
}

func (c *changeCounts) print() {
	s := &c.sum
	fmt.Printf("sim: placement began or ended to gather leaders %d times\n", s.Gatherings)
	fmt.Printf("sim: watches made %d loans, and recalled %d from their nodes\n", s.WatchLoans, s.WatchRecalls)
	fmt.Printf("sim: %d leases ended at one revision in more than 64 shards\n", s.WideLeaseEnds)
	fmt.Printf("sim: each seed had at least %d merges and %d large deletes\n", c.mergesMin, c.deletesMin)
	fmt.Printf("sim: %d merges, %d of them before the faults ended, and %d aborted; %d large deletes and %d large ends of leases; %d steps swept %d keys; %d fragments of revisions\n",
		s.Merges, s.MergesUnderFaults, s.MergesAborted, s.LargeDeletes, s.LargeLeaseEnds, s.SweepSteps, s.SweptKeys, s.Fragments)
}

// runSeeds runs many seeds. The last line that it prints is the summary.
func runSeeds() int {
	f := &summary{began: time.Now(), hashes: make(map[uint64]uint64), orders: make(map[uint64]uint64)}
	var todo []func(func(*job) result)
	for seed := *startFlag; seed < *startFlag+*seedsFlag; seed++ {
		task := func(run func(*job) result) {
			j := &job{Seed: seed}
			f.add(j, run(j))
		}
		todo = append(todo, task)
		if (seed-*startFlag)%repeatEvery == 0 {
			todo = append(todo, task)
		}
	}
	inParallel(*procsFlag, todo)
	if *orderFlag != "" {
		if err := f.writeOrders(*orderFlag); err != nil {
			fmt.Fprintln(os.Stderr, "sim:", err)
			return 1
		}
	}
	return f.print()
}

// writeOrders writes a line for each seed. A change without an effect on behaviour does not
// change the file.
func (f *summary) writeOrders(name string) error {
	var b bytes.Buffer
	for _, seed := range slices.Sorted(maps.Keys(f.orders)) {
		fmt.Fprintf(&b, "%d %016x\n", seed, f.orders[seed])
	}
	return os.WriteFile(name, b.Bytes(), 0o644)
}

func (f *summary) add(j *job, r result) {
	f.mu.Lock()
	defer f.mu.Unlock()
	first, known := f.hashes[j.Seed]
	switch {
	case r.Error != "":
		f.fail(j, r.verdict(), r.Timeline)
	case known && first != r.Report.TraceHash:
		f.fail(j, fmt.Sprintf("two runs differ: trace %016x and %016x; write two traces and compare them", first, r.Report.TraceHash), "")
	}
	f.hashes[j.Seed] = r.Report.TraceHash
	f.orders[j.Seed] = r.Report.OrderHash
	f.simulated += r.Report.SimulatedTime
	f.cpuTime += r.CPUTime
	if strings.Contains(r.Error, "(Unknown)") {
		f.unknown++
	}
	if known {
		f.repeated++
		return
	}
	f.seeds++
	f.ops += r.Report.Operations
	f.keys += r.Report.Histories
	for k, n := range r.Report.Injected {
		f.injected[k] += n
	}
	f.faults += r.Report.Injected.Total()
	f.leases += r.Report.LeasesEnded
	f.leasedKeys += r.Report.LeasedKeysDeleted
	f.watches += r.Report.Watches
	f.events += r.Report.Events
	f.splits += r.Report.Splits
	f.moves += r.Report.Moves
	f.changes.add(&r.Report)
	if *eachFlag {
		fmt.Printf("sim: %v of CPU time for %v\n", r.CPUTime.Round(time.Millisecond), &r.Report)
	}
	if f.seeds%50 == 0 {
		fmt.Printf("sim: %d of %d seeds after %v\n", f.seeds, *seedsFlag, time.Since(f.began).Round(time.Second))
	}
}

func (f *summary) fail(j *job, why, timeline string) {
	f.failed = append(f.failed, j.Seed)
	fmt.Printf("sim: seed %d %s\n%sreplay: make sim SEED=%d (TRACE=file writes everything)\n", j.Seed, why, timeline, j.Seed)
}

// Minimum per seed, on average. A run that tests nothing must not report success.
const (
	opsPerSeedMin    = 500
	keysPerSeedMin   = 20
	eventsPerSeedMin = 50
)

func (f *summary) print() int {
	fmt.Printf("sim: injected: %v\n", &f.injected)
	fmt.Printf("sim: %d watches delivered %d events; %d leases ended and deleted %d keys\n", f.watches, f.events, f.leases, f.leasedKeys)
	f.changes.print()
	took := time.Since(f.began)
	fmt.Printf("sim: %d seeds run twice with equal results; %.1f seeds/s, %d operations and %d histories per seed, %v of real time\n",
		f.repeated, float64(f.seeds)/took.Seconds(), f.ops/max(f.seeds, 1), f.keys/max(f.seeds, 1), took.Round(time.Second))
	verdict, code := "ok", 0
	switch {
	case len(f.failed) > 0:
		verdict, code = fmt.Sprintf("FAILED (seeds %v)", f.failed), 1
	case f.seeds >= 100 && (f.ops < opsPerSeedMin*f.seeds || f.keys < keysPerSeedMin*f.seeds):
		verdict, code = fmt.Sprintf("FAILED (fewer than %d operations or %d histories per seed)", opsPerSeedMin, keysPerSeedMin), 1
	case f.seeds >= 300 && f.changes.sum.WideLeaseEnds == 0:
		verdict, code = "FAILED (no lease has ended in more than 64 shards)", 1
	case f.seeds >= 100 && (f.events < eventsPerSeedMin*f.seeds || f.leasedKeys < f.seeds):
		verdict, code = fmt.Sprintf("FAILED (fewer than %d events or one key of an ended lease per seed)", eventsPerSeedMin), 1
	}
	fmt.Printf("sim: seeds=%d ops=%d histories=%d unknown=%d faults=%d splits=%d moves=%d merges=%d large-deletes=%d simulated=%.0fs speed=%.1fx %s\n",
		f.seeds, f.ops, f.keys, f.unknown, f.faults, f.splits, f.moves, f.changes.sum.Merges, f.changes.sum.LargeDeletes, f.simulated.Seconds(), f.simulated.Seconds()/max(f.cpuTime.Seconds(), 1e-9), verdict)
	return code
}
