package shard

import (
	"errors"
	"fmt"
	"strings"

	"github.com/kiloraft/kiloraft/internal/codec"
	"github.com/kiloraft/kiloraft/internal/words"
	"github.com/kiloraft/kiloraft/shard/policyseq"
)

// The closed set of errors. Each tells the caller what to do next. Errors without data are
// variables, errors with data are types. They cross the wire unchanged (AppendError,
// DecodeError), and package api maps them to gRPC statuses.
//
// Their texts reach every user and the log. So a text quotes no stored key and no boundary of a shard.
var (
	// ErrMalformed: bytes cannot be decoded. The sender has a bug or is not Kiloraft. The
	// receiver closes the connection or refuses the command.
	ErrMalformed = codec.ErrMalformed
	// ErrBusy: too many requests, or too many bytes of them, are outstanding on the node or in
	// the client. Nothing was done. Try again after a backoff.
	ErrBusy = errors.New("busy: too many requests are outstanding; try again")
	// ErrDropped: the attempt had no effect and never will. For example, leadership moved or a
	// later attempt replaced it. Route the operation again and repeat it.
	ErrDropped = errors.New("the operation was dropped before it took effect; try again")
	// ErrUndetermined: the write may have taken effect, or may still do so. A later attempt of
	// the same operation gets the outcome. If the error is an OutcomeLostError, it does not:
	// read to find out, and repeat only what is idempotent.
	ErrUndetermined = errors.New("undetermined: the write may or may not have taken effect")
	// ErrUnavailable: the shard cannot serve now, because it has no leader or no majority, or
	// the node is stopping. Nothing was done. Try again, on another replica if possible.
	ErrUnavailable = errors.New("unavailable: no leader, no majority, or the node is stopping")
	// ErrStopped: the replica found corruption and has stopped. The log of its node has the
	// details. Try another replica.
	ErrStopped = errors.New("the replica stopped because its data is corrupt")
	// ErrFutureRevision: a read at a revision that is not allocated yet.
	ErrFutureRevision = errors.New("the revision is in the future: it is not allocated yet")
	// ErrNoRevision: no revision could be allocated, because the meta shard has no leader or no
	// majority. Nothing was done. Try again after a backoff.
	ErrNoRevision = errors.New("no revision can be allocated now: the meta shard has no leader or no majority; try again")
	// ErrSpansShards: the keys or the range of a command that is meant for one shard lie in several. Nothing
	// was done. Look up the shards, and divide the command.
	ErrSpansShards = errors.New("the keys of the command lie in several shards")
	// ErrRangeTooWide: a delete-range, or the ranges of a batch, would read more than
	// DeleteRangeVersionsMax keys. Nothing was done. Use smaller ranges, such as the pages of a scan.
	ErrRangeTooWide = errors.New("the range holds too many keys or new versions for one write; use smaller ranges, such as the pages of a scan")
	// ErrConflict: another transaction holds a key, and this one has to give way. Nothing was done. Begin
	// anew. Of the commands for shards, only those that nodes send get it.
	ErrConflict = errors.New("another transaction holds a key; begin anew")
	// ErrLeaseExists: a grant names the ID of a lease that exists, or is still ending. Nothing was done.
	ErrLeaseExists = errors.New("a lease with this ID exists; name another ID, or let the cluster choose one")
	// ErrTooManyLeases: the cluster has LeasesMax leases. Nothing was done. Grant again when some have ended.
	ErrTooManyLeases = errors.New("the cluster has reached its limit of " + words.Count(LeasesMax) + " leases; revoke some, or let keys share a lease")
	// ErrLeaseNotFound: the lease was never granted, has expired or was revoked. Nothing was done. Grant a
	// new one.
	ErrLeaseNotFound = errors.New("lease not found: it has expired, was revoked or was never granted; grant a new one")
	// ErrCompacted: a read at a revision below the GC threshold, or below a compaction that a client has asked for.
	ErrCompacted = errors.New("the revision is compacted: a client has compacted it, or it is older than the retention")
	// ErrRestoring: a restore is filling the shard, which serves nothing until that has ended. Nothing was done. Try
	// again after a backoff.
	ErrRestoring = errors.New("a restore is filling the cluster, and keys are served when it has ended; `kiloraft status` shows its progress")
	// ErrDenied is what every DeniedError wraps. It is never returned alone.
	ErrDenied = errors.New("denied")
)

// InvalidError is bad input: the call can never succeed as it is. Nothing was done. Its texts are for people; code asks RefusedInput.
type InvalidError struct {
	Field  string // what is wrong: "key", "value", "request", a flag
	Reason string // what is wrong with it, and the limit
}

func (e *InvalidError) Error() string { return e.Field + " " + e.Reason }

