package storage

import (
	"bytes"
	"fmt"

	"github.com/kiloraft/kiloraft/shard"
)

// KeyHistory says at which revisions a key has a value, from Floor on.
type KeyHistory struct {
	Key   []byte
	Live  bool // the key has a value now
	Bytes int  // of the user key and that value, as SizesAt without exact has them; 0 if it has none
	Floor shard.Revision
	// Flips are the revisions above Floor at which the key was created or deleted, newest first. The two alternate.
	Flips []shard.Revision
}

// KeyHistoryOptions define what View.KeyHistories reads.
type KeyHistoryOptions struct {
	Span  shard.Span     // in the user keyspace
	Floor shard.Revision // not below the GC threshold
	// VisitsMax is the number of versions after which no further key is begun; at least 1. A value that lies among the keys
	// counts as one more version for each bytesPerVisit.
	VisitsMax int
}

const (
	bytesPerVisit = 512
	// keyVersionsMax bounds the versions that are read of one key. A key with more gets a higher floor.
	keyVersionsMax = 128
)

// KeyHistories calls each for every key of a span that has a version, in order. h is valid during the call. resume is the start of
// what was not read, or nil; the caller owns it. No large value is fetched. It panics if the options are out of their bounds.
func (v *View) KeyHistories(o KeyHistoryOptions, each func(h *KeyHistory)) (resume []byte, err error) {
	if !versioned(o.Span.Start) || o.VisitsMax < 1 {
		panic(fmt.Sprintf("storage: key histories of %+v", o))
	}
	if err := v.prepareSpan(o.Span); err != nil {
		return nil, err
	}
	s := keyHistoryScan{view: v, visits: o.VisitsMax}
	for err = s.moved(v.it.First()); err == nil && s.key != nil; {
		if s.visits <= 0 {
			return bytes.Clone(s.key), nil
		}
		if err = s.readKey(o.Floor); err == nil {
			each(&s.history)
		}
	}
	return nil, err
}

// keyHistoryScan reads one KeyHistory after the other.
type keyHistoryScan struct {
	view    *View
	visits  int // left
	history KeyHistory

	// The version at the iterator. key aliases it, and is nil at the end of the span.
	key []byte
	rev shard.Revision
	// Of the version that readState has read:
	valueBytes    int
	valueRevision shard.Revision
}

// moved is called with the result of each move of the iterator.
func (s *keyHistoryScan) moved(valid bool) (err error) {
	if !valid {
		s.key = nil
		return s.view.it.Error()
	}
	s.key, s.rev, err = parseDataKey(s.view.it.Key())
	return err
}

// readKey reads the history of the key at the iterator, and moves on to the next key.
//
// A flip is found by comparing two neighbouring versions. Version numbers would not do: all values of a converted store have
// version 1. A create revision is only trusted to say that the key has had a value since then.
func (s *keyHistoryScan) readKey(floor shard.Revision) error {
	h, it := &s.history, s.view.it
	h.Key, h.Floor, h.Flips = append(h.Key[:0], s.key...), floor, h.Flips[:0]
	live, since, err := s.readState()
	if h.Live, h.Bytes = live, 0; live {
		err = s.readBytes()
	}
	for versions := 1; err == nil; versions++ {
		if versions == keyVersionsMax {
			h.Floor = max(h.Floor, since)
		}
		if since <= h.Floor {
			return s.moved(it.NextPrefix())
		}
		if err := s.moveBelow(since); err != nil {
			return err
		}
		if !bytes.Equal(s.key, h.Key) {
			if live {
				h.Flips = append(h.Flips, since)
			}
			return nil
		}
		newerLive, newerSince := live, since
		if live, since, err = s.readState(); live != newerLive {
			h.Flips = append(h.Flips, newerSince)
		}
	}
	return err
}

// readBytes sets the size of the current key by the version that readState has read, which has a value. It leaves the iterator there.
func (s *keyHistoryScan) readBytes() error {
	h, v := &s.history, s.view
	if h.Bytes = len(h.Key) - 1 + s.valueBytes; s.valueRevision == 0 {
		return nil
	}
	marked, err := v.seekMarked(h.Key, s.valueRevision)
	if err != nil {
		return fmt.Errorf("a key at revision %d: %w", s.rev, err)
	}
	h.Bytes += marked.valueBytes
	v.key = appendVersionKey(v.key[:0], h.Key, s.rev)
	return s.moved(v.it.SeekGE(v.key))
}

// moveBelow moves to the current key's newest version below a revision, or to the next key.
func (s *keyHistoryScan) moveBelow(rev shard.Revision) error {
	v := s.view
	switch rev {
	case s.rev:
		return s.moved(v.it.Next())
	case 1: // no version has revision 0, and its key has no place among theirs
		return s.moved(v.it.NextPrefix())
	}
	v.key = appendVersionKey(v.key[:0], s.history.Key, rev-1)
	return s.moved(v.it.SeekGE(v.key))
}

// readState returns whether the key has a value at the version at the iterator, and a revision since which that is so.
func (s *keyHistoryScan) readState() (live bool, since shard.Revision, err error) {
	s.visits--
	record := s.view.it.LazyValue()
	if isDistantValue(&record) {
		s.valueBytes, s.valueRevision = record.Len()-versionHeaderBytesMin, 0
		return true, s.rev, nil
	}
	s.visits -= record.Len() / bytesPerVisit
	h, value, err := s.view.read(true)
	if err != nil {
		return false, 0, fmt.Errorf("a key at revision %d: %w", s.rev, err)
	}
	s.valueBytes, s.valueRevision = len(value), h.ValueRevision
	if h.CreateRevision != 0 {
		return true, min(h.CreateRevision, s.rev), nil
	}
	return !h.Tombstone, s.rev, nil
}
