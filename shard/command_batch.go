package shard

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"
	"sort"

	"github.com/kiloraft/kiloraft/internal/codec"
	"github.com/kiloraft/kiloraft/internal/words"
)

// CompareKind is what a Compare requires of a key, or of a range.
type CompareKind byte

const (
	CompareValue    CompareKind = 1 // the key has this value
	CompareRevision CompareKind = 2 // the key has a value, written at this revision
	CompareAbsent   CompareKind = 3 // the key has no value
	ComparePresent  CompareKind = 4 // the key has a value
	// CompareUnchanged: no key of [Key, End) was written or deleted after Revision. If Revision is
	// below the shard's GC threshold, the batch is refused with ErrCompacted.
	CompareUnchanged CompareKind = 5
	ComparePredicate CompareKind = 6 // Predicate holds for the key
)

// Compare is a condition on one key or range. It sees the state before the batch.
type Compare struct {
	Kind      CompareKind
	Key       []byte     // full key
	End       []byte     // CompareUnchanged
	Value     []byte     // CompareValue
	Revision  Revision   // CompareRevision, CompareUnchanged
	Predicate *Predicate // ComparePredicate
}

// BatchOp is one operation of a batch. It sees what the operations before it have done.
type BatchOp struct {
	// Kind is KindPut, KindAdd, KindGet or a kind of delete; for a range KindScan, KindDeleteRange, KindDeleteAll or
	// KindAppend.
	Kind Kind
	// Offset is how far the revision of a put or a delete is above the batch's first one (ordered_batch.go).
	Offset uint16

	// For KindAppend; see NewAppend:
	PrefixBytes, Position uint16
	Suffix                []byte

	Key   []byte // full key; the start of a range
	End   []byte // of a range
	Value []byte // KindPut, KindAppend
	Delta int64  // KindAdd

	Lease    LeaseID  // KindPut, KindAdd, KindAppend, KindDeleteLeased, KindDeleteAll
	Revision Revision // KindDeleteLeased, KindDeleteAll

	// For KindScan:
	Limit    uint64 // rows; 0: all of the range
	Reverse  bool   // from End down to Key
	KeysOnly bool   // rows without values

	// SkipsWritten makes a KindDeleteRange or a KindDeleteAll leave out the single keys that its list has written. So a
	// list can replace the keys of a range without one delete for each gap between its puts. No write of a single key
	// follows such an operation.
	SkipsWritten bool
}

// IsWrite reports whether the operation can change a key.
func (o *BatchOp) IsWrite() bool { return o.Kind != KindGet && o.Kind != KindScan }

// StoresValue reports whether the operation gives its key a value.
func (o *BatchOp) StoresValue() bool {
	return o.Kind == KindPut || o.Kind == KindAdd || o.Kind == KindAppend
}

// IsOnRange reports whether the operation reads or deletes the keys of a range. An append only writes one of them.
func (o *BatchOp) IsOnRange() bool { return o.End != nil && o.Kind != KindAppend }

// keys returns the keys that the operation is about.
func (o *BatchOp) keys() KeyRange { return KeyRange{o.Key, o.End} }

func (x *Compare) keys() KeyRange { return KeyRange{x.Key, x.End} }

// KeyRange is what a part of a batch is about: all full keys in [Start, End), or Start alone if End is
// nil.
type KeyRange struct{ Start, End []byte }

// startsBefore reports whether r has keys below the end of o.
func (r KeyRange) startsBefore(o KeyRange) bool {
	if o.End == nil {
		return bytes.Compare(r.Start, o.Start) <= 0
	}
	return bytes.Compare(r.Start, o.End) < 0
}

// Overlaps reports whether r and o share a key. Neither is empty.
func (r KeyRange) Overlaps(o KeyRange) bool { return r.startsBefore(o) && o.startsBefore(r) }

