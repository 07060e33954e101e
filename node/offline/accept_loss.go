package offline

import (
	"cmp"

	"github.com/kiloraft/kiloraft/node/incarnation"
	"github.com/kiloraft/kiloraft/node/join"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
)

// AcceptLoss makes other nodes take a store for a later state of all that they have seen of it. If the store has the only
// replica of the meta shard, no revision is used again. done is called once that is durable.
func AcceptLoss(e *storage.Engine, done func(storage.Identity)) error {
	b := e.NewBatch()
	id, err := stageAcceptLoss(e, b)
	meta, _, stateErr := e.ReplicaState(shard.MetaID)
	if err = cmp.Or(err, stateErr); err == nil && len(meta.Descriptor.Replicas) == 1 { // several would differ afterwards
		err = stageMetaRecovery(e, b)
	}
	if err != nil {
		b.Close()
		return err
	}
	return e.CommitSync(b, 0, func() { done(id) })
}

func stageAcceptLoss(e *storage.Engine, b *storage.Batch) (storage.Identity, error) {
	id, ok, err := e.Identity()
	if err != nil || !ok {
		return id, cmp.Or(err, join.ErrNoIdentity)
	}
	id.Incarnation += incarnation.Jump
	b.PutIdentity(id)
	b.DeleteLineage()
	return id, stagePolicyLoss(e, b)
}
