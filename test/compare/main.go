package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"runtime"
	"runtime/debug"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/internal/bench"
	"github.com/kiloraft/kiloraft/test/compare/load"
)

// Parts that are not workloads.
const (
	kubernetesPart = "kubernetes"
	largePart      = "large"
	survivePart    = "survive"
	overloadPart   = "overload"
	idlePart       = "idle"
	jsonPart       = "json"
)

// workloadClients is the default of -clients.
const workloadClients = "1,64,256,1024"

// config holds the flags.
type config struct {
	self           string // path of this program
	kiloraft, etcd string // paths of the binaries under test
	workloads      []bench.Workload
	overload, idle bool
	users          bool
	eventRate      int // of the part rates; 0 without it
	backupCost     bool
	guarded        guardedConfig
	jsonClients    []int    // empty without the part json
	watchSteps     []string // empty without the part watch
	watchEvents    uint64   // of its step catch-up
	clients        []int
	shards         []int // of each Kiloraft that gets a load
	idleShards     []int // of each idle one
	rounds         int
	duration       time.Duration // of each figure
	keys           uint64
	json           bool
	charts         string // their folder; "": none

	// Of the parts that measure etcd and one Kiloraft:
	stores          []string
	memoryMiB       int
	kubernetes      bool
	kubernetesNodes int
	usageKeys       int             // zero without the part
	large           largeConfig     // zero without the part
	restore         largeConfig     // zero without the part
	survive         surviveConfig   // zero without the part
	deletes         deleteConfig    // zero without the part
	merges          mergeConfig     // zero without the part
	faults          faultsConfig    // zero without the part
	sustained       sustainedConfig // zero without the part
	roundTrip       time.Duration   // of the part distance; zero without it
	diskDelay       time.Duration   // of the part slow-disk; zero without it
	list            bool
}

func main() {
	if len(os.Args) == 2 && os.Args[1] == loadCommand {
		os.Exit(load.Main(openKiloraft))
	}
	// The operating system kills a load when the thread that started it ends.
	runtime.LockOSThread()
	debug.SetGCPercent(400) // for the load of Kubernetes, as `kiloraft bench` does
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	code := run(ctx, os.Args[1:])
	stop()
	os.Exit(code)
}

func openKiloraft(ctx context.Context, t *load.Task) (load.Client, error) {
	return client.Open(ctx, client.Options{Endpoints: t.Endpoints})
}

func run(ctx context.Context, args []string) int {
	c, err := readFlags(args)
	switch {
	case errors.Is(err, flag.ErrHelp):
		return 0
	case err != nil:
		fmt.Fprintln(os.Stderr, "compare:", err)
		return 2
	}
	r, err := newReport(c)
	if err == nil {
		err = c.checkLongParts()
	}
	if err == nil {
		logf("this takes about %v", c.expectedTime().Round(time.Minute))
		err = c.measure(ctx, r)
	}
	if r != nil && len(r.tables()) > 0 {
		err = errors.Join(err, r.write(os.Stdout, c.json), r.drawCharts(c.charts)) // after an interrupt, what there is
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "compare:", err)
		return 1
	}
	if r.errors() > 0 {
		return 1
	}
	return 0
}

// logf writes a line of progress to standard error.
func logf(format string, args ...any) { fmt.Fprintf(os.Stderr, "compare: "+format+"\n", args...) }

