package shard

import (
	"bytes"
	"fmt"
	"slices"

	"github.com/kiloraft/kiloraft/internal/codec"
)

// A large delete is a transaction whose parts outlive the decision. Each becomes a sweep: its shard writes the tombstones
// in bounded steps, all at the transaction's revision, while the part blocks the keys that are left. Package replica
// explains the protocol.
const (
	// KindDeleteAll is an operation of a batch. It deletes all keys of [Key, End), however many there are, and returns no count.
	// With a Lease it deletes only the keys that have the lease and were not attached to it above Revision; only nodes send that.
	//
	// Its batch is a transaction even within one shard. It has no gets, scans or delete-ranges, and all its operations of this
	// kind have the same Lease and Revision.
	KindDeleteAll Kind = 46
	// KindSweep is one step of the sweep of Transaction.Attempt. It deletes the SweptKeys in Value, and moves the cursor from
	// Start to End. An empty End ends the sweep.
	KindSweep Kind = 47
)

// DecisionBytesMax bounds the keys of Transaction.Parts where TransactionShardsMax does not apply.
const DecisionBytesMax = 4 << 20

// DeletesAll reports whether a batch, or a share of one, has an operation of KindDeleteAll in either list.
func (c *Command) DeletesAll() bool {
	return c.anyOp(func(o *BatchOp) bool { return o.Kind == KindDeleteAll })
}

// firstDeleteAll returns the first operation of KindDeleteAll, or nil.
func (c *Command) firstDeleteAll() (first *BatchOp) {
	c.anyOp(func(o *BatchOp) bool {
		if o.Kind == KindDeleteAll {
			first = o
		}
		return first != nil
	})
	return first
}

// checkDeleteAll checks what KindDeleteAll demands of the other operations of its batch.
func (c *Command) checkDeleteAll() error {
	first := c.firstDeleteAll()
	switch {
	case first == nil:
		return nil
	case c.anyOp(func(o *BatchOp) bool { return !o.IsWrite() || o.Kind == KindDeleteRange }):
		return InputBatch.Invalidf("has a large delete beside a get, a scan or a counted delete-range; read those at the revision before the batch's")
	case (first.Lease == 0) != (first.Revision == 0) || first.Revision > MaxRevision:
		return InputBatch.Invalidf("has a large delete of a lease's keys that does not name both the lease and a revision")
	case c.anyOp(func(o *BatchOp) bool {
		return o.Kind == KindDeleteAll && (o.Lease != first.Lease || o.Revision != first.Revision)
	}):
		return InputBatch.Invalidf("has large deletes with different leases or revisions; send one batch for each lease")
	}
	return nil
}

// NewSweep returns the sweep for the list that a transaction has carried out at a revision. It returns nil if the list has no
// operation of KindDeleteAll. t has the fields of a prepare. The sweep shares no memory with the arguments.
func NewSweep(t *Transaction, list []BatchOp, revision Revision) *Part {
	var ranges []KeyRange
	var o BatchOp
	for i := range list {
		if list[i].Kind == KindDeleteAll {
			o, ranges = list[i], append(ranges, list[i].keys())
		}
	}
	if len(ranges) == 0 {
		return nil
	}
	p := Part{Prepare: Command{Kind: KindPrepare, Transaction: t}, Last: revision - 1, Held: true}
	for _, r := range mergeRanges(ranges) {
		o.Key, o.End = r.Start, r.End
		p.Prepare.Then = append(p.Prepare.Then, o)
	}
	p.Cursor = p.Prepare.Then[0].Key
	return p.clone()
}

// IsSweep reports whether the part's transaction is decided, and the shard is deleting the part's keys. Prepare.Then of a sweep
// has only its ranges, swept or not: operations of KindDeleteAll, in order and without overlaps.
func (p *Part) IsSweep() bool { return p.Cursor != nil }

// SweepRevision returns the revision at which a sweep deletes.
func (p *Part) SweepRevision() Revision { return p.Last + 1 }

// Unswept returns the ranges that a sweep has not passed, in order. There is at least one. Do not modify their keys.
func (p *Part) Unswept() (spans []Span) {
	for i := range p.Prepare.Then {
		if r, left := p.unswept(p.Prepare.Then[i].keys()); left {
			spans = append(spans, Span(r))
		}
	}
	return spans
}

// unswept returns the keys of r that the cursor has not passed, and whether there are any.
func (p *Part) unswept(r KeyRange) (KeyRange, bool) {
	if !p.IsSweep() {
		return r, true
	}
	return KeyRange{MaxKey(r.Start, p.Cursor), r.End}, bytes.Compare(p.Cursor, r.End) < 0
}

