package storage

import (
	"bytes"
	"encoding/binary"
	"slices"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/batchrepr"

	"github.com/kiloraft/kiloraft/shard"
)

// Batch collects writes that become visible and durable together. Later writes of a key win
// over earlier ones; that includes range deletions. Keys and values are copied. Not safe
// for concurrent use.
type Batch struct {
	engine *Engine
	pebble *pebble.Batch // nil once consumed
	// appended are the log entries in the batch. The entry cache may evict them once the
	// batch is committed, because they can be read from the engine from then on.
	appended     []cachedRun
	leaseEntries uint64 // staged for the lease index

	shared   journalBatch
	applying *Log // whose state may go to its journal; see Journal.BeginState
}

// NewBatch returns an empty batch. The caller commits or closes it.
func (e *Engine) NewBatch() *Batch { return &Batch{engine: e, pebble: e.db.NewBatch()} }

// Empty reports whether b holds no writes.
func (b *Batch) Empty() bool { return b.pebble.Empty() && len(b.shared.record) == 0 }

// Bytes returns the size of b in the WAL.
func (b *Batch) Bytes() int { return b.pebble.Len() + len(b.shared.record) }

// Savepoint is a place in a batch to which the batch can be rolled back.
type Savepoint struct {
	bytes        int
	count        uint32
	leaseEntries uint64
}

// Savepoint returns the end of what was written to b so far.
func (b *Batch) Savepoint() Savepoint {
	return Savepoint{bytes: b.pebble.Len(), count: b.pebble.Count(), leaseEntries: b.leaseEntries}
}

// RollBack discards the writes since s, which is a savepoint of b. It panics if b has log
// entries: a Log contains them already.
func (b *Batch) RollBack(s Savepoint) {
	if len(b.appended) > 0 {
		panic("storage: a batch with log entries is rolled back")
	}
	if b.pebble.Len() == s.bytes {
		return
	}
	kept := bytes.Clone(b.pebble.Repr()[:s.bytes])
	batchrepr.SetCount(kept, s.count)
	must(b.pebble.SetRepr(kept))
}

// Writes is a copy of some writes of a batch. It is never modified.
type Writes struct {
	repr         []byte // of a Pebble batch
	leaseEntries uint64
}

// Bytes returns the size of w.
func (w Writes) Bytes() int { return len(w.repr) }

// WritesSince copies the writes since s, a savepoint of b. They include no log entries, and nothing for a journal.
func (b *Batch) WritesSince(s Savepoint) Writes {
	repr := slices.Concat(make([]byte, batchrepr.HeaderLen), b.pebble.Repr()[s.bytes:])
	batchrepr.SetCount(repr, b.pebble.Count()-s.count)
	return Writes{repr: repr, leaseEntries: b.leaseEntries - s.leaseEntries}
}

// Append stages writes that were copied from another batch of the same engine.
func (b *Batch) Append(w Writes) {
	var source pebble.Batch
	must(source.SetRepr(w.repr))
	b.reserve(len(w.repr))
	must(b.pebble.Apply(&source, nil))
	b.leaseEntries += w.leaseEntries
}

// VersionsSince calls each for every version written since s, a savepoint of b, in the
// order of the writes. Keys and values alias b. They are valid until b is committed, rolled
// back or closed.
func (b *Batch) VersionsSince(s Savepoint, each func(key []byte, rev shard.Revision, h VersionHeader, value []byte)) {
	if b.pebble.Len() == s.bytes {
		return
	}
	r := batchrepr.Reader(b.pebble.Repr()[s.bytes:])
	var h VersionHeader
	var value, decoded []byte
	for {
		kind, k, record, ok, err := r.Next()
		must(err)
		if !ok {
			return
		}
		if kind != pebble.InternalKeyKindSet || len(k) == 0 || k[0] != dataPrefix {
			continue
		}
		key, rev, err := parseDataKey(k)
		must(err)
		if rev == 0 {
			continue
		}
		if !h.Tombstone || !bytes.Equal(record, decoded) { // the tombstones of one operation have the same record
			h, value, err = decodeVersion(record)
			must(err)
			decoded = record
		}
		each(key, rev, h, value)
	}
}

// Close discards a batch that was not committed. After a commit it does nothing. A Log with
// entries in the batch no longer agrees with the store: Release the log and open it again.
// A batch that a Journal has written to must be committed.
func (b *Batch) Close() {
	if b.pebble != nil {
		b.take().Close()
	}
}

// take consumes b and returns its Pebble batch.
func (b *Batch) take() *pebble.Batch {
	p := b.pebble
	if p == nil {
		panic("storage: a batch is used after it was committed or closed")
	}
	b.pebble = nil
	return p
}

// admitEntries passes the log entries of b to the entry cache, which may evict them from then on.
func (b *Batch) admitEntries() {
	for _, run := range b.appended {
		run.log.engine.entryCache.admit(run)
	}
	b.appended = nil
}

// must panics with an error of a Pebble batch. A batch that is neither indexed nor too
// large has none, unless its caller has a bug.
func must(err error) {
	if err != nil {
		panic("storage: batch: " + err.Error())
	}
}

func (b *Batch) set(key, value []byte)         { must(b.pebble.Set(key, value, nil)) }
func (b *Batch) delete(key []byte)             { must(b.pebble.Delete(key, nil)) }
func (b *Batch) deleteRange(start, end []byte) { must(b.pebble.DeleteRange(start, end, nil)) }

// setDeferred reserves space for a key and a value. The caller fills both in place and
// calls Finish.
func (b *Batch) setDeferred(keyLen, valueLen int) *pebble.DeferredBatchOp {
	b.reserve(keyLen + valueLen)
	return b.pebble.SetDeferred(keyLen, valueLen)
}

func putUint64(b []byte, v uint64) { binary.BigEndian.PutUint64(b, v) }
