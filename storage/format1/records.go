package format1

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/cockroachdb/pebble/v2"

	"github.com/kiloraft/kiloraft/internal/codec"
	"github.com/kiloraft/kiloraft/shard"
)

// Keys are the same in both formats; storage/doc.go lists them.
const (
	sentinel = 0x00

	identityKey   = "\x01si\x00"
	addressPrefix = "\x01sa"
	replicaPrefix = "\x01r"
	systemPrefix  = "\x02\x01"
	userPrefix    = "\x02\x02"

	stateRecord     = 0x01
	voteRecord      = 0x02
	commitRecord    = 0x03
	tombstoneRecord = 0x04
	childRecord     = 0x05
	logRecord       = 0x10

	addressKeyLen = 3 + 8 + 1
	recordKeyLen  = 2 + 8 + 1 + 1
	logKeyLen     = 2 + 8 + 1 + 8 + 1

	// recordFormat is the first byte of all records, but for an address in format 4.
	recordFormat  = 1
	addressFormat = 2

	metaShard = 1
	// stateNumbers is how many numbers precede the descriptor in a replicated state.
	stateNumbers = 6
)

// rewriter converts the records of a store, in one pass and in the order of their keys.
type rewriter struct {
	emit emitter

	bound      uint64 // of revisions, as far as the meta shard's replica has applied
	needRecord bool   // there is such a replica, and its record of revisions is still to be emitted

	log       *logRewriter // of the last replica with a state
	tombstone heldTombstone
	buffer    []byte
}

// rewrite passes the records of format 4 to emit, in the order of their keys. Errors about the
// content of db wrap shard.ErrMalformed.
func rewrite(db pebble.Reader, emit emitter) error {
	bound, err := readBound(db)
	if err != nil {
		return err
	}
	it, err := db.NewIter(nil)
	if err != nil {
		return err
	}
	defer it.Close()
	w := &rewriter{emit: emit, bound: bound}
	for ok := it.First(); ok; ok = it.Next() {
		value, err := it.ValueAndErr()
		if err != nil {
			return err
		}
		if err := w.add(it.Key(), value); errors.Is(err, shard.ErrMalformed) {
			return fmt.Errorf("record %.2x: %w", it.Key(), err) // the rest may be a user's key
		} else if err != nil {
			return err
		}
	}
	if err := it.Error(); err != nil {
		return err
	}
	return w.finish()
}

func (w *rewriter) add(key, value []byte) error {
	if w.needRecord && string(key) >= storedRecordKey {
		if err := w.emitRecord(); err != nil {
			return err
		}
	}
	switch {
	case hasPrefix(key, userPrefix):
		return w.addVersion(key, value)
	case len(key) == 0 || key[len(key)-1] != sentinel || len(value) == 0 || value[0] != recordFormat:
		return malformed("it is not of format 1")
	case string(key) == storedBoundKey:
		return nil
	case hasPrefix(key, systemPrefix), string(key) == identityKey:
		return w.emit(key, value)
	case hasPrefix(key, addressPrefix) && len(key) == addressKeyLen:
		return w.emit(key, append([]byte{addressFormat, 0}, value[1:]...))
	case hasPrefix(key, replicaPrefix) && len(key) >= recordKeyLen:
		return w.addOfReplica(binary.BigEndian.Uint64(key[2:]), key, value)
	}
	return malformed("format 1 has no such key")
}

func (w *rewriter) finish() error {
	if err := w.log.finish(); err != nil {
		return err
	}
	if w.needRecord {
		return w.emitRecord()
	}
	return w.releaseTombstone(false)
}

func (w *rewriter) addOfReplica(id uint64, key, value []byte) error {
	switch kind := key[10]; {
	case kind == logRecord && len(key) == logKeyLen:
		if w.log == nil || w.log.shard != id {
			return malformed("shard %d has a log and no state", id)
		}
		entry, err := w.log.convert(binary.BigEndian.Uint64(key[11:]), value)
		if entry == nil || err != nil {
			return err
		}
		return w.emit(key, entry)
	case len(key) != recordKeyLen:
	case kind == stateRecord:
		return w.addState(id, key, value)
	case kind == voteRecord, kind == commitRecord, kind == tombstoneRecord, kind == childRecord:
		return w.emit(key, value)
	}
	return malformed("format 1 has no such key")
}

// addState converts a replicated state, and begins its log.
func (w *rewriter) addState(id uint64, key, value []byte) error {
	if err := w.log.finish(); err != nil {
		return err
	}
	r := codec.NewReader(value[1:])
	applied, term, lastRevision, gcThreshold, versions, size := r.Uvarint(), r.Uvarint(), r.Uvarint(), r.Uvarint(), r.Uvarint(), r.Uvarint()
	descriptor := r.Rest()
	if r.Err() != nil {
		return r.Err()
	}
	d, err := shard.DecodeDescriptor(descriptor) // its format never changes: clients read it
	if err != nil {
		return err
	}
	if uint64(d.ID) != id {
		return malformed("shard %d has the descriptor of shard %d", id, d.ID)
	}
	w.log = &logRewriter{shard: id, applied: applied, appliedTerm: term, start: bytes.Clone(d.Span.Start), epochVersion: d.Epoch.Version, bound: w.bound}
	if id == metaShard {
		w.needRecord, size = true, size+recordSurplus(w.bound)
	}
	const parts, decisions = 0, 0
	state := codec.AppendUvarints([]byte{recordFormat}, applied, term, lastRevision, gcThreshold, versions, size, parts, decisions)
	state = append(state, 0, 0, 0) // the fence
	return w.emit(key, append(state, descriptor...))
}

func hasPrefix(key []byte, prefix string) bool {
	return len(key) >= len(prefix) && string(key[:len(prefix)]) == prefix
}
