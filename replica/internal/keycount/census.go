package keycount

import (
	"bytes"
	"slices"
	"sort"

	"github.com/kiloraft/kiloraft/shard"
)

const (
	// A census divides a segment of the usual size into about this many intervals.
	intervalsPerSegment = 128
	// An interval that has grown to intervalGrowthMax times its size drops the census.
	intervalGrowthMax = 16
	censusChangesMax  = 128

	intervalBytes       = 24 + 8 // besides its bound
	intervalChangeBytes = 16
)

// Census is what the walk of a gap has found, in intervals of a few keys. See the package comment.
//
// Invariant: at each revision from floor on, an interval has its keys plus its listed changes up to that revision.
type Census struct {
	span         shard.Span
	intervalKeys int
	bounds       [][]byte // the start of each interval, and after the walk the span's end
	keys         []int    // of each interval

	// Guarded by Index.mu:
	floor   shard.Revision
	pending []pendingChange // during the walk
	changes []intervalChange
	bytes   int  // taken from the budget
	used    bool // since the last Trim
}

type intervalChange struct {
	interval int
	change   change
}

// BeginCensus is called before the walk of a gap at a revision. It returns nil if the index has no use for the walk.
// Otherwise the caller adds each key that has a value, and calls EndCensus or AbandonCensus. The span is not kept.
func (x *Index) BeginCensus(gap shard.Span, at shard.Revision) *Census {
	x.mu.Lock()
	defer x.mu.Unlock()
	i := x.find(gap.Start)
	if i < 0 || x.pendingCensus != nil || bytes.Compare(gap.End, x.endOf(i)) > 0 || x.censusAt(gap.Start, at) != nil {
		return nil
	}
	if s := &x.segments[i]; !s.built || s.floorWithoutChanges() > at { // it does not know the keys of its changes
		return nil
	}
	span := shard.Span{Start: bytes.Clone(gap.Start), End: bytes.Clone(gap.End)}
	x.pendingCensus = &Census{span: span, floor: at, intervalKeys: max(x.segmentKeys/intervalsPerSegment, 2),
		bounds: [][]byte{span.Start}, keys: []int{0}, used: true}
	return x.pendingCensus
}

// Add adds the next key. It does not keep it.
func (t *Census) Add(key []byte) {
	if t.keys[len(t.keys)-1] == t.intervalKeys {
		t.bounds, t.keys = append(t.bounds, bytes.Clone(key)), append(t.keys, 0)
	}
	t.keys[len(t.keys)-1]++
}

// AbandonCensus ends a census whose walk has failed, or may have missed keys.
func (x *Index) AbandonCensus(t *Census) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.pendingCensus == t {
		x.pendingCensus = nil
	}
}

// EndCensus keeps a census instead of those that it overlaps, if it is long enough and the budget has room. resume is
// the first key that the walk has not read, or nil. It is not kept.
func (x *Index) EndCensus(t *Census, resume []byte) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.pendingCensus != t {
		return
	}
	x.pendingCensus = nil
	if resume != nil {
		t.span.End = bytes.Clone(resume)
	}
	t.bounds = append(t.bounds, t.span.End)
	size := cap(t.bounds)*intervalBytes + censusChangesMax*intervalChangeBytes
	for _, bound := range t.bounds {
		size += len(bound)
	}
	if len(t.keys) <= 2 || !x.budget.takeForCensuses(size) {
		return
	}
	for _, p := range t.pending {
		t.record(p.key, p.change)
	}
	t.pending, t.bytes = nil, size
	x.dropCensuses(func(other *Census) bool { return other.span.Overlaps(t.span) })
	x.censuses = slices.Insert(x.censuses, x.searchCensuses(t.span.Start), t)
}

// dropCensuses drops some of the censuses whose walks have ended.
func (x *Index) dropCensuses(unwanted func(*Census) bool) {
	x.censuses = slices.DeleteFunc(x.censuses, func(t *Census) bool {
		if !unwanted(t) {
			return false
		}
		x.budget.releaseCensus(t)
		return true
	})
}

func (x *Index) dropAllCensuses() {
	x.pendingCensus = nil
	x.dropCensuses(func(*Census) bool { return true })
}

// trimCensuses makes room for new censuses, at the cost of those that no count has used since the last call.
func (x *Index) trimCensuses() {
	if x.budget.censusesCrowded() {
		x.dropCensuses(func(t *Census) bool { return !t.used })
	}
	for _, t := range x.censuses {
		t.used = false
	}
}

// searchCensuses returns the place of the first census that ends after a key.
func (x *Index) searchCensuses(key []byte) int {
	return sort.Search(len(x.censuses), func(i int) bool { return bytes.Compare(key, x.censuses[i].span.End) < 0 })
}

// censusAt returns the census that can count from a key on at a revision, or nil.
func (x *Index) censusAt(key []byte, at shard.Revision) *Census {
	if i := x.searchCensuses(key); i < len(x.censuses) && x.censuses[i].floor <= at && x.censuses[i].span.Contains(key) {
		return x.censuses[i]
	}
	return nil
}

// recordInCensuses adds a change to the censuses of its key, or drops them.
func (x *Index) recordInCensuses(key []byte, c change) {
	if t := x.pendingCensus; t != nil && t.span.Contains(key) {
		t.pending = append(t.pending, pendingChange{bytes.Clone(key), c})
		if len(t.pending) > censusChangesMax {
			x.pendingCensus = nil
		}
	}
	t := x.censusAt(key, shard.MaxRevision)
	if t == nil {
		return
	}
	if len(t.changes) == censusChangesMax {
		t.raiseFloor()
		if slices.Max(t.keys) >= intervalGrowthMax*t.intervalKeys {
			x.dropCensuses(func(other *Census) bool { return other == t })
			return
		}
	}
	t.record(key, c)
}

// record lists a change, unless its key lies behind the end of the walk.
func (t *Census) record(key []byte, c change) {
	if i := t.lastBound(key); i < len(t.keys) {
		t.changes = append(t.changes, intervalChange{i, c})
	}
}

// raiseFloor moves the first half of the changes into the numbers of their intervals.
func (t *Census) raiseFloor() {
	half := len(t.changes) / 2
	for _, c := range t.changes[:half] {
		t.keys[c.interval] += c.change.delta()
		t.floor = max(t.floor, c.change.revision())
	}
	t.changes = slices.Delete(t.changes, 0, half)
}

// lastBound returns the place of the last bound that is not above a key.
func (t *Census) lastBound(key []byte) int {
	return sort.Search(len(t.bounds), func(i int) bool { return bytes.Compare(t.bounds[i], key) > 0 }) - 1
}

// count counts the whole intervals at the start of a span, which begins in the census. They end at end. If there is
// none, counted is false, and end is that of the gap.
func (t *Census) count(span shard.Span, at shard.Revision) (keys int, end []byte, counted bool) {
	t.used = true
	first, atBound := slices.BinarySearchFunc(t.bounds, span.Start, bytes.Compare)
	if !atBound {
		return 0, shard.MinKey(t.bounds[first], span.End), false
	}
	last := t.lastBound(span.End)
	if last == first {
		return 0, span.End, false
	}
	for _, n := range t.keys[first:last] {
		keys += n
	}
	for _, c := range t.changes {
		if c.change.revision() <= at && first <= c.interval && c.interval < last {
			keys += c.change.delta()
		}
	}
	return keys, t.bounds[last], true
}
