package sim

import (
	"cmp"
	"fmt"
	"io"
	"os"
	"runtime/debug"
	"strings"
	"time"

	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/meta/catalog"
	"github.com/kiloraft/kiloraft/node"
	"github.com/kiloraft/kiloraft/replica"
)

// Config determines a run completely.
type Config struct {
	Seed uint64

	// PinRandom seeds the process's source of randomness, from which raft takes its election
	// jitter. Tests pass testing/cryptotest.SetGlobalRandom. If it is nil, runs with equal
	// configurations differ.
	PinRandom func(seed uint64)

	Nodes      int // 0: random, 3 to 7
	Zones      int // 0: the nodes have no localities
	UserShards int // 0: 3
	// InitialShards is the number of user shards that the cluster is asked for, and gets by splits. 0: none
	// but UserShards. It is not for bootstrapped clusters.
	InitialShards int
	GC            *GCConfig       // nil: random
	Duration      time.Duration   // simulated time with load and faults; 0: random
	Workload      *WorkloadConfig // nil: random
	Faults        *Faults         // nil: random
	Bootstrap     *bool           // see ClusterConfig; nil: random
	FoundedByList bool            // see ClusterConfig; false: random, without a scenario
	Founders      int             // see ClusterConfig; it needs a scenario
	// Binaries are the newest cluster versions of the nodes at first, repeated for further nodes. nil:
	// clusterversion.Newest, or older ones with the fault UpgradeNodes.
	Binaries []clusterversion.Version

	// WideLeases gives leases keys in more than 64 shards. It overrides UserShards, Bootstrap and the number of keys.
	WideLeases bool

	// Policy lets the nodes follow the cluster's users and roles. Without a Scenario these are changed at random.
	Policy bool

	// RoundTrip returns the round-trip time between two nodes, by their indexes; a is the smaller. It holds for the whole
	// run. nil: all nodes are in one place.
	RoundTrip func(a, b int) time.Duration

	AdvanceBoundBy *uint64 // see ClusterConfig; nil: random
	CPU            CPU     // of each node; zero: not modelled

	// FaultyClocks adds FreezeNode and BreakClock to the faults, and ChangingTrust adds ChangeTrust.
	FaultyClocks, ChangingTrust bool

	// NodeWatches adds watches that nodes serve, with the values of their own replicas.
	NodeWatches bool

	// Adds lets the clients add to counters, besides their other operations.
	Adds bool
	// OrderedBatches lets the clients send batches that take several revisions.
	OrderedBatches bool
	// Outbox lets the clients append to an outbox, and follow it.
	Outbox bool
	// Readers lets the clients send many transactions that only read most of their shards.
	Readers bool

	// Relays lets the nodes connect through a third where a link is blocked.
	Relays bool
	// FiveReplicas raises the number of replicas even if no node is spare then. It is for random faults; see raiseReplicas.
	FiveReplicas bool
	Raft         *node.RaftConfig // nil: random
	// Crowded makes every host crowded, whatever Raft says. KILORAFT_CROWDED=1 sets it for all runs.
	Crowded bool

	// Scenario replaces the random faults. It is called once, when the clients start, and
	// schedules what is to happen.
	Scenario func(*Scenario)

	// Ignore reports which violations do not count, to show which other check finds a bug. nil:
	// all count.
	Ignore func(error) bool

	TraceTo    io.Writer    // receives every line of the trace; may be nil
	OnTimeline func(string) // receives the timeline of a run that passed; may be nil

	standby bool // see ClusterConfig
}

const (
	convergeTimeout = 60 * time.Second // simulated time, after everything was healed
	returnTimeout   = 30 * time.Second // simulated time; longer than any timeout of a client
	stepsMax        = 20_000_000       // of one phase

	// A run with random faults has at least changesMin splits and moves, mergesMin merges and a large delete. It is extended by
	// up to faultsExtension to get there, and then by up to changesTimeout without other faults.
	changesMin      = 20
	mergesMin       = 10
	faultsExtension = 2 * time.Second
	changesTimeout  = 60 * time.Second

	porcupineTimeout = 30 * time.Second // real time, for one key
)

