package storage

import (
	"errors"
	"fmt"
	"io"

	"github.com/cockroachdb/pebble/v2"

	"github.com/kiloraft/kiloraft/internal/codec"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage/internal/journal"
)

// Snapshot is a consistent view of a whole replica, for sending it. It stays consistent
// while the engine moves on.
//
// If another snapshot is installed over the same content, iterators that were opened before
// go on; everything else that would read data returns ErrReplaced.
//
// Opening one reads no disk and may be done on the group's turn. It may be read from
// another queue. Close it exactly once, after its exports.
type Snapshot struct {
	engine  *Engine
	pebble  *pebble.Snapshot
	excised []keyBounds // spans that were excised since it was opened; guarded by engine.excises

	only     shard.ID // whose state it has; 0: all
	progress map[shard.ID]journal.Progress
}

// NewSnapshot returns a snapshot as of now.
func (e *Engine) NewSnapshot() *Snapshot { return NewReplicaSnapshot(e, 0) }

// NewReplicaSnapshot returns a snapshot that has the state of one shard only, and takes constant time. With id 0 it has
// all states, and copies the progress of all replicas that are in a Journal.
func NewReplicaSnapshot(e *Engine, id shard.ID) *Snapshot {
	s := &Snapshot{engine: e, only: id}
	e.excises.addSnapshot(s)
	e.progress.open(s)
	return s
}

// iterator returns an iterator over data. It returns an error that wraps ErrReplaced if
// content may be missing.
func (s *Snapshot) iterator(b keyBounds) (*pebble.Iterator, error) {
	it, err := s.pebble.NewIter(&pebble.IterOptions{LowerBound: b.lower, UpperBound: b.upper})
	if err != nil || !s.engine.excises.isExcised(s, b) {
		return it, err
	}
	return nil, errors.Join(ErrReplaced, it.Close())
}

// State returns the replicated state of a shard's replica. It returns false if there is
// none.
func (s *Snapshot) State(id shard.ID) (ReplicaState, bool, error) {
	if s.only != 0 && s.only != id {
		panic(fmt.Sprintf("storage: a snapshot of shard %d is asked for shard %d", s.only, id))
	}
	state, found, err := readReplicaState(s.pebble, id)
	state.advance(s.progress[id])
	return state, found, err
}

// Close closes the snapshot.
func (s *Snapshot) Close() error {
	s.engine.excises.removeSnapshot(s)
	return s.pebble.Close()
}

// Small reports whether a receiver keeps the replica's content in memory. See Import.Small.
// It reads no more than that limit.
func (s *Snapshot) Small(id shard.ID) (bool, error) {
	state, found, err := s.State(id)
	if err != nil || !found {
		return !found, err
	}
	lower, upper := spanBounds(state.Descriptor.Span)
	it, err := s.iterator(keyBounds{lower, upper})
	if err != nil {
		return false, err
	}
	size := 0
	for ok := it.First(); ok && size < smallSnapshotBytes; ok = it.Next() {
		value := it.LazyValue()
		size += len(it.Key()) + value.Len()
	}
	if err := it.Error(); err != nil {
		_ = it.Close()
		return false, err
	}
	return size < smallSnapshotBytes, it.Close()
}

// Export returns the replica's chunks: its state, then its data in key order. Index, term,
// configuration and data are read from the same view.
func (s *Snapshot) Export(id shard.ID) (*Export, error) {
	state, found, err := s.State(id)
	if err != nil {
		return nil, err
	}
	if !found {
		return nil, fmt.Errorf("export of shard %d: it has no replicated state here", id)
	}
	collected, _, err := readRecord(s.pebble, recordKey(id, collectedRecord), decodeCollected)
	if err != nil {
		return nil, err
	}
	lower, upper := spanBounds(state.Descriptor.Span)
	it, err := s.iterator(keyBounds{lower, upper})
	if err != nil {
		return nil, err
	}
	return &Export{state: state, transactions: state.transactionRecords(), collected: collected, it: it}, nil
}

// Export reads the chunks of one snapshot. Not safe for concurrent use.
type Export struct {
	state        ReplicaState
	transactions []transactionRecord // that were not exported yet
	collected    *Collected          // nil once it was exported
	it           *pebble.Iterator
	valid        bool // it is at a record
	finished     bool
	sequence     uint64
	totals       totals
	buf          []byte
}

// Next returns the next chunk: about 256 KiB of records, or one record if that is larger.
// It returns io.EOF after the last one. The slice is valid until the next call.
func (x *Export) Next() ([]byte, error) {
	switch {
	case x.finished:
		return nil, io.EOF
	case x.sequence == 0:
		x.begin(chunkState)
		x.buf = appendReplicaState(x.buf, &x.state)
		x.valid = x.it.First()
	case len(x.transactions) > 0:
		x.begin(chunkTransactions)
		x.fillTransactions()
	case x.collected != nil:
		x.begin(chunkCollected)
		x.buf, x.collected = appendCollected(x.buf, x.collected), nil
	case x.valid:
		x.begin(chunkData)
		if err := x.fill(); err != nil {
			return nil, err
		}
	default:
		x.begin(chunkFinal)
		x.buf = appendTotals(x.buf, x.totals)
		x.finished = true
	}
	if err := x.it.Error(); err != nil {
		return nil, err
	}
	var crc uint32
	x.buf, crc = endChunk(x.buf)
	x.totals.addChunk(crc)
	x.sequence++
	return x.buf, nil
}

func (x *Export) begin(kind chunkKind) { x.buf = beginChunk(x.buf[:0], kind, x.sequence) }

func (x *Export) fillTransactions() {
	for n := 0; len(x.transactions) > 0; n++ {
		r := x.transactions[0]
		if n > 0 && len(x.buf)+len(r.value) > chunkBytes {
			return
		}
		x.buf = codec.AppendBytes(append(x.buf, r.key[recordKeyLen-2]), r.value)
		x.transactions = x.transactions[1:]
	}
}

func (x *Export) fill() error {
	for n := 0; x.valid; n++ {
		key, rev, err := parseDataKey(x.it.Key())
		if err != nil {
			return err
		}
		value, err := x.it.ValueAndErr()
		if err != nil {
			return err
		}
		if n > 0 && len(x.buf)+len(key)+len(value) > chunkBytes {
			return nil
		}
		x.buf = appendDataRecord(x.buf, dataRecord{key, rev, value})
		x.totals.addRecord(key, value)
		x.valid = x.it.Next()
	}
	return nil
}

// Close closes the export. The snapshot stays open.
func (x *Export) Close() error {
	it := x.it
	x.it = nil
	if it == nil {
		return nil
	}
	return it.Close()
}
