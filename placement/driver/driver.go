package driver

import (
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/kiloraft/kiloraft/internal/env"
	"github.com/kiloraft/kiloraft/internal/require"
	"github.com/kiloraft/kiloraft/meta"
	"github.com/kiloraft/kiloraft/meta/catalog"
	"github.com/kiloraft/kiloraft/meta/crossing"
	"github.com/kiloraft/kiloraft/meta/pins"
	"github.com/kiloraft/kiloraft/placement"
	"github.com/kiloraft/kiloraft/shard"
)

const (
	// stepTimeout gives up on a step whose answer never arrives.
	stepTimeout = 30 * time.Second
	// liveTimeout is how long a node counts as live after its last report, so one late report
	// changes no decision.
	liveTimeout = 3 * time.Second
	// joinGrace is how long after a node joined others are expected to join as well.
	joinGrace = 2 * time.Second
	// metaLeaderStay outlasts the grace that a new leader of the meta shard gives leases. A successor would begin
	// another before any has expired.
	metaLeaderStay = shard.LeaseTTLMin + 500*time.Millisecond
	// forgetAfter is how long a shard or an unregistered node is remembered after its last report.
	forgetAfter = time.Minute
	// After a failed step a shard gets no other one for a time that doubles with each failure.
	stepBackoffMin = 100 * time.Millisecond
	stepBackoffMax = 5 * time.Second
)

// Config configures a Driver.
type Config struct {
	Env       env.Env
	Cluster   Cluster
	Records   Records
	Roster    RosterRecords
	Home      HomeRecord
	Crossings crossing.Store
	Polls     PolledRecords
	Limits    placement.Limits
	Logger    *slog.Logger // nil: none
	// UnixNow returns the Unix time in seconds, for records that operators read.
	UnixNow func() uint64
	// Report takes an event of a node or a pin, without a time. It does not block.
	Report func(catalog.ClusterEvent)
}

// Tuning has the settings that placement follows. While it has its zero value no node is declared
// dead and nothing is rebalanced or merged.
type Tuning struct {
	// DeadAfter is the silence after which a node's replicas are replaced.
	DeadAfter time.Duration
	// Paused restricts placement to what operators ask for.
	Paused bool
	// Rebalance allows moves of replicas that improve diversity or balance nodes.
	Rebalance bool
	// LowSpace, FullSpace and MovesMax are those of placement.Limits; 0: their defaults.
	LowSpace, FullSpace, MovesMax int
	// Merging says which neighbours are merged. The driver sets its field Crossings.
	Merging placement.MergePolicy
	// TransactionAware postpones splits that transactions would cross, and merges shards that they join.
	TransactionAware bool
	// Replicas is the argument of placement.Limits.WithReplicas.
	Replicas int
	// Leaders says where leaders are to be; "": meta.LeadersAuto.
	Leaders meta.LeaderPolicy
	// Unread holds back all decisions until the settings have been read. With the default number of replicas in place
	// of a higher one, a voter could be removed that has to be replaced.
	Unread bool
}

// Driver carries out placement's steps while it is started. Its methods return at once and are
// safe for concurrent use.
type Driver struct {
	env           env.Env
	queue         env.Queue
	cluster       Cluster
	records       Records
	rosterRecords RosterRecords
	polls         PolledRecords
	homeRecord    HomeRecord
	crossingStore crossing.Store
	limits        placement.Limits
	log           *throttledLog
	unixNow       func() uint64
	report        func(catalog.ClusterEvent)
	summary       atomic.Pointer[Summary]

	mergesDone, mergesFailed atomic.Uint64

	callMu sync.Mutex // held while a call is queued
	call   leadershipCall

	// Only steps on queue use the fields below.

	leadership leadership
	tuning     Tuning // outlives a term

	nodes       nodeTable
	shards      shardTable
	operations  map[shard.ID]*runningOperation
	merges      []*runningMerge
	pins        *pins.Set
	recordsRead recordsRead
	roster      rosterState
	cleaning    cleaning
	initial     initialShards
	home        homeState
	crossings   crossingsState
	gatherer    placement.Gatherer
	poll        poll

	plan       *placement.Plan // of the last decision
	deferred   []*shardState   // shards whose steps exceed the plan's limit on steps
	deciding   bool            // decideWithin has armed a timer
	gatheredOn shard.NodeID    // by plan
	eventSeq   uint64          // numbers the starts of polls and the ends of steps
}

// leadership is this node's leadership of the meta shard.
type leadership struct {
	term      uint64 // 0: stopped
	lastTerm  uint64 // the last that was started
	startedAt time.Duration
	// run grows with each start and stop. Answers to requests of an earlier run are dropped.
	run uint64
}

