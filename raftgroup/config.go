package raftgroup

import (
	"log/slog"
	"runtime"
	"time"

	"github.com/kiloraft/kiloraft/internal/env"
	"github.com/kiloraft/kiloraft/network/retry"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/shard/quarantine"
	"github.com/kiloraft/kiloraft/storage"
)

// Config of a host. All functions, pointers and interfaces but Logger are required; Standalone has
// stand-ins for most of them. Zero fields that have a default take it.
type Config struct {
	Node        shard.NodeID
	Incarnation uint64 // never used before by this node
	Env         env.Env
	Engine      *storage.Engine
	Transport   Transport
	Logger      *slog.Logger // default: discards everything

	// NewMachine returns the machine of a replica that is loaded, or that a message or a split has
	// created. state is nil for a replica without a state. The machine may keep g, and others may
	// use g before NewMachine returns.
	NewMachine func(g *Group, state *storage.ReplicaState) (Machine, error)

	// ReserveSpan reserves the span of a received snapshot, from before raft is offered the
	// snapshot until it is installed or discarded. Then the host calls release. An error refuses
	// the snapshot: another replica of the node covers a part of the span, or has reserved it.
	// ReserveSpan is called outside the group's turn, and must not block.
	ReserveSpan func(state *storage.ReplicaState) (release func(), err error)

	// Pinned reports whether this node's replica of a shard is frozen for a merge that is open in the published state of the left
	// shard's replica. ReserveSpan refuses snapshots of such a replica, and lets one of the left shard overlap it (merge.go).
	// Pinned must not block.
	Pinned func(id shard.ID) bool

	// Covers reports whether a replica of another shard than id covers key on this node. It must
	// not block.
	Covers func(id shard.ID, key []byte) bool

	// Spares reports whether a leader sends no entries to its member on a node (send.go). The other voters must be a
	// majority. It must not block.
	Spares func(id shard.ID, node shard.NodeID) bool

	// ShardBytes estimates the size of a shard, which bounds its log while a member is absent (log.go). It is called
	// on the group's turn, and must not block.
	ShardBytes func(id shard.ID) int64

	// SnapshotBytes returns the disk space that a snapshot of a shard takes at least, or 0 if that is not known. It is
	// announced to the receiver (snapshot_limits.go). It must not block.
	SnapshotBytes func(id shard.ID) uint64

	// SnapshotRest returns the pause after a chunk of a large snapshot to a learner, from the chunk's size and the time
	// that it took to read. It is called outside the group's turn, also concurrently.
	SnapshotRest func(bytes int, took time.Duration) time.Duration

	// Withholds reports whether no snapshot may be made of a span. It must not block.
	Withholds func(span shard.Span) bool

	// Quarantine has the spans whose data is set aside before it is erased or replaced.
	Quarantine *quarantine.Set

	// Nodes returns the nodes of the cluster, as far as this one knows them. A replica without a
	// leader asks them whether it was removed. It must not block.
	Nodes func() []shard.NodeID

	// OnDatagram receives what another node's Host.SendDatagram has sent. The transport calls it.
	// It must not block, and datagram is valid during the call only.
	OnDatagram func(node shard.NodeID, datagram []byte)

	// OnForgotten is called once, on a group's turn, if the store has lost what it had synced. The groups send nothing
	// from then on, and the node should end. It must not block.
	OnForgotten func(*ForgottenError)

	// RequestsSeen returns a number that changes while clients use the cluster. The node then renews its leases more
	// often (support.go). It must not block.
	RequestsSeen func() uint64

	// NewestRevision returns a revision below all that are requested after the call, or 0. Roll calls name it, so that
	// they also confirm later reads up to it. It must not block.
	NewestRevision func() shard.Revision

	// OnUnreachable is called with each new result of Host.Unreachable. It must not block.
	OnUnreachable func(nodes []shard.NodeID)

	// RoundTrip lets several entries of a group wait for a quorum if it is long.
	RoundTrip *retry.RoundTrip

	Workers        int           // default a quarter of the cores, and 2 from 4 cores on
	Tick           time.Duration // default 100 ms
	ElectionTicks  int           // default 15
	HeartbeatTicks int           // default 3
	// CrowdedGroups is the number of groups that may be awake before steady ones get fewer ticks (steady.go).
	// Default 128; negative: none, and followers apply as late as among thousands of groups.
	// The journal is used above an eighth of this number (journal.go).
	CrowdedGroups int
	// SupportDuration is how long a node supports another one after it has heard it (support.go), unless it
	// finds that the node is gone. No lease is longer. Default 2 s.
	SupportDuration time.Duration
	// ElectionTimeout is how long a silent node keeps its leaders at least (failover.go).
	// Safety does not depend on it, and nodes need not agree on it. Default: half of SupportDuration.
	ElectionTimeout time.Duration
	// WaitsOnlyForMetaLeader gives a long ElectionTimeout the meaning that it has in etcd: all nodes but the meta
	// shard's leader get at most three quarters of SupportDuration.
	WaitsOnlyForMetaLeader bool

	LogBytesMax int64 // of one group; see log.go; default 4 MiB

	ProposalBytesMax int64 // of the node; past it shard.ErrBusy; default 64 MiB
	IncomingBytesMax int64 // of the node; past it messages are dropped; default 64 MiB
	ApplyBytesMax    int64 // of one apply batch; default 16 MiB

	journalBytes int64 // for tests; default storage.JournalBytes
}

