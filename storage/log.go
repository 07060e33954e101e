package storage

import (
	"errors"
	"fmt"

	"github.com/cockroachdb/pebble/v2"
	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/kiloraft/kiloraft/shard"
)

// Log is the raft log and hard state of one replica. It implements raft.Storage, except for
// InitialState and Snapshot. It is used on the group's turn only, and by its Journal between turns.
//
// # The anchor
//
// In the simple case a log consists of its entries, from the first one on. But truncation
// removes entries from its front, and raft still asks for the term of the last one that was
// removed: a follower accepts entries only if it has the same entry before them. So the
// index and term of that entry must be kept, and must always agree with the entries.
//
// They are kept in the log itself. At that index the log has an anchor instead of the
// entry, a record with a term and nothing else:
//
//	index    17      18     19     20
//	record   anchor  entry  entry  entry     first index 18, last index 20
//
// Truncation up to 19 deletes the records 17 and 18 and writes an anchor at 19, in one
// batch. An installed snapshot deletes all records and writes an anchor at its own index.
// Opening a log reads its first record.
//
// A replica without a state has neither anchor nor entries. Its log counts as anchored at
// index 0 and term 0: the first index is 1, the last one 0.
//
// Invariants: anchor ≤ last. Each entry in (anchor, last] is among the recent entries, or
// can be read from the engine, or both. sizes covers (anchor, last].
type Log struct {
	engine  *Engine
	shard   shard.ID
	replica shard.ReplicaID

	hardState      HardState // as last staged; Commit is at least the applied index
	recordedCommit uint64    // commit index in the commit record

	anchor, anchorTerm uint64
	last, lastTerm     uint64
	sizes              logSizes
	recent             recentEntries // the only field that other goroutines use
	shared             journalLog
}

// HardState is what a replica must remember of elections, and how far it knows its log to be committed.
type HardState struct{ Term, Vote, Commit uint64 }

// OpenLog opens the log of a replica. It is empty if the store has no records of the
// replica. Term, vote and commit index of an older replica of the shard are ignored; those
// of a newer one are an error. OpenLog reads a few records, however long the log is.
// It refuses a log that is open and in a Journal.
func (e *Engine) OpenLog(id shard.ID, replica shard.ReplicaID) (*Log, error) {
	if _, inJournal := e.progress.get(id); inJournal {
		return nil, fmt.Errorf("log of shard %d: a group is writing it; close its host first", id)
	}
	l := &Log{engine: e, shard: id, replica: replica}
	state, _, err := e.ReplicaState(id)
	if err != nil {
		return nil, err
	}
	if l.hardState, err = e.readHardState(id, replica, state.Applied, state.AppliedTerm); err != nil {
		return nil, err
	}
	// If it is not known whether this index is recorded, the next hard state records it
	// again.
	if l.hardState.Commit > state.Applied {
		l.recordedCommit = l.hardState.Commit
	}
	if err := l.readBounds(); err != nil {
		return nil, fmt.Errorf("log of shard %d: %w", id, err)
	}
	if err := l.checkApplied(state.Applied); err != nil {
		return nil, fmt.Errorf("log of shard %d: %w", id, err)
	}
	return l, nil
}

func (l *Log) checkApplied(applied uint64) error {
	if applied < l.anchor || applied > l.last {
		return malformed("it holds (%d, %d], applied is %d", l.anchor, l.last, applied)
	}
	return nil
}

// sampledEntries is the number of entries at the end of a log from whose mean size the
// log's size is estimated when it is opened. So a restart does not read all logs.
const sampledEntries = 64

// sampledBytes ends the sample early, because an entry may have megabytes.
const sampledBytes = 256 << 10

// readBounds sets the anchor, the last entry and the size.
func (l *Log) readBounds() error {
	it, err := l.iterate(0)
	if err != nil {
		return err
	}
	return errors.Join(l.readBoundsFrom(it), it.Close())
}

func (l *Log) readBoundsFrom(it *pebble.Iterator) error {
	if !it.First() {
		return it.Error()
	}
	index, record, err := readEntry(it)
	if err != nil {
		return err
	}
	if record.kind != entryAnchor {
		return malformed("it begins at %d without an anchor", index)
	}
	l.anchor, l.anchorTerm = index, record.term
	l.last, l.lastTerm = index, record.term

	var sampled int64
	var n uint64
	for ok := it.Last(); ok && n < sampledEntries; ok = it.Prev() {
		index, record, err := readEntry(it)
		if err != nil {
			return err
		}
		if record.kind == entryAnchor {
			if index != l.anchor {
				return malformed("a second anchor at %d", index)
			}
			break
		}
		if n == 0 {
			l.last, l.lastTerm = index, record.term
		}
		n++
		sampled += entrySize(record.data)
		if sampled >= sampledBytes {
			break
		}
	}
	l.sizes.reset(l.anchor)
	if n > 0 {
		size, err := l.estimateBytes(n, sampled)
		if err != nil {
			return err
		}
		l.sizes.add(l.last, size)
	}
	return it.Error()
}

// estimateBytes returns the log's size from that of its last n entries. These say little about a long log, so its size
// in the tables counts instead. Compression makes that too low, which is the lesser harm: an estimate that is too high
// would truncate entries that an absent replica needs.
func (l *Log) estimateBytes(n uint64, sampled int64) (int64, error) {
	size := sampled * int64(l.last-l.anchor) / int64(n)
	if n == l.last-l.anchor {
		return size, nil
	}
	stored, err := l.engine.db.EstimateDiskUsage(logKey(l.shard, l.anchor), logKey(l.shard, l.last))
	if sampled >= sampledBytes || stored >= sampledBytes {
		size = max(sampled, int64(stored))
	}
	return size, err
}

