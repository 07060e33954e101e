package storage

import (
	"go.etcd.io/raft/v3/raftpb"

	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/internal/env/memory"
	"github.com/kiloraft/kiloraft/storage/internal/journal"
)

// Journal lets the replicas of one worker share records. It is for package raftgroup. It and all its logs are used by
// one step at a time, and a batch that it has written to must be committed.
//
// In the simple case each entry has a record, and each apply writes a state's record. With a thousand busy shards these
// are most of what memtables and compactions get, although they are obsolete a second later. A batch that uses the
// journal has one record instead, with an item for each entry and each apply. Only Open reads these records
// (journal_replay.go). A running store has their content in memory.
//
// The records form two generations. When the current one is full, the previous one is retired:
//
//	for each log with items in it:
//		truncate what all replicas hold
//		give its other entries of that generation their own records
//		repeat its anchor and progress in the current generation; or leave the journal, if it has no items there
//	delete the generation
//
// So a replica that stays busy writes no records of its own.
//
// Invariants:
//   - No record is written before cluster version 9 is active. The format file keeps older binaries out by then.
//   - The journal only extends a log. Before any other append, a snapshot or a removal the log leaves the journal:
//     one batch writes its own records and voids its items.
//   - An entry without a record of its own stays in memory.
//   - A generation is deleted only when each of its items is truncated, void, repeated or in a record of its own.
//   - Progress is in the batch of its data, and a reader of a state sees both or neither (journal_state.go).
type Journal struct {
	engine *Engine
	lane   uint64
	budget int64 // of both generations; no entry is accepted above it

	previous, current generation
	next              uint64       // number of the next record
	reused            journalBatch // memory for the next batch
	encoded           []byte       // memory for putProgress

	appended bool // since DrainIfIdle
	draining bool // everything is retired, and no entry is accepted until then

	// If a replica is down, or the budget is small for the number of logs, most entries get records after all. Then the
	// journal backs off.
	balance     int64 // entries that never got a record, less entries and anchors that did, since the last retirement
	backoff     int64 // in generations
	bypassBytes int64 // of entries that are still to be refused
}

type generation struct {
	number uint64 // from 1
	first  uint64 // number of its first record
	bytes  int64  // of its records, and the overhead of its entries in memory
	logs   []generationLog
}

type generationLog struct {
	log  *Log
	last uint64 // at the end of the generation
}

// Tuning only.
const (
	journalAppendBytesMax = 16 << 10 // larger appends are truncated soon anyway
	generationsPerBudget  = 3        // the third is for the appends during a retirement
	retiredLogsPerStep    = 128
	backoffGenerationsMax = 32
	simulatedJournalBytes = 12 << 10
)

// JournalBytes returns the memory budget of all journals of a store together.
func JournalBytes(e *Engine) int64 {
	if e.cfg.Simulated {
		return simulatedJournalBytes
	}
	return memory.Divide(e.cfg.MemoryBytes).Journal
}

// NewJournal returns an empty journal. An earlier one of the same engine and lane must have been drained.
func NewJournal(e *Engine, lane int, budgetBytes int64) *Journal {
	return &Journal{engine: e, lane: uint64(lane), budget: max(budgetBytes, generationsPerBudget),
		current: generation{number: 1}}
}

// Bytes returns how much of its budget the journal uses; 0 if it is empty.
func (j *Journal) Bytes() int64 { return j.previous.bytes + j.current.bytes }

// Append is Log.Append, through the journal if that is possible and pays. entries is not empty.
func (j *Journal) Append(b *Batch, l *Log, entries []*raftpb.Entry) {
	bytes := memoryOf(entries)
	j.bypassBytes = max(j.bypassBytes-bytes, 0)
	possible := entries[0].GetIndex() == l.last+1 && j.engine.gate.IsActive(clusterversion.V9)
	hasRoom := j.Bytes()+int64(len(b.shared.record)) < j.budget
	if !possible || !hasRoom || j.draining || j.bypassBytes > 0 || bytes > journalAppendBytesMax {
		l.Append(b, entries)
		return
	}
	j.appended = true
	j.enlist(b, l)
	l.extend(b, entries)
}

