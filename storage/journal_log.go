package storage

import (
	"go.etcd.io/raft/v3/raftpb"

	"github.com/kiloraft/kiloraft/storage/internal/journal"
)

// journalLog says how far a replica's own records are behind the journal.
type journalLog struct {
	journal    *Journal // nil if the log has no items that count
	generation uint64   // the last one that lists the log

	// While journal is set, the log's own records are [recordedAnchor, recordedLast]. If Log.anchor is above the first, it
	// is above the second too.
	recordedAnchor, recordedLast uint64
	held                         uint64 // up to here the log is applied, and no replica needs it

	base       []byte           // the state's record with zero progress; empty if it is not known
	progress   journal.Progress // of the newest state, if base is known
	unrecorded bool             // the state's record lacks progress
}

// Tuning only.
const (
	// obsoleteRecordsMax is the number of truncated entries whose records may stay while a log is in the journal.
	obsoleteRecordsMax = 4
	// deletionsPerEntryMax is the number of records that a log which stays in the journal may delete for each that it
	// saves. It pays that once, and saves with each generation.
	deletionsPerEntryMax = 16
)

// extend adds entries to the journal that follow the last one.
func (l *Log) extend(b *Batch, entries []*raftpb.Entry) {
	shared := l.shared.journal.in(b)
	for i := range entries {
		e := entries[i]
		putEntry(shared.record.AddEntry(l.shard, e.GetIndex(), entryLen(e)), e)
		l.sizes.add(e.GetIndex(), entrySize(e.Data))
		l.last, l.lastTerm = e.GetIndex(), e.GetTerm()
	}
	shared.entries += int64(len(entries))
	l.recent.extend(entries)
}

// carryOver stages what replaces the log's items in the previous generation, whose last entry is last.
func (l *Log) carryOver(b *Batch, last uint64) {
	s := &l.shared
	l.truncateHeld(deletionsPerEntryMax)
	if last > l.beforeUnrecorded() || s.recordedLast-s.recordedAnchor > obsoleteRecordsMax {
		l.recordUpTo(b, min(last, l.last)) // a conflict may have shortened the log
	}
	if l.anchor > s.recordedAnchor {
		s.journal.in(b).record.AddAnchor(l.shard, l.anchor, l.anchorTerm)
	}
	if s.unrecorded {
		s.journal.in(b).record.AddProgress(l.shard, s.progress)
	}
}

// leaveJournal stages the replica's own records, and voids its items.
func (l *Log) leaveJournal(b *Batch) {
	s := &l.shared
	l.truncateHeld(1)
	l.recordUpTo(b, l.last)
	l.recordProgress(b)
	s.journal.in(b).record.AddVoid(l.shard)
	s.journal.in(b).publish(progressUpdate{shard: l.shard, left: true})
	s.journal = nil
	l.recent.keepFrom(0)
}

// beforeUnrecorded returns the index that precedes the entries without a record.
func (l *Log) beforeUnrecorded() uint64 { return max(l.anchor, l.shared.recordedLast) }

// truncateHeld truncates the log in memory, unless that costs more than costMax records for each that it saves.
// The first saved record pays for the new anchor.
func (l *Log) truncateHeld(costMax uint64) {
	s, before := &l.shared, l.beforeUnrecorded()
	cost := s.recordedLast - s.recordedAnchor + 1
	if l.anchor > s.recordedAnchor {
		cost = 0 // an earlier truncation has caused it
	}
	if s.held > before && cost <= costMax*(s.held-before-1) {
		term, _ := l.recent.term(s.held) // it has no record, so it is there
		l.moveAnchor(s.held, term)
	}
}

// recordAnchor stages the truncation of the log's own records up to its anchor.
func (l *Log) recordAnchor(b *Batch) {
	if s := &l.shared; l.anchor > s.recordedAnchor {
		b.deleteEntries(l.shard, s.recordedAnchor, min(s.recordedLast, l.anchor-1))
		b.putAnchor(l.shard, l.anchor, l.anchorTerm)
		s.recordedAnchor, s.recordedLast = l.anchor, l.beforeUnrecorded()
		s.journal.balance--
	}
}

// recordUpTo stages own records for the anchor, and for the entries up to last. These pass to the entry cache.
func (l *Log) recordUpTo(b *Batch, last uint64) {
	s := &l.shared
	l.recordAnchor(b)
	if last <= s.recordedLast {
		return
	}
	entries, first := l.recent.slice(s.recordedLast+1, last+1)
	for i := range entries {
		b.setEntry(l.shard, entries[i])
	}
	b.appended = append(b.appended, cachedRun{log: l, upTo: last, bytes: memoryOf(entries)})
	l.recent.pin(first)
	l.recent.keepFrom(last + 1)
	s.recordedLast = last
	s.journal.balance -= int64(len(entries))
}
