package client

import (
	"bytes"
	"maps"
	"slices"

	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/shard/ordered"
)

// DeleteRange removes the keys of [start, end) that have a value, and returns their number. Empty bounds are unbounded.
//
// The range counts as read, like that of Scan. So the number is exact, and the commit fails with ErrRangeTooWide if the
// ranges that the transaction has read have more than about 50,000 keys. ClearRange has no such limit.
func (tx *Tx) DeleteRange(start, end []byte) (deleted int, err error) {
	defer tx.observe("Tx.DeleteRange").end(&err)
	if err := tx.check("delete range", start); err != nil {
		return 0, err
	}
	span, err := userSpan(start, end)
	if err != nil {
		return 0, tx.fail(&OpError{Op: "delete range", Key: start, Err: err})
	}
	for kv, err := range tx.scan(ScanOptions{Start: start, End: end, KeysOnly: true, PageRows: defaultPageRows}, true) {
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
	for _, w := range tx.writes.within(start, end) { // the scan has left out the deletes among them
		tx.nameDelete(w.Key)
	}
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
	stamps, err := tx.pendingStamps()
	if err != nil {
		return err
	}
	if err := tx.checkStamps("clear range", span, &stamps); err != nil {
		return err
	}
	if !isEmpty(span) {
		tx.cleared = true
		tx.deleteSpan(span)
	}
	return nil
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

// send sends a batch, which has the writes of single keys and then the appends, with the deleted spans between them.
// The keys of the deleted spans are named as long as a batch takes that: later writes may cut a span into more pieces
// than it has keys. But a batch that is not long is preferred.
func (tx *Tx) send(b *BatchRequest) (BatchResult, error) {
	o := callOptions{operation: tx.operation}
	if tx.deleted.IsEmpty() {
		return tx.c.batch(tx.ctx, b, o)
	}
	writes, appends := slices.Clip(b.Then[:tx.writes.len()]), b.Then[tx.writes.len():]
	b.Then = append(tx.withDeletedSpans(writes), appends...)
	if o.operation != nil { // every repetition needs the same form (Client.enlarge), and only this one takes any size
		return tx.c.largeBatch(tx.ctx, b, o)
	}
	named := *b
	named.Then = append(tx.withNamedDeletes(writes), appends...)
	if !tx.cleared && len(tx.namedDeletes) <= shard.BatchListMax && (!named.isLong() || b.isLong()) {
		if res, err := tx.c.batch(tx.ctx, &named, o); shard.RefusedInput(err) != shard.InputBatch {
			return res, err
		}
	}
	return tx.c.batch(tx.ctx, b, o)
}

// withNamedDeletes returns writes, and the deletes of the keys of the spans that were not written again.
func (tx *Tx) withNamedDeletes(writes []BatchOp) []BatchOp {
	for _, key := range slices.Sorted(maps.Keys(tx.namedDeletes)) {
		if _, written := tx.writes.get([]byte(key)); !written {
			writes = append(writes, DeleteOp([]byte(key)))
		}
	}
	return writes
}

// deleteSpan records the delete of a span, which replaces the earlier writes within it.
func (tx *Tx) deleteSpan(span shard.Span) {
	for _, w := range tx.writes.within(span.Start[1:], span.End[1:]) {
		tx.valueBytes -= len(w.Value)
		tx.writes.remove(w.Key)
	}
	tx.deleted.Add(span)
	tx.hidden.Add(span)
	tx.ranges.covered.Add(span)
}

// isDeleted reports whether a key lies in a deleted span.
func (tx *Tx) isDeleted(key []byte) bool {
	return !tx.deleted.IsEmpty() && tx.deleted.Overlaps(shard.KeyRange{Start: shard.UserKey(key)})
}

// withDeletedSpans returns writes, which are in order, and the deletes of the spans without them: a list writes no key
// twice. Before cluster version 16 that takes a delete for each gap between the writes.
func (tx *Tx) withDeletedSpans(writes []BatchOp) []BatchOp {
	if len(writes) > 0 && tx.c.router.RequestVersion(clusterversion.V16) {
		for span := range tx.deleted.All() {
			rest := DeleteRangeOp(span.Start[1:], span.End[1:])
			rest.skipsWritten = true
			writes = append(writes, rest)
		}
		return writes
	}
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
