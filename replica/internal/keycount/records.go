package keycount

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"math"
	"slices"

	"github.com/cespare/xxhash/v2"

	"github.com/kiloraft/kiloraft/internal/codec"
	"github.com/kiloraft/kiloraft/shard"
)

// A built segment has two records. Each create and delete rewrites the second one, so that
// is small, and is named by a number instead of the segment's first key.
//
//	name     value
//	id 0x01  format start end floorHash threshold leftOut {hash size} checksum
//	id 0x02  format keys floor checksum
//
// Numbers are uvarints. A hash is the difference to the one before it. The checksum has 4 bytes, and covers the name.

// recordKinds is a set of a segment's records.
type recordKinds byte

const (
	shapeRecord recordKinds = 1 << iota
	countRecord
	bothRecords = shapeRecord | countRecord
)

const (
	recordFormat  = 1
	checksumBytes = 4
)

func appendName(b []byte, id uint64, kind recordKinds) []byte {
	return append(binary.AppendUvarint(b, id), byte(kind))
}

func checksum(name, content []byte) uint32 { return uint32(xxhash.Sum64(name) ^ xxhash.Sum64(content)) }

// encodeRecord returns the value of one record of s, which ends at end. It overwrites buffer.
func (s *segment) encodeRecord(buffer, name, end []byte) []byte {
	b := append(buffer[:0], recordFormat)
	if recordKinds(name[len(name)-1]) == shapeRecord {
		b = s.sizes.append(codec.AppendBytes(codec.AppendBytes(b, s.start), end))
	} else {
		b = codec.AppendUvarints(b, uint64(s.keys), uint64(s.floorWithoutChanges()))
	}
	return binary.BigEndian.AppendUint32(b, checksum(name, b))
}

func (s *sample) append(b []byte) []byte {
	b = codec.AppendUvarints(b, uint64(s.floorHash), math.Float64bits(s.threshold), uint64(s.leftOut))
	var before uint32
	for _, e := range s.entries {
		b = binary.AppendUvarint(binary.AppendUvarint(b, uint64(e.hash-before)), uint64(e.size))
		before = e.hash
	}
	return b
}

// storedSegment is a segment as its records have it.
type storedSegment struct {
	segment
	end   []byte
	found recordKinds
}

// decodeRecord adds a record to the segments so far. The two records of a segment follow each other.
func decodeRecord(segments []storedSegment, name, value []byte) ([]storedSegment, error) {
	n := len(value) - checksumBytes
	if n < 0 || binary.BigEndian.Uint32(value[n:]) != checksum(name, value[:n]) {
		return nil, fmt.Errorf("%w: the record %x has a wrong checksum", shard.ErrMalformed, name)
	}
	r := codec.NewReader(name)
	id, kind := r.Uvarint(), recordKinds(r.Byte())
	if err := r.Done(); err != nil {
		return nil, err
	}
	if len(segments) == 0 || segments[len(segments)-1].id != id {
		segments = append(segments, storedSegment{segment: segment{id: id, built: true}})
	}
	s := &segments[len(segments)-1]
	s.found |= kind
	r = codec.NewReader(value[:n])
	r.Format(recordFormat)
	switch kind {
	case shapeRecord:
		s.start, s.end = bytes.Clone(r.Bytes()), bytes.Clone(r.Bytes())
		s.sizes = readSample(&r)
	case countRecord:
		s.keys, s.floor = int(r.Uvarint()), shard.Revision(r.Uvarint())
	default:
		r.Fail("a record of kind %d", kind)
	}
	return segments, r.Done()
}

func readSample(r *codec.Reader) *sample {
	s := &sample{rule: rule{uint32(r.Uvarint()), math.Float64frombits(r.Uvarint())}, leftOut: uint32(r.Uvarint())}
	if s.floorHash > floorHashMax || !(s.threshold >= thresholdMin) {
		r.Fail("a sample with the rule %v", s.rule)
	}
	const usualEntryBytes = 4
	s.entries = slices.Grow(s.entries, r.Len()/usualEntryBytes)
	for hash := uint32(0); r.Len() > 0 && r.Err() == nil; {
		hash += uint32(r.Uvarint())
		s.entries = append(s.entries, entry{hash, uint32(r.Uvarint())})
	}
	return s
}