// CompactedError is ErrCompacted for a watch: events up to the GC threshold of a shard may be gone. Other shards may
// have higher thresholds. Read the latest state, and watch from its revision.
type CompactedError struct{ Threshold Revision }

func (e *CompactedError) Error() string {
	return fmt.Sprintf("the revision is compacted: events up to revision %d were compacted by a client, "+
		"or are older than the retention", e.Threshold)
}

// Unwrap returns ErrCompacted.
func (e *CompactedError) Unwrap() error { return ErrCompacted }

// CarriedOutError: an earlier attempt of the transaction was decided at Revision. Nothing was done. Only
// nodes get it, which then read what the attempt returned.
type CarriedOutError struct{ Revision Revision }

func (e *CarriedOutError) Error() string {
	return fmt.Sprintf("an earlier attempt was carried out at revision %d", e.Revision)
}

// OutcomeLostError is ErrUndetermined for good. What an earlier attempt may have written can no
// longer be found, so no later attempt gets the outcome either. This attempt did nothing.
type OutcomeLostError struct {
	Reason string // "it is older than the retention"
}

func (e *OutcomeLostError) Error() string { return ErrUndetermined.Error() + ": " + e.Reason }

// Unwrap returns ErrUndetermined.
func (e *OutcomeLostError) Unwrap() error { return ErrUndetermined }

// LeaderHint is what a node knows about a shard's leader. Zero fields are unknown.
type LeaderHint struct {
	Replica ReplicaID
	Node    NodeID
	Term    uint64
	Address string // of the node, for clients
}

// NotLeaderError: the attempt did not reach the leader in its term. Nothing was done. With a
// hint, repeat it there at once. Without one, try another replica after a short backoff.
type NotLeaderError struct {
	Shard  ID
	Leader LeaderHint
}

// name returns the name of a shard for errors.
func (id ID) name() string {
	if id == MetaID {
		return "the meta shard"
	}
	return fmt.Sprintf("shard %d", id)
}

func (e *NotLeaderError) Error() string {
	if e.Leader.Node == 0 {
		return fmt.Sprintf("%s has no known leader: a majority of its replicas must be up", e.Shard.name())
	}
	return fmt.Sprintf("shard %d is led by node %d (%s) in term %d", e.Shard, e.Leader.Node, e.Leader.Address, e.Leader.Term)
}

// WrongShardError: the attempt named a shard that is not here, an epoch that is not current, or
// a key outside the span. Nothing was done. Descriptors are those that the node knows for the
// key, perhaps none. Keep those that are newer than the known ones, and route again. If there are
// none, ask the directory.
//
// Leaders has what the node knows about the leader of each shard in Descriptors, at the same
// index. It may be shorter, or nil.
type WrongShardError struct {
	Shard       ID
	Descriptors []Descriptor
	Leaders     []LeaderHint
}

// Leader returns what is known about the leader of the shard in Descriptors[i].
func (e *WrongShardError) Leader(i int) LeaderHint {
	if i < len(e.Leaders) {
		return e.Leaders[i]
	}
	return LeaderHint{}
}

func (e *WrongShardError) Error() string {
	var s strings.Builder
	fmt.Fprintf(&s, "shard %d does not serve this key in this epoch here", e.Shard)
	for i := range e.Descriptors { // without their spans, whose bounds may be other users' keys
		fmt.Fprintf(&s, "; shard %d is at epoch %v", e.Descriptors[i].ID, e.Descriptors[i].Epoch)
	}
	return s.String()
}

// DeniedError: the caller lacks the role or the permission for the call, or one side of a connection does not
// accept the other's certificate or version. Nothing was done. Trying again does not help until the
// policy, the certificates or the binary change.
type DeniedError struct{ Reason string }

func (e *DeniedError) Error() string { return "denied: " + e.Reason }

// Unwrap returns ErrDenied.
func (e *DeniedError) Unwrap() error { return ErrDenied }

// NoClusterError: the node has an empty store and belongs to no cluster yet. Nothing was done. Try
// another node.
type NoClusterError struct{ WaitsFor string }

func (e *NoClusterError) Error() string {
	return "the node belongs to no cluster yet; it waits for " + e.WaitsFor
}

// NotReadyError: a valid change of a shard's replicas, span or leadership is refused temporarily,
// because a learner is not caught up or a majority would be lost. Nothing was done. Try again
// when the reason is gone, or make another change.
type NotReadyError struct {
	Shard  ID // 0: the reason is not about one shard
	Reason string
}

func (e *NotReadyError) Error() string {
	if e.Shard == 0 {
		return e.Reason
	}
	return fmt.Sprintf("shard %d is not ready for this: %s", e.Shard, e.Reason)
}