// Report is what happened in a run.
type Report struct {
	Seed           uint64
	TraceHash      uint64
	OrderHash      uint64 // see Trace.Order
	Steps, Lines   uint64
	SimulatedTime  time.Duration
	Bootstrap      bool
	Nodes          int
	GC             GCConfig
	AdvanceBoundBy uint64 // see ClusterConfig
	Faults         Faults

	Acked, Undetermined, Refused, Reads int // operations by outcome
	MultiOps, RevisionReads, Compacted  int // see Workload
	Operations                          int // that returned, including those of the raw client
	Histories                           int // keys whose operations were found linearizable
	LeasesEnded, LeasedKeysDeleted      int
	WideLeaseEnds                       int    // at one revision in more than 64 shards
	WatchLoans, WatchRecalls            uint64 // see router.Stats
	Watches, Events                     int
	Injected                            FaultCounts
	DiskFailures                        int // nodes that ended because of one
	CorruptionsFound                    int // times that a flipped bit was detected
	Snapshots                           int // installed
	Removals                            int // of replicas
	Splits, Moves                       int // completed ones
	Gatherings                          int // of leaders: beginnings and ends
	Merges, MergesAborted               int
	MergesUnderFaults                   int // before the faults have ended; see changesMin
	LargeDeletes, LargeLeaseEnds        int // with more keys than a step takes
	SweepSteps, SweptKeys, Fragments    int
	ClusterVersion                      clusterversion.Version // active at the end
	ReplicasCompared                    uint64                 // comparisons with a leader that found no difference
}

func (r *Report) String() string {
	return fmt.Sprintf("seed %d: trace %016x, %d steps, %v; %d operations, %d histories; writes: %d acknowledged, %d undetermined, %d refused, %d of several keys or conditional; %d reads, %d at a revision, %d compacted; %d watches with %d events; %d leases ended with %d keys; %d snapshots, %d removals; %d splits, %d moves, %d merges, %d aborted; %d large deletes, %d large ends of leases; %d nodes, bootstrap %v, cluster version %d; %v; the bound advances by %d; faults %v; injected: %v",
		r.Seed, r.TraceHash, r.Steps, r.SimulatedTime.Round(time.Millisecond), r.Operations, r.Histories, r.Acked, r.Undetermined, r.Refused, r.MultiOps, r.Reads, r.RevisionReads, r.Compacted, r.Watches, r.Events, r.LeasesEnded, r.LeasedKeysDeleted, r.Snapshots, r.Removals, r.Splits, r.Moves, r.Merges, r.MergesAborted, r.LargeDeletes, r.LargeLeaseEnds, r.Nodes, r.Bootstrap, r.ClusterVersion, r.GC, r.AdvanceBoundBy, r.Faults, &r.Injected)
}

// Failure is the error of a run that violated an invariant.
type Failure struct {
	Seed     uint64
	Phase    string
	Err      error
	Report   Report
	Timeline string // see Trace.Timeline
}

func (f *Failure) Error() string {
	return fmt.Sprintf("seed %d failed while %s: %v\n  %v\n%s", f.Seed, f.Phase, f.Err, &f.Report, f.Timeline)
}

func (f *Failure) Unwrap() error { return f.Err }

