package offline

import (
	"fmt"

	"github.com/kiloraft/kiloraft/raftgroup"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
)

// CommitLogs applies the whole logs of a store that has left its cluster for good, and whose shards will all be
// recovered. Splits and merges take effect, but no entry removes a replica of this store.
func CommitLogs(e *storage.Engine) error {
	replicas, err := e.Replicas()
	if err != nil {
		return err
	}
	for _, r := range replicas {
		tombstone, _, err := e.Tombstone(r.Shard)
		if err == nil && r.Initialized && r.Replica >= tombstone.NextReplica { // or else an earlier log has absorbed it
			err = applyLog(e, r, true)
		}
		if err != nil {
			return fmt.Errorf("log of shard %d: %w", r.Shard, err)
		}
	}
	return nil
}

// stageOtherShard stages the child of a split, or the end of the right shard of a merge. own has applied that.
func (a *logApplier) stageOtherShard(res *raftgroup.Result, own shard.ReplicaID) error {
	if res.Absorbed != nil {
		return a.engine.StageMerge(a.batch, res.Absorbed)
	}
	if res.Child == nil {
		return nil
	}
	self, _ := a.machine.State().Descriptor.Replica(own)
	d := &res.Child.Descriptor
	child, _ := d.ReplicaOn(self.Node)
	lowest, _, err := a.engine.ChildRecords(d.ID)
	if child.ID < lowest { // the cluster has moved the child away, and this store has its data still
		child = shard.Replica{ID: lowest, Node: self.Node, Role: shard.Voter}
		d.Replicas, d.NextReplica = []shard.Replica{child}, lowest+1
	}
	a.batch.PutChildReplica(child.ID, res.Child)
	return err
}

// removes reports whether a change of the membership would remove a replica.
func removes(change []byte, d *shard.Descriptor, id shard.ReplicaID) bool {
	m, err := shard.DecodeMembershipChange(change)
	if err != nil {
		return false
	}
	next, refusal := m.Apply(d)
	_, stays := next.Replica(id)
	return refusal == nil && !stays
}
