package client

// A scan in a transaction merges the stored rows with the transaction's own puts and adds.
//
// The simple way fetches the range, and drops the rows that the transaction has replaced. But a function that takes the
// first row of a queue and deletes it would then fetch 1 + 2 + … + n rows for n jobs.
//
// So the transaction remembers its hidden spans (Tx.hidden): those in which it has put or deleted every key of the
// snapshot. A deleted span is one, and a scan adds the stretch around each replaced row that it passes. A hidden span
// stays hidden, because the snapshot never changes and no write is undone. A request begins after the hidden span at
// its position. It does not end before the next one, or a scan would take a request for each deleted key.

import (
	"bytes"
	"iter"
	"slices"

	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/shard/ordered"
)

// A scan gives up its request when it has dropped this much of one hidden span, and goes on after the span.
const (
	droppedRowsMax  = 32
	droppedBytesMax = firstPageBytes
)

// mergedScan is one scan of a transaction that has written.
type mergedScan struct {
	tx    *Tx
	o     ScanOptions
	yield func(KeyValue, error) bool

	// These are copies, so that writes during the scan are not visible to it.
	writes writeBuffer
	hidden ordered.Spans

	own    BatchOp // the next put or add
	hasOwn bool

	unread       shard.Span // whose stored rows the scan has not passed
	afterVisible shard.Span // what unread was after the last stored row that is not replaced
	passedHidden bool       // since that row
}

// mergedRows returns the rows of a span at the snapshot, with the transaction's own writes in their places. There may
// be more than the limit.
func (tx *Tx) mergedRows(o ScanOptions, span shard.Span) iter.Seq2[KeyValue, error] {
	return func(yield func(KeyValue, error) bool) {
		s := mergedScan{tx: tx, o: o, yield: yield, writes: tx.writes.clone(), hidden: tx.hidden.Clone(),
			unread: span, afterVisible: span}
		s.seekOwn(o.Start, o.End)
		s.run()
	}
}

func (s *mergedScan) run() {
	limit := s.o.Limit
	if _, deletes := s.writes.deletes.First(s.o.Start, s.o.End); deletes && limit > 0 {
		limit++ // the last row that the caller has deleted may not be in a hidden span yet
	}
	for s.skipHidden(); !isEmpty(s.unread); s.skipHidden() {
		if !s.yieldOwnBefore(s.position(s.unread)) {
			return
		}
		rows, more := s.readStored(limit)
		if !more {
			return
		}
		if rows == limit {
			limit *= 2
		}
	}
	if s.passedHidden || s.hasOwn {
		s.hide(s.afterVisible)
	}
	for s.hasOwn {
		if !s.yieldOwn(nil) {
			return
		}
	}
}

// position returns the bound of a span at which the scan enters it.
func (s *mergedScan) position(span shard.Span) []byte {
	if s.o.Reverse {
		return span.End
	}
	return span.Start
}

func (s *mergedScan) skipHidden() {
	if isEmpty(s.unread) {
		return
	}
	before := s.position(s.unread)
	s.unread = s.hidden.Trim(s.unread)
	s.passedHidden = s.passedHidden || !bytes.Equal(before, s.position(s.unread))
}

// readStored passes up to limit stored rows; 0: all. It returns their number, and whether the caller wants more.
func (s *mergedScan) readStored(limit int) (rows int, more bool) {
	o := s.o
	o.Limit = limit
	var dropped struct {
		span        shard.Span
		rows, bytes int
	}
	for kv, err := range s.tx.storedRows(o, s.unread) {
		if err != nil {
			s.yield(KeyValue{}, err)
			return rows, false
		}
		rows++
		key := shard.UserKey(kv.Key)
		span, isHidden := s.hidden.Find(key)
		if !s.takeStored(kv, key, isHidden) {
			return rows, false
		}
		if !isHidden {
			continue
		}
		if !dropped.span.Contains(key) {
			dropped.span, dropped.rows, dropped.bytes = span, 0, 0
		}
		dropped.rows++
		dropped.bytes += len(kv.Key) + len(kv.Value)
		if dropped.rows >= droppedRowsMax || dropped.bytes >= droppedBytesMax {
			return rows, true
		}
	}
	if limit <= 0 || rows < limit {
		s.unread.Start = s.unread.End
	}
	return rows, true
}

// takeStored yields the own rows up to a stored one, and what the transaction has made of that. key is its full key.
func (s *mergedScan) takeStored(kv KeyValue, key []byte, isHidden bool) (more bool) {
	w, written := s.writes.get(kv.Key)
	replaced := isHidden || (written && w.Kind != shard.KindAdd)
	s.pass(key, replaced)
	for s.hasOwn && isBefore(s.own.Key, kv.Key, s.o.Reverse) {
		if !s.yieldOwn(nil) {
			return false
		}
	}
	if s.hasOwn && bytes.Equal(s.own.Key, kv.Key) {
		return s.yieldOwn(&KeyValue{Value: kv.Value})
	}
	return replaced || s.yield(kv, nil)
}

// pass moves the scan beyond a stored key, and tells the transaction what is hidden up to there.
func (s *mergedScan) pass(key []byte, replaced bool) {
	after := append(slices.Clip(key), 0)
	without, with := s.afterVisible, s.afterVisible
	if s.o.Reverse {
		without.Start, with.Start, s.unread.End = after, key, key
	} else {
		without.End, with.End, s.unread.Start = key, after, after
	}
	if replaced {
		s.hide(with)
		s.passedHidden = true
		return
	}
	if s.passedHidden {
		s.hide(without)
	}
	s.afterVisible, s.passedHidden = s.unread, false
}

func (s *mergedScan) hide(span shard.Span) {
	if !isEmpty(span) {
		s.tx.hidden.Add(span)
	}
}

// yieldOwnBefore yields the own rows that the scan passes before it reaches a bound, which is a full key.
func (s *mergedScan) yieldOwnBefore(bound []byte) (more bool) {
	for s.hasOwn && (bytes.Compare(shard.UserKey(s.own.Key), bound) < 0) != s.o.Reverse {
		if !s.yieldOwn(nil) {
			return false
		}
	}
	return true
}

// yieldOwn yields what the next own write makes of a stored row, or of none.
func (s *mergedScan) yieldOwn(stored *KeyValue) (more bool) {
	w := s.own
	if s.o.Reverse {
		s.seekOwn(s.o.Start, w.Key)
	} else {
		s.seekOwn(append(slices.Clip(w.Key), 0), s.o.End)
	}
	w.Key = bytes.Clone(w.Key)
	if s.o.KeysOnly {
		return s.yield(KeyValue{Key: w.Key}, nil)
	}
	row, err := afterWrite(stored, &w)
	if err != nil {
		s.yield(KeyValue{}, &OpError{Op: "scan", Key: w.Key, Err: err})
		return false
	}
	return s.yield(*row, nil)
}

// seekOwn finds the put or add of [start, end) that the scan passes first.
func (s *mergedScan) seekOwn(start, end []byte) {
	if s.o.Reverse {
		s.own, s.hasOwn = s.writes.values.Last(start, end)
	} else {
		s.own, s.hasOwn = s.writes.values.First(start, end)
	}
}

// isBefore reports whether a scan passes key a before b.
func isBefore(a, b []byte, reverse bool) bool {
	if reverse {
		a, b = b, a
	}
	return bytes.Compare(a, b) < 0
}
