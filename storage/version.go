package storage

import (
	"cmp"
	"encoding/binary"
	"fmt"

	"github.com/kiloraft/kiloraft/internal/codec"
	"github.com/kiloraft/kiloraft/shard"
)

// A version's record is
//
//	format(1) flags(1) session(8) sequence(uvarint) rest
//
// where rest depends on the flags:
//
//	a value                   version(uvarint) createRevision(uvarint) [lease(uvarint) [attachRevision(uvarint)]] value
//	a marker above a value    valueRevision(uvarint)
//	a tombstone               nothing
//	a deposit                 its content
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
	// Deposit: a marker that is a tombstone has content in the place of a value, which only VersionAt returns. A
	// standby stages pinned rows so (package node/standbykeeper). The content may be replaced, so digests leave
	// deposits out. They exist from cluster version 16 on.
	Deposit bool

	// KeyMeta is zero in a marker. A tombstone has only Version: 1 if it deletes a value, else 0.
	shard.KeyMeta
	// AttachRevision is set in a value that has kept the lease of the one before. It is the revision of the put that named
	// the lease.
	AttachRevision shard.Revision
}

// AttachedAt returns the revision since which the key of a value has its lease. rev is that of the value.
func (h *VersionHeader) AttachedAt(rev shard.Revision) shard.Revision {
	return cmp.Or(h.AttachRevision, rev)
}

// Changes reports whether the version changes its key: it stores a value, or deletes one.
func (h *VersionHeader) Changes() bool { return !h.Marker && (!h.Tombstone || h.Version != 0) }

const (
	flagTombstone    byte = 1 << 0
	flagMarker       byte = 1 << 1
	flagLease        byte = 1 << 2 // of a value: it names a lease
	flagDeletesValue byte = 1 << 3 // of a tombstone that is not a marker
	flagKeptLease    byte = 1 << 4 // of a value with flagLease: it has an AttachRevision
	flagDeposit      byte = 1 << 5 // of a tombstone that is a marker
)

// isDeposit reports whether a version's record is a deposit, without decoding it.
func isDeposit(record []byte) bool { return len(record) > 1 && record[1]&flagDeposit != 0 }

// versionHasLease reports whether a version's record names a lease, without decoding it.
func versionHasLease(record []byte) bool { return len(record) > 1 && record[1]&flagLease != 0 }

// keyMetaFits reports whether a version of this kind can record h.KeyMeta.
func (h *VersionHeader) keyMetaFits() bool {
	switch {
	case h.Marker:
		return h.KeyMeta == shard.KeyMeta{}
	case h.Tombstone:
		return h.KeyMeta == shard.KeyMeta{Version: min(h.Version, 1)}
	}
	return h.CreateRevision <= shard.MaxRevision && h.Lease <= shard.MaxLeaseID
}

// PutVersion stages a version of key, a full key in the user keyspace, at revision rev.
// Tombstones and markers have no value, except for deposits. It panics if the arguments contradict each other.
func (b *Batch) PutVersion(key []byte, rev shard.Revision, h VersionHeader, value []byte) {
	if !versioned(key) || rev == 0 || rev > shard.MaxRevision ||
		((h.Tombstone || h.Marker) && !h.Deposit && len(value) > 0) || (h.Deposit && !(h.Tombstone && h.Marker)) ||
		(h.ValueRevision != 0) != (h.Marker && !h.Tombstone) || h.ValueRevision >= rev || !h.keyMetaFits() ||
		(h.AttachRevision != 0 && h.Lease == 0) || h.AttachRevision >= rev {
		panic(fmt.Sprintf("storage: version %d of a key, header %+v, with %d bytes", rev, h, len(value)))
	}
	op := b.setDeferred(dataKeyLen(key)+versionSuffixLen, versionHeaderLen(h)+len(value))
	appendVersionKey(op.Key[:0], key, rev)
	copy(op.Value[putVersionHeader(op.Value, h):], value)
	must(op.Finish())
	b.putHeaderCopy(b.engine.headerCopy(key, rev, h, len(value)))
	if h.Lease != 0 {
		b.putLeaseEntry(h.Lease, key, rev)
	}
}

// PutUnversioned stages the value of a full key in the system keyspace.
func (b *Batch) PutUnversioned(key, value []byte) {
	if versioned(key) || len(key) == 0 {
		panic("storage: a key of an unversioned keyspace")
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
	if !h.Tombstone && !h.Marker {
		n += codec.UvarintLen(h.Version) + codec.UvarintLen(uint64(h.CreateRevision))
	}
	if h.Lease != 0 {
		n += codec.UvarintLen(uint64(h.Lease))
	}
	if h.AttachRevision != 0 {
		n += codec.UvarintLen(uint64(h.AttachRevision))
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
	if h.Deposit {
		b[1] |= flagDeposit
	}
	putUint64(b[2:], uint64(h.Op.Session))
	n := 10 + binary.PutUvarint(b[10:], h.Op.Sequence)
	switch {
	case h.ValueRevision != 0:
		n += binary.PutUvarint(b[n:], uint64(h.ValueRevision))
	case !h.Tombstone:
		n += binary.PutUvarint(b[n:], h.Version)
		n += binary.PutUvarint(b[n:], uint64(h.CreateRevision))
	case h.Version != 0:
		b[1] |= flagDeletesValue
	}
	if h.Lease != 0 {
		b[1] |= flagLease
		n += binary.PutUvarint(b[n:], uint64(h.Lease))
	}
	if h.AttachRevision != 0 {
		b[1] |= flagKeptLease
		n += binary.PutUvarint(b[n:], uint64(h.AttachRevision))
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
	switch flags {
	case 0:
		h.Version, h.CreateRevision = r.Uvarint(), r.revision()
	case flagLease, flagLease | flagKeptLease:
		h.Version, h.CreateRevision, h.Lease = r.Uvarint(), r.revision(), shard.LeaseID(r.Uvarint())
		if h.Lease == 0 || h.Lease > shard.MaxLeaseID {
			r.Fail("a version names lease %d", uint64(h.Lease))
		}
		if flags&flagKeptLease != 0 {
			if h.AttachRevision = r.revision(); h.AttachRevision == 0 {
				r.Fail("a version was attached to its lease at revision 0")
			}
		}
	case flagMarker:
		if h.ValueRevision = r.revision(); h.ValueRevision == 0 {
			r.Fail("a marker names revision 0")
		}
	case flagTombstone | flagDeletesValue:
		h.Version = 1
	case flagTombstone, flagTombstone | flagMarker:
	case flagTombstone | flagMarker | flagDeposit:
		h.Deposit = true
		return h, r.Rest(), r.Err()
	default:
		r.Fail("version flags %#x", flags)
	}
	value = r.Rest()
	switch {
	case h.Marker && len(value) > 0:
		r.Fail("a marker with a value of %d bytes", len(value))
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
