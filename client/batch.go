package client

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/kiloraft/kiloraft/shard"
)

// Condition is a condition on a key. IfValue, IfRevision, IfAbsent, IfPresent and If return one; the zero
// Condition is invalid.
type Condition struct {
	kind      shard.CompareKind
	value     []byte
	revision  Revision
	predicate *Predicate
}

// IfValue holds if the key has exactly this value; an empty one is a value.
func IfValue(v []byte) Condition { return Condition{kind: shard.CompareValue, value: v} }

// IfRevision holds if the key has a value, and the write at r made it.
func IfRevision(r Revision) Condition {
	return Condition{kind: shard.CompareRevision, revision: r}
}

// IfAbsent holds if the key has no value.
func IfAbsent() Condition { return Condition{kind: shard.CompareAbsent} }

// IfPresent holds if the key has a value.
func IfPresent() Condition { return Condition{kind: shard.ComparePresent} }

// Predicate compares the value, a revision, the version or the lease of a key with an operand. Its fields are:
//
//	Field    Field   what is compared
//	Accepts  Order   the outcomes with which the predicate holds
//	Value    []byte  the operand of FieldValue
//	Number   int64   the operand of the other fields
type Predicate = shard.Predicate

// Field is what a Predicate compares.
type Field = shard.Field

// The fields of a key; see KeyValue and KeyMeta.
const (
	FieldValue          Field = shard.FieldValue
	FieldRevision       Field = shard.FieldRevision
	FieldCreateRevision Field = shard.FieldCreateRevision
	FieldVersion        Field = shard.FieldVersion
	FieldLease          Field = shard.FieldLease
)

// Order is a set of outcomes of a comparison, such as Less | Equal.
type Order = shard.Order

// The outcomes of comparing a field with an operand.
const (
	Less    Order = shard.Less // the field is less than the operand
	Equal   Order = shard.Equal
	Greater Order = shard.Greater
	Missing Order = shard.Missing // the key has no value
)

// If holds if p does. This holds for a key that was put fewer than three times, or never:
//
//	client.If(client.Predicate{Field: client.FieldVersion, Accepts: client.Less | client.Missing, Number: 3})
func If(p Predicate) Condition { return Condition{kind: shard.ComparePredicate, predicate: &p} }

// Compare is a condition on one key, or what Unchanged returns.
type Compare struct {
	Key []byte
	If  Condition

	isRange bool // [Key, end); empty bounds: unbounded
	end     []byte
	keys    *namespace // that Key belongs to; nil: that of the client which sends the compare
}

// Unchanged returns a condition on a range: no key of [start, end) was written or deleted after a
// revision. Empty bounds are unbounded. The range has at most about 50,000 keys with values, or the
// call fails with ErrRangeTooWide. If the revision is older than the retention, it fails with
// ErrCompacted.
func Unchanged(start, end []byte, since Revision) Compare {
	return Compare{Key: start, end: end, isRange: true, If: Condition{kind: shard.CompareUnchanged, revision: since}}
}

// BatchOp is one operation of a batch. PutOp, AddOp, AppendOp, DeleteOp, GetOp, ScanOp, DeleteRangeOp and
// DeleteAllOp return one.
type BatchOp struct {
	Kind  shard.Kind // set by the function that has returned the operation
	Key   []byte     // of a range its start; of an append its prefix
	End   []byte     // of a range; empty bounds: unbounded
	Value []byte     // of a put or an append
	Lease LeaseID    // of a put, an add or an append; see WithLease
	Delta int64      // of an add

	Suffix []byte // of an append

	// NextRevision is for Kiloraft's restores and imports, and may change in any release. It gives a put or a delete, and
	// those after it, the revision that follows the one of the operation before. Such a batch has only puts and deletes,
	// and no Else. It may write a key once at each revision. BatchResult.Revision is its first one.
	NextRevision bool

	// For a scan:
	Limit    int  // of rows; 0: none, and the range has at most 10,000 keys
	Reverse  bool // from End down to Key
	KeysOnly bool // rows without values

	ttl          time.Duration // of a write in a Tx, whose commit gets the lease
	skipsWritten bool          // see shard.BatchOp
}

