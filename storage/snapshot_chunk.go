package storage

import (
	"encoding/binary"
	"hash/crc32"

	"github.com/kiloraft/kiloraft/internal/codec"
	"github.com/kiloraft/kiloraft/shard"
)

// A snapshot is sent as a sequence of chunks:
//
//	format(1) kind(1) sequence(uvarint) payload crc32c(4, of everything before it)
//
// The first chunk holds the replicated state. If that has parts or decisions of transactions, chunks
// with their records follow:
//
//	record kind(1) value length(uvarint) value
//
// Next is a chunk with the summary of collected tombstones, if the replica has one.
// Then come chunks with data, in key order. The last one holds totals. The payload of a data chunk is a
// sequence of records:
//
//	key length(uvarint) key revision(uvarint) value length(uvarint) value
//
// key is a full key. value is the value in the store, with its header.
type chunkKind byte

const (
	chunkState chunkKind = 1
	chunkData  chunkKind = 2
	chunkFinal chunkKind = 3
	// chunkTransactions have the parts and decisions in the replicated state.
	chunkTransactions chunkKind = 4
	// chunkCollected has the record of Collected. Only a replica that has one sends it.
	chunkCollected chunkKind = 5
)

const (
	// chunkBytes is the size up to which a data chunk is filled. A single record may exceed
	// it, by a value of shard.ValueBytesMax at most.
	chunkBytes = 256 << 10
	crcLen     = 4
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// totals end a snapshot. They do not match if chunks are missing or are from another one.
type totals struct {
	records uint64
	bytes   uint64 // of keys and values
	crc     uint32 // of the checksums of all chunks before
}

func (t *totals) addChunk(crc uint32) {
	var b [4]byte
	binary.BigEndian.PutUint32(b[:], crc)
	t.crc = crc32.Update(t.crc, castagnoli, b[:])
}

func (t *totals) addRecord(key, value []byte) {
	t.records++
	t.bytes += uint64(len(key) + len(value))
}

func appendTotals(b []byte, t totals) []byte {
	return binary.BigEndian.AppendUint32(codec.AppendUvarints(b, t.records, t.bytes), t.crc)
}

func decodeTotals(b []byte) (totals, error) {
	r := newReader(b)
	t := totals{records: r.Uvarint(), bytes: r.Uvarint()}
	if crc := r.Take(crcLen); crc != nil {
		t.crc = binary.BigEndian.Uint32(crc)
	}
	return t, r.Done()
}

// beginChunk appends a chunk's header to b. The caller appends the payload, and calls
// endChunk.
func beginChunk(b []byte, kind chunkKind, sequence uint64) []byte {
	return binary.AppendUvarint(append(b, recordFormat, byte(kind)), sequence)
}

func endChunk(b []byte) ([]byte, uint32) {
	crc := crc32.Checksum(b, castagnoli)
	return binary.BigEndian.AppendUint32(b, crc), crc
}

// decodeChunk checks a chunk and decodes it. payload aliases b.
func decodeChunk(b []byte) (kind chunkKind, sequence uint64, payload []byte, crc uint32, err error) {
	if len(b) < crcLen {
		return 0, 0, nil, 0, malformed("a chunk of %d bytes", len(b))
	}
	body := b[:len(b)-crcLen]
	crc = binary.BigEndian.Uint32(b[len(body):])
	if got := crc32.Checksum(body, castagnoli); got != crc {
		return 0, 0, nil, 0, malformed("a chunk with checksum %08x, its bytes have %08x", crc, got)
	}
	r := newReader(body)
	r.Format(recordFormat)
	kind, sequence = chunkKind(r.Byte()), r.Uvarint()
	if kind < chunkState || kind > chunkCollected {
		r.Fail("a chunk of kind %d", kind)
	}
	return kind, sequence, r.Rest(), crc, r.Err()
}

// dataRecord is a record of a data chunk. Its slices alias the chunk.
type dataRecord struct {
	key      []byte
	revision shard.Revision
	value    []byte
}

func appendDataRecord(b []byte, r dataRecord) []byte {
	b = codec.AppendBytes(b, r.key)
	b = binary.AppendUvarint(b, uint64(r.revision))
	return codec.AppendBytes(b, r.value)
}

func (r *reader) dataRecord() dataRecord {
	return dataRecord{key: r.Bytes(), revision: r.revision(), value: r.Bytes()}
}

// check returns an error if no replica could have written the record. So a corrupt sender
// is noticed before its bytes are in the store.
func (r *dataRecord) check(span shard.Span) error {
	if !span.Contains(r.key) {
		return malformed("a key is outside the snapshot's span")
	}
	if versioned(r.key) != (r.revision > 0) {
		return malformed("a key has revision %d", r.revision)
	}
	var err error
	if r.revision > 0 {
		_, _, err = decodeVersion(r.value)
	} else {
		_, err = decodeUnversioned(r.value)
	}
	return err
}

// appendKey appends the record's key in the engine.
func (r *dataRecord) appendKey(b []byte) []byte {
	if r.revision > 0 {
		return appendVersionKey(b, r.key, r.revision)
	}
	return appendDataKey(b, r.key)
}