// shardState is what the driver knows of a shard.
type shardState struct {
	placement.Shard
	leaderTerm     uint64        // of Leader
	lastSeen       time.Duration // when it was last reported
	leaderSeq      uint64        // eventSeq of the last poll in which a leader reported it
	learnersSpare  time.Duration // since when no learner is needed; 0: one is, or there is none
	mergeableSince time.Duration // the start of MergeableFor; 0: it is not mergeable

	steps      stepHistory
	loads      loadHistory
	relocating relocationProgress // of Relocation
}

// stepHistory is what the driver remembers of a shard's steps.
type stepHistory struct {
	serial   uint64        // of the step in flight: answers to earlier ones are dropped
	beganAt  time.Duration // the step in flight
	endedSeq uint64        // eventSeq of the last end: reports of earlier polls may be older
	failures int           // in a row
	failure  string        // the error of the last step; "" if it succeeded
	retryAt  time.Duration
	deferred bool // the shard is in Driver.deferred
}

// New returns a driver that is stopped.
func New(cfg Config) *Driver {
	require.Fields(cfg, "Logger")
	return &Driver{
		env:           cfg.Env,
		queue:         cfg.Env.NewQueue("placement"),
		cluster:       cfg.Cluster,
		records:       cfg.Records,
		rosterRecords: cfg.Roster,
		polls:         cfg.Polls,
		limits:        cfg.Limits,
		log:           newThrottledLog(cfg.Logger, cfg.Env),
		unixNow:       cfg.UnixNow,
		report:        cfg.Report,
		homeRecord:    cfg.Home,
		crossingStore: cfg.Crossings,
	}
}

// Start starts the driver, because this node leads the meta shard in term. It begins without any
// knowledge from earlier runs. A term older than the last one started is ignored. The last one starts again if it
// was stopped: whoever called Stop may have looked just before this node won the election.
func (d *Driver) Start(term uint64) {
	d.callOnce(leadershipCall{term, true}, func() {
		if term < d.leadership.lastTerm || term == d.leadership.term {
			return
		}
		d.reset()
		d.leadership.lastTerm, d.leadership.term = term, term
		d.leadership.startedAt = d.env.Now()
		d.pollWithin(0)
	})
}

// Stop stops the driver if it was started in term or an earlier one, because this node no longer
// leads there. Steps in flight end by themselves.
func (d *Driver) Stop(term uint64) {
	d.callOnce(leadershipCall{term, false}, func() {
		if d.leadership.term != 0 && d.leadership.term <= term {
			d.reset()
		}
	})
}

// leadershipCall is a call of Start or Stop.
type leadershipCall struct {
	term  uint64
	start bool
}

// callOnce queues a call, unless it was the last one. The node repeats them twice per second, and that must not wake
// the queue.
func (d *Driver) callOnce(c leadershipCall, step func()) {
	d.callMu.Lock()
	defer d.callMu.Unlock()
	if c != d.call {
		d.call = c
		d.queue.Submit(step)
	}
}

// PollNow makes the driver poll all nodes at once. Call it when a node joined, or a caller waits.
func (d *Driver) PollNow() {
	d.queue.Submit(func() {
		if d.leadership.term != 0 {
			d.poll.nextFull = true
			d.pollWithin(0)
		}
	})
}

// OperatorActed makes the driver read the records at once, and poll soon: an operator has changed something, and waits to see it.
func (d *Driver) OperatorActed() {
	d.queue.Submit(func() {
		if d.leadership.term != 0 {
			d.readRecords()
			d.poll.nextFull = true
			d.pollWithin(catchUpPollInterval / 4) // the records come first: a new merge needs a poll that begins after them
		}
	})
}

// Tune changes the settings. They apply from the next decision on.
func (d *Driver) Tune(change func(*Tuning)) {
	d.queue.Submit(func() { change(&d.tuning) })
}

func (d *Driver) reset() {
	d.leadership.run++
	d.leadership.term = 0
	if d.poll.timer != nil {
		d.poll.timer.Stop()
	}
	d.poll = poll{serial: d.poll.serial}
	d.nodes = nodeTable{byID: map[shard.NodeID]*nodeState{}, silenceAt: d.env.Now()}
	d.shards = shardTable{byID: map[shard.ID]*shardState{}}
	d.operations = map[shard.ID]*runningOperation{}
	d.recordsRead, d.initial = recordsRead{}, initialShards{}
	d.roster = rosterState{absent: d.roster.absent}
	d.home, d.gatherer = homeState{}, placement.Gatherer{}
	d.crossings, d.pins = crossingsState{}, nil
	d.summary.Store(nil)
	d.plan, d.deferred = nil, nil
	d.merges, d.deciding = nil, false
	d.cleaning = cleaning{orphans: map[shard.ID]shard.Descriptor{}}
}

// submit runs step on the driver's queue, unless run is over by then.
func (d *Driver) submit(run uint64, step func()) {
	d.queue.Submit(func() {
		if d.leadership.run == run {
			step()
		}
	})
}