// enlist precedes a new entry or new progress of l.
func (j *Journal) enlist(b *Batch, l *Log) {
	s := &l.shared
	if s.journal == nil {
		s.journal, s.recordedAnchor, s.recordedLast = j, l.anchor, l.last
		l.recent.keepFrom(l.last + 1)
		j.in(b).publish(progressUpdate{shard: l.shard})
	}
	if s.generation != j.current.number {
		s.generation = j.current.number
		j.current.logs = append(j.current.logs, generationLog{log: l})
	}
}

// Leave commits the own records of l, if it is in the journal. It precedes the installation of a snapshot and the
// removal of the replica. No open batch may have writes of l. An error means that the engine has failed.
func (j *Journal) Leave(l *Log) error {
	if l.shared.journal == nil {
		return nil
	}
	b := j.engine.NewBatch()
	l.leaveJournal(b)
	return j.engine.Commit(b)
}

// Drain makes retirements due until the journal is empty.
func (j *Journal) Drain() { j.draining = j.Bytes() > 0 }

// DrainIfIdle calls Drain if the journal has accepted no entry since the last call.
func (j *Journal) DrainIfIdle() {
	if !j.appended {
		j.Drain()
	}
	j.appended = false
}

// RetirementIsDue reports whether Retire has work.
func (j *Journal) RetirementIsDue() bool {
	return j.draining || j.current.bytes >= j.budget/generationsPerBudget || j.Bytes() >= j.budget
}

// Retire commits one step of a retirement. No batch of the journal may be open. An error means that the engine has
// failed.
func (j *Journal) Retire() error {
	b, old := j.engine.NewBatch(), &j.previous
	n := min(len(old.logs), retiredLogsPerStep)
	for _, listed := range old.logs[:n] {
		switch l := listed.log; {
		case l.shared.journal == nil: // its items are void
		case j.draining || l.shared.generation != j.current.number:
			l.leaveJournal(b)
		default:
			l.carryOver(b, listed.last)
		}
	}
	old.logs = old.logs[n:]
	if len(old.logs) == 0 && old.first < j.current.first {
		b.deleteRange(journalKey(j.lane, old.first), journalKey(j.lane, j.current.first))
	}
	if err := j.engine.Commit(b); err != nil || len(old.logs) > 0 {
		return err
	}
	j.adjustBackoff()
	j.beginGeneration()
	return nil
}

func (j *Journal) adjustBackoff() {
	switch {
	case j.draining || j.previous.bytes == 0: // no full generation was retired
	case j.balance >= 0:
		j.backoff = 0
	default:
		j.backoff = min(max(2*j.backoff, 1), backoffGenerationsMax)
		j.bypassBytes = j.backoff * j.budget / generationsPerBudget
		j.Drain()
	}
	j.balance = 0
}

// beginGeneration follows the deletion of the previous one.
func (j *Journal) beginGeneration() {
	j.engine.entryCache.charge(-j.previous.bytes)
	for i, listed := range j.current.logs {
		j.current.logs[i].last = listed.log.last
	}
	j.previous = j.current
	j.current = generation{number: j.previous.number + 1, first: j.next}
	j.draining = j.draining && j.Bytes() > 0
}

// journalBatch is what a batch adds to a journal.
type journalBatch struct {
	journal *Journal // nil if it adds nothing
	record  journal.Record
	entries int64
	updates []progressUpdate
}

// in returns what b adds to j. The caller adds an item.
func (j *Journal) in(b *Batch) *journalBatch {
	if b.shared.journal == nil {
		b.shared, j.reused = j.reused, journalBatch{}
		b.shared.journal = j
	}
	return &b.shared
}

func (s *journalBatch) publish(u progressUpdate) { s.updates = append(s.updates, u) }

// beginCommit stages the record of b. So records are numbered in the order of their commits.
func (j *Journal) beginCommit(b *Batch) {
	b.set(journalKey(j.lane, j.next), b.shared.record)
	j.next++
	bytes := int64(len(b.shared.record)) + b.shared.entries*EntryOverhead
	j.current.bytes += bytes
	j.engine.entryCache.charge(bytes)
	j.engine.progress.committing.RLock()
}

func (j *Journal) endCommit(b *Batch) {
	if j.engine.failed.Load() == nil {
		j.engine.progress.update(b.shared.updates)
	}
	j.engine.progress.committing.RUnlock()
	j.reused = journalBatch{record: b.shared.record[:0], updates: b.shared.updates[:0]}
}
