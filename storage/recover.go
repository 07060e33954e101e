package storage

import (
	"fmt"

	"github.com/kiloraft/kiloraft/shard"
)

// StageRecovery stages a new ID and a new descriptor for a shard's replica on this store.
// The replica keeps its log, its data and its applied index. It is for a shard that has
// lost its majority, and for a store that no node has open.
//
// The log is kept whole. Entries that are not known to be committed may have been
// acknowledged by the lost replicas.
//
// The ID is a new one, as for a replica that is added again. The votes and acknowledgements of
// the old ID belong to the configuration that is given up. A replica tombstone keeps messages to
// the old ID from creating a replica.
func (e *Engine) StageRecovery(b *Batch, old shard.ReplicaID, replica shard.ReplicaID, d shard.Descriptor) error {
	state, ok, err := e.ReplicaState(d.ID)
	if err != nil {
		return err
	}
	if !ok {
		return fmt.Errorf("shard %d has no replicated state here", d.ID)
	}
	if _, listed := d.Replica(replica); !listed || replica <= old || replica >= d.NextReplica {
		panic(fmt.Sprintf("storage: replica %d of shard %d is recovered as %d of %+v", old, d.ID, replica, d))
	}
	hs, err := e.readHardState(d.ID, old, state.Applied, state.AppliedTerm)
	if err != nil {
		return err
	}
	state.Descriptor = d
	b.PutReplicaState(d.ID, &state)
	b.putVote(d.ID, voteState{Replica: replica, Term: hs.Term})
	b.PutGCRecord(d.ID, nil)
	b.putCommit(d.ID, commitState{Replica: replica, Commit: hs.Commit})
	b.PutTombstone(d.ID, Tombstone{NextReplica: replica})
	return nil
}
