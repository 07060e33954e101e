package etcdapi

import (
	"bytes"

	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/shard/ordered"
)

// keySpan is the set of keys that a request names. The zero value is empty.
type keySpan struct {
	kind  spanKind
	start []byte
	end   []byte // of manyKeys; nil: unbounded
}

type spanKind byte

const (
	noKeys spanKind = iota
	oneKey
	manyKeys
)

// spanOf converts etcd's key and range_end, which may be longer than any key of the store.
func spanOf(key, rangeEnd []byte) keySpan {
	switch {
	case string(rangeEnd) == "\x00":
		return spanBetween(key, nil)
	case len(rangeEnd) > 0:
		return spanBetween(key, rangeEnd)
	case len(key) > client.KeyBytesMax:
		return keySpan{}
	}
	return keySpan{kind: oneKey, start: key}
}

// spanBetween returns [start, end). It cuts a bound one byte after the longest key: later bytes decide no comparison with a key.
func spanBetween(start, end []byte) keySpan {
	start, end = start[:min(len(start), client.KeyBytesMax+1)], end[:min(len(end), client.KeyBytesMax+1)]
	if end != nil && bytes.Compare(start, end) >= 0 {
		return keySpan{}
	}
	return keySpan{kind: manyKeys, start: start, end: end}
}

// bounds returns the span as [start, end). It must not be empty.
func (s keySpan) bounds() (start, end []byte) {
	if s.kind == oneKey {
		return s.start, keyAfter(s.start)
	}
	return s.start, s.end
}

// full returns the span of full keys. It must not be empty.
func (s keySpan) full() shard.Span {
	start, end := s.bounds()
	if end == nil {
		return shard.Span{Start: shard.UserKey(start), End: shard.UserSpan().End}
	}
	return shard.Span{Start: shard.UserKey(start), End: shard.UserKey(end)}
}

// after returns what is left of the span when a scan has passed one of its keys.
func (s keySpan) after(key []byte, reverse bool) keySpan {
	switch {
	case s.kind != manyKeys:
		return keySpan{}
	case reverse:
		return spanBetween(s.start, key)
	}
	return spanBetween(keyAfter(key), s.end)
}

func (s keySpan) contains(key []byte) bool {
	if s.kind == oneKey {
		return bytes.Equal(s.start, key)
	}
	return s.kind == manyKeys && bytes.Compare(s.start, key) <= 0 && (s.end == nil || bytes.Compare(key, s.end) < 0)
}

// keySet is a union of spans. The zero value is empty.
type keySet struct{ spans ordered.Spans }

func (s *keySet) add(keys keySpan) {
	if keys.kind != noKeys {
		s.spans.Add(keys.full())
	}
}

func (s *keySet) overlaps(keys keySpan) bool {
	return !s.spans.IsEmpty() && keys.kind != noKeys && s.spans.Overlaps(shard.KeyRange(keys.full()))
}

// within returns the spans of the set, cut to keys, which is not empty.
func (s *keySet) within(keys keySpan) (spans []keySpan) {
	rest := keys.full()
	for _, gap := range append(s.spans.Gaps(rest), shard.Span{Start: rest.End}) {
		if bytes.Compare(rest.Start, gap.Start) < 0 {
			span := spanOfFull(rest.Start, gap.Start)
			if bytes.Equal(span.end, keyAfter(span.start)) {
				span = spanOf(span.start, nil)
			}
			spans = append(spans, span)
		}
		rest.Start = gap.End
	}
	return spans
}

// trim returns a span without the keys of the set at its two ends.
func (s *keySet) trim(keys keySpan) keySpan {
	if !s.overlaps(keys) {
		return keys
	}
	gaps := s.spans.Gaps(keys.full())
	if len(gaps) == 0 {
		return keySpan{}
	}
	return spanOfFull(gaps[0].Start, gaps[len(gaps)-1].End)
}

// spanOfFull returns the range between two full keys.
func spanOfFull(start, end []byte) keySpan {
	if end[0] != shard.UserKeyspace {
		return spanBetween(start[1:], nil)
	}
	return spanBetween(start[1:], end[1:])
}

// keyAfter returns the smallest key above key, in a new slice.
func keyAfter(key []byte) []byte { return append(key[:len(key):len(key)], 0) }