// overlapsAny reports whether r shares a key with some ranges, which are in order and do not overlap.
func (r KeyRange) overlapsAny(sorted []KeyRange) bool {
	i := sort.Search(len(sorted), func(i int) bool { return r.startsBefore(sorted[i]) })
	return i < len(sorted) && sorted[i].startsBefore(r)
}

// within reports whether all of r lies in s.
func (r KeyRange) within(s Span) bool {
	if r.End == nil {
		return s.Contains(r.Start)
	}
	return bytes.Compare(r.Start, r.End) < 0 && s.Covers(Span(r))
}

const (
	opReverse  = 1 << 0
	opKeysOnly = 1 << 1
	opKnown    = 1<<2 - 1
)

// These numbers stand in the place of an operation's Kind, and exist only in its encoding. No Kind may have them.
const (
	opOffset       = 66 // the Offset follows, and then the operation
	opAddWithLease = 67 // KindAdd, followed by its Lease
	opSkipsWritten = 68 // an operation with SkipsWritten follows
)

func appendBatch(b []byte, c *Command) []byte {
	b = codec.AppendUvarints(b, uint64(len(c.Compares)), uint64(len(c.Then)), uint64(len(c.Else)))
	for i := range c.Compares {
		x := &c.Compares[i]
		b = append(b, byte(x.Kind))
		b = codec.AppendBytes(b, x.Key)
		switch x.Kind {
		case CompareValue:
			b = codec.AppendBytes(b, x.Value)
		case ComparePredicate:
			b = appendPredicate(b, x.Predicate)
		case CompareRevision:
			b = codec.AppendUvarints(b, uint64(x.Revision))
		case CompareUnchanged:
			b = codec.AppendBytes(b, x.End)
			b = codec.AppendUvarints(b, uint64(x.Revision))
		}
	}
	for _, ops := range [...][]BatchOp{c.Then, c.Else} {
		for i := range ops {
			b = appendBatchOp(b, &ops[i])
		}
	}
	return b
}

func appendBatchOp(b []byte, o *BatchOp) []byte {
	if o.hasOffset() {
		b = codec.AppendUvarints(append(b, byte(opOffset)), uint64(o.Offset))
	}
	if o.SkipsWritten {
		b = append(b, opSkipsWritten)
	}
	kind := o.Kind
	if o.isAddWithLease() {
		kind = opAddWithLease
	}
	b = codec.AppendBytes(append(b, byte(kind)), o.Key)
	switch kind {
	case KindPut:
		b = codec.AppendUvarints(codec.AppendBytes(b, o.Value), uint64(o.Lease))
	case KindAdd:
		b = codec.AppendUvarints(b, uint64(o.Delta))
	case opAddWithLease:
		b = codec.AppendUvarints(b, uint64(o.Delta), uint64(o.Lease))
	case KindAppend:
		b = codec.AppendBytes(codec.AppendBytes(codec.AppendBytes(b, o.End), o.Suffix), o.Value)
		b = codec.AppendUvarints(b, uint64(o.PrefixBytes), uint64(o.Position), uint64(o.Lease))
	case KindDeleteLeased:
		b = codec.AppendUvarints(b, uint64(o.Lease), uint64(o.Revision))
	case KindDeleteRange:
		b = codec.AppendBytes(b, o.End)
	case KindDeleteAll:
		b = codec.AppendUvarints(codec.AppendBytes(b, o.End), uint64(o.Lease), uint64(o.Revision))
	case KindScan:
		b = codec.AppendBytes(b, o.End)
		var flags byte
		if o.Reverse {
			flags |= opReverse
		}
		if o.KeysOnly {
			flags |= opKeysOnly
		}
		b = codec.AppendUvarints(append(b, flags), o.Limit)
	}
	return b
}