// Run runs one simulation on the calling goroutine. It returns a *Failure if an invariant was
// violated.
func Run(cfg Config) (Report, error) {
	cfg.UserShards = cmp.Or(cfg.UserShards, 3)
	if cfg.WideLeases {
		cfg.UserShards, cfg.Bootstrap = wideShards, new(false)
	}
	if cfg.PinRandom != nil {
		cfg.PinRandom(cfg.Seed)
	}
	r, err := newRun(cfg)
	if err != nil {
		return Report{}, err
	}
	defer r.catchPanic(r.close)
	for _, p := range []struct {
		name string
		run  func() error
	}{
		{"starting", r.start},
		{"working", r.work},
		{"converging", r.converge},
		{"reading back", r.readBack},
		{"checking", r.check},
	} {
		r.trace.Event(r.loop.Now(), "sim", "%s", p.name)
		err := r.catchPanic(p.run)
		if w := r.checker.Err(); w != nil {
			err = w
		}
		if err != nil {
			return r.report(), &Failure{Seed: cfg.Seed, Phase: p.name, Err: err, Report: r.report(), Timeline: r.trace.Timeline(err.Error())}
		}
	}
	if cfg.OnTimeline != nil {
		cfg.OnTimeline(r.trace.Timeline(""))
	}
	return r.report(), nil
}

// catchPanic turns a panic of a step into an error, so it is reported with its seed.
func (r *run) catchPanic(phase func() error) (err error) {
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("panic: %v\n%s", p, debug.Stack())
		}
	}()
	return phase()
}

// run is one simulation.
type run struct {
	cfg      Config
	trace    *Trace
	loop     *Loop
	checker  *Checker
	cluster  *Cluster
	workload *Workload
	policy   *policyWorkload
	nemesis  *Nemesis
	script   *Script // of the scenario; may be nil

	mergesUnderFaults int // see Report
}

func newRun(cfg Config) (*run, error) {
	return newRunOn(NewLoop(cfg.Seed, NewTrace(cfg.TraceTo)), cfg)
}

