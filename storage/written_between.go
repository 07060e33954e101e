package storage

// Whether a span has changed can be read from its keys, or from the log of the last writes (write_log.go). The first
// costs as much as the span has keys, deleted ones too. The second costs as much as the node has written since. A
// transaction has usually read its range a moment ago, so the log answers without a look at the range. As for a watch
// (history_recent.go), the walk gets about as much time as the log would take, and then the log takes over.

import (
	"errors"
	"math"

	"github.com/kiloraft/kiloraft/shard"
)

// WrittenBetween reports whether a key of a span in the user keyspace was written or deleted above one
// revision and not above another. Markers do not count.
func (v *View) WrittenBetween(span shard.Span, above, upTo shard.Revision) (bool, error) {
	if err := v.prepareSpan(span); err != nil || upTo <= above {
		return false, err
	}
	chunks, writes, complete := v.recentWrites(&historyQuery{from: shard.EventPosition{Revision: above + 1}, upTo: upTo})
	if !complete {
		return v.writtenInSpan(span, above, upTo, math.MaxInt)
	}
	if writes > writesPerIterator {
		written, err := v.writtenInSpan(span, above, upTo, writes/writesPerStep)
		if !errors.Is(err, errHistoryTooLong) {
			return written, err
		}
	}
	return v.writtenInLog(span, above, upTo, chunks)
}

// writtenInLog looks up the logged writes. The view may be older than one of them, and the log does not tell markers.
func (v *View) writtenInLog(span shard.Span, above, upTo shard.Revision, chunks []writeChunk) (bool, error) {
	for i := range chunks {
		for _, p := range chunks[i].all() {
			if p.Revision <= above || p.Revision > upTo || !span.Contains(p.Key) {
				continue
			}
			written, err := v.hasChange(p)
			if written || err != nil {
				return written, err
			}
		}
	}
	return false, nil
}

// hasChange reports whether the view has a version at a position that is no marker.
func (v *View) hasChange(p shard.EventPosition) (bool, error) {
	if err := v.prepareSpan(shard.Span{Start: p.Key, End: keyAfter(p.Key)}); err != nil {
		return false, err
	}
	if !v.hasVersion(p) {
		return false, v.it.Error()
	}
	o, err := v.outline(p.Key, p.Revision)
	return err == nil && !o.marker, err
}

// writtenInSpan walks the span. It fails with errHistoryTooLong after stepsMax steps.
func (v *View) writtenInSpan(span shard.Span, above, upTo shard.Revision, stepsMax int) (bool, error) {
	w, err := v.newWalk(span, above, false)
	if err != nil {
		return false, err
	}
	for ok := w.first(); ok; ok = w.next(ok) {
		if stepsMax--; stepsMax < 0 {
			return false, errHistoryTooLong
		}
		key, rev, err := parseDataKey(v.it.Key())
		if err != nil {
			return false, err
		}
		if rev <= above {
			if _, err := w.passVersion(key, rev); err != nil {
				return false, err
			}
			ok = v.it.NextPrefix()
			continue
		}
		if w.pass(key); rev > upTo {
			v.key = appendVersionKey(v.key[:0], key, upTo)
			ok = v.it.SeekGE(v.key)
			continue
		}
		o, err := v.outline(key, rev)
		if err != nil || !o.marker {
			return err == nil, err
		}
		ok = v.it.Next()
	}
	return false, v.it.Error()
}
