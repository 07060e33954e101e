package storage

// Garbage collection leaves the newest version of each key that has a value. So a key that was put after a revision always shows
// it. A key that was deleted shows nothing once its tombstone is collected, and its range looks as if it had never changed. A watch
// that resumes below the GC threshold would miss that delete.
//
// So each replica keeps a summary of the tombstones that it has collected: a few ranges of keys, each with the newest revision of
// its tombstones. When there are too many, those whose keys have the longest common prefix are joined.
//
// Invariant: a collected tombstone is at or below the summary's UnknownUpTo, or in a range whose revision is not below its own. For a
// replica without a summary all up to the GC threshold is unknown. The summary is written with the deletions, and goes with the data
// into snapshots, to the children of splits and to the left shards of merges. Replicas of a shard may have different ones.

import (
	"bytes"
	"cmp"
	"errors"
	"slices"

	"github.com/kiloraft/kiloraft/internal/codec"
	"github.com/kiloraft/kiloraft/shard"
)

const (
	collectedRangesMax   = 256
	collectedKeyBytesMax = 128 // longer keys count as their beginning
)

// Collected is a replica's summary of the tombstones that it has collected. It belongs to cluster version 3.
type Collected struct {
	UnknownUpTo shard.Revision   // tombstones up to it may be gone without a trace
	ranges      []collectedRange // in order, and apart
}

type collectedRange struct {
	first, last []byte // both included
	newest      shard.Revision
}

func shortKey(key []byte) []byte { return key[:min(len(key), collectedKeyBytesMax)] }

func (r collectedRange) overlaps(span shard.Span) bool {
	return bytes.Compare(shortKey(span.Start), r.last) <= 0 && bytes.Compare(r.first, span.End) < 0
}

// mayHave reports whether a tombstone in a span, at a revision or after it, may have been collected.
func (c *Collected) mayHave(span shard.Span, start shard.Revision) bool {
	return c.UnknownUpTo >= start || slices.ContainsFunc(c.ranges, func(r collectedRange) bool { return r.newest >= start && r.overlaps(span) })
}

// Narrow drops what lies outside of a span.
func (c *Collected) Narrow(span shard.Span) {
	c.ranges = slices.DeleteFunc(c.ranges, func(r collectedRange) bool { return !r.overlaps(span) })
}

// Add adds the tombstones of garbage.
func (c *Collected) Add(g *Garbage) { c.addRanges(g.tombstones) }

func (c *Collected) addRanges(ranges []collectedRange) {
	all := slices.Concat(c.ranges, ranges)
	slices.SortStableFunc(all, func(a, b collectedRange) int { return bytes.Compare(a.first, b.first) })
	all = joinRanges(all, func(_ int, before, next collectedRange) bool { return bytes.Compare(next.first, before.last) <= 0 })
	if len(all) > collectedRangesMax {
		narrow := narrowestGaps(all, len(all)-collectedRangesMax)
		all = joinRanges(all, func(i int, _, _ collectedRange) bool { return narrow[i] })
	}
	c.ranges = all
}

// joinRanges joins range i to what is before it, if joins says so. It reuses the slice.
func joinRanges(ranges []collectedRange, joins func(i int, before, next collectedRange) bool) []collectedRange {
	joined := ranges[:0]
	for i, r := range ranges {
		if n := len(joined) - 1; n >= 0 && joins(i, joined[n], r) {
			joined[n].last, joined[n].newest = shard.MaxKey(joined[n].last, r.last), max(joined[n].newest, r.newest)
		} else {
			joined = append(joined, r)
		}
	}
	return joined
}

// narrowestGaps marks the n ranges whose first keys have the longest prefix in common with the last key before them.
func narrowestGaps(ranges []collectedRange, n int) []bool {
	common, order := make([]int, len(ranges)), make([]int, 0, len(ranges))
	for i := 1; i < len(ranges); i++ {
		a, b := ranges[i-1].last, ranges[i].first
		for common[i] < min(len(a), len(b)) && a[common[i]] == b[common[i]] {
			common[i]++
		}
		order = append(order, i)
	}
	slices.SortStableFunc(order, func(a, b int) int { return cmp.Compare(common[b], common[a]) })
	marked := make([]bool, len(ranges))
	for _, i := range order[:n] {
		marked[i] = true
	}
	return marked
}

// Collected returns the summary of a shard's replica, or nil if it has none.
func (e *Engine) Collected(id shard.ID) (*Collected, error) {
	c, _, err := readRecord(e.db, recordKey(id, collectedRecord), decodeCollected)
	return c, err
}

