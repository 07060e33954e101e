package format1

import (
	"bytes"
	"encoding/binary"

	"github.com/kiloraft/kiloraft/internal/codec"
)

// A version's key ends in 0x00 revision(8) 0x09. Its record is
//
//	format(1) flags(1) session(8) sequence(uvarint) rest
//
// In format 4 the rest of a value begins with version(uvarint) createRevision(uvarint).
const (
	versionSuffixLen = 9
	revisionMax      = 1<<63 - 1

	flagTombstone    = 1 << 0
	flagMarker       = 1 << 1
	flagDeletesValue = 1 << 3 // format 4 only
)

// heldTombstone is a tombstone that waits for the next older version of its key. That one says whether
// the tombstone deletes a value; a marker does, too. For a tombstone above the GC threshold all replicas
// find the same: garbage collection changes no read from the threshold on. Digests leave the others out.
type heldTombstone struct {
	key, record []byte // empty: none is held
}

func (w *rewriter) addVersion(key, record []byte) error {
	end := len(key) - versionSuffixLen
	if end <= len(userPrefix) || key[end-1] != sentinel || key[len(key)-1] != versionSuffixLen {
		return malformed("its key has no revision")
	}
	revision := binary.BigEndian.Uint64(key[end:])
	r := codec.NewReader(record)
	r.Format(recordFormat)
	flags := r.Byte()
	r.Uint64()
	r.Uvarint()
	header := len(record) - r.Len()
	switch flags {
	case 0:
		r.Rest()
	case flagMarker:
		if origin := r.Uvarint(); origin == 0 || origin >= revision {
			r.Fail("a marker names revision %d", origin)
		}
	case flagTombstone, flagTombstone | flagMarker:
	default:
		r.Fail("version flags %#x", flags)
	}
	if revision == 0 || revision > revisionMax {
		r.Fail("revision %d", revision)
	}
	if err := r.Done(); err != nil {
		return err
	}

	t := &w.tombstone
	sameKey := len(t.key) == len(key) && bytes.Equal(t.key[:end], key[:end])
	if err := w.releaseTombstone(sameKey && flags&flagTombstone == 0); err != nil {
		return err
	}
	switch flags {
	case 0:
		w.buffer = codec.AppendUvarints(append(w.buffer[:0], record[:header]...), 1, revision)
		w.buffer = append(w.buffer, record[header:]...)
		return w.emit(key, w.buffer)
	case flagTombstone:
		t.key, t.record = append(t.key, key...), append(t.record[:0], record...)
		return nil
	}
	return w.emit(key, record)
}

// releaseTombstone emits the tombstone that is held, if there is one.
func (w *rewriter) releaseTombstone(deletesValue bool) error {
	t := &w.tombstone
	if len(t.key) == 0 {
		return nil
	}
	if deletesValue {
		t.record[1] |= flagDeletesValue
	}
	err := w.emit(t.key, t.record)
	t.key = t.key[:0]
	return err
}
