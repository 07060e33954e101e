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

	"github.com/kiloraft/kiloraft/internal/env"
	"github.com/kiloraft/kiloraft/internal/require"
	"github.com/kiloraft/kiloraft/raftgroup/rollcall"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
)

// Host runs all groups of a node. It is the Receiver of the node's transport. It is safe for
// concurrent use.
//
// Locks are taken in this order: worker.running, Host.createMu, Host.mu, mailbox.mu, worker.mu. A
// worker holds running for its whole round. No other lock is held while a Machine, a callback
// or the Transport is called.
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
	// the shards of which a split is about to create a replica on this node (apply_split.go).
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
