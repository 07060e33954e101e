package client

import (
	"bytes"
	"maps"
	"slices"

	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/shard/ordered"
)

// DeleteRange removes the keys of [start, end) that have a value, and returns their number. Empty bounds are unbounded.
//
// The range counts as read, like that of Scan. So the number is exact, and the commit fails with ErrRangeTooWide if the
// ranges that the transaction has read have more than about 50,000 keys. ClearRange has no such limit.
func (tx *Tx) DeleteRange(start, end []byte) (deleted int, err error) {
	defer tx.observe("Tx.DeleteRange").end(&err)
	for kv, err := range tx.scan(ScanOptions{Start: start, End: end, KeysOnly: true}, true) {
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
	}
	for _, w := range tx.writesIn(start, end) { // the scan has left out the deletes among them
		tx.nameDelete(w.Key)
	}
	span, _ := userSpan(start, end) // the scan has checked it
	tx.deleteSpan(span)
	return deleted, nil
}

// ClearRange removes all keys that [start, end) has when the transaction commits, however many they are. Empty bounds
// are unbounded. It keeps neither slice.
//
// It reads nothing, like Delete: a key that others write before the commit is no conflict, and is removed too.
func (tx *Tx) ClearRange(start, end []byte) error {
	if err := tx.check("clear range", start); err != nil {
		return err
	}
	span, err := userSpan(start, end)
	if tx.readOnly {
		err = errReadOnly
	}
	if err != nil {
		return tx.fail(&OpError{Op: "clear range", Key: start, Err: err})
	}
	if !isEmpty(span) {
		tx.cleared = true
		tx.deleteSpan(span)
	}
	return nil
}

// scannedRange is what a transaction has read of one scan.
type scannedRange struct {
	seen   shard.Span   // by the function
	stored []shard.Span // of the scan's range: what the transaction had not deleted before, so that others can change it
}

// readSpans returns the spans whose stored keys the transaction's scans have read.
func (tx *Tx) readSpans() (spans []shard.Span) {
	for _, r := range tx.scans {
		for _, s := range r.stored {
			s.Start, s.End = shard.MaxKey(s.Start, r.seen.Start), shard.MinKey(s.End, r.seen.End)
			spans = append(spans, s)
		}
	}
	return spans
}

// nameDelete notes a key of a deleted span.
func (tx *Tx) nameDelete(key []byte) {
	if tx.namedDeletes == nil {
		tx.namedDeletes = map[string]bool{}
	}
	if len(tx.namedDeletes) <= shard.BatchListMax {
		tx.namedDeletes[string(key)] = true
	}
}

// send sends a batch, which has the writes of single keys, with the deleted spans. The keys of the deleted spans are named as long as a batch takes
// that: later writes may cut a span into more pieces than it has keys. But a batch that is not long is preferred.
func (tx *Tx) send(b *BatchRequest) (BatchResult, error) {
	if tx.deleted.IsEmpty() {
		return tx.c.batch(tx.ctx, b, callOptions{})
	}
	named := *b
	named.Then = tx.withNamedDeletes(slices.Clone(b.Then))
	b.Then = tx.withDeletedSpans(b.Then)
	if !tx.cleared && len(tx.namedDeletes) <= shard.BatchListMax && (!named.isLong() || b.isLong()) {
		if res, err := tx.c.batch(tx.ctx, &named, callOptions{}); shard.RefusedInput(err) != shard.InputBatch {
			return res, err
		}
	}
	return tx.c.batch(tx.ctx, b, callOptions{})
}

// withNamedDeletes returns writes, and the deletes of the keys of the spans that were not written again.
func (tx *Tx) withNamedDeletes(writes []BatchOp) []BatchOp {
	for _, key := range slices.Sorted(maps.Keys(tx.namedDeletes)) {
		if _, written := tx.writes.Get([]byte(key)); !written {
			writes = append(writes, DeleteOp([]byte(key)))
		}
	}
	return writes
}

// deleteSpan records the delete of a span, which replaces the earlier writes within it.
func (tx *Tx) deleteSpan(span shard.Span) {
	for _, w := range tx.writesIn(span.Start[1:], span.End[1:]) {
		tx.valueBytes -= len(w.Value)
		tx.writes.Delete(w.Key)
	}
	tx.deleted.Add(span)
}

// isDeleted reports whether a key lies in a deleted span.
func (tx *Tx) isDeleted(key []byte) bool {
	return !tx.deleted.IsEmpty() && tx.deleted.Overlaps(shard.KeyRange{Start: shard.UserKey(key)})
}

// withDeletedSpans returns writes, which are in order, and the deletes of the spans around them: a list writes no key twice.
func (tx *Tx) withDeletedSpans(writes []BatchOp) []BatchOp {
	var written ordered.Spans
	for i := range writes {
		key := shard.UserKey(writes[i].Key)
		written.Add(shard.Span{Start: key, End: append(bytes.Clone(key), 0)})
	}
	for span := range tx.deleted.All() {
		for _, s := range written.Gaps(span) {
			writes = append(writes, DeleteRangeOp(s.Start[1:], s.End[1:]))
		}
	}
	return writes
}
