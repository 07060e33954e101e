package repository

import (
	"bytes"
	"encoding/binary"
	"iter"
	"maps"
	"slices"

	"github.com/kiloraft/kiloraft/backup/repository/internal/envelope"
	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/internal/codec"
	"github.com/kiloraft/kiloraft/shard"
)

// A row is a key of a range file, or an event. A delete has the version 0.
type row = client.KeyValue

// rowsOffset is where the rows begin in a Builder's buffer: after the format, and 8 bytes for their length.
const rowsOffset = envelope.HeaderBytes + 1 + 8

// A Builder collects the keys of a range file or the events of an events file. It copies each value once,
// into the buffer that becomes the file. The zero value is empty. It is not safe for concurrent use.
type Builder struct {
	buffer   []byte
	rows     int64
	bytes    int64 // of keys and values
	highest  shard.Revision
	leases   map[shard.LeaseID]struct{}
	overflow []overflowName
}

// NewBuilder returns a Builder that allocates no more until its Size exceeds capacity.
func NewBuilder(capacity int) *Builder {
	const trailerBytes = 32 << 10
	return &Builder{buffer: make([]byte, 0, capacity+trailerBytes)}
}

// AddKey adds a key of a range. Keys come in order.
func (b *Builder) AddKey(kv client.KeyValue) {
	b.begin()
	b.buffer = append(appendRowHead(codec.AppendBytes(b.buffer, kv.Key), kv), kv.Value...)
	b.rows++
	b.bytes += int64(len(kv.Key) + len(kv.Value))
	b.highest = max(b.highest, kv.Revision)
	if kv.Lease != 0 {
		if b.leases == nil {
			b.leases = map[shard.LeaseID]struct{}{}
		}
		b.leases[kv.Lease] = struct{}{}
	}
}

// AddEvent adds an event. Events come in order of revision.
func (b *Builder) AddEvent(e client.Event) {
	if e.Deleted {
		e.KeyValue = row{Key: e.Key, Revision: e.Revision}
	}
	b.AddKey(e.KeyValue)
}

// Len returns the number of keys or events.
func (b *Builder) Len() int { return int(b.rows) }

// Size returns the bytes before compression. A file should have about 16 MiB, and cannot have more than 96.
func (b *Builder) Size() int { return len(b.buffer) }

// Leases returns the leases that the keys or events name, in order.
func (b *Builder) Leases() []shard.LeaseID { return slices.Sorted(maps.Keys(b.leases)) }

// Reset empties the Builder and keeps its memory. That destroys a File that was made of it.
func (b *Builder) Reset() { *b = Builder{buffer: b.buffer[:0]} }

func (b *Builder) begin() {
	if len(b.buffer) == 0 {
		b.buffer = append(append(b.buffer, newPayload()...), make([]byte, 8)...)
	}
}

// finish returns a buffer with the encoding of a batch. It keeps of the leases those that the rows name.
func (b *Builder) finish(leases []Lease) []byte {
	b.begin()
	binary.BigEndian.PutUint64(b.buffer[rowsOffset-8:], uint64(len(b.buffer)-rowsOffset))
	return Leases(slices.DeleteFunc(slices.Clone(leases), func(l Lease) bool {
		_, named := b.leases[l.ID]
		return !named
	})).appendTo(b.buffer)
}

// appendRowHead appends what lies between the key and the value.
func appendRowHead(b []byte, r row) []byte {
	return codec.AppendUvarints(b, uint64(r.Revision), r.Version, uint64(r.CreateRevision), uint64(r.Lease), uint64(len(r.Value)))
}

// readRowAfterKey reads the head and the value.
func readRowAfterKey(r *codec.Reader, key []byte) row {
	kv := row{Key: key, Revision: readRevision(r)}
	kv.Version = r.Uvarint()
	kv.CreateRevision = readRevision(r)
	kv.Lease = shard.LeaseID(readNumber(r))
	kv.Value = r.Bytes()
	return kv
}

// A batch is what range files, events files and overflow files begin with.
type batch struct {
	encodedRows []byte
	leases      Leases // those of the rows that had not ended when the file was written
}

// readBatch reads a batch, and fails unless accept holds for each row and the one before it.
func readBatch(r *codec.Reader, accept func(previous, next row) bool) batch {
	b := batch{encodedRows: r.Take(r.Uint64())}
	var previous row
	for rows := codec.NewReader(b.encodedRows); rows.Len() > 0; {
		next := readRowAfterKey(&rows, rows.Bytes())
		if rows.Err() != nil || len(next.Key) == 0 || !accept(previous, next) {
			r.Fail("a row is malformed or out of order")
			return batch{}
		}
		previous = next
	}
	b.leases = decodeLeases(r)
	return b
}

// rows yields the rows, which refer to the payload.
func (b batch) rows() iter.Seq[row] {
	return func(yield func(row) bool) {
		for r := codec.NewReader(b.encodedRows); r.Len() > 0 && yield(readRowAfterKey(&r, r.Bytes())); {
		}
	}
}

// decodeRange reads a range file.
func decodeRange(r *codec.Reader) batch {
	return readBatch(r, func(previous, next row) bool { return next.Version > 0 && bytes.Compare(previous.Key, next.Key) < 0 })
}

// decodeOverflow reads an overflow file.
func decodeOverflow(r *codec.Reader) batch {
	return readBatch(r, func(previous, next row) bool { return previous.Revision <= next.Revision })
}