// decide makes a new plan from what is known, and begins its steps.
func (d *Driver) decide() {
	if !d.recordsRead.once || !d.poll.once || d.tuning.Unread {
		return
	}
	now := d.env.Now()
	d.assignRelocations(now)
	d.assignInitialKeys()
	v := d.view(now)
	d.chooseHome(&v, now)
	limits := d.effectiveLimits()
	p := placement.NewPlan(v, limits)
	if d.endRelocations(p, now) {
		p = placement.NewPlan(v, limits)
	}
	if d.advanceMerges(p, v.Shards, now) {
		p = placement.NewPlan(v, limits)
	}
	if d.gatherer.Update(p, v.Shards, now) {
		v.Gather = d.gatherer.Active()
		if v.Gather {
			d.log.info("moving the leaders of write-heavy shards to this node", "active", true)
		} else {
			d.log.info("spreading the leaders of write-heavy shards over all nodes", "active", false)
		}
		p = placement.NewPlan(v, limits)
	}
	d.gatheredOn = p.GatheredOn(v.Shards)
	d.findSpareLearners(p, now)
	d.recordCrossings(p, v.Shards)
	d.plan = p
	steps, deferred := p.Decide(v.Shards)
	d.deferred = d.deferred[:0]
	for _, ps := range deferred {
		s := d.shards.byID[ps.Descriptor.ID]
		s.steps.deferred = true
		d.deferred = append(d.deferred, s)
	}
	for i := range steps {
		d.beginStep(d.shards.byID[steps[i].Shard], &steps[i])
	}
	for _, s := range d.shards.sorted {
		// The leader's place was decided with full knowledge of the members.
		if s.UpReplicated && s.InFlight == nil && !s.steps.deferred && !s.InBackoff && len(s.Progress) > 0 {
			s.UpReplicated = false
		}
	}
	d.reportDeaths(now)
	d.removeEmptyNodes(now)
	d.advanceRoster()
	d.publishSummary(v.Shards, now)
}

// decideWithin arranges for a decision after pause, unless one is arranged.
func (d *Driver) decideWithin(pause time.Duration) {
	if d.deciding {
		return
	}
	d.deciding = true
	run := d.leadership.run
	d.env.AfterFunc(pause, d.queue, func() {
		if d.leadership.run == run {
			d.deciding = false
			d.decide()
		}
	})
}

// decideFor begins the steps that some shards need now, with the counts of the last plan.
func (d *Driver) decideFor(ids []shard.ID) {
	now := d.env.Now()
	for _, s := range d.selectShards(ids) {
		s.InBackoff = now < s.steps.retryAt
		if s.InFlight == nil && !s.steps.deferred {
			d.beginNextStep(s)
		}
	}
	d.beginDeferredSteps()
}

// effectiveLimits returns the configured limits with those that are settings.
func (d *Driver) effectiveLimits() placement.Limits {
	l := d.limits.WithReplicas(d.tuning.Replicas)
	if d.tuning.Replicas == 0 {
		l.ReplicationFactor = max(l.ReplicationFactor, d.roster.members.Replicas())
	}
	l.LowSpace, l.FullSpace = d.tuning.LowSpace, d.tuning.FullSpace
	if d.tuning.MovesMax > 0 {
		l.MovesMax = d.tuning.MovesMax
	}
	return l
}

// view returns what placement decides from. It gives up on steps that timed out.
func (d *Driver) view(now time.Duration) placement.View {
	v := placement.View{
		Nodes:                d.viewNodes(now),
		Shards:               make([]*placement.Shard, len(d.shards.sorted)),
		AwaitingNodes:        now < d.nodes.joinedAt+joinGrace && d.roster.expectsNodes(),
		NewMetaLeader:        now < d.leadership.startedAt+metaLeaderStay,
		Paused:               d.tuning.Paused,
		AwaitingInitialNodes: d.awaitsInitialNodes(now),
		Rebalance:            d.tuning.Rebalance,
		DeadAfter:            d.tuning.DeadAfter,
		Merging:              d.mergePolicy(),
		Home:                 d.home.stored.Nodes,
		NearOracle:           d.leaderPolicy() != meta.LeadersAny,
		Gather:               d.gatherer.Active(),
		Pins:                 d.pins,
		PinsBind:             d.cluster.PinsBind(),
	}
	d.shards.linkNeighbours()
	d.countMergeableTime(&v.Merging, now)
	for i, s := range d.shards.sorted {
		if s.InFlight != nil && now >= s.steps.beganAt+stepTimeout {
			d.abandonStep(s)
		}
		s.InBackoff = now < s.steps.retryAt
		s.steps.deferred = false
		v.Shards[i] = &s.Shard
	}
	return v
}