func readFlags(args []string) (*config, error) {
	c := &config{}
	f := flag.NewFlagSet("compare", flag.ContinueOnError)
	f.StringVar(&c.kiloraft, "kiloraft", "bin/kiloraft", "path of the `BINARY` of Kiloraft")
	f.StringVar(&c.etcd, "etcd", "bin/compare-etcd", "path of the `BINARY` with etcd")
	parts := f.String("parts", "put,get,reads,scan,guarded,json,users,rates,backup,kubernetes,list,distance,watch,overload,idle", "measure these `PARTS`; reads is 95 % gets, 5 % puts; there are also sustained, slow-disk, large, survive, restore, usage, delete, merge and faults")
	steps := f.String("watch", "idle,latency,cost,rate,catch-up", "measure these `STEPS` of the part watch")
	f.Uint64Var(&c.watchEvents, "watch-events", 1_000_000, "catch up from `N` events ago")
	clients := f.String("clients", "", "measure with these `NUMBERS` of clients (default "+workloadClients+"; for the parts guarded and json "+guardedClients+")")
	f.Uint64Var(&c.guarded.keys, "guarded-keys", 10_000, "the part guarded updates `N` different keys")
	shards := f.String("shards", "1,48", "compare etcd with a Kiloraft for each of these `NUMBERS` of shards")
	idleShards := f.String("idle-shards", "1,100,1000,10000", "measure idle clusters with these `NUMBERS` of shards")
	f.IntVar(&c.rounds, "rounds", 3, "measure each figure `N` times")
	seconds := f.Float64("seconds", 4, "measure each figure for `SECONDS`")
	f.Uint64Var(&c.keys, "keys", 100_000, "`N` different keys")
	stores := f.String("stores", "etcd,kiloraft", "measure these `STORES` in the parts that compare etcd with one Kiloraft")
	f.IntVar(&c.memoryMiB, "memory-mib", 512, "give Kiloraft a --memory of `N` MiB in these parts")
	f.IntVar(&c.kubernetesNodes, "kubernetes-nodes", 5000, "`N` nodes of Kubernetes: the common size, the start of the search, and the load of survive")
	eventRate := f.Int("event-rate", 1000, "the part rates limits events to `N` puts per second")
	var large largeConfig
	f.Uint64Var(&large.keys, "large-keys", 2_600_000, "the parts large, restore and usage fill `N` keys")
	f.IntVar(&large.valueBytes, "large-bytes", 4096, "with values of `N` bytes; etcd gets "+strconv.Itoa(smallValueBytes))
	var survive surviveConfig
	f.IntVar(&survive.objects, "survive-objects", 10_000_000, "the part survive loads `N` objects")
	f.IntVar(&survive.valueBytes, "survive-bytes", 256, "of `N` bytes each")
	f.DurationVar(&survive.downtime, "survive-downtime", 30*time.Second, "and starts the killed node again after `DURATION`")
	var deletes deleteConfig
	f.IntVar(&deletes.keys, "delete-keys", 1_000_000, "the part delete deletes a range of `N` keys")
	f.IntVar(&deletes.shards, "delete-shards", 48, "in `N` shards of Kiloraft")
	f.IntVar(&deletes.rate, "delete-rate", 1000, "while other keys get `N` puts per second")
	f.IntVar(&deletes.leasedKeys, "delete-leased-keys", 100_000, "and then revokes a lease with `N` keys")
	var merges mergeConfig
	mergeSteps := f.String("merge", churnStep+","+shrinkStep, "measure these `STEPS` of the part merge")
	f.DurationVar(&merges.duration, "merge-duration", time.Minute, "its step churn spreads twenty splits and twenty merges over `DURATION`")
	f.IntVar(&merges.shards, "merge-shards", 1000, "its step shrink begins with `N` shards")
	var faults faultsConfig
	chosenFaults := f.String("faults", faultNames(), "the part faults injects these `FAULTS`")
	f.DurationVar(&faults.duration, "fault-duration", 20*time.Second, "each for `DURATION`")
	f.IntVar(&faults.atOnce, "faults-at-once", 3, "into `N` clusters at a time")
	f.BoolVar(&faults.withRelease, "last-release", false, "and also into the last release, built from the git history")
	var sustained sustainedConfig
	sustained.addFlags(f)
	roundTrip := f.Duration("round-trip", 80*time.Millisecond, "the part distance has this `DURATION` between nodes")
	diskDelay := f.Duration("disk-delay", 2*time.Millisecond, "the part slow-disk adds `DURATION` to each read or sync")
	f.StringVar(&c.charts, "charts", "", "draw charts of the results into this `FOLDER`")
	output := f.String("o", "table", "`FORMAT` of the report: table or json")
	if err := f.Parse(args); err != nil {
		return nil, err
	}
	var err error
	if c.self, err = os.Executable(); err != nil {
		return nil, err
	}
	if c.clients, err = splitNumbers(cmp.Or(*clients, workloadClients), 100_000); err != nil {
		return nil, fmt.Errorf("-clients: %w", err)
	}
	if c.shards, err = splitNumbers(*shards, 10_000); err != nil {
		return nil, fmt.Errorf("-shards: %w", err)
	}
	if c.idleShards, err = splitNumbers(*idleShards, 10_000); err != nil {
		return nil, fmt.Errorf("-idle-shards: %w", err)
	}
	if faults.chosen, err = chooseFaults(*chosenFaults); err != nil {
		return nil, fmt.Errorf("-faults: %w", err)
	}
	merges.steps = strings.Split(*mergeSteps, ",")
	for name := range strings.SplitSeq(*parts, ",") {
		switch w := bench.Workload(name); {
		case name == overloadPart:
			c.overload = true
		case name == usersPart:
			c.users = true
		case name == ratesPart:
			c.eventRate = *eventRate
		case name == backupPart:
			c.backupCost = true
		case name == restorePart:
			c.restore = large
		case name == idlePart:
			c.idle = true
		case name == kubernetesPart:
			c.kubernetes = true
		case name == largePart:
			c.large = large
		case name == survivePart:
			c.survive = survive
		case name == deletePart:
			c.deletes = deletes
		case name == usagePart:
			c.usageKeys = int(large.keys)
		case name == mergePart:
			c.merges = merges
		case name == faultsPart:
			c.faults = faults
		case name == sustainedPart:
			c.sustained = sustained
		case name == distancePart:
			c.roundTrip = *roundTrip
		case name == slowDiskPart:
			c.diskDelay = *diskDelay
		case name == listPart:
			c.list = true
		case w == load.Guarded:
			c.guarded.clients, _ = splitNumbers(cmp.Or(*clients, guardedClients), 100_000) // checked above
		case name == jsonPart:
			c.jsonClients, _ = splitNumbers(cmp.Or(*clients, guardedClients), 100_000)
		case w == bench.Watch:
			c.watchSteps = strings.Split(*steps, ",")
		case slices.Contains(bench.Workloads, w):
			c.workloads = append(c.workloads, w)
		default:
			return nil, fmt.Errorf("-parts: %q is neither a workload nor one of %s", name,
				strings.Join([]string{f.Lookup("parts").DefValue, sustainedPart, slowDiskPart, largePart, survivePart, restorePart, usagePart, deletePart, mergePart, faultsPart}, ","))
		}
	}
	c.stores = strings.Split(*stores, ",")
	c.duration, c.json = time.Duration(*seconds*float64(time.Second)), *output == "json"
	switch {
	case f.NArg() > 0:
		return nil, fmt.Errorf("unexpected argument %q", f.Arg(0))
	case *output != "table" && *output != "json":
		return nil, fmt.Errorf("-o: it is %q and must be table or json", *output)
	case slices.ContainsFunc(c.watchSteps, unknownWatchStep):
		return nil, fmt.Errorf("-watch: it is %q and must be some of %s", *steps, f.Lookup("watch").DefValue)
	case slices.ContainsFunc(merges.steps, unknownMergeStep):
		return nil, fmt.Errorf("-merge: it is %q and must be some of %s", *mergeSteps, f.Lookup("merge").DefValue)
	case merges.duration < time.Second || merges.duration > time.Hour:
		return nil, fmt.Errorf("-merge-duration: it is %v and must be between a second and an hour", merges.duration)
	case faults.duration < 2*servingWindow || faults.duration > time.Hour:
		return nil, fmt.Errorf("-fault-duration: it is %v and must be between %v and an hour", faults.duration, 2*servingWindow)
	case c.watchEvents < 1 || c.watchEvents > 10_000_000:
		return nil, fmt.Errorf("-watch-events: it is %d and must be between 1 and 10000000", c.watchEvents)
	case c.rounds < 1 || c.rounds > 100:
		return nil, fmt.Errorf("-rounds: it is %d and must be between 1 and 100", c.rounds)
	case c.duration < 100*time.Millisecond || c.duration > time.Hour:
		return nil, fmt.Errorf("-seconds: it is %g and must be between 0.1 and 3600", *seconds)
	case len(c.pair()) != len(c.stores):
		return nil, fmt.Errorf("-stores: it is %q and must be etcd, kiloraft or both", *stores)
	case survive.downtime < 0 || survive.downtime > time.Hour:
		return nil, fmt.Errorf("-survive-downtime: it is %v and must be between 0 and an hour", survive.downtime)
	case c.keys < 1000 || c.keys > 100_000_000:
		return nil, fmt.Errorf("-keys: it is %d and must be between 1000 and 100000000", c.keys)
	}
	return c, errors.Join(
		sustained.check(),
		checkBounds("-round-trip", *roundTrip, time.Millisecond, time.Second),
		checkBounds("-disk-delay", *diskDelay, time.Microsecond, time.Second),
		checkBounds("-guarded-keys", c.guarded.keys, 1000, 1_000_000),
		checkBounds("-faults-at-once", faults.atOnce, 1, 100),
		checkBounds("-event-rate", *eventRate, 100, 100_000),
		checkBounds("-memory-mib", c.memoryMiB, 64, 1<<20),
		checkBounds("-kubernetes-nodes", c.kubernetesNodes, 50, 1_000_000),
		checkBounds("-large-keys", large.keys, 1000, 1_000_000_000),
		checkBounds("-large-bytes", large.valueBytes, 1, 1<<20),
		checkBounds("-delete-keys", deletes.keys, 1000, 20_000_000),
		checkBounds("-delete-shards", deletes.shards, 2, 1000),
		checkBounds("-delete-rate", deletes.rate, 1, 1_000_000),
		checkBounds("-delete-leased-keys", deletes.leasedKeys, 1, 20_000_000),
		checkBounds("-merge-shards", merges.shards, shrunkShards, 10_000),
		checkBounds("-survive-objects", survive.objects, 1, 900_000_000),
		checkBounds("-survive-bytes", survive.valueBytes, 32, 1<<20))
}

func checkBounds[N int | uint64 | time.Duration](flag string, value, least, most N) error {
	if value < least || value > most {
		return fmt.Errorf("%s: it is %v and must be between %v and %v", flag, value, least, most)
	}
	return nil
}

func splitNumbers(text string, most int) (list []int, err error) {
	for one := range strings.SplitSeq(text, ",") {
		n, err := strconv.Atoi(one)
		if err != nil || n < 1 || n > most {
			return nil, fmt.Errorf("%q is not a number from 1 to %d", one, most)
		}
		list = append(list, n)
	}
	return list, nil
}
