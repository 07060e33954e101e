package shard

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"fmt"
	"math"
	"strconv"
	"time"

	"github.com/kiloraft/kiloraft/internal/codec"
	"github.com/kiloraft/kiloraft/internal/words"
)

// Kinds of commands about leases on keys. Their arguments are in Command.Leases, and Result.Value is an
// encoded LeaseResult. None of them enters a log. The meta shard's leader serves all but KindFindLeased
// (package replica/lessor).
const (
	KindGrant      Kind = 26 // ID or 0, TTL; returns the lease
	KindRevoke     Kind = 27 // ID; returns when the lease and its keys are gone, with the revision of the deletes
	KindKeepAlive  Kind = 28 // IDs; returns a lease for each, with TTL 0 if it is not alive
	KindTimeToLive Kind = 29 // ID; returns the lease
	KindLeaseKeys  Kind = 30 // From; returns a page of the keys of From.Lease
	KindListLeases Kind = 31 // From.Lease; returns a page of leases
	KindDeadLeases Kind = 32 // IDs; returns those that are not alive
	KindEndOrphans Kind = 33 // IDs that keys name; ends those without a record
	// KindFindLeased is for a node, not for a shard: IDs in order, From, Start, Closed. It returns the spans of the
	// shards that the node leads from Start on, and a page of the keys in them that have one of the leases.
	KindFindLeased Kind = 34
	// KindAttaching is KindDeadLeases for the Keys of puts. It returns the leases that are not alive, with TTL 0, and
	// with their TTL those for which every put has to ask. With a User it is KindMayAttach first, from cluster
	// version 16 on.
	KindAttaching Kind = 35
	KindMayAttach Kind = 36 // IDs, User; fails unless the user may attach keys to the leases
)

// IsVouchedForLessor reports whether a node's request to the lessor has a voucher. Such a command neither begins nor
// ends a lease.
func (k Kind) IsVouchedForLessor() bool {
	return k == KindDeadLeases || k == KindAttaching || k == KindMayAttach ||
		k == KindKeepAlive || k == KindTimeToLive || k == KindLeaseKeys
}

// Limits of leases. Those of the time to live are etcd's.
const (
	LeaseTTLMin = 2 * time.Second             // a shorter time to live becomes this
	LeaseTTLMax = 9_000_000_000 * time.Second // about 285 years
	LeasesMax   = 1_000_000                   // in a cluster
	LeaseIDsMax = 10_000                      // in one command
)

// leaseUserBytesMax is auth.NameBytesMax.
const leaseUserBytesMax = 255

// String returns id as 16 hexadecimal digits, as etcdctl does.
func (id LeaseID) String() string { return fmt.Sprintf("%016x", uint64(id)) }

// ParseLeaseID parses the notation that String returns. Leading zeros may be missing.
func ParseLeaseID(s string) (LeaseID, error) {
	id, err := strconv.ParseUint(s, 16, 63)
	if err != nil || id == 0 {
		return 0, &InvalidError{Field: "lease", Reason: fmt.Sprintf("%.40q is not a hexadecimal number from 1 to %v", s, MaxLeaseID)}
	}
	return LeaseID(id), nil
}

// Lease is the state of a lease on keys at one moment.
type Lease struct {
	ID        LeaseID
	TTL       time.Duration // what a grant and each keep-alive give it
	Remaining time.Duration // until it expires, on the clock of the meta shard's leader
	Ending    bool          // it has expired or is revoked, and some of its keys may not be deleted yet
}

// LeasedKey is a full key whose newest value names a lease, or a position in a list of such keys.
type LeasedKey struct {
	Lease LeaseID
	Key   []byte
	// Revision is that of the value. It is 0 in a position, and unless LeaseRequest.WithRevisions has asked for it.
	Revision Revision
	// End is set only in a KindAttaching, for an append: it attaches one key of [Key, End).
	End []byte
}

func (k LeasedKey) isRange() bool { return k.End != nil }

// Compare orders leased keys by lease, then by key.
func (k LeasedKey) Compare(o LeasedKey) int {
	return cmp.Or(cmp.Compare(k.Lease, o.Lease), bytes.Compare(k.Key, o.Key))
}

// LeaseRequest has the arguments of a command about leases. Each kind names those that it uses.
type LeaseRequest struct {
	ID     LeaseID
	IDs    []LeaseID   // at most LeaseIDsMax
	Keys   []LeasedKey // at most LeaseIDsMax
	TTL    time.Duration
	From   LeasedKey // where the page begins
	Start  []byte    // full key
	Closed Revision  // the shards must have all their writes up to this revision
	// User is on whose behalf a node asks. A client leaves it empty, and the server takes it from the
	// client's stream. A request without a user may do everything.
	User string
	// Ownerless marks a request of a restore or an import. It needs root, and is encoded as an empty User. A grant gives
	// its lease no owner. From cluster version 15 on, a grant, revoke or keep-alive may name a shared
	// lease only with this mark.
	Ownerless bool

	// The following are for KindFindLeased. They follow an empty User.

	KeysPerLease  uint64 // the page skips the further keys of a lease after so many; 0: it skips none
	WithRevisions bool   // asks for LeasedKey.Revision

	// Ending says that the keys are to be deleted. The page may then include keys that a
	// transaction is detaching from their lease, and the result has SlowSpans.
	Ending bool
}

