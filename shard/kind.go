package shard

import (
	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/shard/role"
)

// Sender says who may send a kind of command.
type Sender byte

const (
	SenderNone   Sender = iota // the number is no kind
	SenderClient               // a client or a node
	SenderNode                 // a node; a client is refused
	SenderLeader               // the shard's leader proposes it; it is refused in every request
)

// kindTraits are the properties of a kind. The methods of Kind describe them.
type kindTraits byte

const (
	logged kindTraits = 1 << iota
	ranged
	aboutLeases
	changesLease
	compacts
	restores
	aboutMerge
)

// kinds has an entry for every Kind. A number without an entry is refused in requests and in logs.
var kinds = [256]struct {
	name   string
	sender Sender
	traits kindTraits
}{
	KindPut:           {"put", SenderClient, logged},
	KindDelete:        {"delete", SenderClient, logged},
	KindIncrement:     {"increment", SenderNode, logged},
	KindCompareAndPut: {"compare-and-put", SenderNode, logged},
	KindGet:           {"get", SenderClient, 0},
	KindGetChanged:    {"get-changed", SenderNode, 0},
	KindScan:          {"scan", SenderClient, ranged},
	KindUsage:         {"usage", SenderNode, ranged},
	KindHistory:       {"history", SenderClient, 0},
	KindBatch:         {"batch", SenderClient, logged},
	KindDeleteRange:   {"delete-range", SenderClient, logged | ranged},
	KindDeleteLeased:  {"delete-leased", SenderNode, 0}, // only within a batch

	KindDeleteIfPresent: {"delete-if-present", SenderClient, 0}, // only within a batch
	KindAdd:             {"add", SenderClient, 0},               // only within a batch
	KindAppend:          {"append", SenderClient, 0},            // only within a batch

	KindSetGCThreshold: {"set-gc-threshold", SenderLeader, logged},
	KindComputeDigest:  {"compute-digest", SenderLeader, logged},
	KindCompareDigest:  {"compare-digest", SenderLeader, logged},
	KindSplit:          {"split", SenderLeader, logged},

	KindEvaluate: {"evaluate", SenderNode, 0},
	KindPrepare:  {"prepare", SenderNode, logged},
	KindResolve:  {"resolve", SenderNode, logged},
	KindFence:    {"fence", SenderNode, logged},
	KindDecide:   {"decide", SenderLeader, logged},
	KindForget:   {"forget", SenderLeader, logged},

	KindDeleteAll: {"delete-all", SenderClient, 0}, // only within a batch
	KindSweep:     {"sweep", SenderLeader, logged},

	KindReserve: {"reserve", SenderClient, 0},

	KindWatch:        {"watch", SenderClient, 0},
	KindWatchControl: {"watch-control", SenderClient, 0},

	KindGrant:      {"grant", SenderClient, aboutLeases | changesLease},
	KindRevoke:     {"revoke", SenderClient, aboutLeases | changesLease},
	KindKeepAlive:  {"keep-alive", SenderClient, aboutLeases},
	KindTimeToLive: {"time-to-live", SenderClient, aboutLeases},
	KindLeaseKeys:  {"lease-keys", SenderClient, aboutLeases},
	KindListLeases: {"list-leases", SenderClient, aboutLeases},
	KindDeadLeases: {"dead-leases", SenderNode, aboutLeases},
	KindEndOrphans: {"end-orphans", SenderNode, aboutLeases},
	KindFindLeased: {"find-leased", SenderNode, aboutLeases},

	KindAttaching: {"attaching", SenderNode, aboutLeases},
	KindMayAttach: {"may-attach", SenderNode, aboutLeases},

	KindAllocate:        {"allocate", SenderClient, 0},
	KindCompact:         {"compact", SenderClient, compacts},
	KindAdvanceRevision: {"advance-revision", SenderNode, compacts},

	KindBeginRestore: {"begin-restore", SenderNode, logged | restores},
	KindRestore:      {"restore", SenderClient, logged | restores},
	KindEndRestore:   {"end-restore", SenderNode, logged | restores},

	KindMerge:       {"merge", SenderNode, aboutMerge},
	KindBeginMerge:  {"begin-merge", SenderLeader, logged | aboutMerge},
	KindFreeze:      {"freeze", SenderNode, logged | aboutMerge},
	KindCommitMerge: {"commit-merge", SenderLeader, logged | aboutMerge},
	KindAbortMerge:  {"abort-merge", SenderLeader, logged | aboutMerge},
	KindThaw:        {"thaw", SenderNode, logged | aboutMerge},
	KindEndMerge:    {"end-merge", SenderLeader, logged | aboutMerge},
	KindKeep:        {"keep", SenderNode, logged | aboutMerge},
	KindMergeReady:  {"merge-ready", SenderNode, aboutMerge},

	role.KindAssign:       {"assign", SenderNode, logged},
	role.KindAssignOracle: {"assign-oracle", SenderNode, 0},
	role.KindReplay:       {"replay", SenderNode, logged},
	role.KindWriteIf:      {"write-if", SenderNode, logged},
}

// kindsSince has the cluster version that introduced a kind, if that is above clusterversion.Oldest.
var kindsSince = [256]clusterversion.Version{
	KindReserve:   clusterversion.V16,
	KindAttaching: clusterversion.V15,
	KindMayAttach: clusterversion.V15,
	KindAdd:       clusterversion.V15,
	KindAppend:    clusterversion.V16,
	KindHistory:   clusterversion.V16,
}

// Name returns the kind's name, such as "delete-range". It is empty for a number that is no kind.
func (k Kind) Name() string { return kinds[k].name }

// Sender returns who may send commands of this kind.
func (k Kind) Sender() Sender { return kinds[k].sender }

// IsWrite reports whether commands of this kind go through the log, also those that write no keys.
func (k Kind) IsWrite() bool { return kinds[k].traits&logged != 0 }

// IsInternal reports whether only a shard's leader proposes commands of this kind, and they take no revision.
func (k Kind) IsInternal() bool { return k.Sender() == SenderLeader && k != KindDecide }

// IsRange reports whether commands of this kind have a range, [Start, End), instead of keys.
func (k Kind) IsRange() bool { return kinds[k].traits&ranged != 0 }

// IsAboutLeases reports whether commands of this kind have a LeaseRequest.
func (k Kind) IsAboutLeases() bool { return kinds[k].traits&aboutLeases != 0 }

// ChangesLease reports whether commands of this kind begin or end a lease. They are repeated like writes: with
// the retry mark, and each attempt for one term.
func (k Kind) ChangesLease() bool { return kinds[k].traits&changesLease != 0 }

// IsAboutRestore reports whether commands of this kind belong to a restore. They take no revision, and a second
// effect changes nothing.
func (k Kind) IsAboutRestore() bool { return kinds[k].traits&restores != 0 }

// IsAboutMerge reports whether commands of this kind belong to a merge, or say whether one may remove a border. They take no
// revision, and a second effect changes nothing.
func (k Kind) IsAboutMerge() bool { return kinds[k].traits&aboutMerge != 0 }

// Compacts reports whether commands of this kind may advance the compacted revision. After a lost
// answer they are repeated with the retry mark. A second effect changes nothing.
func (k Kind) Compacts() bool { return kinds[k].traits&compacts != 0 }
