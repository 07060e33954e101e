package storage

import (
	"encoding/binary"
	"iter"
	"slices"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/batchrepr"
)

// writeLog has the data keys that the last commits have set, for deadSpans, whose lock guards it. A position counts
// bytes from the start of the engine.
type writeLog struct {
	older, newer []byte   // length(4) key, repeated
	start        uint64   // the position of older
	committing   []uint64 // where the commits begin that may not be visible yet, in order

	visible atomic.Uint64 // all writes before this position are visible; read without the lock
}

// writeLogBytes is the size of each half of the log: some thousand keys, or the writes during a long scan.
const writeLogBytes = 256 << 10

func (l *writeLog) position() uint64 { return l.start + uint64(len(l.older)+len(l.newer)) }

// begin begins a commit, which has at least one key.
func (l *writeLog) begin() (position uint64) {
	l.committing = append(l.committing, l.position())
	return l.position()
}

func (l *writeLog) add(key []byte) {
	if len(l.newer) >= writeLogBytes {
		l.start += uint64(len(l.older))
		l.older, l.newer = l.newer, l.older[:0]
	}
	l.newer = append(binary.LittleEndian.AppendUint32(l.newer, uint32(len(key))), key...)
}

func (l *writeLog) end(position uint64) {
	i := slices.Index(l.committing, position)
	l.committing = slices.Delete(l.committing, i, i+1)
	l.publish()
}

// interrupt stands for writes whose keys are not known. The log reaches no earlier position afterwards.
func (l *writeLog) interrupt() {
	l.start, l.older, l.newer = l.position()+1, l.older[:0], l.newer[:0]
	l.publish()
}

func (l *writeLog) publish() {
	if len(l.committing) > 0 {
		l.visible.Store(l.committing[0])
		return
	}
	l.visible.Store(l.position())
}

func (l *writeLog) reaches(position uint64) bool { return position >= l.start }

// since returns the keys from a position on that the log reaches.
func (l *writeLog) since(position uint64) iter.Seq[[]byte] {
	return func(yield func([]byte) bool) {
		skip := int(position - l.start)
		for _, half := range [...][]byte{l.older, l.newer} {
			rest := half[min(skip, len(half)):]
			for skip = max(skip-len(half), 0); len(rest) > 0; {
				end := 4 + binary.LittleEndian.Uint32(rest)
				if !yield(rest[4:end]) {
					return
				}
				rest = rest[end:]
			}
		}
	}
}

// dataKeysSet returns the full keys of the versions and unversioned values in the representation of a batch.
func dataKeysSet(repr []byte) iter.Seq[[]byte] {
	return func(yield func([]byte) bool) {
		for r := batchrepr.Read(repr); ; {
			kind, k, _, ok, err := r.Next()
			if must(err); !ok {
				return
			}
			if kind != pebble.InternalKeyKindSet || len(k) == 0 || k[0] != dataPrefix {
				continue
			}
			if key, _, err := parseDataKey(k); err == nil && !yield(key) { // a read of a malformed key fails
				return
			}
		}
	}
}
