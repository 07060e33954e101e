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
	transactional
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
	since  clusterversion.Version
	traits kindTraits
}{
	KindPut:           {"put", SenderClient, clusterversion.V1, logged},
	KindDelete:        {"delete", SenderClient, clusterversion.V1, logged},
	KindIncrement:     {"increment", SenderNode, clusterversion.V1, logged},
	KindCompareAndPut: {"compare-and-put", SenderNode, clusterversion.V1, logged},
	KindGet:           {"get", SenderClient, clusterversion.V1, 0},
	KindGetChanged:    {"get-changed", SenderNode, clusterversion.V5, 0},
	KindScan:          {"scan", SenderClient, clusterversion.V1, ranged},
	KindUsage:         {"usage", SenderNode, clusterversion.V7, ranged},
	KindBatch:         {"batch", SenderClient, clusterversion.V1, logged},
	KindDeleteRange:   {"delete-range", SenderClient, clusterversion.V1, logged | ranged},
	KindDeleteLeased:  {"delete-leased", SenderNode, clusterversion.V1, 0}, // only within a batch

	KindDeleteIfPresent: {"delete-if-present", SenderClient, clusterversion.V11, 0}, // only within a batch

	KindSetGCThreshold: {"set-gc-threshold", SenderLeader, clusterversion.V1, logged},
	KindComputeDigest:  {"compute-digest", SenderLeader, clusterversion.V1, logged},
	KindCompareDigest:  {"compare-digest", SenderLeader, clusterversion.V1, logged},
	KindSplit:          {"split", SenderLeader, clusterversion.V1, logged},

	KindEvaluate: {"evaluate", SenderNode, clusterversion.V1, transactional},
	KindPrepare:  {"prepare", SenderNode, clusterversion.V1, logged | transactional},
	KindResolve:  {"resolve", SenderNode, clusterversion.V1, logged | transactional},
	KindFence:    {"fence", SenderNode, clusterversion.V1, logged | transactional},
	KindDecide:   {"decide", SenderLeader, clusterversion.V1, logged},
	KindForget:   {"forget", SenderLeader, clusterversion.V1, logged},

	KindDeleteAll: {"delete-all", SenderClient, clusterversion.V6, 0}, // only within a batch
	KindSweep:     {"sweep", SenderLeader, clusterversion.V6, logged},

	KindWatch:        {"watch", SenderClient, clusterversion.V1, 0},
	KindWatchControl: {"watch-control", SenderClient, clusterversion.V1, 0},

	KindGrant:      {"grant", SenderClient, clusterversion.V1, aboutLeases | changesLease},
	KindRevoke:     {"revoke", SenderClient, clusterversion.V1, aboutLeases | changesLease},
	KindKeepAlive:  {"keep-alive", SenderClient, clusterversion.V1, aboutLeases},
	KindTimeToLive: {"time-to-live", SenderClient, clusterversion.V1, aboutLeases},
	KindLeaseKeys:  {"lease-keys", SenderClient, clusterversion.V1, aboutLeases},
	KindListLeases: {"list-leases", SenderClient, clusterversion.V1, aboutLeases},
	KindDeadLeases: {"dead-leases", SenderNode, clusterversion.V1, aboutLeases},
	KindEndOrphans: {"end-orphans", SenderNode, clusterversion.V1, aboutLeases},
	KindFindLeased: {"find-leased", SenderNode, clusterversion.V1, aboutLeases},

	KindAttaching: {"attaching", SenderNode, clusterversion.V15, aboutLeases},
	KindMayAttach: {"may-attach", SenderNode, clusterversion.V15, aboutLeases},

	KindAllocate:        {"allocate", SenderClient, clusterversion.V1, 0},
	KindCompact:         {"compact", SenderClient, clusterversion.V1, compacts},
	KindAdvanceRevision: {"advance-revision", SenderNode, clusterversion.V1, compacts},

	KindBeginRestore: {"begin-restore", SenderNode, clusterversion.V6, logged | restores},
	KindRestore:      {"restore", SenderClient, clusterversion.V6, logged | restores},
	KindEndRestore:   {"end-restore", SenderNode, clusterversion.V6, logged | restores},

	KindMerge:       {"merge", SenderNode, clusterversion.V6, aboutMerge},
	KindBeginMerge:  {"begin-merge", SenderLeader, clusterversion.V6, logged | aboutMerge},
	KindFreeze:      {"freeze", SenderNode, clusterversion.V6, logged | aboutMerge},
	KindCommitMerge: {"commit-merge", SenderLeader, clusterversion.V6, logged | aboutMerge},
	KindAbortMerge:  {"abort-merge", SenderLeader, clusterversion.V6, logged | aboutMerge},
	KindThaw:        {"thaw", SenderNode, clusterversion.V6, logged | aboutMerge},
	KindEndMerge:    {"end-merge", SenderLeader, clusterversion.V6, logged | aboutMerge},
	KindKeep:        {"keep", SenderNode, clusterversion.V6, logged | aboutMerge},
	KindMergeReady:  {"merge-ready", SenderNode, clusterversion.V6, aboutMerge},

	role.KindAssign:       {"assign", SenderNode, clusterversion.V9, logged},
	role.KindAssignOracle: {"assign-oracle", SenderNode, clusterversion.V9, 0},
	role.KindReplay:       {"replay", SenderNode, clusterversion.V9, logged},
	role.KindWriteIf:      {"write-if", SenderNode, clusterversion.V9, logged},
}

// Name returns the kind's name, such as "delete-range". It is empty for a number that is no kind.
func (k Kind) Name() string { return kinds[k].name }

// Sender returns who may send commands of this kind.
func (k Kind) Sender() Sender { return kinds[k].sender }

// IsWrite reports whether commands of this kind go through the log, also those that write no keys.
func (k Kind) IsWrite() bool { return kinds[k].traits&logged != 0 }

// IsInternal reports whether only a shard's leader proposes commands of this kind, and they take no revision.
func (k Kind) IsInternal() bool { return k.Sender() == SenderLeader && k != KindDecide }

// IsTransactional reports whether commands of this kind belong to a transaction over several shards, and
// are sent by nodes.
func (k Kind) IsTransactional() bool { return kinds[k].traits&transactional != 0 }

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
