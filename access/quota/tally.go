package quota

import (
	"bytes"
	"cmp"
	"slices"
	"sort"
	"time"

	"github.com/kiloraft/kiloraft/access/limits"
	"github.com/kiloraft/kiloraft/shard"
)

// Use is a number of keys, and the bytes of these keys and their newest values.
type Use struct{ Keys, Bytes uint64 }

func (u Use) plus(o Use) Use { return Use{u.Keys + o.Keys, u.Bytes + o.Bytes} }

// Reaches reports whether the keys or the bytes are at or above their quota.
func (u Use) Reaches(l limits.Limit) bool {
	return l.Keys > 0 && u.Keys >= l.Keys || u.reachesBytes(l)
}

func (u Use) reachesBytes(l limits.Limit) bool { return l.Bytes > 0 && u.Bytes >= l.Bytes }

// Segment is a span whose keys all belong to the same prefixes.
type Segment struct {
	Span   shard.Span
	Urgent bool // one of these prefixes may have reached a quota
}

// Overlapping returns the segments that overlap a span. segments are disjoint and in order.
func Overlapping(segments []Segment, span shard.Span) []Segment {
	return overlapping(segments, span, func(s *Segment) shard.Span { return s.Span })
}

func overlapping[T any](sorted []T, span shard.Span, spanOf func(*T) shard.Span) []T {
	first := sort.Search(len(sorted), func(i int) bool { return bytes.Compare(spanOf(&sorted[i]).End, span.Start) > 0 })
	sorted = sorted[first:]
	return sorted[:sort.Search(len(sorted), func(i int) bool { return bytes.Compare(spanOf(&sorted[i]).Start, span.End) >= 0 })]
}

// Tally is what a shard's leader knows of one piece.
type Tally struct {
	Span          shard.Span
	Version, Term uint64 // of the shard's epoch, and of its leader

	Counted bool // false: the fields below are zero
	Count   Use
	Age     time.Duration // since the count began
	Written Use           // versions and bytes that the whole shard has written since then
}

// Changed reports whether the piece may differ from its count.
func (t *Tally) Changed() bool { return t.Written != Use{} }

// disjoint sorts tallies by key, and removes those that overlap a newer one. These come from deposed leaders, and from reports that
// were made on both sides of a split or a merge.
func disjoint(tallies []Tally) []Tally {
	slices.SortStableFunc(tallies, func(a, b Tally) int { return bytes.Compare(a.Span.Start, b.Span.Start) })
	kept := tallies[:0]
	for _, t := range tallies {
		last := len(kept) - 1
		switch {
		case last < 0 || !kept[last].Span.Overlaps(t.Span):
			kept = append(kept, t)
		case cmp.Or(cmp.Compare(t.Version, kept[last].Version), cmp.Compare(t.Term, kept[last].Term)) > 0:
			kept[last] = t
		}
	}
	return kept
}