func (q *LeaseRequest) hasSearchOptions() bool {
	return q.KeysPerLease != 0 || q.WithRevisions || q.Ending
}

// LeaseResult is the result of a command about leases.
type LeaseResult struct {
	Leases []Lease
	Keys   []LeasedKey // in order
	Spans  []Span      // in order
	Next   LeasedKey   // From of the next page; its Lease is 0 after the last one

	// SlowSpans are those of the shards that the node leads, but that were too busy to be searched in time.
	SlowSpans []Span

	// Newest was the cluster's newest revision during the command, before the lessor looked at a lease.
	// AppendLeaseResult omits it: it is the ReadAt of the Result.
	Newest Revision

	// The following are of a revoke. AppendLeaseResult omits them: they are the Revision and Found of its Result.

	Revision     Revision // of the last deletes; 0 if there were none, or if it is not known
	RevisionLost bool     // keys may have been deleted at a revision that is not known
}

func (c *Command) checkLeases() error {
	q := c.Leases
	switch {
	case q == nil:
		return &InvalidError{Field: "lease", Reason: "is missing"}
	case q.TTL < 0 || q.TTL > LeaseTTLMax:
		return &InvalidError{Field: "time to live", Reason: "is negative or above the limit of 9,000,000,000 seconds (285 years)"}
	case len(q.IDs) > LeaseIDsMax:
		return &InvalidError{Field: "request", Reason: fmt.Sprintf("names %s leases, the limit is %s", words.Count(len(q.IDs)), words.Count(LeaseIDsMax))}
	case max(len(q.From.Key), len(q.Start)) > 1+KeyBytesMax:
		return &InvalidError{Field: "page", Reason: "begins at a position that is longer than any key"}
	case len(q.User) > leaseUserBytesMax:
		return &InvalidError{Field: "user", Reason: "is longer than any name"}
	case q.Ownerless && ((!c.Kind.ChangesLease() && c.Kind != KindKeepAlive) || q.User != ""):
		return &InvalidError{Field: "command", Reason: "is marked as a restore's, and changes no lease or names a user"}
	case len(q.Keys) > LeaseIDsMax || (len(q.Keys) > 0 && c.Kind != KindAttaching):
		return &InvalidError{Field: "command", Reason: "names more leased keys than its kind allows"}
	case q.hasSearchOptions() && c.Kind != KindFindLeased:
		return &InvalidError{Field: "command", Reason: "has the options of a search for leased keys, and is none"}
	case c.Kind == KindFindLeased && q.Closed == 0:
		return &InvalidError{Field: "revision", Reason: "is missing"}
	}
	largest := max(q.ID, q.From.Lease)
	for _, id := range q.IDs {
		largest = max(largest, id)
	}
	for _, k := range q.Keys {
		if err := CheckKey(k.Key); err != nil {
			return err
		}
		if k.isRange() {
			if err := checkRange(k.Key, k.End); err != nil {
				return err
			}
		}
		largest = max(largest, k.Lease)
	}
	if largest > MaxLeaseID {
		return &InvalidError{Field: "lease", Reason: fmt.Sprintf("has the ID %v, the limit is %v", largest, MaxLeaseID)}
	}
	return nil
}

func appendLeaseRequest(b []byte, q *LeaseRequest) []byte {
	b = codec.AppendUvarints(b, uint64(q.ID), uint64(q.TTL), uint64(q.Closed))
	b = codec.AppendBytes(appendLeasedKey(b, q.From), q.Start)
	b = codec.AppendUvarints(b, uint64(len(q.IDs)))
	for _, id := range q.IDs {
		b = binary.BigEndian.AppendUint64(b, uint64(id))
	}
	if q.User != "" || q.Ownerless || q.hasSearchOptions() {
		b = codec.AppendBytes(b, q.User)
	}
	if q.hasSearchOptions() {
		b = appendBool(codec.AppendUvarints(b, q.KeysPerLease), q.WithRevisions)
	}
	if q.Ending {
		b = appendBool(b, true)
	}
	return b
}

// endFollows is set in the lease of an encoded LeasedKey that has an End. No ID has this bit.
const endFollows = MaxLeaseID + 1

func appendAttaching(b []byte, q *LeaseRequest) []byte {
	b = codec.AppendUvarints(b, uint64(len(q.Keys)))
	for _, k := range q.Keys {
		if k.isRange() {
			k.Lease |= endFollows
			b = codec.AppendBytes(appendLeasedKey(b, k), k.End)
		} else {
			b = appendLeasedKey(b, k)
		}
	}
	return appendLeaseRequest(b, q)
}

