package shard

import (
	"encoding/binary"
	"slices"

	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/internal/codec"
	"github.com/kiloraft/kiloraft/shard/role"
)

// Kind is what a command does. Numbers are never reused, because they are stored in logs. Every kind has
// an entry in the table of kind.go.
type Kind byte

const (
	KindPut           Kind = 1 // Key, Value, Lease
	KindDelete        Kind = 2 // Key
	KindIncrement     Kind = 3 // Key, Delta; system keyspace only
	KindCompareAndPut Kind = 4 // Key, Expect or ExpectAbsent, Value or Remove; system keyspace only
	KindGet           Kind = 5 // Key, Revision, KeysOnly (which a node before release 0.14.0 ignores)
	KindScan          Kind = 6 // Start, End, Limit, Bytes, Reverse, KeysOnly, CountOnly, Revision
	KindBatch         Kind = 7 // Compares, Then, Else; user keyspace only
	// KindDeleteRange deletes the first Limit keys in [Start, End) that have a value, at one
	// revision; user keyspace only.
	KindDeleteRange Kind = 8
	// KindAllocate allocates Limit revisions and returns the last. With Limit 0 it returns the newest
	// revision that was allocated. The meta shard's leader serves it, without its log. A standby answers only with
	// Remove, which says that the caller makes no linearizable read of it.
	KindAllocate Kind = 9
	// KindDeleteLeased is an operation of a batch that only nodes send. It deletes Key if its value
	// names Lease and was not written above Revision. Then Count is 1 in its result. Otherwise it does
	// nothing, and the list goes on.
	KindDeleteLeased Kind = 24
	// KindDeleteIfPresent is an operation of a batch. It deletes Key if that has a value; otherwise its result has no
	// revision. Unlike a delete-range of one key it counts neither against DeleteRangeMax nor TransactionShardsMax.
	KindDeleteIfPresent Kind = 64
	// KindGetChanged is a get of the system keyspace by which a node follows a large record. If the value of Key begins with Expect,
	// the result has only that much of it. It is never refused as busy.
	KindGetChanged Kind = 42
	// KindUsage reads the sizes of a page of [Start, End) at Revision, which is not 0; user keyspace only. Value and the result's
	// Value are encoded by package usage.
	KindUsage Kind = 59

	// Kinds of a shard's upkeep.

	// 10 was in logs of operation format 1.
	KindSetGCThreshold Kind = 11 // advances the shard's GC threshold to Revision
	// KindComputeDigest makes each replica compute a digest of its data as of the command.
	// KindCompareDigest makes each replica compare its digest with the leader's, in Value.
	KindComputeDigest Kind = 12
	KindCompareDigest Kind = 13 // DigestIndex, DigestApplied, Value
	// KindSplit splits the shard at Key: ConfVersion, Child, ChildKeys, ChildBytes, Mergeable. See Split.
	KindSplit Kind = 14

	// Kinds of transactions over several shards.

	// KindEvaluate returns what both lists of a batch would return at Revision, and whether its
	// compares hold. It writes nothing.
	KindEvaluate Kind = 15
	KindPrepare  Kind = 16 // holds a part: Compares, Then, Else
	KindResolve  Kind = 17 // ends the part in the shard of Key, at Revision; 0: without effect
	// KindFence asks the shard of Key for the decision of an attempt, and forbids it if there is none.
	KindFence Kind = 18
	// Only the leader of the anchor's shard proposes KindDecide, which carries out its share of the
	// batch, and KindForget, which removes the decision.
	KindDecide Kind = 19
	KindForget Kind = 20
)