// batch decodes what appendBatch appended.
func (r *reader) batch(c *Command) {
	compares, then, otherwise := r.Uvarint(), r.Uvarint(), r.Uvarint()
	// Each element has at least two bytes here, and many times as much in memory.
	most := uint64(r.Len()) / 2
	if compares > min(most, batchComparesMax) || max(then, otherwise) > min(most, BatchListMax) {
		r.Fail("%d compares and %d and %d operations in %d bytes", compares, then, otherwise, r.Len())
		return
	}
	if compares > 0 {
		c.Compares = make([]Compare, compares)
	}
	for i := range c.Compares {
		x := &c.Compares[i]
		x.Kind, x.Key = CompareKind(r.Byte()), r.Bytes()
		switch x.Kind {
		case CompareValue:
			x.Value = r.Bytes()
		case CompareRevision:
			x.Revision = r.revision()
		case CompareUnchanged:
			x.End, x.Revision = r.Bytes(), r.revision()
		case ComparePredicate:
			x.Predicate = r.predicate()
		case CompareAbsent, ComparePresent:
		default:
			r.Fail("compare kind %d", x.Kind)
		}
	}
	c.Then, c.Else = r.batchOps(then), r.batchOps(otherwise)
}

func (r *reader) batchOps(n uint64) []BatchOp {
	if n == 0 || r.Err() != nil {
		return nil
	}
	ops := make([]BatchOp, n)
	for i := range ops {
		o := &ops[i]
		if o.Kind = Kind(r.Byte()); o.Kind == opOffset {
			o.Offset, o.Kind = r.offset(), Kind(r.Byte())
		}
		if o.Kind == opSkipsWritten {
			o.SkipsWritten, o.Kind = true, Kind(r.Byte())
		}
		o.Key = r.Bytes()
		switch o.Kind {
		case KindPut:
			o.Value, o.Lease = r.Bytes(), r.lease()
		case KindAdd:
			o.Delta = int64(r.Uvarint())
		case opAddWithLease:
			if o.Kind, o.Delta, o.Lease = KindAdd, int64(r.Uvarint()), r.lease(); o.Lease == 0 {
				r.Fail("an add with lease 0")
			}
		case KindAppend:
			o.End, o.Suffix, o.Value = r.Bytes(), r.Bytes(), r.Bytes()
			prefix, position := r.Uvarint(), r.Uvarint()
			if prefix > uint64(min(len(o.Key), KeyBytesMax)) || position >= BatchListMax {
				r.Fail("append %d with a prefix of %d bytes", position, prefix)
				return nil
			}
			o.PrefixBytes, o.Position, o.Lease = uint16(prefix), uint16(position), r.lease()
		case KindDeleteLeased:
			o.Lease, o.Revision = r.lease(), r.revision()
		case KindDelete, KindDeleteIfPresent, KindGet:
		case KindDeleteRange:
			o.End = r.Bytes()
		case KindDeleteAll:
			o.End, o.Lease, o.Revision = r.Bytes(), r.lease(), r.revision()
		case KindScan:
			o.End = r.Bytes()
			flags := r.Byte()
			if r.Err() == nil && flags&^opKnown != 0 {
				r.Fail("flags %#x of a scan in a batch", flags)
			}
			o.Reverse, o.KeysOnly, o.Limit = flags&opReverse != 0, flags&opKeysOnly != 0, r.Uvarint()
		default:
			r.Fail("operation of kind %d in a batch", o.Kind)
		}
	}
	return ops
}

func (r *reader) offset() uint16 {
	offset := r.Uvarint()
	if offset == 0 || offset >= BatchListMax {
		r.Fail("offset %d in a batch", offset)
	}
	return uint16(offset)
}

// NewestCompared returns the newest revision of a compare that asks what was written since, or 0.
func (c *Command) NewestCompared() (newest Revision) {
	for i := range c.Compares {
		if x := &c.Compares[i]; x.Kind == CompareUnchanged {
			newest = max(newest, x.Revision)
		}
	}
	return newest
}

// Elements returns the number of compares and operations.
func (c *Command) Elements() int { return len(c.Compares) + len(c.Then) + len(c.Else) }

func (c *Command) exceedsListsBeforeV15() bool {
	return max(len(c.Then), len(c.Else)) > batchListMaxBeforeV15 || len(c.Compares) > batchComparesMaxBeforeV15
}

