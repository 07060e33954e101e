package raftgroup

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/kiloraft/kiloraft/internal/env"
	"github.com/kiloraft/kiloraft/internal/require"
	"github.com/kiloraft/kiloraft/raftgroup/rollcall"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
)

// Host runs all groups of a node. It is the Receiver of the node's transport. It is safe for concurrent use. TiKV and
// CockroachDB call its counterpart a store.
//
// With one group, a node would give raft a goroutine and a ticker. With 10,000 groups and a tick of 100 ms, that would
// be 100,000 wake-ups a second, and no two groups could share a write. So a group has only a mailbox (mailbox.go), and
// belongs to one of a few workers: with two workers, shard 5 belongs to worker 1 and shard 6 to worker 0. Mail puts the
// group into its worker's run queue, from which the worker takes up to 64 groups for a round (round.go). One timer
// gives ticks to the groups that are awake (Host.tick).
//
// Locks are taken in this order: worker.running, Host.createMu, Host.mu, mailbox.mu, worker.mu. A worker holds running
// for its whole round. No other lock is held while a Machine, a callback or the Transport is called.
type Host struct {
	cfg       Config
	env       env.Env
	engine    *storage.Engine
	transport Transport
	log       *slog.Logger

	workers      []*worker
	ingestQueue  env.Queue // installs large snapshots
	dryRunQueue  env.Queue
	longRunQueue env.Queue // for dry runs that do not walk
	tickQueue    env.Queue

	// createMu serializes the creation and the removal of groups. It guards reservedChildren:
	// the shards of which a split is about to create a replica on this node (split.go).
	createMu         sync.Mutex
	reservedChildren map[shard.ID]bool
	// ingesting is held for reading while a large snapshot is ingested, so that Close can
	// wait for it.
	ingesting sync.RWMutex
	// dryRunning is the same for dry runs.
	dryRunning sync.RWMutex

	mu            sync.RWMutex // guards what follows
	groups        map[shard.ID]*Group
	uninitialized int // groups without a state

	sorted atomic.Pointer[[]*Group] // see sortedGroups; nil after groups has changed
	loaded atomic.Bool              // messages are accepted
	closed atomic.Bool
	// silenced: the store has lost what it had synced, and no message of raft leaves (forgotten.go).
	silenced atomic.Bool

	proposalBytes, incomingBytes, readsWaiting  atomic.Int64
	snapshotsOut, snapshotsIn, largeSnapshotsIn atomic.Int64
	diskFullUntil                               atomic.Int64 // by env.Now
	ticks                                       atomic.Uint64
	support                                     nodeSupport
	rollCalls                                   *rollcall.Caller
	sleepers                                    sleepers
	noticesInTick                               atomic.Int64 // of removals
	longLogs                                    longLogs
	setAside                                    setAside
	stats                                       hostCounters
}

// NewHost returns a host without groups. The caller calls Load next. It panics if cfg lacks a dependency.
func NewHost(cfg Config) (*Host, error) {
	require.Fields(cfg, "Logger")
	if cfg.Node == 0 {
		return nil, &shard.InvalidError{Field: "host config", Reason: "lacks Node"}
	}
	cfg.setDefaults()
	if cfg.ElectionTicks <= cfg.HeartbeatTicks {
		return nil, &shard.InvalidError{Field: "host config", Reason: "needs more election ticks than heartbeat ticks"}
	}
	h := &Host{cfg: cfg, env: cfg.Env, engine: cfg.Engine, transport: cfg.Transport, log: cfg.Logger,
		groups: make(map[shard.ID]*Group), reservedChildren: make(map[shard.ID]bool)}
	h.setAside.h, h.sleepers.h = h, h
	h.support.init(h)
	h.longLogs.budget.Store(math.MaxInt64)
	h.longLogs.room.Store(math.MaxInt64)
	h.sleepers.ticking = true // Load makes the first tick
	for i := range cfg.Workers {
		h.workers = append(h.workers, newWorker(h, i, h.env.NewQueue(fmt.Sprintf("raft/%d", i))))
	}
	h.ingestQueue = h.env.NewPool("raft/ingest", 2)
	h.dryRunQueue = h.env.NewPool("raft/dry-runs", dryRunsPerWorker*len(h.workers))
	h.longRunQueue = h.env.NewPool("raft/long-dry-runs", len(h.workers))
	h.tickQueue = h.env.NewQueue("raft/clock")
	h.rollCalls = newRollCalls(h)
	return h, nil
}

