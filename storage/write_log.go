package storage

import (
	"encoding/binary"
	"iter"
	"slices"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/batchrepr"

	"github.com/kiloraft/kiloraft/shard"
)

// writeLog has the keys and revisions that the last commits have set. Dead spans are checked against it
// (dead_spans.go), and recent history is listed from it (history_recent.go). It also decides compares of ranges
// (written_between.go), so replicas would differ if it lacked a write. The lock of deadSpans guards it. A position
// counts bytes from the start of the engine.
//
// Invariant: above floor, the log has exactly the versions that the engine has or is committing.
type writeLog struct {
	chunks     []writeChunk // the oldest first
	bytesMax   int
	next       uint64   // the position of the next write
	committing []uint64 // where the commits begin that may not be visible yet, in order

	floor   shard.Revision
	highest shard.Revision // of all writes so far

	visible atomic.Uint64 // all writes before this position are visible; read without the lock
}

// writeChunk is a part of a writeLog. It is only appended to, so a copy can be read without the lock.
type writeChunk struct {
	start           uint64 // its position
	records         []byte // revision(8) length(4) key, repeated
	count           int
	lowest, highest shard.Revision
}

const (
	// writeLogBytes is how far the log reaches back for dead spans: some thousand keys, or the writes during a long scan.
	writeLogBytes    = 512 << 10
	writeChunkBytes  = 16 << 10
	writeHeaderBytes = 8 + 4
)

// begin begins a commit that writes data.
func (l *writeLog) begin() (position uint64) {
	l.committing = append(l.committing, l.next)
	return l.next
}

// add adds a version, or with revision 0 an unversioned value.
func (l *writeLog) add(key []byte, rev shard.Revision) {
	size := writeHeaderBytes + len(key)
	if n := len(l.chunks); n == 0 || len(l.chunks[n-1].records)+size > writeChunkBytes {
		l.trim()
		l.chunks = append(l.chunks, writeChunk{start: l.next, records: make([]byte, 0, writeChunkBytes), lowest: rev})
	}
	c := &l.chunks[len(l.chunks)-1]
	c.records = binary.LittleEndian.AppendUint64(c.records, uint64(rev))
	c.records = append(binary.LittleEndian.AppendUint32(c.records, uint32(len(key))), key...)
	c.count, c.lowest, c.highest = c.count+1, min(c.lowest, rev), max(c.highest, rev)
	l.next, l.highest = l.next+uint64(size), max(l.highest, rev)
}

// trim drops the oldest chunks while there are too many, or while they are of no use.
func (l *writeLog) trim() {
	for len(l.chunks) > 0 && l.next-l.chunks[0].start > writeLogBytes {
		if len(l.chunks)*writeChunkBytes < l.bytesMax && l.chunks[0].highest > l.floor {
			return
		}
		l.floor = max(l.floor, l.chunks[0].highest)
		l.chunks[0], l.chunks = writeChunk{}, l.chunks[1:]
	}
}

// remove notes that versions up to a revision are deleted.
func (l *writeLog) remove(upTo shard.Revision) {
	l.floor = max(l.floor, min(upTo, l.highest))
	l.trim()
}

func (l *writeLog) end(position uint64) {
	i := slices.Index(l.committing, position)
	l.committing = slices.Delete(l.committing, i, i+1)
	l.publish()
}

// interrupt stands for writes up to a revision whose keys are not known. The log reaches no earlier position afterwards.
func (l *writeLog) interrupt(upTo shard.Revision) {
	l.chunks, l.next, l.floor = nil, l.next+1, max(l.floor, l.highest, upTo)
	l.publish()
}

func (l *writeLog) publish() {
	if len(l.committing) > 0 {
		l.visible.Store(l.committing[0])
		return
	}
	l.visible.Store(l.next)
}

// reaches reports whether the log has all keys from a position on, and these are few enough to be read under the lock.
func (l *writeLog) reaches(position uint64) bool {
	start := l.next
	if len(l.chunks) > 0 {
		start = l.chunks[0].start
	}
	return position >= start && l.next-position <= writeLogBytes
}

// since returns the keys from a position on that the log reaches.
func (l *writeLog) since(position uint64) iter.Seq[[]byte] {
	return func(yield func([]byte) bool) {
		first := len(l.chunks) - 1
		for first > 0 && l.chunks[first].start > position {
			first--
		}
		for _, c := range l.chunks[max(first, 0):] {
			for at, p := range c.all() {
				if at >= position && !yield(p.Key) {
					return
				}
			}
		}
	}
}

// between returns the chunks that may have versions in [lowest, highest]. It returns false if the log lacks some.
func (l *writeLog) between(lowest, highest shard.Revision) (chunks []writeChunk, complete bool) {
	if lowest <= l.floor {
		return nil, false
	}
	for i := range l.chunks {
		if c := &l.chunks[i]; c.highest >= lowest && c.lowest <= highest {
			chunks = append(chunks, *c)
		}
	}
	return chunks, true
}

// all returns the writes of a chunk with their positions in the log. The keys alias the chunk.
func (c *writeChunk) all() iter.Seq2[uint64, shard.EventPosition] {
	return func(yield func(uint64, shard.EventPosition) bool) {
		for offset := 0; offset < len(c.records); {
			record := c.records[offset:]
			end := writeHeaderBytes + int(binary.LittleEndian.Uint32(record[8:]))
			rev := shard.Revision(binary.LittleEndian.Uint64(record))
			if !yield(c.start+uint64(offset), shard.EventPosition{Revision: rev, Key: record[writeHeaderBytes:end:end]}) {
				return
			}
			offset += end
		}
	}
}

// dataWrite is what a record of a batch does to data. It sets a key at a revision, which is 0 for an unversioned value,
// or it deletes versions up to that revision.
type dataWrite struct {
	key      []byte // nil for a deletion
	revision shard.Revision
}

// dataWrites returns the writes of data in the representation of a batch.
func dataWrites(repr []byte) iter.Seq[dataWrite] {
	return func(yield func(dataWrite) bool) {
		for r := batchrepr.Read(repr); ; {
			kind, k, _, ok, err := r.Next()
			if must(err); !ok {
				return
			}
			if len(k) == 0 || k[0] != dataPrefix || kind == pebble.InternalKeyKindLogData {
				continue
			}
			key, rev, err := parseDataKey(k)
			w := dataWrite{revision: rev}
			switch {
			case kind == pebble.InternalKeyKindSet && err != nil:
				continue // a read of a malformed key fails
			case kind == pebble.InternalKeyKindSet:
				w.key = key
			case kind == pebble.InternalKeyKindRangeDelete && rev == 0: // one that begins at a version ends with its key
				w.revision = shard.MaxRevision
			}
			if !yield(w) {
				return
			}
		}
	}
}
