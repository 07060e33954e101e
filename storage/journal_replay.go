package storage

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage/internal/journal"
)

// stageReplay stages the replicas' own records for what a crash has left in the journals, and the deletion of these.
// Open commits that, so nothing else that reads a stopped store knows of journals. The batch needs no sync: if a crash
// loses it, it loses all later writes too, and the next Open repeats it.
func stageReplay(b *Batch) error {
	lower, upper := journalBounds()
	it, err := b.engine.db.NewIter(&pebble.IterOptions{LowerBound: lower, UpperBound: upper})
	if err != nil {
		return err
	}
	if !it.First() {
		return it.Close()
	}
	replicas, err := readJournals(it)
	if err = errors.Join(err, it.Close()); err != nil {
		return err
	}
	for _, id := range slices.Sorted(maps.Keys(replicas)) {
		if err := replayReplica(b, id, replicas[id]); err != nil {
			return fmt.Errorf("shard %d: %w", id, err)
		}
	}
	b.deleteRange(lower, upper)
	return b.markBeforeReplay()
}

// readJournals reads one lane after the other. All items of a shard are in one lane.
func readJournals(it *pebble.Iterator) (journal.Replicas, error) {
	replicas, next := journal.Replicas{}, map[uint64]uint64{}
	for ; it.Valid(); it.Next() {
		lane, number, err := parseJournalKey(it.Key())
		if err != nil {
			return nil, err
		}
		if expected, ok := next[lane]; ok && number != expected {
			return nil, malformed("record %d of lane %d is missing", expected, lane)
		}
		next[lane] = number + 1
		record, err := it.ValueAndErr()
		if err == nil {
			err = replicas.Add(bytes.Clone(record))
		}
		if err != nil {
			return nil, fmt.Errorf("record %d of lane %d: %w", number, lane, err)
		}
	}
	return replicas, it.Error()
}

// replayReplica skips what the replica's own records have: the crash may have interrupted a retirement.
func replayReplica(b *Batch, id shard.ID, items *journal.Replica) error {
	l := &Log{engine: b.engine, shard: id}
	state, found, err := readReplicaState(b.engine.db, id)
	if err = errors.Join(err, l.readBounds()); err != nil {
		return err
	}
	if !found {
		return malformed("it has no replicated state")
	}
	state.advance(items.Progress)
	b.PutReplicaState(id, &state)
	if items.Anchor > l.last {
		b.deleteEntries(id, l.anchor, l.last)
		b.putAnchor(id, items.Anchor, items.AnchorTerm)
		l.Reset(items.Anchor, items.AnchorTerm)
	}
	for _, e := range items.Entries {
		record, err := decodeEntry(e.Record)
		switch {
		case err != nil:
			return err
		case e.Index <= l.last:
			continue
		case e.Index != l.last+1 || record.term < l.lastTerm || record.kind == entryAnchor:
			return malformed("entry %d of term %d cannot follow entry %d of term %d", e.Index, record.term, l.last, l.lastTerm)
		}
		b.set(logKey(id, e.Index), e.Record)
		l.last, l.lastTerm = e.Index, record.term
	}
	return l.checkApplied(state.Applied)
}
