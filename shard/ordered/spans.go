package ordered

import (
	"bytes"
	"iter"

	"github.com/kiloraft/kiloraft/shard"
)

// Spans is a union of spans. Its methods take no empty span.
type Spans struct {
	byEnd Map[shard.Span] // they neither overlap nor touch
}

// IsEmpty reports whether no span was added.
func (s *Spans) IsEmpty() bool { return s.byEnd.Len() == 0 }

// Clone returns a copy in constant time; see Map.Clone.
func (s *Spans) Clone() Spans { return Spans{s.byEnd.Clone()} }

// All returns the fewest spans that form the union, in order.
func (s *Spans) All() iter.Seq[shard.Span] { return s.byEnd.Range(nil, nil) }

// Add adds the keys of a span.
func (s *Spans) Add(span shard.Span) {
	var merged []shard.Span
	for other := range s.byEnd.Range(span.Start, nil) {
		if bytes.Compare(span.End, other.Start) < 0 {
			break
		}
		merged = append(merged, other)
	}
	for _, other := range merged {
		s.byEnd.Delete(other.End)
		span = shard.Span{Start: shard.MinKey(span.Start, other.Start), End: shard.MaxKey(span.End, other.End)}
	}
	s.byEnd.Set(span.End, span)
}

// Overlaps reports whether the union has a key of r.
func (s *Spans) Overlaps(r shard.KeyRange) bool {
	for span := range s.byEnd.Range(r.Start, nil) {
		if !bytes.Equal(span.End, r.Start) {
			return r.Overlaps(shard.KeyRange(span))
		}
	}
	return false
}

// Find returns the element of All that contains a key.
func (s *Spans) Find(key []byte) (span shard.Span, found bool) {
	for span := range s.byEnd.Range(key, nil) {
		if !bytes.Equal(span.End, key) {
			return span, span.Contains(key)
		}
	}
	return span, false
}

// Trim returns a span without the keys at either end that the union has. The result may be empty or inverted.
func (s *Spans) Trim(span shard.Span) shard.Span {
	if first, found := s.Find(span.Start); found {
		span.Start = first.End
	}
	if last, found := s.byEnd.First(span.End, nil); found {
		span.End = shard.MinKey(span.End, last.Start)
	}
	return span
}

// Gaps returns the keys of a span that the union lacks, in order.
func (s *Spans) Gaps(span shard.Span) (gaps []shard.Span) {
	for other := range s.byEnd.Range(span.Start, nil) {
		if bytes.Compare(span.End, other.Start) <= 0 {
			break
		}
		if bytes.Compare(span.Start, other.Start) < 0 {
			gaps = append(gaps, shard.Span{Start: span.Start, End: other.Start})
		}
		span.Start = other.End
	}
	if bytes.Compare(span.Start, span.End) < 0 {
		gaps = append(gaps, span)
	}
	return gaps
}
