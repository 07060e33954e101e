package quarantine

import (
	"bytes"
	"slices"
	"sort"
	"sync"
	"sync/atomic"

	"github.com/kiloraft/kiloraft/internal/codec"
	"github.com/kiloraft/kiloraft/shard"
)

// Set has the spans of one store that are in quarantine: about one for each replica that was found to differ. The zero
// value is empty. It is safe for concurrent use, and readers take no lock.
type Set struct {
	mu        sync.Mutex              // of writers
	entries   atomic.Pointer[[]entry] // disjoint, in order, never modified
	observers []func(shard.Span)

	puts   uint64        // calls of Put so far; guarded by mu
	copied atomic.Uint64 // puts before the last copy of the store was begun
}

type entry struct {
	span  shard.Span
	level Level
	put   uint64 // the number of the Put that has set the level
}

func (s *Set) load() []entry {
	if entries := s.entries.Load(); entries != nil {
		return *entries
	}
	return nil
}

// overlapping returns the bounds of the entries that overlap a span.
func overlapping(all []entry, span shard.Span) (first, end int) {
	first = sort.Search(len(all), func(i int) bool { return bytes.Compare(all[i].span.End, span.Start) > 0 })
	end = sort.Search(len(all), func(i int) bool { return bytes.Compare(all[i].span.Start, span.End) >= 0 })
	return first, end
}

// IsEmpty reports whether no span is in quarantine.
func (s *Set) IsEmpty() bool { return len(s.load()) == 0 }

// Of returns the highest level of any key in a span.
func (s *Set) Of(span shard.Span) (level Level) {
	all := s.load()
	first, end := overlapping(all, span)
	for i := first; i < end; i++ {
		level = max(level, all[i].level)
	}
	return level
}

// Holds reports whether any key of a span is in quarantine.
func (s *Set) Holds(span shard.Span) bool { return s.Of(span) != Trusted }

// Put gives all keys of a span a level, and notifies the observers. It keeps the span's keys.
func (s *Set) Put(span shard.Span, level Level) {
	s.mu.Lock()
	s.puts++
	old := s.load()
	first, end := overlapping(old, span)
	all := slices.Clone(old[:first])
	if first < end && bytes.Compare(old[first].span.Start, span.Start) < 0 {
		all = append(all, entry{shard.Span{Start: old[first].span.Start, End: span.Start}, old[first].level, old[first].put})
	}
	if level != Trusted {
		all = append(all, entry{span, level, s.puts})
	}
	if first < end && bytes.Compare(span.End, old[end-1].span.End) < 0 {
		all = append(all, entry{shard.Span{Start: span.End, End: old[end-1].span.End}, old[end-1].level, old[end-1].put})
	}
	all = append(all, old[end:]...)
	s.entries.Store(&all)
	s.mu.Unlock()
	s.Notify(span)
}

// Observe adds an observer, which must not block. It is called before the set is in use.
func (s *Set) Observe(observer func(shard.Span)) { s.observers = append(s.observers, observer) }

// Notify tells the observers that a span needs their attention.
func (s *Set) Notify(span shard.Span) {
	for _, observer := range s.observers {
		observer(span)
	}
}

const format = 1

// Encode returns the set's record, which is nil for an empty set.
func (s *Set) Encode() []byte {
	all := s.load()
	if len(all) == 0 {
		return nil
	}
	b := []byte{format}
	for _, e := range all {
		b = append(codec.AppendBytes(codec.AppendBytes(b, e.span.Start), e.span.End), byte(e.level))
	}
	return b
}

// Decode returns the set of a record, which it keeps.
func Decode(record []byte) (*Set, error) {
	s := new(Set)
	if len(record) == 0 {
		return s, nil
	}
	r := codec.NewReader(record)
	r.Format(format)
	for r.Err() == nil && r.Len() > 0 {
		span, level := shard.Span{Start: r.Bytes(), End: r.Bytes()}, Level(r.Byte())
		if !span.Valid() || level > Outvoted {
			r.Fail("a quarantine of level %d, or its span", level)
			break
		}
		s.Put(span, level)
	}
	return s, r.Done()
}