// newRunOn creates a cluster with its clients, checker and nemesis. Several may share a loop.
func newRunOn(loop *Loop, cfg Config) (*run, error) {
	r := &run{cfg: cfg, trace: loop.trace, loop: loop}
	r.checker = NewChecker(r.loop, r.trace)
	r.checker.ignore = cfg.Ignore
	if r.cfg.Duration == 0 {
		r.cfg.Duration = randomRunDuration(r.loop)
		if cfg.FaultyClocks {
			r.cfg.Duration = max(r.cfg.Duration, 8*time.Second) // each of these faults needs a whole failover
		}
	}
	bootstrap := r.loop.rand.IntN(2) == 0
	if cfg.Bootstrap != nil {
		bootstrap = *cfg.Bootstrap
	}
	nodes := randomNodeCount(r.loop)
	if cfg.Nodes != 0 {
		nodes = cfg.Nodes
	}
	faults := randomFaults(r.loop, nodes > replicationFactor)
	if cfg.Scenario != nil {
		faults = 0
	}
	if cfg.Faults != nil {
		faults = *cfg.Faults
	}
	if cfg.FaultyClocks {
		faults |= FaultsOf(FreezeNode, BreakClock)
	}
	if cfg.ChangingTrust {
		faults |= FaultsOf(ChangeTrust)
	}
	c := ClusterConfig{Nodes: nodes, UserShards: cfg.UserShards, InitialShards: cfg.InitialShards, Bootstrap: bootstrap,
		Raft: randomRaftConfig(r.loop), AdvanceBoundBy: randomAdvanceBoundBy(r.loop)}
	if cfg.FoundedByList || bootstrap && nodes >= replicationFactor && cfg.Scenario == nil && r.loop.rand.IntN(2) == 0 {
		c.FoundedByList, c.UserShards = true, 1
	}
	c.Founders, c.Standby = cfg.Founders, cfg.standby
	if c.Binaries = cfg.Binaries; c.Binaries == nil && faults.Has(UpgradeNodes) {
		c.Binaries = initialBinaries(r.loop)
	}
	if faults.Has(DriftClock) {
		c.DriftPPM = []int{20_000, 50_000, clockDriftMaxPPM}[r.loop.rand.IntN(3)]
	}
	if faults.Has(EarlySync) {
		c.SyncsEarlyPerMille = 1 + r.loop.rand.IntN(600)
	}
	if cfg.AdvanceBoundBy != nil {
		c.AdvanceBoundBy = *cfg.AdvanceBoundBy
	}
	if cfg.Raft != nil {
		c.Raft = *cfg.Raft
	}
	if cfg.Crowded || os.Getenv("KILORAFT_CROWDED") == "1" {
		c.Raft.CrowdedGroups = -1
	}
	var err error
	if r.cluster, err = NewCluster(r.loop, r.trace, r.checker, c); err != nil {
		return nil, err
	}
	r.cluster.manualMoves = faults.Has(MoveReplica) && faults.needPlacement()
	if cfg.Scenario == nil && cfg.Workload == nil {
		r.cluster.sweeps = randomSweepConfig(r.loop)
		r.cluster.namedLeaseKeysMax = []int{0, 1, 2, 2}[r.loop.rand.IntN(4)]
	}
	if cfg.CPU != (CPU{}) {
		r.cluster.cpu, r.cluster.sweeps.RestFactor = cfg.CPU, restFactor
	}
	if cfg.Scenario == nil && cfg.Raft == nil {
		r.cluster.varyElectionTimeouts()
		r.cluster.net.rejects = r.loop.rand.IntN(2) == 0
	}
	r.cluster.hasRelays = cfg.Relays
	r.placeNodes()
	r.cluster.assignZones(cfg.Zones)
	r.cluster.gc = randomGCConfig(r.loop)
	if cfg.GC != nil {
		r.cluster.gc = *cfg.GC
	}
	workload := randomWorkloadConfig(r.loop)
	if cfg.Seed%longBatchSeeds == longBatchSeeds-1 {
		workload.LongBatches = 4
	}
	if cfg.Workload != nil {
		workload = *cfg.Workload
	}
	if cfg.WideLeases {
		workload.Keys, workload.ValueBytes = wideKeys, min(workload.ValueBytes, 300)
		workload.Think = max(workload.Think, 200*time.Millisecond) // or few keys would keep their lease
	}
	workload.nodeWatches, workload.adds, workload.ordered = cfg.NodeWatches, cfg.Adds, cfg.OrderedBatches
	workload.readers, workload.outbox = cfg.Readers, cfg.Outbox
	if workload.Watchers > 0 {
		r.cluster.feedBytes = []int{0, 200, 4000}[r.loop.rand.IntN(3)]
		r.cluster.net.eventsRefusedPerMille = []int{0, 0, 30}[r.loop.rand.IntN(3)]
	}
	r.cluster.diskWait = []time.Duration{0, 300 * time.Microsecond, 20 * time.Millisecond}[cfg.Seed%3]
	r.workload = NewWorkload(r.cluster, workload)
	if cfg.WideLeases {
		r.workload.enableWideLeases()
	}
	r.cluster.hasPolicy, r.policy = cfg.Policy, &policyWorkload{workload: r.workload}
	r.nemesis = NewNemesis(r.cluster, faults, r.workload)
	r.nemesis.splitInterval = r.cfg.Duration / shardsMax
	return r, nil
}

// randomNodeCount returns the number of nodes. With more nodes than replicas of a shard replicas
// move, and nodes without a replica of the meta shard allocate revisions.
func randomNodeCount(l *Loop) int { return []int{3, 3, 3, 3, 3, 4, 4, 5, 6, 7}[l.rand.IntN(10)] }

// randomRunDuration returns how long clients work. Most runs are short, because most bugs that a
// seed finds show early.
func randomRunDuration(l *Loop) time.Duration {
	return []time.Duration{3 * time.Second, 3 * time.Second, 4 * time.Second, 5 * time.Second, 10 * time.Second}[l.rand.IntN(5)]
}

