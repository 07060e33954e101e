package crossing

import (
	"bytes"
	"fmt"
	"slices"
	"sort"

	"github.com/kiloraft/kiloraft/internal/codec"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/shard/ordered"
)

// Record is what placement has decided about transactions. It names keys and not shards, so the halves of a split
// inherit the decision, and a merged shard has it from its first moment. A Record is immutable.
type Record struct {
	joined         []shard.Span // in which splits by size are postponed; in order, and they do not touch
	loadBoundaries [][]byte     // that splits by load have created, in order
}

// Store keeps the Record.
type Store interface {
	ReadCrossings(done func(Record, error))
	// ReplaceCrossings writes next if the stored record is the expected one. done gets the record as it is then.
	ReplaceCrossings(expected, next Record, done func(Record, error))
}

// Joins reports whether splits by size are postponed in all of a span.
func (r Record) Joins(span shard.Span) bool {
	i := sort.Search(len(r.joined), func(i int) bool { return bytes.Compare(span.Start, r.joined[i].End) < 0 })
	return i < len(r.joined) && r.joined[i].Covers(span)
}

// IsLoadBoundary reports whether a split by load has created the boundary at a key.
func (r Record) IsLoadBoundary(key []byte) bool {
	_, found := slices.BinarySearchFunc(r.loadBoundaries, key, bytes.Compare)
	return found
}

// LoadBoundariesWithin returns the load boundaries that lie in a span, past its start. The result is shared.
func (r Record) LoadBoundariesWithin(span shard.Span) [][]byte {
	keys := r.loadBoundaries
	keys = keys[sort.Search(len(keys), func(i int) bool { return bytes.Compare(span.Start, keys[i]) < 0 }):]
	return keys[:sort.Search(len(keys), func(i int) bool { return bytes.Compare(span.End, keys[i]) <= 0 })]
}

// Change is a change of a Record. Additions take precedence over removals.
type Change struct {
	Join, Release                           []shard.Span
	AddLoadBoundaries, RemoveLoadBoundaries [][]byte
}

// recordBytesMax bounds an encoded Record. That is enough for hundreds of spans that do not touch.
const recordBytesMax = 64 << 10

// With returns the record after a change. It leaves out the additions if the record would get too large.
func (r Record) With(c Change) Record {
	var released, joined ordered.Spans
	for _, span := range c.Release {
		released.Add(span)
	}
	for _, span := range r.joined {
		for _, rest := range released.Gaps(span) {
			joined.Add(rest)
		}
	}
	reduced := Record{joined: slices.Collect(joined.All())}
	for _, key := range r.loadBoundaries {
		if !slices.ContainsFunc(c.RemoveLoadBoundaries, func(removed []byte) bool { return bytes.Equal(key, removed) }) {
			reduced.loadBoundaries = append(reduced.loadBoundaries, key)
		}
	}
	for _, span := range c.Join {
		joined.Add(span)
	}
	keys := slices.Concat(reduced.loadBoundaries, c.AddLoadBoundaries)
	slices.SortFunc(keys, bytes.Compare)
	next := Record{joined: slices.Collect(joined.All()), loadBoundaries: slices.CompactFunc(keys, bytes.Equal)}
	if len(next.Encode()) > recordBytesMax {
		return reduced
	}
	return next
}

// Equal reports whether two records say the same.
func (r Record) Equal(other Record) bool {
	sameSpan := func(a, b shard.Span) bool { return bytes.Equal(a.Start, b.Start) && bytes.Equal(a.End, b.End) }
	return slices.EqualFunc(r.joined, other.joined, sameSpan) &&
		slices.EqualFunc(r.loadBoundaries, other.loadBoundaries, bytes.Equal)
}

const recordFormat = 1

// Encode returns the format, the number of spans and their keys, and the number of load boundaries and their keys.
func (r Record) Encode() []byte {
	b := codec.AppendUvarints([]byte{recordFormat}, uint64(len(r.joined)))
	for _, span := range r.joined {
		b = codec.AppendBytes(codec.AppendBytes(b, span.Start), span.End)
	}
	b = codec.AppendUvarints(b, uint64(len(r.loadBoundaries)))
	for _, key := range r.loadBoundaries {
		b = codec.AppendBytes(b, key)
	}
	return b
}

// DecodeRecord decodes what Encode returned. The result shares no memory with value. An absent value is an empty record.
func DecodeRecord(value []byte) (Record, error) {
	if value == nil {
		return Record{}, nil
	}
	in := codec.NewReader(value)
	in.Format(recordFormat)
	var r Record
	var last []byte
	ascending := func() []byte {
		key := bytes.Clone(in.Bytes())
		if in.Err() == nil && bytes.Compare(key, last) <= 0 {
			in.Fail("keys out of order")
		}
		last = key
		return key
	}
	for n := in.Uvarint(); n > 0 && in.Err() == nil; n-- {
		r.joined = append(r.joined, shard.Span{Start: ascending(), End: ascending()})
	}
	last = nil
	for n := in.Uvarint(); n > 0 && in.Err() == nil; n-- {
		r.loadBoundaries = append(r.loadBoundaries, ascending())
	}
	if err := in.Done(); err != nil {
		return Record{}, fmt.Errorf("the record of crossing transactions: %w", err)
	}
	return r, nil
}
