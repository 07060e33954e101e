package keycount

import (
	"bytes"
	"slices"
	"sort"
	"sync"
	"sync/atomic"

	"github.com/kiloraft/kiloraft/shard"
)

// Index counts the keys of one span. It is safe for concurrent use.
type Index struct {
	segmentKeys int
	budget      *Budget
	hashMax     atomic.Uint32 // no sample has a key with a higher hash; stored under mu

	mu       sync.Mutex
	segments []segment // in order; nil once the index is closed
	end      []byte    // of the last segment
	build    *Build    // nil while none is under way; segments keep their places until it ends
	stalled  bool      // a build has failed, and none begins until Trim
	recorded int       // the place of the last change; only a hint

	censuses      []*Census // in order, and without overlaps
	pendingCensus *Census   // nil while none is under way

	saved   *saveState // nil while the index has no records
	summary summary
	trimDue shard.Revision // the GC threshold from which on Trim has work
}

// New returns an index in which nothing is built. A build makes segments of segmentKeys keys, at least 1. The index keeps the span's
// bounds. The caller closes it.
func New(span shard.Span, segmentKeys int, budget *Budget) *Index {
	x := &Index{segmentKeys: segmentKeys, budget: budget, segments: []segment{{start: span.Start}}, end: span.End}
	budget.segmentBytes.Add(int64(x.segments[0].fixedBytes()))
	return x
}

// Close gives the memory back. Afterwards every count has to walk.
func (x *Index) Close() {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.truncate(0)
	x.dropAllCensuses()
	x.segments, x.build, x.saved = nil, nil, nil
}

// truncate keeps the first n segments.
func (x *Index) truncate(n int) {
	for i := n; i < len(x.segments); i++ {
		x.release(&x.segments[i])
	}
	x.segments = slices.Clone(x.segments[:n])
}

// release gives up the memory and the records of a segment.
func (x *Index) release(s *segment) {
	x.budget.segmentBytes.Add(-int64(s.fixedBytes()))
	x.budget.release(s.listBytes())
	x.budget.releaseSample(s.sizes)
	x.deleteRecords(s)
	x.changed()
}

// find returns the place of the segment that has a key, or -1.
func (x *Index) find(key []byte) int {
	if bytes.Compare(key, x.end) >= 0 {
		return -1
	}
	return sort.Search(len(x.segments), func(i int) bool { return bytes.Compare(x.segments[i].start, key) > 0 }) - 1
}

// findChanged is find for a change. It tries the segment of the last one first: a large delete brings its keys in order.
func (x *Index) findChanged(key []byte) int {
	if i := x.recorded; i < 0 || i >= len(x.segments) || !(shard.Span{Start: x.segments[i].start, End: x.endOf(i)}).Contains(key) {
		x.recorded = x.find(key)
	}
	return x.recorded
}

func (x *Index) endOf(i int) []byte {
	if i+1 < len(x.segments) {
		return x.segments[i+1].start
	}
	return x.end
}

// Record records that a key was created or deleted. It does not keep key. It reports whether the change has made a segment so large
// that the index needs a build.
func (x *Index) Record(key []byte, rev shard.Revision, created bool) (needsBuild bool) {
	x.mu.Lock()
	defer x.mu.Unlock()
	c := newChange(rev, created)
	if x.build != nil && !x.build.remember(key, c) {
		x.build, x.stalled = nil, true
	}
	x.recordInCensuses(key, c)
	i := x.findChanged(key)
	if i < 0 || !x.segments[i].built {
		return false
	}
	s := &x.segments[i]
	before := x.needsBuild(s)
	s.record(c, x.budget)
	x.touch(s, countRecord)
	x.changed()
	return !before && x.needsBuild(s)
}

// Gap is a part of a counted span that the index cannot count.
type Gap struct {
	shard.Span
	// Unbuilt says that a build would let the index count from the gap's start.
	Unbuilt bool
}

