package storage

// This file has the names of release f564b88.

import "github.com/kiloraft/kiloraft/shard"

// Deprecated: use DeleteGarbage.
func (b *Batch) Drop(g *Garbage) { b.DeleteGarbage(g) }

// Deprecated: use PutChildReplica.
func (b *Batch) PutBornReplica(replica shard.ReplicaID, s *ReplicaState) {
	b.PutChildReplica(replica, s)
}

// Deprecated: use ChildRecords.
func (e *Engine) Claims(id shard.ID) (lowest shard.ReplicaID, initialized bool, err error) {
	return e.ChildRecords(id)
}

// Deprecated: use DiskSpace.
func (e *Engine) Space() (capacity, available uint64) { return e.DiskSpace() }

// Deprecated: use Deletes.
func (g *Garbage) Drops() int { return g.Deletes() }

// Deprecated: use RangeCost.
func (v *View) Walk(span shard.Span, above shard.Revision, max int) (steps int, err error) {
	return v.RangeCost(span, above, max)
}