// PutOp writes a value.
func PutOp(key, value []byte) BatchOp { return BatchOp{Kind: shard.KindPut, Key: key, Value: value} }

// DeleteOp removes a key, whether it has a value or not.
func DeleteOp(key []byte) BatchOp { return BatchOp{Kind: shard.KindDelete, Key: key} }

// GetOp reads the value of a key.
func GetOp(key []byte) BatchOp { return BatchOp{Kind: shard.KindGet, Key: key} }

// ScanOp reads the keys of [start, end). Its Limit, Reverse and KeysOnly may be set.
func ScanOp(start, end []byte) BatchOp { return BatchOp{Kind: shard.KindScan, Key: start, End: end} }

// DeleteRangeOp removes all keys of [start, end) that have a value, however many they are. If such operations of a batch remove more
// than 1,000 keys, or reach more than 64 shards, the batch is sent again as if they were
// DeleteAllOp. It is refused instead with WithOperation.
func DeleteRangeOp(start, end []byte) BatchOp {
	return BatchOp{Kind: shard.KindDeleteRange, Key: start, End: end}
}

// DeleteAllOp is DeleteRangeOp for a range that is expected to be large, or for a batch with WithOperation. A user
// needs the permission to read and to write the range.
//
// The keys are gone when the call returns. The shards write their tombstones afterwards, and other reads and writes of the range wait
// until these have passed. The results of the batch are read after its commit. If that fails the error is ErrUndetermined.
func DeleteAllOp(start, end []byte) BatchOp {
	return BatchOp{Kind: shard.KindDeleteAll, Key: start, End: end}
}

// BatchRequest is an atomic batch: if all Compares hold, Then is carried out, otherwise Else.
// Compares see the state before the batch. Each operation sees what those before it have done. All
// writes have one revision. Compares and one of the lists may be empty.
//
// Each list has at most 20,000 operations, and there are at most 60,000 compares; half as many before cluster version
// 15. A batch has at most 8 MiB, and each compare or operation counts 32 bytes besides its key and value. No list
// writes a key twice. A batch reads at most 10,000 rows of ranges and 4 MiB; over several shards both lists count. Its
// keys may lie in any number of shards, but in at most 64 if it has a scan and deletes no range.
type BatchRequest struct {
	Compares   []Compare
	Then, Else []BatchOp

	age       Revision // see shard.Command
	noResults bool     // the caller ignores BatchResult.Results
}

// BatchResult is the result of a batch.
type BatchResult struct {
	Held bool // all compares held
	// Revision is that of the writes; 0 if a batch that could write wrote nothing. For a batch that
	// can only read it is one at which that can be repeated.
	Revision Revision
	// Results has one element for each operation of the list that was carried out, in its order.
	Results []OpResult
	// FailedAt is a revision at which a compare has failed and Results were read. It is not below any write that
	// was acknowledged before the call. Only a batch whose Else writes nothing has it, and not always: else it is 0.
	FailedAt Revision
	// FailedKey is the key of a compare that has failed, or for Unchanged a key that was written in its range. It is nil
	// until the cluster is finalized at version 15.
	FailedKey []byte
}

// OpResult is the result of one operation of a batch.
type OpResult struct {
	// KeyValue is what a get has found, and has Revision 0 if the key has no value. After a write it
	// has the operation's key, and the revision of the batch; 0 if a range had no key. After an add it is
	// what a get would find, and after an append it has the stamped key.
	KeyValue
	Sum     int64      // of an add
	Rows    []KeyValue // of a scan
	More    bool       // the range of a scan has more keys than its limit
	Deleted int        // keys that a delete-range has removed
}

// Batch carries out an atomic batch. It takes longer if the keys lie in several shards, and then holds them for
// that time: other writes and reads of these keys wait. It keeps no slices of the request; those of
// the result belong to the caller.
func (c *Client) Batch(ctx context.Context, b BatchRequest, opts ...CallOption) (_ BatchResult, err error) {
	c, report := c.observe(ctx, "Batch")
	defer report.end(&err)
	var key []byte
	switch {
	case len(b.Compares) > 0:
		key = b.Compares[0].Key
	case len(b.Then) > 0:
		key = b.Then[0].Key
	case len(b.Else) > 0:
		key = b.Else[0].Key
	}
	res, err := c.batchWithTTL(ctx, &b, opts)
	if err != nil {
		return BatchResult{}, &OpError{Op: "batch", Key: key, Err: err}
	}
	return res, nil
}

