package storage

import (
	"fmt"

	"github.com/kiloraft/kiloraft/shard"
)

// SizesAt calls each for the keys of a span that have a value at a revision, in order, with the bytes of the user key and the
// value. key is valid during the call. The span is in the user keyspace. Unless exact is set, no value is fetched, and a large one
// may count some bytes too many (versionOutline).
//
// It reads as much as a page of Scan. resume is the start of what it has not read, or nil. The caller owns it.
func (v *View) SizesAt(span shard.Span, at shard.Revision, exact bool, each func(key []byte, bytes int)) (resume []byte, err error) {
	w, err := v.newWalk(span, at, false)
	if err != nil {
		return nil, err
	}
	s := scan{view: v, walk: w, options: ScanOptions{At: at, KeysOnly: !exact, RowsMax: shard.PageRowsMax}, versioned: true, visits: visitsMax, eachSize: each}
	if err := s.forward(); err != nil {
		return nil, err
	}
	return s.resume, v.it.Error()
}

// sizeKey passes on the size of the version at the iterator, unless that is a tombstone.
func (s *scan) sizeKey(key []byte, rev shard.Revision) error {
	v := s.view
	o, err := v.outline(key, rev)
	if err != nil {
		return err
	}
	if o.tombstone {
		s.walk.passDead(key, rev)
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
		return fmt.Errorf("key %x at revision %d: %w", key, rev, err)
	}
	if o.fetched {
		s.visits -= o.valueBytes / bytesPerVisit
	}
	s.eachSize(key, len(key)-1+o.valueBytes)
	return nil
}