// ClusterVersion returns the cluster version that introduced the command: its kind, and every flag and
// field that it uses. A leader refuses the command until that version is active. A golden file has them all.
func (c *Command) ClusterVersion() clusterversion.Version {
	if c.Kind == KindAttaching || c.Kind == KindMayAttach {
		return clusterversion.V15
	}
	if c.Watch&WatchOmitValues != 0 {
		return clusterversion.V13
	}
	if c.Leases != nil && c.Leases.Ending {
		return clusterversion.V12
	}
	if c.Leases != nil && c.Leases.hasSearchOptions() {
		return clusterversion.V11
	}
	if c.Leases != nil && (c.Leases.User != "" || c.Leases.Ownerless) {
		return clusterversion.V5
	}
	if c.isLong() || c.anyOp(func(o *BatchOp) bool { return o.Kind == KindDeleteIfPresent }) {
		return clusterversion.V11
	}
	if c.DeletesAll() || c.Transaction != nil && len(c.Transaction.Parts) > TransactionShardsMax {
		return clusterversion.V6
	}
	if c.Watch&WatchBatched != 0 || c.Mergeable {
		return clusterversion.V6
	}
	return max(kinds[c.Kind].since, clusterversion.V1)
}

// StoresValue reports whether the command may store a value. Others only delete or read.
func (c *Command) StoresValue() bool {
	switch c.Kind {
	case KindPut, KindRestore:
		return true
	case KindBatch, KindPrepare:
		return c.anyOp(func(o *BatchOp) bool { return o.Kind == KindPut })
	}
	return false
}

// MayWrite reports whether the command can change a key, a lease or the compacted revision. A batch of gets
// goes through the log, and cannot.
func (c *Command) MayWrite() bool {
	if c.Kind != KindBatch {
		return c.Kind.IsWrite() || c.Kind.ChangesLease() || c.Kind.Compacts()
	}
	return c.anyOp((*BatchOp).IsWrite)
}

// HasRanges reports whether the command writes a range, or is a batch with an operation or a compare on one.
// KindDeleteAll does not count, because applying it reads nothing.
func (c *Command) HasRanges() bool {
	switch c.Kind {
	case KindDeleteRange:
		return true
	case KindBatch, KindPrepare, KindEvaluate:
		return slices.ContainsFunc(c.Compares, func(x Compare) bool { return x.End != nil }) ||
			c.anyOp(func(o *BatchOp) bool { return o.End != nil && o.Kind != KindDeleteAll })
	}
	return false
}

// anyOp reports whether is holds for an operation of a batch, in either list.
func (c *Command) anyOp(is func(*BatchOp) bool) bool {
	for _, ops := range [...][]BatchOp{c.Then, c.Else} {
		for i := range ops {
			if is(&ops[i]) {
				return true
			}
		}
	}
	return false
}

// OpID identifies an operation. All attempts of the operation have the same OpID, and so does
// every version of a key that it wrote. This makes retries exactly-once (package machine).
type OpID struct {
	Session  Session
	Sequence uint64 // grows by one with each operation of a session
}