// iterate returns an iterator over the log's records from index on.
func (l *Log) iterate(index uint64) (*pebble.Iterator, error) {
	return l.engine.db.NewIter(&pebble.IterOptions{
		LowerBound: logKey(l.shard, index),
		UpperBound: recordKey(l.shard, afterLogRecords),
	})
}

// HardState returns the hard state. Its commit index is the larger one of the recorded
// and the applied index.
func (l *Log) HardState() HardState { return l.hardState }

// FirstIndex returns the index of the first entry, which may not exist yet.
func (l *Log) FirstIndex() (uint64, error) { return l.anchor + 1, nil }

// LastIndex returns the index of the last entry, or of the anchor if there is none.
func (l *Log) LastIndex() (uint64, error) { return l.last, nil }

// LastTerm returns the term at LastIndex.
func (l *Log) LastTerm() uint64 { return l.lastTerm }

// Term returns the term of the entry or anchor at i. It returns raft.ErrCompacted below the
// anchor, and raft.ErrUnavailable above the last entry.
func (l *Log) Term(i uint64) (uint64, error) {
	switch {
	case i < l.anchor:
		return 0, raft.ErrCompacted
	case i > l.last:
		return 0, raft.ErrUnavailable
	case i == l.last:
		return l.lastTerm, nil
	case i == l.anchor:
		return l.anchorTerm, nil
	}
	if term, ok := l.recent.term(i); ok {
		return term, nil
	}
	record, _, err := readRecord(l.engine.db, logKey(l.shard, i), decodeEntryHead)
	if err == nil && record.kind == 0 {
		err = malformed("entry %d is missing", i)
	}
	if err != nil {
		return 0, fmt.Errorf("log of shard %d: %w", l.shard, err)
	}
	return record.term, nil
}

// Entries returns the entries in [lo, hi) whose raftpb sizes add up to at most maxSize, but
// at least one. A compressed entry counts as if it were not. It returns raft.ErrCompacted if lo is
// not above the anchor, and raft.ErrUnavailable if hi is beyond the last entry. The caller must
// not modify the entries. They stay valid.
func (l *Log) Entries(lo, hi, maxSize uint64) ([]*raftpb.Entry, error) {
	switch {
	case lo <= l.anchor:
		return nil, raft.ErrCompacted
	case hi > l.last+1:
		return nil, raft.ErrUnavailable
	case lo >= hi:
		return nil, nil
	}
	cached, from := l.recent.slice(lo, hi)
	if len(cached) > 0 && from == lo {
		return limitSize(cached, maxSize), nil
	}
	if len(cached) == 0 {
		from = hi
	}
	entries, size, err := l.readEntries(lo, from, maxSize)
	if err != nil {
		return nil, fmt.Errorf("log of shard %d: %w", l.shard, err)
	}
	if uint64(len(entries)) < from-lo {
		return entries, nil // maxSize was reached
	}
	for i := range cached {
		if size += expandedSize(cached[i]); size > maxSize {
			break
		}
		entries = append(entries, cached[i])
	}
	return entries, nil
}

// readEntries reads the entries in [lo, hi) from the engine: at least one, and at most
// maxSize bytes.
func (l *Log) readEntries(lo, hi, maxSize uint64) (entries []*raftpb.Entry, size uint64, err error) {
	it, err := l.iterate(lo)
	if err != nil {
		return nil, 0, err
	}
	defer func() { err = errors.Join(err, it.Close()) }()
	entries = make([]*raftpb.Entry, 0, min(hi-lo, 1024))
	ok := it.First()
	for i := lo; i < hi; i++ {
		if !ok {
			return nil, 0, errors.Join(it.Error(), malformed("entry %d is missing", i))
		}
		index, record, err := readEntry(it)
		if err != nil {
			return nil, 0, err
		}
		if index != i || record.kind == entryAnchor {
			return nil, 0, malformed("entry %d is missing, found is %d", i, index)
		}
		entry := record.entry(index)
		if size += expandedSize(entry); size > maxSize && i > lo {
			return entries, size, nil
		}
		if len(entry.Data) > 0 {
			entry.Data = append([]byte(nil), entry.Data...) // the iterator reuses its buffer
		}
		entries = append(entries, entry)
		ok = it.Next()
	}
	return entries, size, nil
}

func readEntry(it *pebble.Iterator) (uint64, entryRecord, error) {
	index, err := logIndex(it.Key())
	if err != nil {
		return 0, entryRecord{}, err
	}
	value, err := it.ValueAndErr()
	if err != nil {
		return 0, entryRecord{}, err
	}
	record, err := decodeEntry(value)
	return index, record, err
}

// limitSize returns the first entries whose sizes add up to at most maxSize, but at least
// one, as raft demands.
func limitSize(entries []*raftpb.Entry, maxSize uint64) []*raftpb.Entry {
	if len(entries) == 1 {
		return entries
	}
	var size uint64
	for i := range entries {
		if size += expandedSize(entries[i]); size > maxSize && i > 0 {
			return entries[:i:i]
		}
	}
	return entries
}

// Bytes returns the size of the entries in the log. It is an estimate after a start and
// after a truncation. Further appends and truncations correct it.
func (l *Log) Bytes() int64 { return l.sizes.bytes() }

// BytesAfter estimates the size of the entries above an index.
func (l *Log) BytesAfter(index uint64) int64 {
	if index >= l.last {
		return 0
	}
	return l.sizes.at(l.last) - l.sizes.at(index)
}

// Release frees the log's share of the entry cache. The log must not be used afterwards.
func (l *Log) Release() {
	if l.shared.journal == nil { // else a retirement still needs the entries
		l.recent.clear()
	}
}
