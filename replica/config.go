package replica

import (
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/kiloraft/kiloraft/access/overload"
	"github.com/kiloraft/kiloraft/access/ratelimit"
	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/internal/env"
	"github.com/kiloraft/kiloraft/network/retry"
	"github.com/kiloraft/kiloraft/raftgroup"
	"github.com/kiloraft/kiloraft/raftgroup/rollcall"
	"github.com/kiloraft/kiloraft/replica/machine"
	"github.com/kiloraft/kiloraft/router/ownwrites"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/shard/policyseq"
	"github.com/kiloraft/kiloraft/shard/quarantine"
	"github.com/kiloraft/kiloraft/shard/shardevent"
	"github.com/kiloraft/kiloraft/storage"
)

// RevisionClient allocates revisions for this node's writes; revision.Client is one. Its
// methods are safe for concurrent use. Each done is called once, perhaps before the method
// returns.
type RevisionClient interface {
	// Allocate allocates n revisions, first to first+n-1. Each is larger than every revision
	// that was allocated in the cluster before the call. The error is ErrNoRevision or
	// ErrStandby. n is at least 1.
	Allocate(n int, done func(first shard.Revision, err error))
	// Newest asks for the newest revision of the cluster, at which a read is linearizable. It fails like Allocate.
	Newest(done func(newest shard.Revision, err error))
	// Confirm has the oracle's leadership confirmed for a moment after the call. On the oracle's node that takes a roll
	// call, unless its lease may confirm. It fails like Allocate.
	Confirm(done func(error))
	// Arrive returns the arrival of a write that has begun (arrival.go). The voucher may be zero. So is the result if
	// the oracle's lease may confirm the write.
	Arrive(v shard.Voucher) rollcall.Arrival
	// AllocateArrived allocates n revisions above floor. They are also above all that were allocated before the writes
	// began, but unlike those of Allocate, they may be below one that was allocated before this call.
	AllocateArrived(n int, floor shard.Revision, a rollcall.Arrival, done func(first shard.Revision, err error))
	// IsAllocated reports whether r was allocated before done is called, by any node and for
	// any shard. With ErrNoRevision it is not known.
	IsAllocated(r shard.Revision, done func(allocated bool, err error))
	// Compact makes the compacted revision at least r, which must be allocated. done gets a revision, at
	// least r, that the compacted one has reached.
	Compact(r shard.Revision, done func(compacted shard.Revision, err error))
	// NewestKnown returns the newest revision that the oracle has named to this node, or 0. It is not below one that
	// IsAllocated has confirmed, and it is raised before done is called (arrival.go).
	NewestKnown() shard.Revision
}

// LeaseRights is what the lessor needs to check the rights of users; lessor.Client is one, and describes the methods.
type LeaseRights interface {
	MayAttach(user string, ids []shard.LeaseID, done func(error))
	Attaching(ids []shard.LeaseID, keys []shard.LeasedKey, done func(dead []shard.LeaseID, err error))
	AttachingAs(user string, keys []shard.LeasedKey, done func(allAlive bool, err error))
	NoLeaseEnded(first, last shard.Revision) bool
	OnlyWatched(ids []shard.LeaseID, allocated shard.Revision) bool
}

// Leases knows which leases on keys are alive. It is safe for concurrent use.
type Leases interface {
	// Dead calls done once, perhaps before it returns. Every lease of ids that is not in dead was alive at
	// a moment after the call. ids is sorted and has no duplicates, and Dead may keep it. done neither
	// keeps nor modifies dead. After an error the writes with leases get ErrNoRevision.
	Dead(ids []shard.LeaseID, done func(dead []shard.LeaseID, err error))
}