// Command is an operation. The client encodes it, and the server passes the bytes on to the log
// without encoding them again. The slices of a decoded command alias its input.
type Command struct {
	Kind Kind
	// Retry is the retry mark. It is set if an earlier attempt may have taken effect, or if
	// other sessions may send the same operation.
	Retry bool
	// NoWait refuses a batch over several shards with ErrConflict when it meets an older one, instead
	// of beginning anew. Its caller has to read again what it compares.
	NoWait bool
	Op     OpID
	// StartRevision is the newest revision that the session knew when it made the operation.
	// All versions that the operation writes are above it.
	StartRevision Revision

	Key          []byte // full key
	Value        []byte
	Lease        LeaseID // KindPut: the key is deleted when this lease ends
	Delta        uint64
	Expect       []byte // KindCompareAndPut: the value that the key must have; see also KindGetChanged
	ExpectAbsent bool   // KindCompareAndPut: the key must have no value. KindScan: a standby's partial copy will do
	Remove       bool   // KindCompareAndPut: delete the key instead of writing Value

	Start, End []byte // full keys, [Start, End)
	Limit      uint64 // rows of a scan, 0: as many as fit a page; keys; revisions
	Bytes      uint64 // bytes of keys and values; 0: PageBytesMax
	Reverse    bool   // from End down to Start
	KeysOnly   bool   // rows without values
	CountOnly  bool   // a page has Count instead of rows; Limit and Bytes do not apply
	Watch      WatchFlags
	// AnyReplica lets a follower serve a read at a revision, if its last revision is not
	// below that. Otherwise it returns a NotLeaderError.
	AnyReplica bool
	// Stale sends a get or a scan with AnyReplica to the nearest replica. Without a Revision that replica chooses one
	// which it can serve. The End of such a scan is not cut to the shard. With a Revision that is too new for a
	// follower, that asks its leader for a closure, which also serves later reads.
	Stale bool
	// AtNewest lets the leader of a get without a Revision ask for the cluster's newest one, and read at it.
	AtNewest bool
	// Poll marks a read that a node will soon repeat, or whose result a write will check. The leader's lease confirms
	// it, so its result may be outdated. It is sent from cluster version 13 on. It never enters the log, and earlier
	// binaries ignore it.
	Poll     bool
	Revision Revision // 0: the latest state

	// For KindCompareDigest: the log index of the KindComputeDigest, and the applied index of
	// the view from which the leader computed its digest. The latter matters for unversioned
	// keys.
	DigestIndex, DigestApplied uint64

	// For KindSplit: the confVersion of the exact epoch that the split is for (the epoch's
	// version is in the header of the logged operation); the child; estimates of the child's
	// keys, and of the bytes of its keys and values.
	ConfVersion           uint64
	Child                 ID
	ChildKeys, ChildBytes uint64
	Mergeable             bool

	// For KindBatch: Then is executed if all Compares hold, otherwise Else. KindEvaluate, KindPrepare
	// and KindDecide have the share of one shard.
	Compares   []Compare
	Then, Else []BatchOp
	// Age is the newest revision when the caller first tried what a batch is for; 0: when it arrives. Of two
	// batches that meet, the older one has priority.
	Age Revision

	Restore     RestoreID     // of the kinds of a restore (restore.go)
	Merge       *MergeCommand // of the kinds of a merge (merge_command.go)
	Transaction *Transaction  // of KindPrepare to KindForget, and KindSweep
	Leases      *LeaseRequest // of the kinds about leases (lease.go)
}

const (
	flagRetry     = 1 << 0
	flagReverse   = 1 << 1
	flagKeysOnly  = 1 << 2
	flagAbsent    = 1 << 3
	flagRemove    = 1 << 4
	flagAny       = 1 << 5
	flagNoWait    = 1 << 6
	flagCount     = 1 << 7 // of KindScan
	flagMergeable = 1 << 7 // of KindSplit
	flagAtNewest  = 1 << 3 // of KindGet
	flagStale     = 1 << 4 // of KindGet and KindScan
	flagPoll      = 1 << 6 // of the kinds that mayPoll
)

func (k Kind) mayPoll() bool {
	return k == KindGet || k == KindGetChanged || k == KindScan || k == KindAllocate
}

// MarkRetry sets the retry mark of an encoded command.
func MarkRetry(command []byte) { command[1] |= flagRetry }

// IsRetry reports whether an encoded command has the retry mark.
func IsRetry(command []byte) bool { return len(command) > 1 && command[1]&flagRetry != 0 }

// MarkAnyReplica sets AnyReplica in an encoded command.
func MarkAnyReplica(command []byte) { command[1] |= flagAny }

