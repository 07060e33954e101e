package client

import (
	"bytes"
	"iter"

	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/shard/ordered"
)

// Scan returns the rows of a range, as Client.Scan does. Only the part that was read can conflict: up to
// the last row that the caller has seen, if a limit or the caller ends the scan. Writes that are made
// during a scan are not visible to it. The options Revision and At are refused. A range that ends before its
// start has no rows.
func (tx *Tx) Scan(o ScanOptions) iter.Seq2[KeyValue, error] {
	return tx.observedScan("Tx.Scan", o, true)
}

// ScanSnapshot is Scan for rows that may change before the commit: that is no conflict.
func (tx *Tx) ScanSnapshot(o ScanOptions) iter.Seq2[KeyValue, error] {
	return tx.observedScan("Tx.ScanSnapshot", o, false)
}

func (tx *Tx) observedScan(name string, o ScanOptions, conflicts bool) iter.Seq2[KeyValue, error] {
	return func(yield func(KeyValue, error) bool) {
		var kv KeyValue
		var err error
		defer tx.observe(name).end(&err)
		for kv, err = range tx.scan(o, conflicts) {
			if !yield(kv, err) {
				return
			}
		}
	}
}

func (tx *Tx) scan(o ScanOptions, conflicts bool) iter.Seq2[KeyValue, error] {
	return func(yield func(KeyValue, error) bool) {
		var stamps ordered.Spans
		span, err := tx.beginScan(&o)
		if err == nil && len(tx.appends) > 0 {
			stamps, err = tx.pendingStamps()
		}
		if err != nil {
			yield(KeyValue{}, err)
			return
		}
		if isEmpty(span) {
			return
		}
		scanned := &scannedRange{seen: shard.Span{Start: span.Start, End: span.Start}}
		seen := &scanned.seen
		if o.Reverse {
			seen.Start, seen.End = span.End, span.End
		}
		if conflicts && !tx.readOnly {
			tx.ranges.begin(scanned)
			defer tx.endScan(scanned)
		}
		source, rows := tx.storedRows, 0
		if tx.hasWritten() {
			source = tx.mergedRows
		}
		for kv, err := range source(o, span) {
			if err != nil {
				yield(KeyValue{}, tx.fail(err))
				return
			}
			// Before yield, which need not return: the function may use iter.Pull.
			if o.Reverse {
				seen.Start = shard.UserKey(kv.Key)
			} else {
				seen.End = append(shard.UserKey(kv.Key), 0)
			}
			if err := tx.checkStamps("scan", *seen, &stamps); err != nil {
				yield(KeyValue{}, err)
				return
			}
			if rows++; !yield(kv, nil) || rows == o.Limit {
				return
			}
			if err := tx.check("scan", o.Start); err != nil {
				yield(KeyValue{}, err)
				return
			}
		}
		*seen = span
		if err := tx.checkStamps("scan", span, &stamps); err != nil {
			yield(KeyValue{}, err)
		}
	}
}

// beginScan checks the options of a scan, and returns its range.
func (tx *Tx) beginScan(o *ScanOptions) (shard.Span, error) {
	if err := tx.check("scan", o.Start); err != nil {
		return shard.Span{}, err
	}
	if len(o.End) > 0 && bytes.Compare(o.End, o.Start) < 0 {
		o.End = o.Start
	}
	span, err := userSpan(o.Start, o.End)
	if o.Revision != 0 || o.At != nil {
		err = &InvalidError{Field: "revision", Reason: "is not an option of a scan in a transaction, which reads at one revision"}
	}
	if err != nil {
		return span, tx.fail(&OpError{Op: "scan", Key: o.Start, Err: err})
	}
	return span, nil
}

// endScan records what a scan has read. The commit does that for a scan that outlasts the transaction.
func (tx *Tx) endScan(scanned *scannedRange) {
	if !tx.ended.Load() {
		tx.ranges.end(scanned)
	}
}

// storedRows returns the rows of a span at the snapshot.
func (tx *Tx) storedRows(o ScanOptions, span shard.Span) iter.Seq2[KeyValue, error] {
	o.Start, o.End, o.Revision, o.At, o.ofTx = span.Start[1:], span.End[1:], tx.snapshot, &tx.snapshot, true
	return tx.c.Scan(tx.ctx, o)
}
