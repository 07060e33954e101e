package storage

// Whether a span has changed can be read from its keys, or from the log of the last writes (write_log.go). The first
// costs as much as the span has keys, deleted ones too. The second costs as much as the node has written since. A
// transaction has usually read its range a moment ago, so the log answers without a look at the range. As for a watch
// (history_recent.go), the walk gets about as much time as the log would take, and then the log takes over.

import (
	"bytes"
	"errors"
	"math"

	"github.com/kiloraft/kiloraft/shard"
)

// WrittenBetween returns any key of a span in the user keyspace that was written or deleted above one revision and
// not above another, or nil if there is none. Markers do not count. The key belongs to the caller.
func (v *View) WrittenBetween(span shard.Span, above, upTo shard.Revision) ([]byte, error) {
	if err := v.prepareSpan(span); err != nil || upTo <= above {
		return nil, err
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
func (v *View) writtenInLog(span shard.Span, above, upTo shard.Revision, chunks []writeChunk) ([]byte, error) {
	for i := range chunks {
		for _, p := range chunks[i].all() {
			if p.Revision <= above || p.Revision > upTo || !span.Contains(p.Key) {
				continue
			}
			written, err := v.hasChange(p)
			if err != nil {
				return nil, err
			}
			if written {
				return bytes.Clone(p.Key), nil
			}
		}
	}
	return nil, nil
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
func (v *View) writtenInSpan(span shard.Span, above, upTo shard.Revision, stepsMax int) ([]byte, error) {
	w, err := v.newWalk(span, above, false)
	if err != nil {
		return nil, err
	}
	for ok := w.first(); ok; ok = w.next(ok) {
		if stepsMax--; stepsMax < 0 {
			return nil, errHistoryTooLong
		}
		key, rev, err := parseDataKey(v.it.Key())
		if err != nil {
			return nil, err
		}
		if rev <= above {
			if _, err := w.passVersion(key, rev); err != nil {
				return nil, err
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
		if err != nil {
			return nil, err
		}
		if !o.marker {
			return bytes.Clone(key), nil
		}
		ok = v.it.Next()
	}
	return nil, v.it.Error()
}