// randomRaftConfig returns the settings of raft. Short election timeouts cause many elections,
// with several candidates in one term. Logs are truncated early, so a node that was away needs a
// snapshot. Most runs with the default timeouts have crowded hosts.
func randomRaftConfig(l *Loop) node.RaftConfig {
	cfg := node.RaftConfig{Workers: 1, LogBytesMax: 16 << 10,
		SupportDuration: []time.Duration{400 * time.Millisecond, 400 * time.Millisecond, 800 * time.Millisecond}[l.rand.IntN(3)]}
	if l.rand.IntN(3) > 0 {
		cfg.ElectionTicks, cfg.HeartbeatTicks = 3+l.rand.IntN(4), 1
	} else if cfg.SupportDuration == 400*time.Millisecond {
		cfg.CrowdedGroups = -1
	}
	return cfg
}

// randomAdvanceBoundBy returns by how many revisions the upper bound is advanced at a time. It is
// usually so small that the bound advances all the time, under every fault.
func randomAdvanceBoundBy(l *Loop) uint64 { return []uint64{0, 1, 10, 100, 1000}[l.rand.IntN(5)] }

// randomSweepConfig returns the settings of sweeps. Their steps are tiny, so that a few keys take several.
func randomSweepConfig(l *Loop) replica.SweepConfig {
	return replica.SweepConfig{StepKeys: 1 + l.rand.IntN(sweepKeysMax), StepsMax: []int{0, 1}[l.rand.IntN(2)]}
}

// randomWorkloadConfig returns how busy the clients are. In a quiet cluster the log of an
// isolated leader can become longer than that of its successor.
func randomWorkloadConfig(l *Loop) WorkloadConfig {
	return WorkloadConfig{Clients: 3, Concurrent: 3, Watchers: 1, Keys: []int{6, 24, 30, 36}[l.rand.IntN(4)],
		// Long values make snapshots that are ingested as files.
		ValueBytes:          []int{300, 300, 300, 8 << 10}[l.rand.IntN(4)],
		Think:               []time.Duration{20 * time.Millisecond, 60 * time.Millisecond, 60 * time.Millisecond, time.Second}[l.rand.IntN(4)],
		RawClientInterval:   []time.Duration{10 * time.Millisecond, 30 * time.Millisecond}[l.rand.IntN(2)],
		LeaseInterval:       []time.Duration{100 * time.Millisecond, 500 * time.Millisecond, 2 * time.Second}[l.rand.IntN(3)],
		Transactions:        []int{0, 0, 45}[l.rand.IntN(3)],
		LargeDeleteInterval: []time.Duration{400 * time.Millisecond, time.Second, 2 * time.Second}[l.rand.IntN(3)]}
}

// runFor runs the loop until done returns true, an invariant is violated, or d of simulated time
// is over. It reports whether done returned true.
func (r *run) runFor(d time.Duration, done func() bool) (bool, error) {
	return r.loop.Run(r.loop.Now()+d, stepsMax, func() bool {
		r.checker.checkCoverage()
		return r.checker.violation != nil || done != nil && done()
	})
}

// start starts the nodes. Load and faults begin before they have found one another and elected
// leaders.
func (r *run) start() error {
	r.cluster.Start()
	return nil
}

func (r *run) work() error {
	r.cluster.configureGC(r.cfg.Duration)
	if r.nemesis.faults.needPlacement() {
		// Nodes that stay away are replaced.
		r.cluster.setSetting(catalog.PlacementDeadAfter, "5s")
	}
	r.cluster.runDigestChecks()
	r.workload.Start()
	if r.cfg.Scenario != nil {
		r.cfg.Scenario(&Scenario{r})
	} else {
		r.raiseReplicas()
		if err := r.awaitGathering(); err != nil {
			return err
		}
		r.nemesis.Start()
		if r.cfg.Zones > 0 {
			r.nemesis.every(3*time.Second, "fail a zone", r.nemesis.failZone)
		}
		if r.cfg.Policy {
			r.policy.start()
		}
	}
	if r.script != nil {
		return r.script.play()
	}
	if _, err := r.runFor(r.cfg.Duration, nil); err != nil || r.cfg.Scenario != nil || !r.nemesis.faults.Has(SplitShard) {
		return err
	}
	return r.completeChanges()
}