// Config configures a node's replicas. Bounds that are 0 take their defaults. Every function, pointer and interface is
// required, except for Logger and CommandVersion.
type Config struct {
	Node        shard.NodeID
	Incarnation uint64 // of the node
	Env         env.Env
	Engine      *storage.Engine
	Revisions   RevisionClient
	Leases      Leases
	Lessor      Lessor
	Shards      Shards // carries out the commands of transactions, on this node, too
	Router      Router // carries out those of merges
	Oracle      RevisionOracle
	DiskPool    env.Queue // a pool whose steps may read the disk
	ScanPool    env.Queue // another one, for pages of scans and counts, and batches that read ranges
	// MaintenancePool is a third one, for garbage collection, digests and other background work.
	MaintenancePool env.Queue
	// Vouch is called before a leader on another node is asked to close a revision (rollcall.Caller.Vouch).
	Vouch func(node shard.NodeID)
	// LeasesKnownAlive reports whether all of some leases are known to have been alive at or after the allocation of a
	// revision. Then Leases is not asked.
	LeasesKnownAlive func(ids []shard.LeaseID, allocated shard.Revision) bool
	// ChecksLeaseRights reports whether puts with leases have to ask LeaseRights.
	ChecksLeaseRights func() bool
	LeaseRights       LeaseRights
	// Address returns the address at which clients reach a node, "" if unknown. It must be
	// safe for concurrent use.
	Address func(shard.NodeID) string
	// DescriptorChanged is called with each applied descriptor, and when this replica begins to
	// lead, so that the directory can be updated. It must not block.
	DescriptorChanged func(d shard.Descriptor, leading bool, term uint64)
	// ShardChanged is called when a leader applies a split, a merge or a change of voters. It must not block.
	ShardChanged func(shardevent.Event)
	// MetaRecovered reports whether the meta shard was ever recovered after a lost majority.
	MetaRecovered func() bool
	// Cutoffs returns the cutoffs that the node has last read, or false if it has read none yet. Then revisions below
	// Restored have to wait. It must not block.
	Cutoffs func() (Cutoffs, bool)
	// LeaderChanged is called when a replica of this node follows another leader, or is ready to lead. It must not
	// block.
	LeaderChanged func(shard.ID, raftgroup.Leadership)
	Logger        *slog.Logger // default: none
	// RoundTrip extends timeouts, and lets batches of writes overlap if it is long.
	RoundTrip *retry.RoundTrip
	// SendDatagram reaches Store.ClosedRevisions on another node, and does not keep the datagram.
	SendDatagram func(target shard.NodeID, datagram []byte) bool
	// RoutedRevision returns the newest revision that the node's router has received.
	RoutedRevision func() shard.Revision
	// OwnWrites gets the writes that the store acknowledges to clients. The node's router shares it.
	OwnWrites *ownwrites.Log
	// Overload gets the evidence of congestion. The node's router shares it.
	Overload *overload.Monitor
	// Rates has the buckets that the commands of clients draw from.
	Rates *ratelimit.Limiter
	// CommandVersion returns the cluster version that a command belongs to, for tests; default:
	// shard.Command.ClusterVersion.
	CommandVersion func(shard.Command) clusterversion.Version

	// ReadConcurrency is the number of steps that serve gets at the same time while these are cached; default 2.
	ReadConcurrency int
	// DiskWorkers is the number of DiskPool's workers; default 128. Half as many gets may wait for the disk at the same
	// time, and again that many writes.
	DiskWorkers int
	// Bounds of the requests between Execute and their reply, on the whole node. Past them
	// requests get ErrBusy. budget.go says which bytes count.
	ReadsMax      int64 // default 65,536
	ReadBytesMax  int64 // default 64 MiB
	WritesMax     int64 // default 262,144
	WriteBytesMax int64 // default 128 MiB

	FeedBytes     int   // see feed.Config.MemoryBytes
	RowCacheBytes int64 // for the values that gets have read; default 32 MiB
	Counts        CountConfig
	Sweeps        SweepConfig

	SubscriptionBytes int64 // see feed.Config.SubscriptionBytes

	// Initial values of settings; see SetRetention, SetGCRate and SetCheckInterval.
	Retention     time.Duration // default 10 minutes
	GCRate        int64         // versions per second; default 50,000; below 0: no GC
	CheckInterval time.Duration // between consistency checks of a shard; 0: none
	// UnixNow returns the wall clock in seconds, by which the age of a check outlasts a restart.
	UnixNow func() uint64
	// HeardPolicy is compared with the policy under which the user of a write was checked (policy.go).
	HeardPolicy *policyseq.Heard
	// MetaWritten is called on the meta shard's turn for each compare-and-put that holds, before it is answered. It
	// keeps neither slice.
	MetaWritten func(key, value []byte)
	// Quarantine has the spans whose data is in doubt.
	Quarantine *quarantine.Set
	// MayBeStandby is set before a standby's replica serves anything.
	MayBeStandby *atomic.Bool
}

func (c *Config) setDefaults() {
	orInt := func(v *int64, d int64) {
		if *v == 0 {
			*v = d
		}
	}
	orInt(&c.ReadsMax, 1<<16)
	orInt(&c.ReadBytesMax, 64<<20)
	orInt(&c.WritesMax, 1<<18)
	orInt(&c.WriteBytesMax, 128<<20)
	orInt(&c.RowCacheBytes, 32<<20)
	orInt(&c.GCRate, 50_000)
	c.Counts.SetDefaults()
	c.Sweeps.setDefaults()
	if c.Retention == 0 {
		c.Retention = 10 * time.Minute
	}
	if c.ReadConcurrency == 0 {
		c.ReadConcurrency = 2
	}
	if c.DiskWorkers == 0 {
		c.DiskWorkers = 128
	}
	if c.Logger == nil {
		c.Logger = slog.New(slog.DiscardHandler)
	}
}

// group is what a replica needs of its raft group; *raftgroup.Group is one.
type group interface {
	Propose(p *raftgroup.Proposal) error
	Read(r raftgroup.ReadRequest) error
	Confirm(r raftgroup.ReadRequest) error
	ProposeMembership(term uint64, m shard.MembershipChange, done func(error))
	RunOnTurn(run func(), abandoned func(error))
	ConfirmSettled(term uint64, revision shard.Revision, done func(upTo shard.Revision))
	ApplyUpTo(p raftgroup.Position)
	LastAppended() uint64
}

// view is a consistent view of the engine; *storage.View is one.
type view interface {
	machine.Reader
	DiskWait() time.Duration
	Row(key []byte, at shard.Revision) (row shard.Row, found bool, err error)
	RowWithoutValue(key []byte) (row shard.Row, found bool, err error)
	RowWithoutValueAt(key []byte, at shard.Revision) (row shard.Row, found bool, err error)
	Count(span shard.Span, at shard.Revision) (keys uint64, resume []byte, err error)
	CountEach(span shard.Span, at shard.Revision, each func(key []byte)) (keys uint64, resume []byte, err error)
	SizesAt(span shard.Span, at shard.Revision, exact bool, each func(key []byte, bytes int)) (resume []byte, err error)
	KeyHistories(o storage.KeyHistoryOptions, each func(*storage.KeyHistory)) (resume []byte, err error)
	Versions(key []byte, max int) ([]storage.Version, error)
	EachVersion(key []byte, at shard.Revision, keyOnly bool,
		each func(shard.Revision, storage.VersionHeader, []byte) bool) error
	HasHistory(q storage.HistoryQuery) (bool, error)
	RangeCost(span shard.Span, above shard.Revision, max int) (steps int, err error)
}
