package client

import (
	"bytes"
	"iter"
	"maps"
	"slices"

	"github.com/kiloraft/kiloraft/shard"
)

// comparedDeletesMax bounds the keys in the deleted ranges that count as read. A commit reads all keys that it compares, and
// the rest of its limit is left to scans.
const comparedDeletesMax = shard.DeleteRangeVersionsMax / 2

// DeleteRange removes the keys of [start, end) that have a value, however many they are, and returns their number. Empty bounds
// are unbounded.
//
// The range counts as read, as long as all such ranges of the transaction have up to 25,000 keys. Beyond that the number is a snapshot
// read: a key that others write before the commit is no conflict, and is removed with the rest.
func (tx *Tx) DeleteRange(start, end []byte) (deleted int, err error) {
	scans := len(tx.scans)
	for kv, err := range tx.Scan(ScanOptions{Start: start, End: end, KeysOnly: true}) {
		if err != nil {
			return 0, err
		}
		tx.nameDelete(kv.Key)
		deleted++
	}
	switch {
	case deleted == 0:
		return 0, nil
	case tx.readOnly:
		return 0, tx.fail(&OpError{Op: "delete range", Key: start, Err: errReadOnly})
	case tx.deletedKeys+deleted > comparedDeletesMax:
		tx.scans = tx.scans[:scans]
	default:
		tx.deletedKeys += deleted
	}
	for _, w := range tx.writesIn(start, end) { // the scan has left out the deletes among them
		tx.nameDelete(w.Key)
	}
	span, _ := userSpan(start, end) // the scan has checked it
	tx.deleteSpan(span)
	return deleted, nil
}

// nameDelete notes a key of a deleted span.
func (tx *Tx) nameDelete(key []byte) {
	if tx.namedDeletes == nil {
		tx.namedDeletes = map[string]bool{}
	}
	if len(tx.namedDeletes) <= shard.BatchOpsMax {
		tx.namedDeletes[string(key)] = true
	}
}

// send sends the writes with the compares of a batch. The keys of the deleted spans are named as long as a batch takes that: later
// writes may cut a span into more pieces than it has keys.
func (tx *Tx) send(b *BatchRequest) (BatchResult, error) {
	if len(tx.namedDeletes) <= shard.BatchOpsMax {
		b.Then = tx.withNamedDeletes(tx.writesIn(nil, nil))
		res, err := tx.c.batch(tx.ctx, b, callOptions{})
		if len(tx.deleted) == 0 || shard.RefusedInput(err) != shard.InputBatch {
			return res, err
		}
	}
	b.Then = tx.withDeletedSpans(tx.writesIn(nil, nil))
	return tx.c.batch(tx.ctx, b, callOptions{})
}

// withNamedDeletes returns writes, and the deletes of the keys of the spans that were not written again.
func (tx *Tx) withNamedDeletes(writes []BatchOp) []BatchOp {
	for _, key := range slices.Sorted(maps.Keys(tx.namedDeletes)) {
		if _, written := tx.writes[key]; !written {
			writes = append(writes, DeleteOp([]byte(key)))
		}
	}
	return writes
}

// deleteSpan records the delete of a span, which replaces the earlier writes within it.
func (tx *Tx) deleteSpan(span shard.Span) {
	maps.DeleteFunc(tx.writes, func(_ string, w BatchOp) bool {
		replaced := span.Contains(shard.UserKey(w.Key))
		if replaced {
			tx.valueBytes -= len(w.Value)
		}
		return replaced
	})
	spans := []*shard.Span{&span}
	for i := range tx.deleted {
		spans = append(spans, &tx.deleted[i])
	}
	tx.deleted = mergeSpans(spans)
}

// isDeleted reports whether a key lies in a deleted span.
func (tx *Tx) isDeleted(key []byte) bool {
	if len(tx.deleted) == 0 {
		return false
	}
	fullKey := shard.UserKey(key)
	return slices.ContainsFunc(tx.deleted, func(s shard.Span) bool { return s.Contains(fullKey) })
}

// withDeletedSpans returns writes, which are in order, and the deletes of the spans around them: a list writes no key twice.
func (tx *Tx) withDeletedSpans(writes []BatchOp) []BatchOp {
	written := make([]shard.Span, len(writes))
	for i := range writes {
		key := shard.UserKey(writes[i].Key)
		written[i] = shard.Span{Start: key, End: append(bytes.Clone(key), 0)}
	}
	for _, span := range tx.deleted {
		for _, s := range without(span, written) {
			writes = append(writes, DeleteRangeOp(s.Start[1:], s.End[1:]))
		}
	}
	return writes
}

// storedRows scans what the deleted spans leave of a range. There may be more rows than the limit.
func (tx *Tx) storedRows(o ScanOptions) iter.Seq2[KeyValue, error] {
	if len(tx.deleted) == 0 {
		return tx.c.Scan(tx.ctx, o)
	}
	span, _ := userSpan(o.Start, o.End) // beginScan has checked it
	rest := without(span, tx.deleted)
	if o.Reverse {
		slices.Reverse(rest)
	}
	return func(yield func(KeyValue, error) bool) {
		for _, s := range rest {
			o.Start, o.End = s.Start[1:], s.End[1:]
			for kv, err := range tx.c.Scan(tx.ctx, o) {
				if !yield(kv, err) || err != nil {
					return
				}
			}
		}
	}
}

// without returns what is left of a span without the holes, which are in order and do not overlap.
func without(span shard.Span, holes []shard.Span) (rest []shard.Span) {
	for _, hole := range holes {
		if before := (shard.Span{Start: span.Start, End: shard.MinKey(span.End, hole.Start)}); !isEmpty(before) {
			rest = append(rest, before)
		}
		span.Start = shard.MaxKey(span.Start, hole.End)
	}
	if !isEmpty(span) {
		rest = append(rest, span)
	}
	return rest
}