// Tuning only: no value can corrupt data.
const (
	roundGroupsMax = 64 // groups in one round

	// entryBytesMax bounds an entry of packed operations. A single larger operation gets an entry
	// of its own.
	entryBytesMax = 1 << 20
	// uncommittedEntriesMax is the number of a group's entries that may wait for a quorum. While
	// there are as many, new operations wait, and share the next entry. A single caller never
	// waits. 256 callers on 48 groups, by the number of entries:
	//
	//	entries   operations/entry   processor time/operation
	//	1         2.8                35 µs
	//	2         1.9                44 µs
	//	4         1.3                50 µs
	//
	// Throughput fell likewise.
	uncommittedEntriesMax = 1
	// distantEntriesMax replaces it if the round trip is long. Package replica paces up to eight batches of writes. The
	// rest is for the steps of transactions, which would otherwise wait for these.
	distantEntriesMax = 16

	messageBytesMax       = 1 << 20  // of entries in one MsgApp, unless a single entry is larger
	inflightMessagesMax   = 256      // unacknowledged MsgApps to one follower
	inflightBytesMax      = 32 << 20 // their bytes
	committedBytesMax     = 4 << 20  // of entries that one Ready hands out to apply
	incomingPerGroupMax   = 4096     // messages in one mailbox
	readsWaitingMax       = 1 << 16  // reads of the node
	ticksPendingMax       = 2        // in one mailbox
	uninitializedMax      = 1 << 14  // replicas without a state that messages may create
	nonMembersMax         = 8        // senders outside the configuration, per group
	snapshotsPerGroupMax  = 3        // outgoing
	snapshotsOutMax       = 8192     // waiting or being sent, per node
	snapshotsInMax        = 32       // incoming, per node
	largeSnapshotsInMax   = 2        // those of them that are not kept in memory
	snapshotHoldsTicks    = 3000     // a snapshot that makes no progress may hold back truncation
	catchUpHoldsTicks     = 600      // a receiver that makes no progress may, afterwards
	snapshotHoldsTimes    = 64       // up to a log this many times LogBytesMax
	snapshotHoldsPerByte  = 2        // and this many bytes more for each one that was sent
	pendingTimeouts       = 8        // election timeouts until a deposed leader's entries end
	truncationForcedTimes = 4        // a log this many times LogBytesMax waits for no follower

	diskFullPause    = 10 * time.Second // without large snapshots after one found the disk full
	diskFullPauseMax = 10 * time.Minute // for the group of that snapshot, if it happens again and again
)

func (c *Config) setDefaults() {
	if c.Workers <= 0 {
		cores := runtime.GOMAXPROCS(0)
		c.Workers = max(min(cores/2, 2), cores/4, 1) // each further one makes batches thinner, and adds syncs
	}
	if c.Tick <= 0 {
		c.Tick = 100 * time.Millisecond
	}
	if c.ElectionTicks <= 0 {
		c.ElectionTicks = 15
	}
	if c.HeartbeatTicks <= 0 {
		c.HeartbeatTicks = 3
	}
	if c.CrowdedGroups == 0 {
		c.CrowdedGroups = 128
	}
	if c.SupportDuration <= 0 {
		c.SupportDuration = defaultSupportDuration
	}
	if c.ElectionTimeout <= 0 {
		c.ElectionTimeout = c.SupportDuration / 2
	}
	if c.LogBytesMax <= 0 {
		c.LogBytesMax = 4 << 20
	}
	if c.ProposalBytesMax <= 0 {
		c.ProposalBytesMax = 64 << 20
	}
	if c.IncomingBytesMax <= 0 {
		c.IncomingBytesMax = 64 << 20
	}
	if c.ApplyBytesMax <= 0 {
		c.ApplyBytesMax = 16 << 20
	}
	if c.Logger == nil {
		c.Logger = slog.New(slog.DiscardHandler)
	}
}