// AppendCommand appends the encoding of c to b.
func AppendCommand(b []byte, c *Command) []byte {
	var flags byte
	for _, f := range [...]struct {
		set bool
		bit byte
	}{{c.Retry, flagRetry}, {c.Reverse, flagReverse}, {c.KeysOnly, flagKeysOnly}, {c.ExpectAbsent, flagAbsent}, {c.Remove, flagRemove}, {c.AnyReplica, flagAny}, {c.NoWait, flagNoWait}, {c.CountOnly, flagCount}} {
		if f.set {
			flags |= f.bit
		}
	}
	if c.Mergeable {
		flags |= flagMergeable
	}
	if c.AtNewest {
		flags |= flagAtNewest
	}
	if c.Stale {
		flags |= flagStale
	}
	if c.Poll && c.Kind.mayPoll() {
		flags |= flagPoll
	}
	b = append(b, byte(c.Kind), flags)
	b = binary.BigEndian.AppendUint64(b, uint64(c.Op.Session))
	b = codec.AppendUvarints(b, c.Op.Sequence, uint64(c.StartRevision))
	switch c.Kind {
	case KindPut:
		b = codec.AppendUvarints(b, uint64(c.Lease))
		b = codec.AppendBytes(b, c.Key)
		b = append(b, c.Value...)
	case KindDelete:
		b = append(b, c.Key...)
	case KindIncrement:
		b = codec.AppendUvarints(b, c.Delta)
		b = append(b, c.Key...)
	case KindCompareAndPut, role.KindAssign, role.KindAssignOracle, role.KindReplay, role.KindWriteIf:
		b = codec.AppendBytes(b, c.Key)
		b = codec.AppendBytes(b, c.Expect)
		b = append(b, c.Value...)
	case KindGet:
		b = codec.AppendUvarints(b, uint64(c.Revision))
		b = append(b, c.Key...)
	case KindGetChanged:
		b = codec.AppendBytes(b, c.Expect)
		b = append(b, c.Key...)
	case KindScan:
		b = codec.AppendUvarints(b, c.Limit, c.Bytes, uint64(c.Revision))
		b = codec.AppendBytes(b, c.Start)
		b = append(b, c.End...)
	case KindUsage:
		b = codec.AppendUvarints(b, uint64(c.Revision))
		b = codec.AppendBytes(codec.AppendBytes(b, c.Start), c.End)
		b = append(b, c.Value...)
	case KindWatch, KindWatchControl:
		b = codec.AppendUvarints(append(b, byte(c.Watch)), c.Bytes, uint64(c.Revision))
		b = codec.AppendBytes(b, c.Start)
		b = append(b, c.End...)
	case KindDeleteRange:
		b = codec.AppendUvarints(b, c.Limit)
		b = codec.AppendBytes(b, c.Start)
		b = append(b, c.End...)
	case KindBatch:
		b = appendBatch(codec.AppendUvarints(b, uint64(c.Age)), c)
	case KindEvaluate:
		b = appendBatch(codec.AppendUvarints(b, uint64(c.Revision)), c)
	case KindPrepare, KindResolve, KindFence, KindDecide, KindForget:
		b = appendTransaction(b, c)
	case KindSweep:
		b = appendSweep(b, c)
	case KindGrant, KindRevoke, KindKeepAlive, KindTimeToLive, KindLeaseKeys, KindListLeases, KindDeadLeases, KindEndOrphans, KindFindLeased,
		KindMayAttach:
		b = appendLeaseRequest(b, c.Leases)
	case KindAttaching:
		b = appendAttaching(b, c.Leases)
	case KindBeginRestore, KindRestore, KindEndRestore:
		b = appendRestore(b, c)
	case KindMerge, KindBeginMerge, KindFreeze, KindCommitMerge, KindAbortMerge, KindThaw, KindEndMerge, KindKeep, KindMergeReady:
		b = appendMergeCommand(b, c)
	case KindAllocate:
		b = codec.AppendUvarints(b, c.Limit)
	case KindSetGCThreshold, KindCompact, KindAdvanceRevision:
		b = codec.AppendUvarints(b, uint64(c.Revision))
	case KindCompareDigest:
		b = codec.AppendUvarints(b, c.DigestIndex, c.DigestApplied)
		b = append(b, c.Value...)
	case KindSplit:
		b = codec.AppendUvarints(b, c.ConfVersion, uint64(c.Child), c.ChildKeys, c.ChildBytes)
		b = append(b, c.Key...)
	}
	return b
}

