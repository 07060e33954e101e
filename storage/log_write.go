package storage

import (
	"fmt"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/kiloraft/kiloraft/shard"
)

// RangeDeleteEntries is the number of entries from which a deletion writes one range
// tombstone instead of a tombstone per entry.
//
// With a range tombstone the entries vanish from the flush that would have written them.
// But each one makes the next iterator of the whole store sort the memtable's range
// tombstones again. So truncations wait for as many entries, unless these are large
// (WorthTruncating).
// Conflicts delete a handful, and a thousand such groups must not leave a thousand range
// tombstones.
const RangeDeleteEntries = 256

// rangeDeleteBytes is the size from which a truncation of a few entries writes a range tombstone, too. Only that makes
// an idle Pebble flush, and free their space.
const rangeDeleteBytes = 4 << 20

// Append stages entries, and deletes all entries above the last of them. Entries of an
// older leader must not survive there, or a restart could take them for the log's end.
//
// The log itself changes at once, so b must be committed before the group's turn ends. The
// log keeps the entries, which must not be modified.
func (l *Log) Append(b *Batch, entries []*raftpb.Entry) {
	if len(entries) == 0 {
		return
	}
	first, last := entries[0].GetIndex(), entries[len(entries)-1].GetIndex()
	if first <= l.anchor || first > l.last+1 || last-first != uint64(len(entries)-1) {
		panic(fmt.Sprintf("storage: shard %d: append of %d entries [%d, %d] to a log with anchor %d and last %d",
			l.shard, len(entries), first, last, l.anchor, l.last))
	}
	if l.shared.journal != nil {
		l.leaveJournal(b)
	}
	if first <= l.last {
		l.sizes.truncateAbove(first - 1)
	}
	for i := range entries {
		b.setEntry(l.shard, entries[i])
		l.sizes.add(entries[i].GetIndex(), entrySize(entries[i].Data))
	}
	if last < l.last {
		b.deleteEntries(l.shard, last+1, l.last)
	}
	l.last, l.lastTerm = last, entries[len(entries)-1].GetTerm()
	b.appended = append(b.appended, cachedRun{log: l, upTo: last, bytes: l.recent.append(entries)})
}

// SetHardState stages the vote record and the commit record if they have changed. An empty hard
// state changes nothing.
func (l *Log) SetHardState(b *Batch, hs HardState) {
	if hs == (HardState{}) {
		return
	}
	if hs.Term < l.hardState.Term {
		panic(fmt.Sprintf("storage: shard %d: term %d after term %d", l.shard, hs.Term, l.hardState.Term))
	}
	if hs.Term != l.hardState.Term || hs.Vote != l.hardState.Vote {
		b.putVote(l.shard, voteState{Replica: l.replica, Term: hs.Term, Vote: shard.ReplicaID(hs.Vote)})
	}
	if hs.Commit > l.recordedCommit {
		b.putCommit(l.shard, commitState{Replica: l.replica, Commit: hs.Commit})
		l.recordedCommit = hs.Commit
	}
	l.hardState = HardState{Term: hs.Term, Vote: hs.Vote, Commit: max(hs.Commit, l.hardState.Commit)}
}

// Fewer than RangeDeleteEntries entries are worth a tombstone each from truncationBytes on, and large ones from
// largeTruncationBytes on. Otherwise the entries of some dozen busy logs would be half of every flush.
const (
	truncationBytes      = 256 << 10
	largeTruncationBytes = 32 << 10
	largeEntryBytes      = 2 << 10 // on average
)

// WorthTruncating reports whether to remove the entries up to index costs less than to keep them. index is in the log.
func (l *Log) WorthTruncating(index uint64) bool {
	entries := int64(index - l.anchor)
	if entries > RangeDeleteEntries || l.Bytes() < largeTruncationBytes {
		return entries > RangeDeleteEntries
	}
	size := l.sizes.at(index) - l.sizes.at(l.anchor)
	return size >= truncationBytes || size >= max(largeTruncationBytes, entries*largeEntryBytes)
}

// Truncate stages the removal of all entries up to and including index. Their effects must
// be in a batch that was committed before b. Then a crash that keeps the removal keeps the
// effects, too. An index that was removed before changes nothing.
func (l *Log) Truncate(b *Batch, index uint64) error {
	if index <= l.anchor {
		return nil
	}
	if index > l.last {
		return fmt.Errorf("log of shard %d: truncation up to %d, the last entry is %d", l.shard, index, l.last)
	}
	term, err := l.Term(index)
	if err != nil {
		return err
	}
	if l.Bytes()-l.BytesAfter(index) >= rangeDeleteBytes && index-l.anchor < RangeDeleteEntries {
		b.deleteRange(logKey(l.shard, l.anchor), logKey(l.shard, index))
	}
	if l.shared.journal != nil {
		l.moveAnchor(index, term)
		l.recordAnchor(b)
		return nil
	}
	b.deleteEntries(l.shard, l.anchor, index-1)
	b.putAnchor(l.shard, index, term)
	l.moveAnchor(index, term)
	return nil
}

// moveAnchor truncates the log in memory.
func (l *Log) moveAnchor(index, term uint64) {
	if j := l.shared.journal; j != nil {
		j.balance += int64(index - min(index, l.beforeUnrecorded()))
	}
	l.anchor, l.anchorTerm = index, term
	l.sizes.truncateTo(index)
	l.recent.truncateTo(index)
}

// Reset updates the log after a snapshot at (index, term) was installed. It stages nothing:
// the installation has deleted the entries and written the anchor.
func (l *Log) Reset(index, term uint64) {
	l.anchor, l.anchorTerm = index, term
	l.last, l.lastTerm = index, term
	l.hardState.Commit = max(l.hardState.Commit, index)
	l.sizes.reset(index)
	l.recent.clear()
	l.shared.base = nil
}

func (b *Batch) putAnchor(id shard.ID, index, term uint64) {
	b.set(logKey(id, index), appendAnchor(nil, term))
}

func (b *Batch) setEntry(id shard.ID, entry *raftpb.Entry) {
	op := b.setDeferred(logKeyLen, entryLen(entry))
	putLogKey(op.Key, id, entry.GetIndex())
	putEntry(op.Value, entry)
	must(op.Finish())
}

// deleteEntries stages the deletion of the records [first, last].
func (b *Batch) deleteEntries(id shard.ID, first, last uint64) {
	if last-first+1 >= RangeDeleteEntries {
		b.deleteRange(logKey(id, first), logKey(id, last+1))
		return
	}
	for i := first; i <= last; i++ {
		op := b.pebble.DeleteDeferred(logKeyLen)
		putLogKey(op.Key, id, i)
		must(op.Finish())
	}
}
