package storage

import (
	"fmt"

	"github.com/kiloraft/kiloraft/shard"
)

// SizesOptions define what View.Sizes reads. It begins no further key when a bound is
// reached.
type SizesOptions struct {
	Span     shard.Span // in the user keyspace
	KeysMax  int        // at least 1; deleted keys count, unless the walk jumps over them
	BytesMax int        // of keys and values; at least 1
}

// Sizes describes the part of a span that View.Sizes has read.
type Sizes struct {
	Visited int // keys, deleted ones included
	Bytes   int // of keys and values
	// Resume is the Start of the next part, or nil if the end of the span was reached.
	Resume []byte
}

// Sizes calls each for every key of a span that has a value, in order, with the size of the
// key and its newest value in bytes. key is valid during the call. It fetches no value, so the size of
// a large one may be some bytes too high (versionOutline). It panics if the options are out of their bounds.
func (v *View) Sizes(o SizesOptions, each func(key []byte, bytes int)) (part Sizes, err error) {
	if !versioned(o.Span.Start) || o.KeysMax < 1 || o.BytesMax < 1 {
		panic(fmt.Sprintf("storage: sizes of %+v", o))
	}
	s := scan{options: ScanOptions{At: shard.MaxRevision, KeysOnly: true}, visits: o.KeysMax}
	part.Resume, err = s.sizes(v, o.Span, func(key []byte, version versionOutline) {
		size := len(key) + version.valueBytes
		part.Visited, part.Bytes = part.Visited+1, part.Bytes+size
		if part.Bytes >= o.BytesMax {
			s.visits = 0
		}
		if !version.tombstone {
			each(key, size)
		}
	})
	return part, err
}

// SizesAt calls each for the keys of a span that have a value at a revision, in order, with the bytes of the user key and the
// value. key is valid during the call. The span is in the user keyspace. Unless exact is set, no value is fetched, and a large one
// may count some bytes too many (versionOutline).
//
// It reads as much as a page of Scan. resume is the start of what it has not read, or nil. The caller owns it.
func (v *View) SizesAt(span shard.Span, at shard.Revision, exact bool, each func(key []byte, bytes int)) (resume []byte, err error) {
	s := scan{options: ScanOptions{At: at, KeysOnly: !exact}, visits: visitsMax}
	return s.sizes(v, span, func(key []byte, version versionOutline) {
		if version.fetched {
			s.visits -= version.valueBytes / bytesPerVisit
		}
		if !version.tombstone {
			each(key, len(key)-1+version.valueBytes)
		}
	})
}

// sizes passes on the visible version of each key that it visits, also a tombstone, until no visits are left.
func (s *scan) sizes(v *View, span shard.Span, each func([]byte, versionOutline)) (resume []byte, err error) {
	s.view, s.versioned, s.eachSize, s.options.RowsMax = v, true, each, shard.PageRowsMax
	if s.walk, err = v.newWalk(span, s.options.At, false); err != nil {
		return nil, err
	}
	if err := s.forward(); err != nil {
		return nil, err
	}
	return s.resume, v.it.Error()
}

// sizeKey passes on the version at the iterator, or the one that it refers to.
func (s *scan) sizeKey(key []byte, rev shard.Revision) error {
	v := s.view
	o, err := v.outline(key, rev)
	if err != nil {
		return err
	}
	if o.tombstone {
		s.walk.passDead(key, rev)
		s.eachSize(key, o)
		return nil
	}
	s.walk.pass(key)
	if o.valueRevision != 0 {
		s.current = append(s.current[:0], key...) // key aliases the iterator, which is about to move
		key = s.current
		o, err = v.seekMarked(key, o.valueRevision)
	}
	if err == nil && !o.fetched && !s.options.KeysOnly {
		var value []byte
		_, value, err = v.read(true)
		o.valueBytes, o.fetched = len(value), true
	}
	if err != nil {
		return fmt.Errorf("a key at revision %d: %w", rev, err)
	}
	s.eachSize(key, o)
	return nil
}
