package shard

import (
	"bytes"
	"fmt"
	"math"
	"slices"
	"sort"

	"github.com/kiloraft/kiloraft/internal/words"
)

// Share is the part of a batch that lies in one span.
type Share struct {
	Span       Span
	Compares   []Compare
	Then, Else []BatchOp
	places     [2][]int // of Then and Else in the lists of the batch
}

// MayWrite reports whether either list of the share has a write.
func (s *Share) MayWrite() bool {
	return (&Command{Kind: KindBatch, Then: s.Then, Else: s.Else}).MayWrite()
}

// Share returns the part of a batch that lies in a span. Ranges are cut at its ends.
func (c *Command) Share(span Span) Share {
	share := [1]Share{{Span: span}}
	c.divide(share[:], math.MaxInt)
	return share[0]
}

// sharedElementsMax bounds the compares and operations in all shares of a long batch. A range counts in each of its
// shards.
const sharedElementsMax = 200_000

// Shares returns the Share of each span, in one pass over the batch. The spans are in order, and do not overlap. It
// returns an InvalidError if the shares would take too much memory.
func (c *Command) Shares(spans []Span) ([]Share, error) {
	shares, room := make([]Share, len(spans)), math.MaxInt
	for i := range spans {
		shares[i].Span = spans[i]
	}
	if c.isLong() {
		room = sharedElementsMax
	}
	if ok := c.divide(shares, room); !ok {
		return nil, InputBatch.Invalidf("has ranges that reach more than %s shards together; use fewer or narrower ones",
			words.Count(sharedElementsMax))
	}
	return shares, nil
}

// divide fills shares that have only their spans. It gives up if they get more elements than room.
func (c *Command) divide(shares []Share, room int) (ok bool) {
	each := func(keys KeyRange, add func(*Share, KeyRange)) {
		i := sort.Search(len(shares), func(i int) bool { return bytes.Compare(keys.Start, shares[i].Span.End) < 0 })
		for ; i < len(shares) && room >= 0 && KeyRange(shares[i].Span).startsBefore(keys); i++ {
			if r, ok := keys.cut(shares[i].Span); ok {
				add(&shares[i], r)
				room--
			}
		}
	}
	for _, x := range c.Compares {
		each(x.keys(), func(s *Share, r KeyRange) {
			x.Key, x.End = r.Start, r.End
			s.Compares = append(s.Compares, x)
		})
	}
	for i, ops := range [...][]BatchOp{c.Then, c.Else} {
		for place, o := range ops {
			each(o.keys(), func(s *Share, r KeyRange) {
				list := &s.Then
				if i == 1 {
					list = &s.Else
				}
				o.Key, o.End = r.Start, r.End
				*list = append(*list, o)
				s.places[i] = append(s.places[i], place)
			})
		}
	}
	return room >= 0
}

// cut returns the part of r that lies in a span, and whether there is any.
func (r KeyRange) cut(s Span) (KeyRange, bool) {
	if r.End == nil {
		return r, s.Contains(r.Start)
	}
	r.Start = MaxKey(r.Start, s.Start)
	r.End = MinKey(r.End, s.End)
	return r, bytes.Compare(r.Start, r.End) < 0
}

// Keys returns all keys that a batch names, in order, and without overlaps.
func (c *Command) Keys() []KeyRange {
	all := make([]KeyRange, 0, c.Elements())
	for i := range c.Compares {
		all = append(all, c.Compares[i].keys())
	}
	for _, ops := range [...][]BatchOp{c.Then, c.Else} {
		for i := range ops {
			all = append(all, ops[i].keys())
		}
	}
	return mergeRanges(all)
}

// mergeRanges sorts ranges, and merges those that overlap.
func mergeRanges(ranges []KeyRange) []KeyRange {
	slices.SortFunc(ranges, compareStarts)
	merged := ranges[:0]
	for _, r := range ranges {
		last := len(merged) - 1
		switch {
		case last < 0 || !r.Overlaps(merged[last]):
			merged = append(merged, r)
		case r.End != nil && bytes.Compare(r.End, merged[last].End) > 0:
			merged[last].End = r.End
		}
	}
	return merged
}

// ShareResult is the result of a share: of both lists, or of the one that was executed alone.
type ShareResult struct {
	Share
	Held      bool   // its compares hold
	FailedKey []byte // see Result
	Results   [2][]Result
}

// NewShareResult divides the results of both lists of a share, as KindPrepare and KindEvaluate return them.
// It returns an error if their number is wrong.
func NewShareResult(s Share, res Result) (ShareResult, error) {
	if len(res.Results) != len(s.Then)+len(s.Else) {
		return ShareResult{}, fmt.Errorf("%w: %d results of lists of %d and %d operations", ErrMalformed, len(res.Results), len(s.Then), len(s.Else))
	}
	return ShareResult{Share: s, Held: res.Found, FailedKey: res.FailedKey,
		Results: [2][]Result{res.Results[:len(s.Then)], res.Results[len(s.Then):]}}, nil
}

// FailedKey returns the first key at which a compare of some shares has failed, or nil.
func FailedKey(shares []ShareResult) []byte {
	for i := range shares {
		if key := shares[i].FailedKey; key != nil {
			return key
		}
	}
	return nil
}

// MergeShares returns the result of a batch from those of its shares, which are in order of their spans and
// cover all its keys. Revision is that of its writes; the result has 0 if there are none.
func (c *Command) MergeShares(shares []ShareResult, held bool, revision Revision) Result {
	list, ops := 0, c.Then
	if !held {
		list, ops = 1, c.Else
	}
	parts := make([][]*Result, len(ops)) // of each operation, in order of key
	for i := range shares {
		for k, place := range shares[i].places[list] {
			parts[place] = append(parts[place], &shares[i].Results[list][k])
		}
	}
	merged := Result{Found: held, FailedKey: FailedKey(shares), Results: make([]Result, len(ops))}
	wrote := false
	for i := range ops {
		merged.Results[i] = mergeResults(&ops[i], parts[i])
		wrote = wrote || ops[i].IsWrite() && merged.Results[i].Revision == OwnRevision
	}
	if failed := KeepOnlyFailedAdd(merged.Results); failed {
		return merged
	}
	if wrote {
		merged.Revision = revision
	}
	merged.SetOwnRevision(revision)
	return merged
}

// mergeResults returns the result of an operation from its parts, in order of key.
func mergeResults(o *BatchOp, parts []*Result) Result {
	if len(parts) == 1 {
		return *parts[0]
	}
	if o.Reverse {
		slices.Reverse(parts)
	}
	var merged Result
	for _, part := range parts {
		merged.Count += part.Count
		merged.Revision = max(merged.Revision, part.Revision)
		for i := range part.Rows {
			if o.Limit > 0 && uint64(len(merged.Rows)) == o.Limit {
				merged.Resume = part.Rows[i].Key
				if o.Reverse {
					merged.Resume = merged.Rows[o.Limit-1].Key
				}
				return merged
			}
			merged.Rows = append(merged.Rows, part.Rows[i])
		}
		if part.Resume != nil {
			merged.Resume = part.Resume
			return merged
		}
	}
	return merged
}
