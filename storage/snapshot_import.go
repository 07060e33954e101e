package storage

import (
	"bytes"
	"fmt"

	"github.com/kiloraft/kiloraft/shard"
)

// smallSnapshotBytes is the size of the content from which a snapshot is no longer small.
// Small ones are kept in memory and can be installed by an ordinary batch. Most shards of a
// young cluster are small, and an ingest costs a sync of the WAL, files, and often a
// rotation of the memtable.
const smallSnapshotBytes = 256 << 10

// Import receives the chunks of a snapshot. It works outside of any group's turn.
//
// Small content stays in memory. From smallSnapshotBytes on it is written to SST files in
// the store's folder for incoming snapshots. Nothing refers to these before Install, and
// the next Open removes what a crash has left there.
//
// Not safe for concurrent use. From before the first Install or StageInstall on, the owner
// makes sure that no other replica's span overlaps the snapshot's, except that of AbsorbRight.
type Import struct {
	engine  *Engine
	shard   shard.ID
	replica shard.ReplicaID

	state     ReplicaState
	counts    transactionCounts
	collected *Collected        // nil: the sender has none
	absorbed  *shard.Descriptor // of the replica that the installation absorbs; nil: none (merge.go)
	sequence  uint64            // of the next chunk
	totals    totals
	finished  bool
	failed    error // the first error; no chunk is accepted after it
	closed    bool
	hasLeases bool // it has added entries to the lease index

	highest shard.Revision // of its versions

	lastKey []byte // the last record's key in the engine
	key     []byte // buffer

	buffered      []dataRecord // copies of all records, until there are files
	bufferedBytes int
	ssts          *sstWriter // nil while the content is small
	space         spaceCheck
}

// NewImport returns an import that receives a snapshot for a shard's replica.
func (e *Engine) NewImport(id shard.ID, replica shard.ReplicaID) (*Import, error) {
	if err := e.failure(); err != nil {
		return nil, err
	}
	return &Import{engine: e, shard: id, replica: replica, space: spaceCheck{engine: e, memtables: diskReserveMemtables}}, nil
}

// Add adds the next chunk. It does not keep the slice.
//
// An error that wraps shard.ErrMalformed means that the chunk is corrupt or out of order,
// or has content that does not belong in the snapshot. Other errors are those of the
// disk; a nearly full disk is one of them. After an error the import can only be closed.
func (i *Import) Add(chunk []byte) error {
	if i.closed || i.failed != nil {
		return fmt.Errorf("import into shard %d is over: %w", i.shard, i.failed)
	}
	if err := i.add(chunk); err != nil {
		i.failed = fmt.Errorf("import into shard %d, chunk %d: %w", i.shard, i.sequence, err)
		return i.failed
	}
	i.sequence++
	return nil
}

func (i *Import) add(chunk []byte) error {
	kind, sequence, payload, crc, err := decodeChunk(chunk)
	switch {
	case err != nil:
		return err
	case sequence != i.sequence:
		return malformed("it has number %d", sequence)
	case i.finished:
		return malformed("it comes after the last one")
	case (kind == chunkState) != (i.sequence == 0), kind == chunkTransactions && i.totals.records > 0:
		return malformed("it is of kind %d", kind)
	}
	switch kind {
	case chunkState:
		err = i.addState(payload)
	case chunkTransactions:
		err = i.addTransactions(payload)
	case chunkCollected:
		i.collected, err = decodeCollected(payload)
	case chunkData:
		err = i.addData(payload)
	case chunkFinal:
		return i.addFinal(payload)
	}
	i.totals.addChunk(crc)
	return err
}

// addState sets the replicated state. Its configuration must list the receiver: after a
// snapshot from before it was added, a replica would take itself for removed.
func (i *Import) addState(payload []byte) error {
	state, counts, err := decodeReplicaState(payload)
	if err != nil {
		return err
	}
	if state.Descriptor.ID != i.shard {
		return malformed("the snapshot is of shard %d", state.Descriptor.ID)
	}
	if _, ok := state.Descriptor.Replica(i.replica); !ok {
		return malformed("the snapshot's configuration does not list replica %d", i.replica)
	}
	if state.Applied < firstIndex || state.AppliedTerm < firstTerm {
		return malformed("the snapshot is at index %d, term %d", state.Applied, state.AppliedTerm)
	}
	i.state, i.counts = state, counts
	return nil
}

