package storage

import (
	"encoding/binary"
	"slices"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/kiloraft/kiloraft/internal/codec"
	"github.com/kiloraft/kiloraft/storage/entrycompression"
)

// An entry's record is
//
//	format(1) term(uvarint) kind(1) data
//
// Its index is part of its key. An anchor has a kind of its own and no data.
type entryKind byte

const (
	entryNormal       entryKind = 1
	entryConfChange   entryKind = 2
	entryConfChangeV2 entryKind = 3
	entryAnchor       entryKind = 4
)

type entryRecord struct {
	term uint64
	kind entryKind // 0: there is no record
	data []byte    // aliases the record
}

var kindOfType = [...]entryKind{
	raftpb.EntryNormal:       entryNormal,
	raftpb.EntryConfChange:   entryConfChange,
	raftpb.EntryConfChangeV2: entryConfChangeV2,
}

// NewEntry returns a raft entry. The numbers that its fields point to take no allocation of their own.
func NewEntry(kind raftpb.EntryType, term, index uint64, data []byte) *raftpb.Entry {
	memory := &struct {
		raftpb.Entry
		term, index uint64
		kind        raftpb.EntryType
	}{term: term, index: index, kind: kind}
	e := &memory.Entry
	e.Type, e.Term, e.Index, e.Data = &memory.kind, &memory.term, &memory.index, data
	return e
}

// entry returns the record as a raft entry. Its Data aliases the record.
func (r *entryRecord) entry(index uint64) *raftpb.Entry {
	e := NewEntry(raftpb.EntryType(slices.Index(kindOfType[:], r.kind)), r.term, index, nil)
	if len(r.data) > 0 {
		e.Data = r.data
	}
	return e
}

// entrySize is an entry's share of Log.Bytes. It counts decoded bytes, because the limits of a log also bound the work
// of a replica that catches up.
func entrySize(data []byte) int64 { return int64(logKeyLen + 4 + entrycompression.DecodedLen(data)) }

// expandedSize is the size of an entry as raft computes it, plus what compression has saved.
func expandedSize(e *raftpb.Entry) uint64 {
	return uint64(proto.Size(e) + entrycompression.DecodedLen(e.Data) - len(e.Data))
}

func entryLen(e *raftpb.Entry) int { return 1 + codec.UvarintLen(e.GetTerm()) + 1 + len(e.Data) }

func putEntry(b []byte, e *raftpb.Entry) {
	b[0] = recordFormat
	n := 1 + binary.PutUvarint(b[1:], e.GetTerm())
	b[n] = byte(kindOfType[e.GetType()])
	copy(b[n+1:], e.Data)
}

func appendAnchor(b []byte, term uint64) []byte {
	b = binary.AppendUvarint(append(b, recordFormat), term)
	return append(b, byte(entryAnchor))
}

// decodeEntry decodes an entry or an anchor. data aliases b.
func decodeEntry(b []byte) (entryRecord, error) {
	r := newReader(b)
	r.Format(recordFormat)
	e := entryRecord{term: r.Uvarint(), kind: entryKind(r.Byte())}
	e.data = r.Rest()
	if e.kind < entryNormal || e.kind > entryAnchor {
		r.Fail("an entry of kind %d", e.kind)
	}
	if e.kind == entryAnchor && len(e.data) > 0 {
		r.Fail("an anchor with %d bytes of data", len(e.data))
	}
	return e, r.Err()
}

// decodeEntryHead decodes a record without its data, which would not outlive the read.
func decodeEntryHead(b []byte) (entryRecord, error) {
	r, err := decodeEntry(b)
	r.data = nil
	return r, err
}
