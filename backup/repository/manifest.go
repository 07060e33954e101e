package repository

import (
	"bytes"
	"errors"
	"slices"
	"time"

	"github.com/kiloraft/kiloraft/internal/codec"
	"github.com/kiloraft/kiloraft/shard"
)

// A Span is the keys in [Start, End), without the prefix of their keyspace. An empty End means no end.
type Span struct {
	Start, End []byte
	Keys       int64
	Bytes      int64 // of keys and values
}

// below reports whether a key lies below the end of a span.
func below(key, end []byte) bool { return len(end) == 0 || bytes.Compare(key, end) < 0 }

func (s Span) contains(key []byte) bool { return bytes.Compare(s.Start, key) <= 0 && below(key, s.End) }

// clip returns the part of s in [start, end), with the sizes of s, and whether there is one.
func (s Span) clip(start, end []byte) (Span, bool) {
	if bytes.Compare(start, s.Start) > 0 {
		s.Start = start
	}
	if len(end) > 0 && below(end, s.End) {
		s.End = end
	}
	return s, below(s.Start, s.End)
}

// A Range describes a range file: all keys of a span at one revision. Writer.SealRange makes it.
type Range struct {
	Span
	Revision shard.Revision

	id        fileID
	fileBytes int64
	leased    bool // a key has a lease
}

// A Manifest lists the range files of a full backup.
type Manifest struct {
	Start  shard.Revision // no range is below it, and the events above it are needed
	Time   time.Time      // when the manifest was written
	Ranges []Range        // they do not overlap
}

// ranges are in order of their keys.
type ranges []Range

func (rs ranges) appendTo(b []byte) []byte {
	return appendList(b, rs, func(b []byte, r Range) []byte {
		b = codec.AppendBytes(codec.AppendBytes(b, r.Start), r.End)
		b = codec.AppendUvarints(b, uint64(r.Keys), uint64(r.Bytes), uint64(r.Revision), uint64(r.id), uint64(r.fileBytes))
		return appendFlag(b, r.leased)
	})
}

func decodeManifest(r *codec.Reader) ranges {
	return readList(r, func(r *codec.Reader) Range {
		span := Span{Start: r.Bytes(), End: r.Bytes(), Keys: readNumber(r), Bytes: readNumber(r)}
		return Range{Span: span, Revision: readRevision(r), id: fileID(r.Uvarint()), fileBytes: readNumber(r), leased: readFlag(r)}
	})
}

// check returns an error unless the ranges fit a manifest of that name.
func (rs ranges) check(name manifestName) error {
	if len(rs) > listMax {
		return errors.New("it has too many ranges")
	}
	whole := len(rs) > 0 && len(rs[0].Start) == 0 && len(rs[len(rs)-1].End) == 0
	for i, r := range rs {
		switch {
		case r.Revision < name.start:
			return errors.New("a range is older than the full backup")
		case !below(r.Start, r.End), i > 0 && below(r.Start, rs[i-1].End):
			return errors.New("its ranges overlap or are empty")
		case i > 0 && !bytes.Equal(r.Start, rs[i-1].End):
			whole = false
		}
	}
	if !whole && !name.partial {
		return errors.New("its ranges do not cover all keys")
	}
	return nil
}

// find returns the index of the range that has a key. The ranges cover all keys.
func (rs ranges) find(key []byte) int {
	i, found := slices.BinarySearchFunc(rs, key, func(r Range, key []byte) int { return bytes.Compare(r.Start, key) })
	if !found {
		i--
	}
	return i
}