// completeChanges extends a run until it has had enough changes. With many faults few of them succeed.
func (r *run) completeChanges() error {
	enough := func() bool { return r.missingChanges() == "" }
	if r.nemesis.faults.Has(UpgradeNodes) {
		r.nemesis.settleUpgrade()
	}
	ok, err := r.runFor(faultsExtension, enough)
	r.mergesUnderFaults = len(r.checker.merges.absorbed)
	if err == nil && !ok {
		// A node does not vote right after its start. So if most nodes restart every few seconds, shards have no leaders.
		r.nemesis.ChangesOnly()
		r.workload.SlowDown()
		ok, err = r.runFor(changesTimeout, enough)
	}
	if err == nil && !ok {
		// The network still loses frames and damages snapshots. A quorum that needs a snapshot may never get it.
		r.cluster.net.faults = NetworkFaults{}
		if r.nemesis.faults.Has(UpgradeNodes) {
			r.nemesis.settleUpgrade() // a finalization that was under way may have shut a node out since
		}
		ok, err = r.runFor(changesTimeout, enough)
	}
	if err == nil && !ok {
		err = fmt.Errorf("too few %s, even in %v without faults", r.missingChanges(), changesTimeout)
	}
	return err
}

// missingChanges names the changes of which a run with random faults has had too few, or returns "".
func (r *run) missingChanges() string {
	ck, n := r.checker, r.nemesis
	switch {
	case len(ck.splits)+n.moves < changesMin:
		return "splits and moves"
	case n.faults.Has(MergeShards) && len(ck.merges.absorbed) < mergesMin:
		return "merges"
	case r.workload.cfg.LargeDeleteInterval > 0 && ck.writes.sweeps.deletes == 0:
		return "large deletes"
	case r.workload.lacksWideEnd():
		return "ends of wide leases"
	}
	return ""
}

// converge heals everything. It waits until all operations have returned, all replicas agree, all leases have
// expired and all watches have caught up. Then it ends the watches.
func (r *run) converge() error {
	r.workload.Stop()
	r.nemesis.Stop()
	ok, err := r.runFor(returnTimeout, r.workload.Idle)
	if err == nil && !ok {
		err = fmt.Errorf("operations have not returned %v after everything was healed", returnTimeout)
	}
	if err != nil {
		return err
	}
	r.cluster.digestsPaused = true // each is an entry, and steady followers apply later than the next one comes
	err = r.await(r.cluster.WhyNotConverged, r.cluster.whyExposed, r.cluster.whyMergesRemain, r.cluster.whySweepsRemain, r.nemesis.whyNotFinalized, r.checker.writes.leases.whyNotEnded, r.workload.whyWatchesLag, r.cluster.whyPolicyLags)
	if err != nil || len(r.workload.watchers) == 0 {
		return err
	}
	r.workload.cancelWatches()
	return r.await(r.cluster.WhyNotConverged, r.cluster.whySubscribed)
}

// await runs the healed cluster until all whyNots return "". They are expensive, so they are not asked after every step.
// The error has the most frequent answer. The last one may be about an entry that is just on its way.
func (r *run) await(whyNots ...func() string) error {
	given, mostFrequent := make(map[string]int), ""
	for end := r.loop.Now() + convergeTimeout; ; {
		if _, err := r.runFor(100*time.Millisecond, nil); err != nil {
			return err
		}
		if r.checker.violation != nil {
			return nil // the loop runs no further step after a violation
		}
		var reasons []string
		for _, whyNot := range whyNots {
			if why := whyNot(); why != "" {
				reasons = append(reasons, why)
			}
		}
		if len(reasons) == 0 {
			return nil
		}
		why := strings.Join(reasons, "; ")
		if given[why]++; given[why] >= given[mostFrequent] {
			mostFrequent = why
		}
		if r.loop.Now() > end {
			return fmt.Errorf("not converged %v after everything was healed: %s", convergeTimeout, mostFrequent)
		}
	}
}