// Lease returns the lease whose keys the part deletes by KindDeleteAll, or 0.
func (p *Part) Lease() LeaseID {
	if o := p.Prepare.firstDeleteAll(); o != nil {
		return o.Lease
	}
	return 0
}

// DeletesValue reports whether the part's operations of KindDeleteAll delete a value in their ranges. The value names a lease,
// or 0, since a revision: that of its write, unless it is a sum that has kept the lease.
func (p *Part) DeletesValue(lease LeaseID, since Revision) bool {
	switch o := p.Prepare.firstDeleteAll(); {
	case o == nil:
		return false
	case o.Lease == 0:
		return since <= p.Last
	default:
		return lease == o.Lease && since <= o.Revision
	}
}

// Step returns the step of a sweep that deletes some keys and moves the cursor to next. A nil next ends the sweep.
func (p *Part) Step(keys SweptKeys, next []byte) Command {
	return Command{Kind: KindSweep, Transaction: &Transaction{Attempt: p.Attempt()}, Start: p.Cursor, End: next, Value: keys}
}

// WithCursor returns a sweep with a copy of another cursor, which lies before the end of its last range.
func (p *Part) WithCursor(cursor []byte) *Part {
	moved := *p
	moved.Cursor = bytes.Clone(cursor)
	return &moved
}

// checkSweep checks a decoded part that has a cursor.
func (p *Part) checkSweep() error {
	c := &p.Prepare
	valid := len(c.Then) > 0 && len(c.Else)+len(c.Compares) == 0 && p.Last < MaxRevision && c.checkDeleteAll() == nil &&
		!slices.ContainsFunc(c.Then, func(o BatchOp) bool { return o.Kind != KindDeleteAll || checkRange(o.Key, o.End) != nil })
	for i := 1; valid && i < len(c.Then); i++ {
		valid = bytes.Compare(c.Then[i-1].End, c.Then[i].Key) <= 0
	}
	if !valid || bytes.Compare(p.Cursor, c.Then[0].Key) < 0 || bytes.Compare(p.Cursor, c.Then[len(c.Then)-1].End) >= 0 {
		return fmt.Errorf("%w: a sweep whose ranges or cursor are out of order", ErrMalformed)
	}
	return nil
}

// SweptKeys are the encoded full keys of a step, in strictly ascending order. nil has none. Neighbours in a range have long
// common prefixes, so a key takes a few bytes of the log.
//
//	key: bytesSharedWithTheKeyBefore(uvarint) rest(bytes)
type SweptKeys []byte

// Append adds a copy of a key and returns the extended keys, like the built-in append. before is the last key that was added, or nil.
//
// At least an eighth of the key is stored. A replica that catches up applies a bounded number of the log's bytes in one batch,
// and so that batch is bounded, too.
func (keys SweptKeys) Append(before, key []byte) SweptKeys {
	shared := 0
	for n := min(len(before), len(key)*7/8); shared < n && before[shared] == key[shared]; {
		shared++
	}
	return codec.AppendBytes(codec.AppendUvarints(keys, uint64(shared)), key[shared:])
}

// Each calls yield with each key, which is valid only during the call. It ends with an error of yield, or with one that wraps
// ErrMalformed before a key that is malformed or out of order.
func (keys SweptKeys) Each(yield func(key []byte) error) error {
	var key []byte
	for r := newReader(keys); r.Len() > 0; {
		shared, rest := r.Uvarint(), r.Bytes()
		if r.Err() == nil && (shared > uint64(len(key)) || int(shared)+len(rest) > 1+KeyBytesMax || bytes.Compare(key[shared:], rest) >= 0) {
			r.Fail("a swept key is too long or out of order")
		}
		if r.Err() != nil {
			return r.Err()
		}
		key = append(key[:shared], rest...)
		if err := yield(key); err != nil {
			return err
		}
	}
	return nil
}

func appendSweep(b []byte, c *Command) []byte {
	b = codec.AppendBytes(codec.AppendBytes(AppendAttemptID(b, c.Transaction.Attempt), c.Start), c.End)
	return append(b, c.Value...)
}

// sweep decodes what appendSweep appended. The keys stay encoded.
func (r *reader) sweep(c *Command) {
	c.Transaction = &Transaction{Attempt: ReadAttemptID(&r.Reader)}
	c.Start, c.End, c.Value = r.Bytes(), r.Bytes(), r.Rest()
}
