package storage

import (
	"encoding/binary"
	"fmt"

	"github.com/kiloraft/kiloraft/internal/codec"
	"github.com/kiloraft/kiloraft/shard"
)

// A version's record is
//
//	format(1) flags(1) session(8) sequence(uvarint) value
//
// A marker that is not a tombstone has, instead of the value,
//
//	revision(uvarint)
//
// An unversioned record is
//
//	format(1) value

// VersionHeader precedes the value of every version.
type VersionHeader struct {
	Op        shard.OpID // the operation that wrote the version
	Tombstone bool       // the key does not exist from this revision on
	// Marker: the operation changed nothing. The version records its outcome, so that later
	// attempts of the same operation find it.
	//
	// A marker does not change what is read. If it is a tombstone, the key was absent
	// before, too. Otherwise the key has the value of the version at ValueRevision, which
	// is the newest one below that is not a marker. The marker refers to that version instead
	// of repeating the value: an operation of a few bytes must not write megabytes.
	//
	// At or below the GC threshold no request looks for a marker any more.
	Marker        bool
	ValueRevision shard.Revision // of a marker that is not a tombstone; otherwise 0

	// KeyMeta is zero in a marker. A tombstone has only Version: 1 if it deletes a value, else 0.
	shard.KeyMeta
}

// Changes reports whether the version changes its key: it stores a value, or deletes one.
func (h *VersionHeader) Changes() bool { return !h.Marker && (!h.Tombstone || h.Version != 0) }

const (
	flagTombstone     byte = 1 << 0
	flagMarker        byte = 1 << 1
	versionFlagsKnown      = flagTombstone | flagMarker
)

// PutVersion stages a version of key, a full key in the user keyspace, at revision rev.
// Tombstones and markers have no value. It panics if the arguments contradict each other.
func (b *Batch) PutVersion(key []byte, rev shard.Revision, h VersionHeader, value []byte) {
	if !versioned(key) || rev == 0 || rev > shard.MaxRevision || (h.Tombstone || h.Marker) && len(value) > 0 ||
		(h.ValueRevision != 0) != (h.Marker && !h.Tombstone) || h.ValueRevision >= rev {
		panic(fmt.Sprintf("storage: version %d of key %x, header %+v, with %d bytes", rev, key, h, len(value)))
	}
	op := b.setDeferred(dataKeyLen(key)+versionSuffixLen, versionHeaderLen(h)+len(value))
	appendVersionKey(op.Key[:0], key, rev)
	copy(op.Value[putVersionHeader(op.Value, h):], value)
	must(op.Finish())
}

// PutUnversioned stages the value of a full key in the system keyspace.
func (b *Batch) PutUnversioned(key, value []byte) {
	if versioned(key) || len(key) == 0 {
		panic(fmt.Sprintf("storage: unversioned key %x", key))
	}
	op := b.setDeferred(dataKeyLen(key), 1+len(value))
	appendDataKey(op.Key[:0], key)
	op.Value[0] = recordFormat
	copy(op.Value[1:], value)
	must(op.Finish())
}

// DeleteUnversioned stages the deletion of a full key in the system keyspace.
func (b *Batch) DeleteUnversioned(key []byte) {
	op := b.pebble.DeleteDeferred(dataKeyLen(key))
	appendDataKey(op.Key[:0], key)
	must(op.Finish())
}

func versionHeaderLen(h VersionHeader) int {
	n := 2 + 8 + codec.UvarintLen(h.Op.Sequence)
	if h.ValueRevision != 0 {
		n += codec.UvarintLen(uint64(h.ValueRevision))
	}
	return n
}

func putVersionHeader(b []byte, h VersionHeader) int {
	b[0], b[1] = recordFormat, 0
	if h.Tombstone {
		b[1] = flagTombstone
	}
	if h.Marker {
		b[1] |= flagMarker
	}
	putUint64(b[2:], uint64(h.Op.Session))
	n := 10 + binary.PutUvarint(b[10:], h.Op.Sequence)
	if h.ValueRevision != 0 {
		n += binary.PutUvarint(b[n:], uint64(h.ValueRevision))
	}
	return n
}

// decodeVersion decodes a version's record. value aliases b.
func decodeVersion(b []byte) (h VersionHeader, value []byte, err error) {
	r := newReader(b)
	r.Format(recordFormat)
	flags := r.Byte()
	h.Op.Session, h.Op.Sequence = shard.Session(r.Uint64()), r.Uvarint()
	h.Tombstone, h.Marker = flags&flagTombstone != 0, flags&flagMarker != 0
	if h.Marker && !h.Tombstone {
		if h.ValueRevision = r.revision(); h.ValueRevision == 0 {
			r.Fail("a marker names revision 0")
		}
	}
	value = r.Rest()
	switch {
	case h.Marker && len(value) > 0:
		r.Fail("a marker with a value of %d bytes", len(value))
	case flags&^versionFlagsKnown != 0:
		r.Fail("version flags %#x", flags)
	case h.Tombstone && len(value) > 0:
		r.Fail("a tombstone with a value of %d bytes", len(value))
	}
	return h, value, r.Err()
}

func decodeUnversioned(b []byte) ([]byte, error) {
	r := newReader(b)
	r.Format(recordFormat)
	return r.Rest(), r.Err()
}