func (r *reader) attaching() *LeaseRequest {
	keys := readList(r, 9, func() LeasedKey {
		k := r.leasedKey()
		if k.Lease&endFollows != 0 {
			if k.Lease, k.End = k.Lease&^endFollows, r.Bytes(); len(k.End) == 0 {
				r.Fail("a range of leased keys without an end")
			}
		}
		return k
	})
	q := r.leaseRequest()
	q.Keys = keys
	return q
}

func (r *reader) leaseRequest() *LeaseRequest {
	q := &LeaseRequest{ID: LeaseID(r.Uvarint()), TTL: r.duration(), Closed: r.revision(), From: r.leasedKey(), Start: r.Bytes(),
		IDs: readList(r, 8, func() LeaseID { return LeaseID(r.Uint64()) })}
	if r.Len() > 0 {
		q.User = string(r.Bytes())
		q.Ownerless = q.User == "" && r.Len() == 0
	}
	if r.Len() > 0 {
		q.KeysPerLease, q.WithRevisions = r.Uvarint(), r.bool()
		if r.Len() > 0 {
			q.Ending = r.bool()
			if !q.Ending {
				r.Fail("an unset option of a search")
			}
		}
		if !q.hasSearchOptions() {
			r.Fail("empty options of a search")
		}
	}
	return q
}

// AppendLeaseResult appends the encoding of res to b.
func AppendLeaseResult(b []byte, res *LeaseResult) []byte {
	b = codec.AppendUvarints(b, uint64(len(res.Leases)))
	for _, l := range res.Leases {
		b = binary.BigEndian.AppendUint64(b, uint64(l.ID))
		b = appendBool(codec.AppendUvarints(b, uint64(l.TTL), uint64(l.Remaining)), l.Ending)
	}
	b = codec.AppendUvarints(b, uint64(len(res.Keys)))
	for _, k := range res.Keys {
		b = appendLeasedKey(b, k)
	}
	b = appendLeasedKey(appendSpans(b, res.Spans), res.Next)
	if len(res.SlowSpans) > 0 {
		b = appendSpans(append(b, slowSpansTag), res.SlowSpans)
	}
	if len(res.Keys) > 0 && res.Keys[0].Revision != 0 { // then all have one
		for _, k := range res.Keys {
			b = codec.AppendUvarints(b, uint64(k.Revision))
		}
	}
	return b
}

// DecodeLeaseResult decodes what AppendLeaseResult appended. The result's keys alias b.
func DecodeLeaseResult(b []byte) (LeaseResult, error) {
	r := newReader(b)
	res := LeaseResult{
		Leases: readList(&r, 11, func() Lease {
			return Lease{ID: LeaseID(r.Uint64()), TTL: r.duration(), Remaining: r.duration(), Ending: r.bool()}
		}),
		Keys: readList(&r, 11, func() LeasedKey {
			k := r.leasedKey()
			if err := CheckKey(k.Key); err != nil {
				r.Fail("%v", err)
			}
			return k
		}),
		Spans: r.spans(),
		Next:  r.leasedKey(),
	}
	if r.Len() > 0 && b[len(b)-r.Len()] == slowSpansTag {
		r.Byte()
		res.SlowSpans = r.spans()
		if len(res.SlowSpans) == 0 {
			r.Fail("an empty list of slow spans")
		}
	}
	if r.Len() > 0 {
		for i := range res.Keys {
			res.Keys[i].Revision = r.revision()
			if res.Keys[i].Revision == 0 {
				r.Fail("a leased key with revision 0")
			}
		}
	}
	return res, r.Done()
}

// slowSpansTag precedes LeaseResult.SlowSpans. The revisions that may follow instead never begin with this byte.
const slowSpansTag = 0

func appendSpans(b []byte, spans []Span) []byte {
	b = codec.AppendUvarints(b, uint64(len(spans)))
	for _, s := range spans {
		b = codec.AppendBytes(codec.AppendBytes(b, s.Start), s.End)
	}
	return b
}

func (r *reader) spans() []Span {
	return readList(r, 2, func() Span { return Span{Start: r.Bytes(), End: r.Bytes()} })
}

func appendLeasedKey(b []byte, k LeasedKey) []byte {
	return codec.AppendBytes(binary.BigEndian.AppendUint64(b, uint64(k.Lease)), k.Key)
}

func (r *reader) leasedKey() LeasedKey { return LeasedKey{Lease: LeaseID(r.Uint64()), Key: r.Bytes()} }

func (r *reader) duration() time.Duration {
	v := r.Uvarint()
	if v > math.MaxInt64 {
		r.Fail("duration of %d ns", v)
		return 0
	}
	return time.Duration(v)
}

// readList reads a count, and as many elements. Each has at least bytesMin bytes.
func readList[T any](r *reader, bytesMin int, element func() T) []T {
	n := r.Uvarint()
	if n > uint64(r.Len()/bytesMin) {
		r.Fail("%d elements in %d bytes", n, r.Len())
	}
	if n == 0 || r.Err() != nil {
		return nil
	}
	list := make([]T, n)
	for i := range list {
		list[i] = element()
	}
	return list
}