// isLong reports whether a batch has so many elements that its shares need a bound.
func (c *Command) isLong() bool { return c.Elements() > BatchOpsMax }

// checkBatch refuses a batch without operations, one that is too large, and one whose outcome
// would depend on the order of its writes.
func (c *Command) checkBatch() error {
	switch longest := max(len(c.Then), len(c.Else)); {
	case longest == 0:
		return InputBatch.Invalidf("has no operation in either list")
	case longest > BatchListMax:
		return InputBatch.Invalidf("has %s operations in one list, the limit is %s",
			words.Count(longest), words.Count(BatchListMax))
	case len(c.Compares) > batchComparesMax:
		return InputBatch.Invalidf("has %s compares, the limit is %s",
			words.Count(len(c.Compares)), words.Count(batchComparesMax))
	}
	bytes := 0
	for i := range c.Compares {
		x := &c.Compares[i]
		bytes += len(x.Key) + len(x.End) + len(x.Value) + batchOpOverhead
		if x.Predicate != nil {
			bytes += len(x.Predicate.Value)
		}
		if err := x.check(); err != nil {
			return err
		}
	}
	for _, ops := range [...][]BatchOp{c.Then, c.Else} {
		for i := range ops {
			o := &ops[i]
			bytes += len(o.Key) + len(o.End) + len(o.Suffix) + len(o.Value) + batchOpOverhead
			if err := o.check(); err != nil {
				return err
			}
		}
	}
	if err := c.checkLists(); err != nil {
		return err
	}
	if most := RequestBytesMax - batchOverhead; bytes > most {
		return InputBatch.Invalidf("has %s bytes, the limit is %s", words.Count(bytes), words.Count(most))
	}
	return c.checkDeleteAll()
}

func (c *Command) checkLists() error {
	if c.anyOp((*BatchOp).hasOffset) {
		return c.checkOrdered()
	}
	return cmp.Or(checkWrites(c.Then), checkOwnGets(c.Then), checkAppends(c.Then),
		checkWrites(c.Else), checkOwnGets(c.Else), checkAppends(c.Else))
}

// The most bytes that the encoding of a batch adds to its keys and values: for each element,
// and for the whole.
const (
	batchOpOverhead = 32
	batchOverhead   = 256
)

func (x *Compare) check() error {
	switch {
	case x.Kind < CompareValue || x.Kind > ComparePredicate || x.Kind == ComparePredicate && !x.Predicate.valid():
		return &InvalidError{Field: "compare", Reason: "is of an unknown kind"}
	case (x.Kind == CompareRevision || x.Kind == CompareUnchanged) && (x.Revision == 0 || x.Revision > MaxRevision):
		return &InvalidError{Field: "revision", Reason: "of a compare is not one that a write can have"}
	case x.Kind == CompareUnchanged:
		return checkRange(x.Key, x.End)
	case x.End != nil:
		return &InvalidError{Field: "compare", Reason: "of one key has the end of a range"}
	}
	return checkBatchKey(x.Key, x.Value)
}

func (o *BatchOp) check() error {
	if err := checkLeaseOf(o.Kind, o.Lease); err != nil {
		return err
	}
	if o.SkipsWritten && o.Kind != KindDeleteRange && (o.Kind != KindDeleteAll || o.Lease != 0) {
		return InputBatch.Invalidf("skips written keys in an operation that does not delete a whole range")
	}
	switch o.Kind {
	case KindPut, KindAdd, KindDelete, KindDeleteLeased, KindDeleteIfPresent, KindGet:
		if o.End != nil {
			return InputBatch.Invalidf("has an operation on one key with the end of a range")
		}
		return checkBatchKey(o.Key, o.Value)
	case KindAppend:
		return o.checkAppend()
	case KindScan, KindDeleteRange, KindDeleteAll:
		if o.Limit > PageRowsMax {
			return &InvalidError{Field: "limit", Reason: fmt.Sprintf("of a range in a batch is %d rows, at most %s are possible", o.Limit, words.Count(PageRowsMax))}
		}
		return checkRange(o.Key, o.End)
	}
	return InputBatch.Invalidf("has an operation that is not a put, add, append, delete, get or scan")
}

