package keycount

import (
	"bytes"
	"math"

	"github.com/kiloraft/kiloraft/replica/usage"
	"github.com/kiloraft/kiloraft/shard"
)

// RecordSize records the bytes of a key and its new value, or 0 for a delete. It does not keep key. Calls of RecordSize and
// BeginBuild must not overlap.
//
// Most writes of small values concern no sample. Their hash shows that, and they take no lock.
func (x *Index) RecordSize(key []byte, size int) {
	e := newEntry(key, size)
	if e.hash > x.hashMax.Load() && !widestRule.holds(e) {
		return
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.build != nil && !x.build.rememberSize(key, e) {
		x.build, x.stalled = nil, true
	}
	if i := x.findChanged(key); i >= 0 && x.segments[i].built {
		s := x.segments[i].sizes
		unsaved := s.set(e, x.budget)
		if unsaved {
			x.touch(&x.segments[i], shapeRecord)
		}
		x.changed()
		x.segments[i].size = 0
		if s.hashMax() > x.hashMax.Load() {
			x.hashMax.Store(s.hashMax())
		}
	}
}

// updateHashMax sets Index.hashMax as low as it may be. The samples of a build are not known, so that needs every write.
func (x *Index) updateHashMax() {
	var hash uint32
	for i := range x.segments {
		hash = max(hash, x.segments[i].sizes.hashMax())
	}
	if x.build != nil {
		hash = math.MaxUint32
	}
	x.hashMax.Store(hash)
}

// Total returns the keys of the latest state, and about their bytes. ok is false unless all segments are built. It reads
// the samples of only those segments that were written since the last call.
func (x *Index) Total() (keys, bytes uint64, ok bool) {
	x.mu.Lock()
	defer x.mu.Unlock()
	sum := x.summarize()
	if sum.incomplete || len(x.segments) == 0 {
		return 0, 0, false
	}
	if sum.bytes == 0 {
		for i := range x.segments {
			s := &x.segments[i]
			if s.size == 0 && s.keys > 0 {
				s.size, _ = s.sizes.estimate(s.keys)
			}
			sum.bytes += s.size
		}
	}
	return sum.keys, sum.bytes, true
}

// Outline is Count with a piece for each segment, which it appends. The bytes are estimated from the latest state. It stops once
// there are piecesMax pieces, with a gap that is empty. The caller does not modify the bounds.
func (x *Index) Outline(pieces []usage.Piece, span shard.Span, at shard.Revision, piecesMax int) ([]usage.Piece, *Gap) {
	x.mu.Lock()
	defer x.mu.Unlock()
	i := x.find(span.Start)
	if i < 0 || bytes.Compare(span.End, x.end) > 0 {
		return pieces, &Gap{Span: span}
	}
	for ; bytes.Compare(span.Start, span.End) < 0; i++ {
		s, end := &x.segments[i], x.endOf(i)
		switch {
		case len(pieces) >= piecesMax:
			return pieces, &Gap{Span: shard.Span{Start: span.Start, End: span.Start}}
		case !s.serves(at) || !bytes.Equal(s.start, span.Start) || bytes.Compare(end, span.End) > 0:
			return pieces, x.gapAt(i, span, at)
		}
		p := usage.Piece{Span: shard.Span{Start: s.start, End: end}}
		if keys := s.keysAt(at); keys > 0 {
			p.Keys = uint64(keys)
			p.Bytes, p.Deviation = s.sizes.estimate(keys)
		}
		pieces, span.Start = append(pieces, p), end
	}
	return pieces, nil
}
