package keycount

import (
	"slices"
	"sort"

	"github.com/kiloraft/kiloraft/shard"
)

// change is a create or a delete: its revision, then one bit that is set for a create. So changes sort by revision.
type change uint64

const (
	changeBytes = 8
	// segmentBytes is the memory of a segment besides its start and its changes, with the slack of the slice that holds it.
	segmentBytes = 112
	// changesMin is the smallest list that is allocated, and the longest that a crowded budget leaves alone.
	changesMin = 16
)

func newChange(rev shard.Revision, created bool) change {
	if created {
		return change(rev)<<1 | 1
	}
	return change(rev) << 1
}

func (c change) revision() shard.Revision { return shard.Revision(c >> 1) }

// delta is what the change adds to the number of keys.
func (c change) delta() int { return int(c&1)*2 - 1 }

// segment is the keys from its start to that of the next one. Unless it is built, it has only a start.
type segment struct {
	start   []byte
	built   bool
	unsaved recordKinds
	id      uint64 // names its records; 0 while it has none
	keys    int    // that have a value after all changes
	floor   shard.Revision
	changes []change // in order; all that are above floor
	sizes   *sample  // of the latest state
	size    uint64   // the estimate of sizes for keys; 0 if either has changed since it was computed
}

func (s *segment) fixedBytes() int { return segmentBytes + len(s.start) }
func (s *segment) listBytes() int  { return cap(s.changes) * changeBytes }

// floorWithoutChanges returns the revision from which on the number of keys alone is the count.
func (s *segment) floorWithoutChanges() shard.Revision {
	if n := len(s.changes); n > 0 {
		return max(s.floor, s.changes[n-1].revision())
	}
	return s.floor
}

// serves reports whether the segment can count at a revision.
func (s *segment) serves(at shard.Revision) bool { return s.built && at >= s.floor }

// keysAt takes time in proportion to the changes above the revision. Most counts are of a recent one.
func (s *segment) keysAt(at shard.Revision) int {
	keys := s.keys
	for i := len(s.changes) - 1; i >= 0 && s.changes[i].revision() > at; i-- {
		keys -= s.changes[i].delta()
	}
	return keys
}

// weight bounds the keys that have a value at any revision from the floor on.
func (s *segment) weight() int { return s.keys + len(s.changes) }

// record adds a change. If the budget has no room for it, older ones give way.
func (s *segment) record(c change, budget *Budget) {
	s.keys, s.size = s.keys+c.delta(), 0
	if n := len(s.changes); n == cap(s.changes) {
		if more := max(n/2, changesMin); budget.takeForChanges(more * changeBytes) {
			s.changes = append(make([]change, 0, n+more), s.changes...)
		} else if n > 0 {
			s.dropOldest((n + 1) / 2)
		} else {
			s.floor = max(s.floor, c.revision())
			return
		}
	}
	i := len(s.changes)
	if i > 0 && s.changes[i-1] > c {
		i, _ = slices.BinarySearch(s.changes, c)
	}
	s.changes = slices.Insert(s.changes, i, c)
}

// dropOldest drops n changes, and keeps their memory.
func (s *segment) dropOldest(n int) {
	if n > 0 {
		s.floor = max(s.floor, s.changes[n-1].revision())
		s.changes = slices.Delete(s.changes, 0, n)
	}
}

// dropUpTo drops the changes up to a revision, and keeps their memory.
func (s *segment) dropUpTo(rev shard.Revision) {
	s.dropOldest(sort.Search(len(s.changes), func(i int) bool { return s.changes[i].revision() > rev }))
}

// shrink gives back the memory of a list that is at most half full.
func (s *segment) shrink(budget *Budget) {
	if n := len(s.changes); cap(s.changes) > 0 && n <= cap(s.changes)/2 {
		budget.release((cap(s.changes) - n) * changeBytes)
		s.changes = append(make([]change, 0, n), s.changes...)
	}
}

// adoptChanges accounts for a list that the budget does not know yet. It keeps as many of the newest changes as fit.
func (s *segment) adoptChanges(budget *Budget) {
	for !budget.takeForChanges(len(s.changes) * changeBytes) {
		s.dropOldest((len(s.changes) + 1) / 2)
	}
	s.changes = append(make([]change, 0, len(s.changes)), s.changes...)
}

// absorb merges the next segment into s. Both are built.
func (s *segment) absorb(next *segment, budget *Budget) {
	before := s.listBytes() + next.listBytes()
	s.keys, s.floor = s.keys+next.keys, max(s.floor, next.floor)
	s.changes = append(append(make([]change, 0, len(s.changes)+len(next.changes)), s.changes...), next.changes...)
	slices.Sort(s.changes)
	budget.release(before - s.listBytes())
	budget.segmentBytes.Add(-int64(next.fixedBytes()))
	s.sizes.absorb(next.sizes, budget)
	s.size = 0
}
