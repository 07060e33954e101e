package replica

import (
	"sync"
	"sync/atomic"

	"github.com/kiloraft/kiloraft/access/overload"
	"github.com/kiloraft/kiloraft/access/quota"
	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/internal/env"
	"github.com/kiloraft/kiloraft/internal/require"
	"github.com/kiloraft/kiloraft/raftgroup"
	"github.com/kiloraft/kiloraft/replica/internal/closed"
	"github.com/kiloraft/kiloraft/replica/internal/feed"
	"github.com/kiloraft/kiloraft/replica/internal/keycount"
	"github.com/kiloraft/kiloraft/replica/internal/maintenance"
	"github.com/kiloraft/kiloraft/replica/localvalues"
	"github.com/kiloraft/kiloraft/replica/traffic"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
)

// Store holds all replicas of a node and serves their requests. Its methods are safe for
// concurrent use.
type Store struct {
	cfg           Config
	gate          *clusterversion.Gate
	replicas      registry
	reservations  spanReservations
	newestLearned atomic.Uint64 // see learnRevision
	compacted     atomic.Uint64 // see AddCompaction
	written       atomic.Bool   // a replica has had a write
	takeOvers     takeOvers
	closed        *closed.Tracker
	local         LocalReader
	sessions      sessions
	reads         readQueue
	rows          rowCache
	countBuilder  *keycount.Builder
	previous      previousReader
	stats         counters
	slow          slowRequests
	traffic       traffic.Meter
	transactions  transactions
	sweeper       sweeper
	feeds         *feed.Hub
	localValues   *localvalues.Filler
	caches        cacheTrimmer

	disks         DiskGuard
	quotaGuard    atomic.Pointer[quota.Guard] // nil if no prefix is full
	readBudget    budget
	writeBudget   budget
	restoreBudget budget // of rows, in place of writeBudget
	readPool      sync.Pool
	pagePool      sync.Pool // *storage.PageMemory
	writePool     sync.Pool

	// For backlogs (backlog.go):
	streamsOpened atomic.Uint64
	ownRequests   overload.Caller
	cancellations cancellations
	flightLimit   flightLimit
	workers       workerLoad
	crossShard    *overload.Window

	openView func() view

	maintenance *maintenance.Manager
	timerQueue  env.Queue // of the maintenance, and of the timers of splits and blocked operations
}

// NewStore returns a store without replicas. The raft host adds them by NewMachine. The caller
// closes the store.
func NewStore(cfg Config) *Store {
	cfg.setDefaults()
	require.Fields(cfg, "CommandVersion")
	s := &Store{cfg: cfg, gate: cfg.Engine.Gate()}
	s.readBudget = budget{countMax: cfg.ReadsMax, bytesMax: cfg.ReadBytesMax}
	s.writeBudget = budget{countMax: cfg.WritesMax, bytesMax: cfg.WriteBytesMax}
	s.readPool.New = func() any { return new(read) }
	s.pagePool.New = func() any { return new(storage.PageMemory) }
	s.writePool.New = newWrite
	s.reads.init(s)
	s.restoreBudget = budget{countMax: cfg.WritesMax, bytesMax: restoreBytesMax}
	s.rows.init(int(cfg.RowCacheBytes))
	s.countBuilder = s.newCountBuilder()
	s.previous.init(s)
	s.slow.init(&cfg)
	s.transactions.init(s)
	s.sweeper.store = s
	s.closed, s.local.store = s.newClosedTracker(), s
	s.disks.store = s
	cfg.Quarantine.Observe(s.replicas.quarantineChanged)
	s.feeds = s.newHub()
	s.localValues = localvalues.New(localvalues.Config{Env: cfg.Env, Engine: cfg.Engine, Replicas: valueReplicas{s},
		DiskPool: cfg.DiskPool, Logger: cfg.Logger})
	s.caches = cacheTrimmer{keys: &s.previous.recent, rows: &s.rows, feeds: s.feeds, engine: cfg.Engine}
	s.openView = func() view { return cfg.Engine.NewView() }
	s.timerQueue = cfg.Env.NewQueue("replica/maintenance")
	s.cancellations = cancellations{env: cfg.Env, queue: s.timerQueue}
	s.flightLimit = flightLimit{now: s.slow.clock, roundTrip: cfg.RoundTrip, monitor: cfg.Overload}
	s.workers.busy, s.crossShard = cfg.Overload.WorkersBusy, s.newCrossShardWindow()
	s.maintenance = maintenance.NewManager(maintenance.Config{Store: maintainedStore{s}, Revisions: cfg.Revisions, Env: cfg.Env, Engine: cfg.Engine,
		Queue: s.timerQueue, DiskPool: cfg.MaintenancePool, Logger: cfg.Logger, RestFactor: cfg.Sweeps.RestFactor,
		Retention: cfg.Retention, CheckInterval: cfg.CheckInterval, GCRate: cfg.GCRate, Quarantine: cfg.Quarantine,
		UnixNow: cfg.UnixNow})
	return s
}

// Close ends the store's maintenance. Requests are ended by their groups.
func (s *Store) Close() {
	s.maintenance.Close()
	s.countBuilder.Close()
}

// NewMachine is the raft host's Config.NewMachine. It replaces an earlier replica of the
// same shard.
func (s *Store) NewMachine(g *raftgroup.Group, state *storage.ReplicaState) (raftgroup.Machine, error) {
	r := s.newReplica(g, g.Shard(), g.Replica(), state)
	r.raftGroup = g
	s.replicas.put(r)
	return stateMachine{r}, nil
}

// Replica returns the replica of a shard on this node.
func (s *Store) Replica(id shard.ID) (*Replica, bool) { return s.replicas.get(id) }

// Replicas returns all replicas in order of shard ID.
func (s *Store) Replicas() []*Replica { return s.replicas.all() }

// HasSeveral reports whether the node has more than one replica in a span.
func (s *Store) HasSeveral(span shard.Span) bool {
	n := 0
	for range s.replicas.within(span) {
		if n++; n > 1 {
			return true
		}
	}
	return false
}
