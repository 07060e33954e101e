package storage

import (
	"bytes"
	"fmt"

	"github.com/kiloraft/kiloraft/shard"
)

// A merge moves no data. The left shard's span grows over that of the right shard, whose replica is frozen in the same store.
//
// The batch of that change is not part of the right replica's turn, so it cannot delete that replica's log and vote. It writes a
// single record of the right shard: a merged tombstone. From then on the right replica is absorbed. Its records are still there, but
// its data is the left replica's. It removes the records on its own turn, or the next start does.
//
// Invariant: the merged tombstone and the left replica's wider span become durable together. If the tombstone came first, a crash
// could leave a log with the merge and no replica to absorb. If it came last, the removal of the right replica would delete data of the
// left one.

// StageMerge stages what a left shard's replica writes, besides its state, when it absorbs the replica of the right shard. right is
// that shard's frozen descriptor. The error wraps shard.ErrMalformed if the store lacks the replica, or has it in another state.
func (e *Engine) StageMerge(b *Batch, right *shard.Descriptor) error {
	merge := right.Merge.ID
	rightState, frozen, err := e.frozenState(right.ID, merge)
	if err != nil {
		return err
	}
	leftState, found, err := e.ReplicaState(merge.Left)
	if err != nil {
		return err
	}
	if !frozen || !found {
		return malformed("shard %d absorbs shard %d, which has no replica here that is frozen for it", merge.Left, right.ID)
	}
	joined, err := e.joinCollected(&leftState, &rightState)
	if err != nil {
		return fmt.Errorf("collected tombstones of shards %d and %d: %w", merge.Left, right.ID, err)
	}
	b.PutCollected(merge.Left, joined)
	b.PutTombstone(right.ID, mergedTombstone(&rightState.Descriptor))
	return nil
}

// frozenState returns the state of a shard's replica, and whether it is frozen for a merge and not absorbed yet.
func (e *Engine) frozenState(id shard.ID, merge shard.MergeID) (ReplicaState, bool, error) {
	state, _, err := e.ReplicaState(id)
	if err != nil || !state.Descriptor.Merge.Is(shard.MergeFrozen, merge) {
		return state, false, err
	}
	t, _, err := e.Tombstone(id)
	return state, err == nil && !t.absorbs(&state.Descriptor), err
}

// mergedTombstone forbids all replicas that a frozen shard ever had. Only a recovery gives it another one.
func mergedTombstone(right *shard.Descriptor) Tombstone {
	return Tombstone{NextReplica: right.NextReplica, Merged: true}
}

// absorbs reports whether the data of the replica with a descriptor belongs to another shard.
func (t Tombstone) absorbs(d *shard.Descriptor) bool {
	return t.Merged && d.NextReplica <= t.NextReplica
}

// ProvesCommit reports whether the descriptor of a snapshot proves that the open merge of an older one was committed. A later merge
// cannot have widened the span, because it needs every replica to apply its beginning.
func ProvesCommit(snapshot, old *shard.Descriptor) bool {
	return old.Merge.Phase == shard.MergeOpen && bytes.Compare(snapshot.Span.End, old.Span.End) > 0
}

// AbsorbRight prepares the installation over a replica whose descriptor is old. If the snapshot proves the commit of old's merge, the
// installation absorbs the right shard's replica: it replaces that one's data too, and writes its merged tombstone. AbsorbRight
// returns that replica's descriptor, or nil if there is nothing to absorb.
//
// The caller makes sure that the right replica stays as it is until the installation is visible.
func (i *Import) AbsorbRight(old *shard.Descriptor) (*shard.Descriptor, error) {
	if !ProvesCommit(&i.state.Descriptor, old) {
		return nil, nil
	}
	// Only a store that has lost writes lacks the replica. Then the snapshot overlaps nothing, like that of a new member.
	right, frozen, err := i.engine.frozenState(old.Merge.Right, old.Merge.ID)
	if !frozen {
		return nil, err
	}
	i.absorbed = &right.Descriptor
	return i.absorbed, nil
}

// replacedSpan returns what an installation over a replica with the span old replaces. The snapshot may end within the absorbed
// replica's span, if the shard has split again.
func (i *Import) replacedSpan(old shard.Span) shard.Span {
	if i.absorbed != nil {
		old.End = i.absorbed.Span.End
	}
	return old
}