// Load starts every replica that the store has records of, and erases the absorbed ones. It is called once. Messages that arrive
// before it returns are dropped: they would create uninitialized replicas in place of those that
// are still to be loaded.
func (h *Host) Load() error {
	if err := h.support.load(); err != nil {
		return fmt.Errorf("read how long other nodes were supported: %w", err)
	}
	records, err := h.engine.ReplicasWithAbsorbed()
	if err != nil {
		return fmt.Errorf("list replicas: %w", err)
	}
	for _, r := range records {
		_, err := h.create(r.Shard, r.Replica, r.Initialized)
		if errors.Is(err, ErrRemoved) {
			err = h.eraseAbsorbed(r.Shard)
		}
		if err != nil {
			return fmt.Errorf("load replica %d of shard %d: %w", r.Replica, r.Shard, err)
		}
	}
	h.loaded.Store(true)
	h.tick()
	h.support.ask()
	return nil
}

// Close stops all groups. Proposals that may be in the log end with shard.ErrUndetermined, reads
// and all other proposals with shard.ErrUnavailable. Close waits for the rounds and installations
// that are running. After it has returned the host does not use the engine.
func (h *Host) Close() {
	if h.closed.Swap(true) {
		return
	}
	for _, w := range h.workers {
		w.running.Lock()
		w.stopped = true
		w.journal.close()
	}
	// No group is created and no snapshot installed from here on: both check closed under
	// these locks.
	h.createMu.Lock()
	defer h.createMu.Unlock()
	h.ingesting.Lock()
	defer h.ingesting.Unlock()
	h.dryRunning.Lock() // a dry run has a view of the engine
	defer h.dryRunning.Unlock()
	for _, g := range h.Groups() {
		g.shutDown()
	}
	for _, w := range h.workers {
		w.running.Unlock()
	}
}

// Group returns the group of a shard, if the node has a replica of it.
func (h *Host) Group(id shard.ID) (*Group, bool) {
	h.mu.RLock()
	g, ok := h.groups[id]
	h.mu.RUnlock()
	return g, ok
}

// Groups returns all groups in order of shard. The caller owns the slice.
func (h *Host) Groups() []*Group { return slices.Clone(h.sortedGroups()) }

