package client

import (
	"bytes"
	"iter"
	"slices"

	"github.com/kiloraft/kiloraft/shard"
)

// Scan returns the rows of a range, as Client.Scan does. Only the part that was read can conflict: up to
// the last row that the caller has seen, if a limit or the caller ends the scan. Writes that are made
// during a scan are not visible to it. The options Revision and At are refused.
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
		span, err := tx.beginScan(&o)
		if err != nil {
			yield(KeyValue{}, err)
			return
		}
		scanned := &scannedRange{seen: shard.Span{Start: span.Start, End: span.Start}, stored: tx.deleted.Gaps(span)}
		seen := &scanned.seen
		if o.Reverse {
			seen.Start, seen.End = span.End, span.End
		}
		if conflicts && !tx.readOnly {
			tx.scans = append(tx.scans, scanned)
		}
		rows := 0
		for kv, err := range tx.rows(o) {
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
			if rows++; !yield(kv, nil) || rows == o.Limit {
				return
			}
			if err := tx.check("scan", o.Start); err != nil {
				yield(KeyValue{}, err)
				return
			}
		}
		*seen = span
	}
}

// beginScan checks the options of a scan, and returns its range.
func (tx *Tx) beginScan(o *ScanOptions) (shard.Span, error) {
	if err := tx.check("scan", o.Start); err != nil {
		return shard.Span{}, err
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

// rows returns the rows of a range at the snapshot, with the transaction's own writes in their places.
// There may be more than the limit.
func (tx *Tx) rows(o ScanOptions) iter.Seq2[KeyValue, error] {
	own, deletes := tx.writesOfScan(&o)
	if o.Limit > 0 {
		o.Limit += deletes // each may hide a row
	}
	stored := tx.storedRows(o)
	return func(yield func(KeyValue, error) bool) {
		// yieldOwn yields what the next own write makes of a stored row, or of none.
		yieldOwn := func(row *KeyValue) bool {
			w := own[0]
			own, w.Key = own[1:], bytes.Clone(w.Key)
			if o.KeysOnly {
				return w.Kind == shard.KindDelete || yield(KeyValue{Key: w.Key}, nil)
			}
			row, err := afterWrite(row, &w)
			if err != nil {
				yield(KeyValue{}, &OpError{Op: "scan", Key: w.Key, Err: err})
				return false
			}
			return row == nil || yield(*row, nil)
		}
		for kv, err := range stored {
			for err == nil && len(own) > 0 && isBefore(own[0].Key, kv.Key, o.Reverse) {
				if !yieldOwn(nil) {
					return
				}
			}
			var more bool
			if err == nil && len(own) > 0 && bytes.Equal(own[0].Key, kv.Key) {
				more = yieldOwn(&KeyValue{Value: kv.Value})
			} else {
				more = yield(kv, err)
			}
			if !more || err != nil {
				return
			}
		}
		for len(own) > 0 {
			if !yieldOwn(nil) {
				return
			}
		}
	}
}

// writesOfScan returns the writes that a scan may pass before it reaches its limit, in its order, and how many of them
// are deletes.
func (tx *Tx) writesOfScan(o *ScanOptions) (own []BatchOp, deletes int) {
	writes := tx.writes.Range(o.Start, o.End)
	if o.Reverse {
		all := slices.Collect(writes)
		slices.Reverse(all)
		writes = slices.Values(all)
	}
	for w := range writes {
		own = append(own, w)
		if w.Kind == shard.KindDelete {
			deletes++
		} else if len(own)-deletes == o.Limit {
			break
		}
	}
	return own, deletes
}

// storedRows scans what the deleted spans leave of a range. There may be more rows than the limit.
func (tx *Tx) storedRows(o ScanOptions) iter.Seq2[KeyValue, error] {
	span, _ := userSpan(o.Start, o.End) // beginScan has checked it
	rest := tx.deleted.Gaps(span)
	if o.Reverse {
		slices.Reverse(rest)
	}
	return func(yield func(KeyValue, error) bool) {
		for _, s := range rest {
			o.Start, o.End, o.Revision, o.At, o.ofTx = s.Start[1:], s.End[1:], tx.snapshot, &tx.snapshot, true
			for kv, err := range tx.c.Scan(tx.ctx, o) {
				if !yield(kv, err) || err != nil {
					return
				}
			}
		}
	}
}

// isBefore reports whether a scan passes key a before b.
func isBefore(a, b []byte, reverse bool) bool {
	if reverse {
		a, b = b, a
	}
	return bytes.Compare(a, b) < 0
}