// SwapResult is the result of a CompareAndSwap.
type SwapResult struct {
	Swapped  bool     // the condition held, and the value was written
	Revision Revision // of the write; 0 if the condition did not hold
	// Current is the key's value if the condition did not hold; its Revision is 0 if there is
	// none.
	Current KeyValue
}

// CompareAndSwap writes value if the condition on the key's current value holds, atomically. A
// condition that does not hold is not an error. It keeps no slices.
func (c *Client) CompareAndSwap(ctx context.Context, key []byte, condition Condition, value []byte,
	opts ...CallOption) (_ SwapResult, err error) {
	c, report := c.observe(ctx, "CompareAndSwap")
	defer report.end(&err)
	res, err := c.batchWithTTL(ctx, &BatchRequest{Compares: []Compare{{Key: key, If: condition}}, Then: []BatchOp{PutOp(key, value)}, Else: []BatchOp{GetOp(key)}}, opts)
	if err != nil {
		return SwapResult{}, &OpError{Op: "compare-and-swap", Key: key, Err: err}
	}
	s := SwapResult{Swapped: res.Held, Revision: res.Revision}
	if !res.Held {
		s.Current = res.Results[0].KeyValue
	}
	return s, nil
}

func (c *Client) batchWithTTL(ctx context.Context, b *BatchRequest, opts []CallOption) (res BatchResult, err error) {
	o, err := collectOptions(takesWrite|takesTTL, opts)
	if err != nil {
		return BatchResult{}, err
	}
	err = c.writeWithTTL(ctx, o, func(o callOptions) (err error) {
		res, err = c.batch(ctx, b, o)
		return err
	})
	return res, err
}

// batch chooses the form of a batch (batch_large.go).
func (c *Client) batch(ctx context.Context, b *BatchRequest, o callOptions) (res BatchResult, err error) {
	isRefused := func(err error) bool { return err != nil && shard.RefusedInput(err) == shard.InputBatch }
	if b.has(shard.KindDeleteAll) {
		res, err = c.largeBatch(ctx, b, o)
	} else if res, err = c.smallBatch(ctx, b, o); isRefused(err) {
		res, err = c.enlarge(ctx, b, o, err)
	}
	if isRefused(err) {
		err = c.keys.batchRefusal(b, err)
	}
	return res, err
}

// smallBatch sends a batch as it is.
func (c *Client) smallBatch(ctx context.Context, b *BatchRequest, o callOptions) (BatchResult, error) {
	cmd, err := b.command(c.keys, c.stampFloor(o))
	if err != nil {
		return BatchResult{}, err
	}
	res, err := c.write(ctx, newCall(), cmd, o)
	if err != nil {
		return BatchResult{}, err
	}
	executed := b.Then
	if !res.Found {
		executed = b.Else
	}
	if len(res.Results) != len(executed) {
		return BatchResult{}, fmt.Errorf("%w: %d results of a list of %d operations", shard.ErrMalformed, len(res.Results), len(executed))
	}
	if err := addFailure(executed, res.Results); err != nil {
		return BatchResult{}, err
	}
	out := BatchResult{Held: res.Found, Revision: res.Revision, Results: make([]OpResult, len(executed))}
	out.FailedAt, out.FailedKey = res.ReadAt, c.failedKey(&res)
	for i := range executed {
		r := &res.Results[i]
		out.Results[i] = OpResult{KeyValue: KeyValue{Key: executed[i].Key, Value: r.Value, Revision: r.Revision, KeyMeta: r.KeyMeta}, More: r.Resume != nil, Deleted: int(r.Count)}
		if res.Found && cmd.IsOrdered() {
			out.Results[i].Revision += Revision(cmd.Then[i].Offset)
		}
		if executed[i].Kind == shard.KindAdd {
			if out.Results[i].Sum, err = sumOf(r); err != nil {
				return BatchResult{}, err
			}
		}
		for _, row := range r.Rows {
			out.Results[i].Rows = append(out.Results[i].Rows, c.keys.keyValue(&row))
		}
	}
	setStampedKeys(out.Results, executed, res.Revision)
	return out, nil
}