// sortedGroups returns all groups in order of shard. The slice is shared, and must not be modified. It is made
// when it is needed: a node may get thousands of groups one after the other.
func (h *Host) sortedGroups() []*Group {
	if all := h.sorted.Load(); all != nil {
		return *all
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	all := slices.SortedFunc(maps.Values(h.groups), func(a, b *Group) int { return cmp.Compare(a.shard, b.shard) })
	h.sorted.Store(&all)
	return all
}

// IdleSince returns a number while all groups sleep, and another one after any of them has woken or was removed. It
// returns 0 while one is awake.
func (h *Host) IdleSince() uint64 {
	if h.sleepers.ticks() {
		return 0
	}
	return 1 + h.ticks.Load()
}

// Quiet reports whether all groups sleep, and all other nodes support this one.
func (h *Host) Quiet() bool {
	for _, node := range h.cfg.Nodes() {
		if _, supported := h.support.supportedBy(node); !supported && node != h.cfg.Node {
			return false
		}
	}
	return !h.sleepers.ticks()
}

// create returns the group of a replica, and creates it if the shard has none. It fails with
// ErrRemoved if a replica tombstone forbids the replica, and with shard.ErrUnavailable if a split
// is about to create one or the host is closed.
func (h *Host) create(id shard.ID, replica shard.ReplicaID, initialized bool) (*Group, error) {
	h.createMu.Lock()
	defer h.createMu.Unlock()
	return h.createLocked(id, replica, initialized)
}

func (h *Host) createLocked(id shard.ID, replica shard.ReplicaID, initialized bool) (*Group, error) {
	if h.closed.Load() || h.reservedChildren[id] {
		return nil, shard.ErrUnavailable
	}
	if g, ok := h.Group(id); ok {
		return g, nil
	}
	// The tombstone is read after the look for a group, because a removed group is forgotten after
	// its tombstone is visible.
	if forbidden, err := h.hasTombstone(id, replica); err != nil || forbidden {
		return nil, cmp.Or(err, ErrRemoved)
	}
	g, err := newGroup(h, id, replica, initialized)
	if err != nil {
		return nil, err
	}
	h.mu.Lock()
	h.groups[id] = g
	if !initialized {
		h.uninitialized++
	}
	h.sorted.Store(nil)
	h.mu.Unlock()
	h.sleepers.add(g)
	g.worker.enqueue(g)
	return g, nil
}

// markInitialized notes that a group that a message had created has got its state.
func (h *Host) markInitialized(g *Group) {
	if g.initialized {
		return
	}
	g.initialized = true
	h.mu.Lock()
	h.uninitialized--
	h.mu.Unlock()
}

// tick puts a tick into the mailbox of every group that is awake, and repeats that while anything needs it
// (sleepers.nextTick). A host that was stalled does not make up for lost ticks: time in which no replica could
// act must not start elections.
func (h *Host) tick() {
	if h.closed.Load() {
		return
	}
	h.ticks.Add(1)
	h.noticesInTick.Store(0)
	h.support.tick()
	h.sleepers.tick()
	h.sleepers.nextTick()
}

// worker runs the rounds of the groups that belong to it. A round is one step on the worker's
// queue, submitted while the run queue is not empty.
//
// Invariant: a group is in at most one of three places: its worker's run queue, a round, or
// parked while a large snapshot is installed. Exactly then its mailbox's queued flag is set.
// A goroutine that puts something into a mailbox whose flag is clear sets the flag and enqueues
// the group. A round clears the flag under the mailbox's lock, and only if the mailbox is empty.
// So no wake-up is lost or doubled. Only some acknowledgements to a steady leader wait for other mail (steady.go).
type worker struct {
	host  *Host
	lane  int // of the engine's sync completions: those of one lane are in order
	queue env.Queue
	step  func()

	reached atomic.Uint64 // the last request for support that was asked when this worker ran (support.go)

	mu        sync.Mutex // guards what follows
	urgent    groupQueue // the meta shard: everything else depends on it
	ordinary  groupQueue
	submitted bool // a round is on the queue or running

	// running is held for a whole round, so that Close can wait for it.
	running sync.Mutex
	stopped bool // guarded by running
	round   round
	journal workerJournal

	waiting      []*Group // with committed entries that wait; guarded by running, like waitingBytes
	waitingBytes int64

	stopwatch func() time.Duration // cheaper than the clock of env: each round reads it twice
	busy      atomic.Int64         // nanoseconds for which rounds have run
}

func newWorker(h *Host, lane int, queue env.Queue) *worker {
	w := &worker{host: h, lane: lane, queue: queue, stopwatch: env.Stopwatch(h.env)}
	w.step = w.runRound
	w.round.worker = w
	w.journal = newWorkerJournal(&h.cfg, lane)
	return w
}

// enqueue puts a group whose queued flag was just set into the run queue.
func (w *worker) enqueue(g *Group) {
	w.mu.Lock()
	if g.shard == shard.MetaID {
		w.urgent.push(g)
	} else {
		w.ordinary.push(g)
	}
	submit := !w.submitted
	w.submitted = true
	w.mu.Unlock()
	if submit {
		w.queue.Submit(w.step)
	}
}

// takeGroups appends to groups the next ones of the run queue, urgent ones first, up to
// roundGroupsMax.
func (w *worker) takeGroups(groups []*Group) []*Group {
	w.mu.Lock()
	for len(groups) < roundGroupsMax {
		g := w.urgent.pop()
		if g == nil {
			g = w.ordinary.pop()
		}
		if g == nil {
			break
		}
		groups = append(groups, g)
	}
	w.mu.Unlock()
	return groups
}

// backlog returns the number of groups in the run queue.
func (w *worker) backlog() int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.urgent.len() + w.ordinary.len()
}

func (w *worker) runRound() {
	w.running.Lock()
	if w.stopped {
		w.running.Unlock()
		return
	}
	began := w.stopwatch()
	w.round.run()
	w.scheduleJournal()
	w.busy.Add(int64(w.stopwatch() - began))
	w.running.Unlock()

	w.mu.Lock()
	more := w.urgent.len()+w.ordinary.len() > 0
	w.submitted = more
	w.mu.Unlock()
	if more {
		w.queue.Submit(w.step)
	}
}

// groupQueue is a FIFO that reuses its memory.
type groupQueue struct {
	groups []*Group
	head   int
}

func (q *groupQueue) len() int { return len(q.groups) - q.head }