// DiskFullError: a write that stores a value is refused, because the disk of a node with a replica
// of the shard is full. This attempt did nothing. Delete data, enlarge the disk or add a node, and
// write again once the node has free space. Reads and deletes are served in the meantime, and
// small updates while half of the disk's reserve is left.
type DiskFullError struct{ Node NodeID }

func (e *DiskFullError) Error() string {
	return fmt.Sprintf("the disk of node %d is full: reads and deletes still work, and small updates while its reserve lasts; "+
		"other writes resume when it has free space; delete data, enlarge the disk or add a node (`kiloraft doctor` shows what takes the space)", e.Node)
}

// InternalError is an unexpected failure of the server. A write may have taken effect.
type InternalError struct{ Reason string }

func (e *InternalError) Error() string { return "internal: " + e.Reason }

// errorCode identifies an error on the wire. Codes are never reused.
type errorCode byte

const (
	codeOK             errorCode = 0
	codeInvalid        errorCode = 1
	codeNotLeader      errorCode = 2
	codeWrongShard     errorCode = 3
	codeBusy           errorCode = 4
	codeDropped        errorCode = 5
	codeUndetermined   errorCode = 6
	codeUnavailable    errorCode = 7
	codeStopped        errorCode = 8
	codeFutureRevision errorCode = 9
	codeCompacted      errorCode = 10
	codeMalformed      errorCode = 11
	codeInternal       errorCode = 12
	codeNoRevision     errorCode = 13
	codeSpansShards    errorCode = 14
	codeDenied         errorCode = 15
	codeOutcomeLost    errorCode = 16
	codeRangeTooWide   errorCode = 17
	codeNotReady       errorCode = 18
	codeNoCluster      errorCode = 19
	codeDiskFull       errorCode = 20
	codeConflict       errorCode = 21
	codeCarriedOut     errorCode = 22
	codeCompactedUpTo  errorCode = 23
	codeLeaseNotFound  errorCode = 25
	codeLeaseExists    errorCode = 26
	codeTooManyLeases  errorCode = 27
	codeRestoring      errorCode = 28
	codeQuota          errorCode = 29
	codeRateLimit      errorCode = 30
	codeStandby        errorCode = 31
	codeOutdatedPolicy errorCode = 32
)

var codesOfErrors = []struct {
	code errorCode
	err  error
}{
	{codeBusy, ErrBusy}, {codeDropped, ErrDropped}, {codeUndetermined, ErrUndetermined},
	{codeUnavailable, ErrUnavailable}, {codeStopped, ErrStopped}, {codeFutureRevision, ErrFutureRevision},
	{codeCompacted, ErrCompacted}, {codeMalformed, ErrMalformed}, {codeNoRevision, ErrNoRevision},
	{codeSpansShards, ErrSpansShards}, {codeRangeTooWide, ErrRangeTooWide}, {codeConflict, ErrConflict},
	{codeLeaseNotFound, ErrLeaseNotFound}, {codeLeaseExists, ErrLeaseExists}, {codeTooManyLeases, ErrTooManyLeases},
	{codeRestoring, ErrRestoring}, {codeStandby, ErrStandby}, {codeOutdatedPolicy, policyseq.ErrOutdated},
}