func (c *Client) failedKey(res *shard.Result) []byte {
	if res.Found || !c.keys.all.Contains(res.FailedKey) {
		return nil
	}
	return c.keys.userKey(res.FailedKey)
}

// isLong reports whether the batch has more than shard.BatchOpsMax compares and operations.
func (b *BatchRequest) isLong() bool {
	return len(b.Compares)+len(b.Then)+len(b.Else) > shard.BatchOpsMax
}

// command returns the command of a batch, with full keys. floor is that of its appends.
func (b *BatchRequest) command(keys *namespace, floor Revision) (*shard.Command, error) {
	arena := make([]byte, 0, b.keyBytes(len(keys.prefix)))
	var refused error // the first key that is empty or too long
	fullKey := func(keys *namespace, key []byte) []byte {
		start := len(arena)
		if refused == nil {
			arena, refused = keys.appendKey(arena, key)
		}
		return arena[start:len(arena):len(arena)]
	}
	cmd := &shard.Command{Kind: shard.KindBatch, Age: b.age}
	cmd.Compares = slices.Grow(cmd.Compares, len(b.Compares))
	for i := range b.Compares {
		x := &b.Compares[i]
		compare := shard.Compare{Kind: x.If.kind, Value: x.If.value, Revision: x.If.revision, Predicate: x.If.predicate}
		if x.isRange {
			span, err := keys.span(x.Key, x.end)
			if err != nil {
				return nil, err
			}
			compare.Key, compare.End = span.Start, span.End
		} else {
			compare.Key = fullKey(cmp.Or(x.keys, keys), x.Key)
		}
		cmd.Compares = append(cmd.Compares, compare)
	}
	for i, ops := range [...][]BatchOp{b.Then, b.Else} {
		list, offset, appends := make([]shard.BatchOp, 0, len(ops)), uint16(0), 0
		for i := range ops {
			o := &ops[i]
			op := shard.BatchOp{Kind: o.Kind, Value: o.Value, Lease: o.Lease, Reverse: o.Reverse, KeysOnly: o.KeysOnly}
			if i > 0 && o.NextRevision {
				offset++
			}
			op.Delta, op.Offset, op.SkipsWritten = o.Delta, offset, o.skipsWritten
			switch o.Kind {
			case shard.KindScan, shard.KindDeleteRange, shard.KindDeleteAll:
				if o.Limit < 0 {
					return nil, &shard.InvalidError{Field: "limit", Reason: "of a scan in a batch is negative"}
				}
				span, err := keys.span(o.Key, o.End)
				if err != nil {
					return nil, err
				}
				op.Key, op.End, op.Limit = span.Start, span.End, uint64(o.Limit)
			case shard.KindAppend:
				if err := shard.CheckStampedKey(keys.prefixBytes()+len(o.Key), len(o.Suffix)); err != nil {
					return nil, err
				}
				op = shard.NewAppend(slices.Concat(keys.prefix, o.Key), o.Suffix, appends, floor)
				op.Value, op.Lease, op.Offset = o.Value, o.Lease, offset
				appends++
			default:
				op.Key = fullKey(keys, o.Key)
			}
			list = append(list, op)
		}
		if i == 0 {
			cmd.Then = list
		} else {
			cmd.Else = list
		}
	}
	return cmd, refused
}

// keyBytes returns the size of all full keys, without those of ranges.
func (b *BatchRequest) keyBytes(prefixBytes int) (size int) {
	for i := range b.Compares {
		size += prefixBytes + len(b.Compares[i].Key)
	}
	for _, ops := range [...][]BatchOp{b.Then, b.Else} {
		for i := range ops {
			size += prefixBytes + len(ops[i].Key)
		}
	}
	return size
}