func (q *groupQueue) push(g *Group) {
	if len(q.groups) == cap(q.groups) && q.head > len(q.groups)/2 {
		n := copy(q.groups, q.groups[q.head:])
		clear(q.groups[n:])
		q.groups, q.head = q.groups[:n], 0
	}
	q.groups = append(q.groups, g)
}

func (q *groupQueue) pop() *Group {
	if q.head == len(q.groups) {
		q.groups, q.head = q.groups[:0], 0
		return nil
	}
	g := q.groups[q.head]
	q.groups[q.head] = nil
	q.head++
	return g
}

// HostStats are counters since the host was created, except where they say otherwise.
type HostStats struct {
	Rounds, GroupsInRounds, SyncedRounds, Entries, Operations, Messages, MessagesDropped, ReadIndexes, Reads uint64

	Readies uint64 // taken from all groups
	Ticks   uint64 // turns in which a group took ticks
	// Elections counts those that replicas of this host called because they heard no leader.
	// Transfers of leadership do not count.
	Elections uint64
	// Resignations counts how often this node has given up its leaders because its answers came late.
	Resignations uint64
	// Sleeps counts how often groups have fallen asleep, Asleep those that sleep now.
	Sleeps uint64
	Asleep int64

	SnapshotsSent      uint64
	SnapshotsFailed    uint64 // to be sent
	SnapshotsInstalled uint64
	SnapshotsDiscarded uint64 // received whole or in part, and not installed
	SnapshotsOut       int64  // waiting or being sent now
	SnapshotsIn        int64  // being received or installed now

	ReplicasRemoved  uint64 // from this node
	RemovalNotices   uint64 // sent to replicas of other nodes
	RemovalInquiries uint64 // sent by replicas of this node that knew no leader
	ChildrenCreated  uint64 // replicas that splits have created

	ProposalBytes, IncomingBytes, JournalBytes int64 // in use now
}

type hostCounters struct {
	rounds, groupsInRounds, syncedRounds, entries, operations          atomic.Uint64
	messages, messagesDropped, readIndexes, reads, readies, elections  atomic.Uint64
	sleeps, resignations, ticks                                        atomic.Uint64
	snapshotsSent, snapshotsFailed                                     atomic.Uint64
	snapshotsInstalled, snapshotsDiscarded                             atomic.Uint64
	replicasRemoved, removalNotices, removalInquiries, childrenCreated atomic.Uint64
}

// Stats returns the host's counters. Operations/Entries is the number of operations that share an
// entry, and GroupsInRounds/Rounds that of groups that share a round.
func (h *Host) Stats() HostStats {
	c := &h.stats
	return HostStats{
		Rounds: c.rounds.Load(), GroupsInRounds: c.groupsInRounds.Load(), SyncedRounds: c.syncedRounds.Load(),
		Entries: c.entries.Load(), Operations: c.operations.Load(),
		Messages: c.messages.Load(), MessagesDropped: c.messagesDropped.Load(),
		ReadIndexes: c.readIndexes.Load(), Reads: c.reads.Load(), Readies: c.readies.Load(), Elections: c.elections.Load(), Sleeps: c.sleeps.Load(), Asleep: h.sleepers.count(),
		SnapshotsSent: c.snapshotsSent.Load(), SnapshotsFailed: c.snapshotsFailed.Load(),
		SnapshotsInstalled: c.snapshotsInstalled.Load(), SnapshotsDiscarded: c.snapshotsDiscarded.Load(),
		SnapshotsOut: h.snapshotsOut.Load(), SnapshotsIn: h.snapshotsIn.Load(),
		ReplicasRemoved: c.replicasRemoved.Load(), RemovalNotices: c.removalNotices.Load(),
		RemovalInquiries: c.removalInquiries.Load(), ChildrenCreated: c.childrenCreated.Load(),
		Ticks:         c.ticks.Load(),
		Resignations:  c.resignations.Load(),
		ProposalBytes: h.proposalBytes.Load(), IncomingBytes: h.incomingBytes.Load(), JournalBytes: h.journalBytes(),
	}
}

// WorkersBusy returns for how long each worker has run rounds. Unlike Stats it visits no group.
func (h *Host) WorkersBusy() []time.Duration {
	busy := make([]time.Duration, len(h.workers))
	for i, w := range h.workers {
		busy[i] = time.Duration(w.busy.Load())
	}
	return busy
}