func checkBatchKey(key, value []byte) error {
	if err := CheckKey(key); err != nil {
		return err
	}
	if key[0] != UserKeyspace {
		return &InvalidError{Field: "key", Reason: "is outside the user keyspace, which batches are for"}
	}
	return CheckValue(value)
}

// checkRange checks the bounds of a range in the user keyspace.
func checkRange(start, end []byte) error {
	switch {
	case !(Span{Start: start, End: end}).Valid():
		return &InvalidError{Field: "range", Reason: "is empty, inverted or outside one keyspace"}
	case start[0] != UserKeyspace:
		return &InvalidError{Field: "range", Reason: "is outside the user keyspace, which batches are for"}
	case len(start)-1 > KeyBytesMax+1 || len(end)-1 > KeyBytesMax+1:
		return &InvalidError{Field: "range", Reason: "has a bound that is longer than any key"}
	}
	return nil
}

// checkWrites refuses a list that writes a key twice. Only ranges that are deleted may overlap: what is
// deleted twice is deleted.
func checkWrites(ops []BatchOp) error {
	writes := make([]KeyRange, 0, len(ops))
	skipped := false
	for i := range ops {
		switch o := &ops[i]; {
		case o.SkipsWritten:
			skipped = true
		case skipped && o.IsWrite() && o.End == nil:
			return InputBatch.Invalidf("writes a key after a delete that skips the written keys")
		case o.IsWrite() && o.Kind != KindAppend:
			writes = append(writes, o.keys())
		}
	}
	slices.SortFunc(writes, compareStarts)
	var written, deleted []byte // the last single key, and the largest end of a range before it
	for _, w := range writes {
		switch {
		case w.End != nil:
			deleted = MaxKey(deleted, w.End)
			continue
		case bytes.Equal(w.Start, written), bytes.Compare(w.Start, deleted) < 0:
			return InputBatch.Invalidf("writes key \"%s\" twice in one list", FormatKey(w.Start))
		}
		written = w.Start
	}
	return nil
}

// checkOwnGets refuses a list that gets more of its own puts than a response can hold. BatchSize does not count these
// values, and every replica would copy them.
func checkOwnGets(ops []BatchOp) error {
	var gets, largest uint64
	for i := range ops {
		largest = max(largest, uint64(len(ops[i].Value)))
		if ops[i].Kind == KindGet {
			gets++
		}
	}
	if gets*largest <= FrameBytesMax {
		return nil
	}
	var size BatchSize
	valueBytes := make(map[string]int)
	for i := range ops {
		switch o := &ops[i]; o.Kind {
		case KindPut:
			valueBytes[string(o.Key)] = len(o.Value)
		case KindGet:
			size.Bytes += uint64(valueBytes[string(o.Key)])
		}
	}
	if size.Bytes > FrameBytesMax {
		return size.Refusal()
	}
	return nil
}

// compareStarts orders ranges by their starts. At the same start a range precedes a single key.
func compareStarts(a, b KeyRange) int {
	if c := bytes.Compare(a.Start, b.Start); c != 0 {
		return c
	}
	return cmp.Compare(len(b.End), len(a.End))
}

// WrittenKeys returns the keys that a batch or a delete-range may write, in whichever list: in order, and
// without overlaps.
func (c *Command) WrittenKeys() []KeyRange {
	if c.Kind == KindDeleteRange {
		return []KeyRange{{c.Start, c.End}}
	}
	var writes []KeyRange
	for _, ops := range [...][]BatchOp{c.Then, c.Else} {
		for i := range ops {
			if ops[i].IsWrite() {
				writes = append(writes, ops[i].keys())
			}
		}
	}
	return mergeRanges(writes)
}
