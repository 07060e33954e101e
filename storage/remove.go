package storage

import (
	"context"
	"errors"
	"fmt"

	"github.com/kiloraft/kiloraft/shard"
)

// StageRemoval stages the removal of a shard's replica from this node. It deletes the
// replica's records, log and data, and writes a replica tombstone that forbids every ID
// below next. An existing one is never lowered. A shard without any records gets its
// tombstone, too. The data of an absorbed replica stays, because it is another shard's (merge.go).
//
// All of that is one batch. A crash leaves either the whole replica, which is then told of
// its removal again, or only the tombstone. If the data were deleted first, the replica
// could return without its votes and acknowledgements. If the tombstone were written first,
// nothing would delete the data any more.
//
// Call it on the group's own turn, and not while a snapshot of the shard is being
// installed: the snapshot's data would remain. Nor while another replica may absorb this one.
func (e *Engine) StageRemoval(b *Batch, id shard.ID, next shard.ReplicaID) error {
	state, initialized, err := e.ReplicaState(id)
	if err != nil {
		return err
	}
	old, _, err := e.Tombstone(id)
	if err != nil {
		return err
	}
	vote, _, err := readRecord(e.db, recordKey(id, voteRecord), decodeVote)
	if err != nil {
		return err
	}
	if vote.Replica >= next {
		return fmt.Errorf("shard %d: replica %d is to be removed by a tombstone below %d", id, vote.Replica, next)
	}
	b.delete(recordKey(id, stateRecord))
	b.delete(recordKey(id, voteRecord))
	b.delete(recordKey(id, commitRecord))
	b.delete(recordKey(id, gcRecord))
	b.delete(recordKey(id, checkRecord))
	b.delete(recordKey(id, childRecord))
	b.delete(recordKey(id, collectedRecord))
	b.deleteRange(transactionBounds(id))
	if e.hasCountRecords(id) {
		b.deleteRange(countBounds(id))
	}
	b.deleteRange(recordKey(id, logRecords), recordKey(id, afterLogRecords))
	if initialized && !old.absorbs(&state.Descriptor) {
		b.deleteData(spanBounds(state.Descriptor.Span))
	}
	// A higher tombstone is not a merged one: the merge proves nothing about the replicas of a later recovery.
	if next > old.NextReplica {
		b.PutTombstone(id, Tombstone{NextReplica: next})
	}
	return nil
}

// CompactReplica merges the deletions in a replica's data and in its log with what they delete, and
// so frees disk space. It blocks until that is done or ctx ends. On a disk that is nearly full it
// may wait for space, or fail; the engine goes on. A simulated engine compacts by itself.
func (e *Engine) CompactReplica(ctx context.Context, id shard.ID, span shard.Span) error {
	defer e.compactions.Hurry()()
	if e.cfg.Simulated {
		return nil
	}
	if err := e.failure(); err != nil {
		return err
	}
	lower, upper := spanBounds(span)
	return errors.Join(
		e.db.Compact(ctx, lower, upper, false),
		e.db.Compact(ctx, recordKey(id, logRecords), recordKey(id, afterLogRecords), false))
}