// addTransactions adds parts and decisions to the state.
func (i *Import) addTransactions(payload []byte) error {
	fields := newReader(payload)
	for fields.Len() > 0 {
		kind, value := recordKind(fields.Byte()), fields.Bytes()
		if fields.Err() != nil {
			break
		}
		if err := i.state.addTransactionRecord(kind, value); err != nil {
			return err
		}
	}
	return fields.Done()
}

func (i *Import) addData(payload []byte) error {
	index := i.engine.NewBatch()
	defer index.Close()
	fields := newReader(payload)
	for fields.Len() > 0 {
		r := fields.dataRecord()
		if fields.Err() != nil {
			break
		}
		if err := r.check(i.state.Descriptor.Span); err != nil {
			return err
		}
		i.key = r.appendKey(i.key[:0])
		if len(i.lastKey) > 0 && comparer.Compare(i.lastKey, i.key) >= 0 {
			return malformed("a key at revision %d is not in order", r.revision)
		}
		if err := i.addRecord(r); err != nil {
			return err
		}
		if err := i.stageLeaseEntry(index, r); err != nil {
			return err
		}
		i.totals.addRecord(r.key, r.value)
		i.lastKey, i.key = i.key, i.lastKey
	}
	if err := fields.Done(); err != nil || index.Empty() {
		return err
	}
	return i.engine.Commit(index)
}

// addRecord adds the record whose key in the engine is i.key.
func (i *Import) addRecord(r dataRecord) error {
	i.highest = max(i.highest, r.revision)
	if i.ssts != nil {
		if err := i.space.write(len(i.key) + len(r.value)); err != nil {
			return err
		}
		return i.ssts.add(i.key, r)
	}
	i.buffered = append(i.buffered, dataRecord{bytes.Clone(r.key), r.revision, bytes.Clone(r.value)})
	i.bufferedBytes += len(i.key) + len(r.value)
	if i.bufferedBytes < smallSnapshotBytes {
		return nil
	}
	if err := i.space.write(i.bufferedBytes); err != nil {
		return err
	}
	return i.spill()
}

// spill moves the buffered records to files.
func (i *Import) spill() error {
	w, err := i.engine.newSSTWriter(i.shard)
	if err != nil {
		return err
	}
	i.ssts = w
	var key []byte
	for _, r := range i.buffered {
		key = r.appendKey(key[:0])
		if err := w.add(key, r); err != nil {
			return err
		}
	}
	i.buffered = nil
	return nil
}

func (i *Import) addFinal(payload []byte) error {
	want, err := decodeTotals(payload)
	if err != nil {
		return err
	}
	if want != i.totals {
		return malformed("the snapshot's totals are %+v, received were %+v", want, i.totals)
	}
	if err := i.counts.check(&i.state); err != nil {
		return err
	}
	if i.ssts != nil {
		if err := i.ssts.close(); err != nil {
			return err
		}
	}
	i.finished = true
	return nil
}

// Finish returns the snapshot's state, or an error if chunks are missing.
func (i *Import) Finish() (ReplicaState, error) {
	switch {
	case i.failed != nil:
		return ReplicaState{}, i.failed
	case i.closed || !i.finished:
		return ReplicaState{}, fmt.Errorf("import into shard %d: %w", i.shard, malformed("the snapshot ends after chunk %d", i.sequence))
	}
	return i.state, nil
}

// Small reports whether the content is small enough for StageInstall.
func (i *Import) Small() bool { return i.ssts == nil }

// Close discards the import, or frees its resources after the installation is committed. It may be
// called more than once.
func (i *Import) Close() error {
	if i.closed {
		return nil
	}
	i.closed = true
	if i.hasLeases {
		i.engine.leases.importEnded()
	}
	i.buffered = nil
	if i.ssts == nil {
		return nil
	}
	return i.ssts.removeFiles()
}