// readBack reads every key: acknowledged writes must be there. Then it repeats reads at older
// revisions on every node.
func (r *run) readBack() error {
	read := false
	r.workload.ReadAll(func() {
		if r.workload.cfg.BasicOpsOnly {
			read = true
			return
		}
		r.workload.rereadOnAllNodes(func() { read = true })
	})
	ok, err := r.runFor(convergeTimeout, func() bool { return read })
	if err == nil && !ok {
		err = fmt.Errorf("not all keys could be read within %v", convergeTimeout)
	}
	return err
}

// check compares the content of all replicas, and checks the history of the clients.
func (r *run) check() error {
	r.cluster.checkDigests()
	for _, n := range r.cluster.nodes {
		if n.staysDown {
			continue
		}
		r.checker.checkDisjoint(n.Name, n.engine)
		r.checker.checkContent(n.Name, n.engine)
		r.checker.checkNoOrphans(n.Name, n.engine)
	}
	r.checker.check(r.checker.writes.checkDecisions())
	r.checker.check(r.workload.checkOutbox())
	r.checker.checkAnswers(r.workload.history)
	r.checker.check(r.checker.writes.checkFences(r.workload.history.singleKeyOps()))
	for _, x := range r.workload.watchers {
		r.checker.check(x.checkWhole(r.checker.writes.model))
	}
	return r.workload.history.Check(porcupineTimeout)
}

func (r *run) report() Report {
	sweeps := &r.checker.writes.sweeps
	loans, recalls := r.workload.watchLoans()
	return Report{Seed: r.cfg.Seed, TraceHash: r.trace.Hash(), OrderHash: r.trace.Order(), Steps: r.loop.Steps(), Lines: r.trace.Lines(), SimulatedTime: r.loop.Now(), Bootstrap: r.cluster.bootstrap, Nodes: len(r.cluster.nodes), GC: r.cluster.gc, AdvanceBoundBy: r.cluster.advanceBoundBy, Faults: r.nemesis.faults,
		Acked: r.workload.Acked, Undetermined: r.workload.Undetermined, Refused: r.workload.Refused, Reads: r.workload.Reads,
		MultiOps: r.workload.MultiOps, RevisionReads: r.workload.RevisionReads, Compacted: r.workload.Compacted,
		Operations: r.workload.Operations, Histories: r.workload.history.linearizableKeys, Injected: r.nemesis.injected, DiskFailures: r.nemesis.diskFailures, CorruptionsFound: r.checker.corruptionsFound,
		Watches: len(r.workload.watchers), Events: r.workload.Events, LeasesEnded: r.checker.writes.leases.ended, LeasedKeysDeleted: r.checker.writes.leases.keysDeleted,
		Snapshots: r.checker.installs, Removals: r.checker.removals, Splits: len(r.checker.splits), Moves: r.nemesis.moves, ReplicasCompared: r.cluster.replicasCompared(),
		Merges: len(r.checker.merges.absorbed), MergesAborted: r.checker.merges.aborted, MergesUnderFaults: r.mergesUnderFaults, Fragments: r.workload.Fragments,
		LargeDeletes: sweeps.deletes, LargeLeaseEnds: sweeps.leaseEnds, SweepSteps: sweeps.steps, SweptKeys: sweeps.keys,
		WatchLoans: loans, WatchRecalls: recalls, WideLeaseEnds: r.workload.wide.ends,
		ClusterVersion: r.checker.versions.active, Gatherings: r.cluster.gatherings}
}

func (r *run) close() error {
	r.workload.Close()
	r.cluster.Close()
	return nil
}