// Count returns how many keys have a value at a revision, from the start of a span up to the first gap. The gap is nil if the whole
// span is counted. The caller does not modify its bounds.
func (x *Index) Count(span shard.Span, at shard.Revision) (keys uint64, gap *Gap) {
	x.mu.Lock()
	defer x.mu.Unlock()
	i := x.find(span.Start)
	if i < 0 || bytes.Compare(span.End, x.end) > 0 {
		return 0, &Gap{Span: span}
	}
	covered := len(x.segments) // those before it end within the span
	if !bytes.Equal(span.End, x.end) {
		covered = x.find(span.End)
	}
	for bytes.Compare(span.Start, span.End) < 0 {
		if i < covered && bytes.Equal(x.segments[i].start, span.Start) && x.segments[i].serves(at) {
			keys, span.Start = keys+uint64(x.segments[i].keysAt(at)), x.endOf(i)
			i++
			continue
		}
		t := x.censusAt(span.Start, at)
		if t == nil {
			return keys, x.gapAt(i, span, at)
		}
		n, end, counted := t.count(span, at)
		if !counted {
			return keys, &Gap{Span: shard.Span{Start: span.Start, End: end}}
		}
		keys, span.Start, i = keys+uint64(n), end, x.find(end)
	}
	return keys, nil
}

// gapAt returns the gap at the start of a span, which lies in segment i. It extends over the next segments that the revision is too
// old for.
func (x *Index) gapAt(i int, span shard.Span, at shard.Revision) *Gap {
	unbuilt := !x.segments[i].built && !x.stalled
	for i+1 < len(x.segments) && x.segments[i+1].built && !x.segments[i+1].serves(at) {
		i++
	}
	return &Gap{Span: shard.Span{Start: span.Start, End: shard.MinKey(span.End, x.endOf(i))}, Unbuilt: unbuilt}
}

// Narrow ends the span at a key within it, after a split. The index keeps end. Any other key changes nothing.
func (x *Index) Narrow(end []byte) {
	x.mu.Lock()
	defer x.mu.Unlock()
	i := x.find(end)
	if i < 0 {
		return
	}
	x.end, x.build = end, nil
	x.dropAllCensuses()
	if bytes.Equal(x.segments[i].start, end) {
		x.truncate(i)
		return
	}
	x.truncate(i + 1)
	x.replace(i, []segment{{start: x.segments[i].start}})
}

// Trim drops the changes up to the GC threshold, and with shed the older half of each long list. It merges small segments, and lets
// builds begin again after a failure. Call it periodically.
func (x *Index) Trim(gcThreshold shard.Revision, shed bool) {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.stalled = false
	x.trimCensuses()
	if gcThreshold < x.trimDue && !shed {
		return
	}
	x.trimDue = shard.MaxRevision
	for i := range x.segments {
		s := &x.segments[i]
		if s.dropUpTo(gcThreshold); shed && len(s.changes) > changesMin {
			s.dropOldest((len(s.changes) + 1) / 2)
		}
		s.shrink(x.budget)
		if len(s.changes) > 0 {
			x.trimDue = min(x.trimDue, s.changes[0].revision())
		}
	}
	if x.build == nil && len(x.segments) > 1 {
		x.mergeSmallSegments()
	}
	x.updateHashMax()
}

// mergeSmallSegments keeps a queue, whose keys move through the key space, from leaving empty segments behind.
func (x *Index) mergeSmallSegments() {
	merged := x.segments[:1]
	for _, s := range x.segments[1:] {
		if last := &merged[len(merged)-1]; last.built && s.built && last.weight()+s.weight() <= x.segmentKeys/2 {
			last.absorb(&s, x.budget)
			x.touch(last, bothRecords)
			x.deleteRecords(&s)
			x.changed()
		} else {
			merged = append(merged, s)
		}
	}
	if len(merged) < len(x.segments) {
		x.segments = slices.Clone(merged)
	}
}