// PutCollected stages the summary of a shard's replica. nil removes it.
func (b *Batch) PutCollected(id shard.ID, c *Collected) {
	if c == nil {
		b.delete(recordKey(id, collectedRecord))
	} else {
		b.set(recordKey(id, collectedRecord), appendCollected(nil, c))
	}
}

// InheritCollected stages a copy of a parent's summary for the child of a split.
func (e *Engine) InheritCollected(b *Batch, parent shard.ID, child *shard.Descriptor) error {
	c, err := e.Collected(parent)
	if c != nil {
		c.Narrow(child.Span)
		b.PutCollected(child.ID, c)
	}
	return err
}

// joinCollected returns the summary of a replica that has the data of several. Neither of them collects anything meanwhile.
func (e *Engine) joinCollected(states ...*ReplicaState) (*Collected, error) {
	joined := new(Collected)
	for _, s := range states {
		c, err := e.Collected(s.Descriptor.ID)
		if err != nil {
			return nil, err
		}
		if c == nil {
			c = &Collected{UnknownUpTo: s.GCThreshold}
		}
		c.Narrow(s.Descriptor.Span)
		joined.UnknownUpTo = max(joined.UnknownUpTo, c.UnknownUpTo)
		joined.addRanges(c.ranges)
	}
	return joined, nil
}

func appendCollected(b []byte, c *Collected) []byte {
	b = codec.AppendUvarints(append(b, recordFormat), uint64(c.UnknownUpTo))
	for _, r := range c.ranges {
		b = codec.AppendUvarints(codec.AppendBytes(codec.AppendBytes(b, r.first), r.last), uint64(r.newest))
	}
	return b
}

func decodeCollected(b []byte) (*Collected, error) {
	r := newReader(bytes.Clone(b))
	r.Format(recordFormat)
	c := &Collected{UnknownUpTo: r.revision()}
	for before := []byte(nil); r.Len() > 0 && r.Err() == nil; {
		next := collectedRange{first: r.Bytes(), last: r.Bytes(), newest: r.revision()}
		if bytes.Compare(before, next.first) >= 0 || bytes.Compare(next.first, next.last) > 0 || len(c.ranges) == collectedRangesMax {
			r.Fail("range %d of collected tombstones is out of order, or one too many", len(c.ranges))
		}
		c.ranges, before = append(c.ranges, next), next.last
	}
	if err := r.Done(); err != nil {
		return nil, err
	}
	return c, nil
}

// HistoryQuery asks for the events of a span from a revision on that is not above the GC threshold.
type HistoryQuery struct {
	Span     shard.Span
	Start    shard.Revision
	Previous bool // with the values that they replace
	// GCThreshold and Collected were read after the view was opened. Collected may be nil.
	GCThreshold shard.Revision
	Collected   *Collected
}

// HasHistory reports whether the view is known to have all events of a query. That is so if the span has not changed between Start and
// the GC threshold. It may have puts at Start itself, because a version there shadows nothing that the query needs.
func (v *View) HasHistory(q HistoryQuery) (bool, error) {
	if q.Collected == nil || q.Collected.mayHave(q.Span, q.Start) {
		if kept, err := v.keepsOnlyKey(q.Span, q.Start); !kept {
			return false, err
		}
	}
	changed, err := v.changesBelowThreshold(q)
	return !changed && err == nil, err
}

// keepsOnlyKey reports whether a span is a single key that still has its value of a revision. A later tombstone would have taken that
// along when it was collected.
func (v *View) keepsOnlyKey(span shard.Span, at shard.Revision) (bool, error) {
	if !bytes.Equal(span.End, append(slices.Clip(span.Start), 0)) {
		return false, nil
	}
	_, _, found, err := v.Get(span.Start, at)
	return found && err == nil, err
}

// changesBelowThreshold looks for a version up to the GC threshold that may have shadowed an event of the query, or whose previous
// value the query needs.
func (v *View) changesBelowThreshold(q HistoryQuery) (_ bool, err error) {
	v = v.between(q.Start, q.GCThreshold, false)
	defer func() { err = errors.Join(err, v.Close()) }()
	if err := v.prepareSpan(q.Span); err != nil {
		return false, err
	}
	for ok := v.it.First(); ok; ok = v.it.Next() {
		key, rev, err := parseDataKey(v.it.Key())
		if err != nil {
			return false, err
		}
		if rev < q.Start || rev > q.GCThreshold {
			continue
		}
		h, _, _, err := v.version(key, false)
		if err != nil {
			return false, err
		}
		if created := !h.Tombstone && h.Version == 1; !h.Marker && (rev > q.Start || h.Tombstone || q.Previous && !created) {
			return true, nil
		}
	}
	return false, v.it.Error()
}