// DecodeCommand decodes into c what AppendCommand appended. c's slices alias b.
func DecodeCommand(b []byte, c *Command) error {
	r := newReader(b)
	*c = Command{Kind: Kind(r.Byte())}
	flags := r.Byte()
	if flags&flagCount != 0 && c.Kind != KindScan && c.Kind != KindSplit {
		r.Fail("command flags %#x", flags)
	}
	c.Retry = flags&flagRetry != 0
	c.Reverse = flags&flagReverse != 0
	c.KeysOnly = flags&flagKeysOnly != 0
	c.ExpectAbsent = flags&flagAbsent != 0
	c.Remove = flags&flagRemove != 0
	c.AnyReplica = flags&flagAny != 0
	c.NoWait = flags&flagNoWait != 0
	if c.Kind.mayPoll() {
		c.NoWait, c.Poll = false, flags&flagPoll != 0
	}
	c.CountOnly = flags&flagCount != 0
	c.Op.Session = Session(r.Uint64())
	c.Op.Sequence = r.Uvarint()
	c.StartRevision = r.revision()
	switch c.Kind {
	case KindPut:
		c.Lease = r.lease()
		c.Key = r.Bytes()
		c.Value = r.Rest()
	case KindDelete:
		c.Key = r.Rest()
	case KindIncrement:
		c.Delta = r.Uvarint()
		c.Key = r.Rest()
	case KindCompareAndPut, role.KindAssign, role.KindAssignOracle, role.KindReplay, role.KindWriteIf:
		c.Key = r.Bytes()
		c.Expect = r.Bytes()
		c.Value = r.Rest()
	case KindGet:
		c.ExpectAbsent, c.AtNewest = false, flags&flagAtNewest != 0
		c.Remove, c.Stale = false, flags&flagStale != 0
		c.Revision = r.revision()
		c.Key = r.Rest()
	case KindGetChanged:
		c.Expect = r.Bytes()
		c.Key = r.Rest()
	case KindScan:
		c.Remove, c.Stale = false, flags&flagStale != 0
		c.Limit = r.Uvarint()
		c.Bytes = r.Uvarint()
		c.Revision = r.revision()
		c.Start = r.Bytes()
		c.End = r.Rest()
	case KindUsage:
		c.Revision = r.revision()
		c.Start = r.Bytes()
		c.End = r.Bytes()
		c.Value = r.Rest()
	case KindWatch, KindWatchControl:
		c.Watch = WatchFlags(r.Byte())
		c.Bytes = r.Uvarint()
		c.Revision = r.revision()
		c.Start = r.Bytes()
		c.End = r.Rest()
	case KindDeleteRange:
		c.Limit = r.Uvarint()
		c.Start = r.Bytes()
		c.End = r.Rest()
	case KindBatch:
		c.Age = r.revision()
		r.batch(c)
	case KindEvaluate:
		c.Revision = r.revision()
		r.batch(c)
	case KindPrepare, KindResolve, KindFence, KindDecide, KindForget:
		r.transaction(c)
	case KindSweep:
		r.sweep(c)
	case KindGrant, KindRevoke, KindKeepAlive, KindTimeToLive, KindLeaseKeys, KindListLeases, KindDeadLeases, KindEndOrphans, KindFindLeased,
		KindMayAttach:
		c.Leases = r.leaseRequest()
	case KindAttaching:
		c.Leases = r.attaching()
	case KindBeginRestore, KindRestore, KindEndRestore:
		r.restore(c)
	case KindMerge, KindBeginMerge, KindFreeze, KindCommitMerge, KindAbortMerge, KindThaw, KindEndMerge, KindKeep, KindMergeReady:
		r.mergeCommand(c)
	case KindAllocate:
		c.Limit = r.Uvarint()
	case KindComputeDigest:
	case KindSetGCThreshold, KindCompact, KindAdvanceRevision:
		c.Revision = r.revision()
	case KindCompareDigest:
		c.DigestIndex = r.Uvarint()
		c.DigestApplied = r.Uvarint()
		c.Value = r.Rest()
	case KindSplit:
		c.CountOnly, c.Mergeable = false, flags&flagMergeable != 0
		c.ConfVersion = r.Uvarint()
		c.Child = ID(r.Uvarint())
		c.ChildKeys = r.Uvarint()
		c.ChildBytes = r.Uvarint()
		c.Key = r.Rest()
	default:
		r.Fail("command kind %d", c.Kind)
	}
	return r.Done()
}