// AppendError appends the encoding of err, which may be nil. An error outside the closed set
// becomes an InternalError with its message. At most 64 descriptors of a WrongShardError are
// encoded.
func AppendError(b []byte, err error) []byte {
	if err == nil {
		return append(b, byte(codeOK))
	}
	if err == ErrBusy { // an overloaded node sends it more often than results
		return append(b, byte(codeBusy))
	}
	if limited, ok := errors.AsType[*RateLimitError](err); ok { // first: it comes in floods, and the targets below are allocated
		return appendRateLimit(append(b, byte(codeRateLimit)), limited)
	}
	var invalid *InvalidError
	var notLeader *NotLeaderError
	var wrongShard *WrongShardError
	var denied *DeniedError
	var lost *OutcomeLostError
	var notReady *NotReadyError
	var noCluster *NoClusterError
	var diskFull *DiskFullError
	var quota *QuotaError
	var carriedOut *CarriedOutError
	var compacted *CompactedError
	switch {
	case errors.As(err, &compacted):
		return codec.AppendUvarints(append(b, byte(codeCompactedUpTo)), uint64(compacted.Threshold))
	case errors.As(err, &carriedOut):
		return codec.AppendUvarints(append(b, byte(codeCarriedOut)), uint64(carriedOut.Revision))
	case errors.As(err, &diskFull):
		return codec.AppendUvarints(append(b, byte(codeDiskFull)), uint64(diskFull.Node))
	case errors.As(err, &quota):
		return codec.AppendUvarints(codec.AppendBytes(append(b, byte(codeQuota)), quota.Prefix), quota.Keys, quota.Bytes)
	case errors.As(err, &denied):
		return codec.AppendBytes(append(b, byte(codeDenied)), denied.Reason)
	case errors.As(err, &noCluster):
		return codec.AppendBytes(append(b, byte(codeNoCluster)), noCluster.WaitsFor)
	case errors.As(err, &lost):
		return codec.AppendBytes(append(b, byte(codeOutcomeLost)), lost.Reason)
	case errors.As(err, &invalid):
		b = append(b, byte(codeInvalid))
		b = codec.AppendBytes(b, invalid.Field)
		return codec.AppendBytes(b, invalid.Reason)
	case errors.As(err, &notLeader):
		b = append(b, byte(codeNotLeader))
		return appendLeader(codec.AppendUvarints(b, uint64(notLeader.Shard)), notLeader.Leader)
	case errors.As(err, &wrongShard):
		b = append(b, byte(codeWrongShard))
		// With more descriptors than the decoder accepts, the whole frame would be malformed.
		known := wrongShard.Descriptors[:min(len(wrongShard.Descriptors), descriptorsPerErrorMax)]
		b = codec.AppendUvarints(b, uint64(wrongShard.Shard), uint64(len(known)))
		for i := range known {
			b = codec.AppendBytes(b, AppendDescriptor(nil, &known[i]))
			b = appendLeader(b, wrongShard.Leader(i))
		}
		return b
	case errors.As(err, &notReady):
		b = codec.AppendUvarints(append(b, byte(codeNotReady)), uint64(notReady.Shard))
		return codec.AppendBytes(b, notReady.Reason)
	}
	for _, c := range codesOfErrors {
		if errors.Is(err, c.err) {
			return append(b, byte(c.code))
		}
	}
	var internal *InternalError
	if !errors.As(err, &internal) {
		internal = &InternalError{Reason: err.Error()}
	}
	return codec.AppendBytes(append(b, byte(codeInternal)), internal.Reason)
}

func appendLeader(b []byte, l LeaderHint) []byte {
	b = codec.AppendUvarints(b, uint64(l.Replica), uint64(l.Node), l.Term)
	return codec.AppendBytes(b, l.Address)
}

func (r *reader) leader() LeaderHint {
	return LeaderHint{Replica: ReplicaID(r.Uvarint()), Node: NodeID(r.Uvarint()), Term: r.Uvarint(), Address: string(r.Bytes())}
}

// DecodeError decodes what AppendError appended. sent is the encoded error. err is one of
// decoding, and wraps ErrMalformed.
func DecodeError(b []byte) (sent, err error) {
	r := newReader(b)
	sent = r.error()
	return sent, r.Done()
}

// descriptorsPerErrorMax bounds the descriptors of one WrongShardError.
const descriptorsPerErrorMax = 64

func (r *reader) error() error {
	code := errorCode(r.Byte())
	switch code {
	case codeOK:
		return nil
	case codeInvalid:
		return &InvalidError{Field: string(r.Bytes()), Reason: string(r.Bytes())}
	case codeNotLeader:
		return &NotLeaderError{Shard: ID(r.Uvarint()), Leader: r.leader()}
	case codeWrongShard:
		e := &WrongShardError{Shard: ID(r.Uvarint())}
		n := r.Uvarint()
		if n > descriptorsPerErrorMax {
			r.Fail("%d descriptors in one error", n)
			return nil
		}
		for range n {
			d, err := DecodeDescriptor(r.Bytes())
			if err != nil {
				r.Fail("%v", err)
				return nil
			}
			e.Descriptors = append(e.Descriptors, d)
			e.Leaders = append(e.Leaders, r.leader())
		}
		return e
	case codeDenied:
		return &DeniedError{Reason: string(r.Bytes())}
	case codeNoCluster:
		return &NoClusterError{WaitsFor: string(r.Bytes())}
	case codeNotReady:
		return &NotReadyError{Shard: ID(r.Uvarint()), Reason: string(r.Bytes())}
	case codeInternal:
		return &InternalError{Reason: string(r.Bytes())}
	case codeCompactedUpTo:
		return &CompactedError{Threshold: r.revision()}
	case codeCarriedOut:
		return &CarriedOutError{Revision: r.revision()}
	case codeDiskFull:
		return &DiskFullError{Node: NodeID(r.Uvarint())}
	case codeQuota:
		return &QuotaError{Prefix: string(r.Bytes()), Keys: r.Uvarint(), Bytes: r.Uvarint()}
	case codeRateLimit:
		return r.rateLimit()
	case codeOutcomeLost:
		return &OutcomeLostError{Reason: string(r.Bytes())}
	}
	for _, c := range codesOfErrors {
		if c.code == code {
			return c.err
		}
	}
	r.Fail("error code %d", code)
	return nil
}
