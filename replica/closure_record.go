package replica

// After a restart, an idle shard is known only up to its last write. A node that finds no leaders would have no recent
// revision at which it can scan several shards. So it stores the lowest of its closures.
//
// The record follows the applied entries in the WAL, so a store that has the record has them, too. It holds only for the
// very replicas and epochs that the node had: a new replica may begin with an older snapshot.

import (
	"hash/fnv"
	"sync/atomic"

	"github.com/kiloraft/kiloraft/internal/codec"
	"github.com/kiloraft/kiloraft/internal/env"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
)

// closureRecord keeps a node's storage.ClosedRevision. It belongs to the closer's queue.
type closureRecord struct {
	engine   *storage.Engine
	diskPool env.Queue
	read     bool // stored is known
	stored   storage.ClosedRevision
	writing  atomic.Bool
}

// describedReplica is a replica of a user shard with its descriptor of one moment.
type describedReplica struct {
	*Replica
	d *shard.Descriptor
}

// describeReplicas returns the initialized replicas of user shards, and a hash of their IDs and epochs.
func describeReplicas(all []*Replica) (described []describedReplica, hash uint64) {
	h := fnv.New64a()
	var b []byte
	for _, r := range all {
		if d := r.descriptor.Load(); d != nil && d.ID != shard.MetaID {
			described = append(described, describedReplica{r, d})
			b = codec.AppendUvarints(b[:0], uint64(d.ID), uint64(r.replicaID), d.Epoch.Version)
			h.Write(b)
		}
	}
	return described, h.Sum64()
}

// update closes the replicas as far as the record says, and lets the record follow them.
func (c *closureRecord) update(all []*Replica) (err error) {
	if !c.read {
		c.read = true
		if c.stored, err = c.engine.ClosedRevision(); err != nil {
			c.stored = storage.ClosedRevision{}
			return err
		}
	}
	described, hash := describeReplicas(all)
	for _, r := range described {
		if hash == c.stored.Replicas && r.closure.Load() == nil {
			r.closure.Store(&closure{revision: c.stored.Revision, epochVersion: r.d.Epoch.Version})
		}
	}
	c.save(described, hash)
	return nil
}

// save writes the record if it has changed. A single replica needs only the sync: without it a crash could leave its
// last entries unapplied, however old they are, until a leader says that they are committed.
func (c *closureRecord) save(described []describedReplica, hash uint64) {
	next := storage.ClosedRevision{Revision: shard.MaxRevision, Replicas: hash}
	for _, r := range described {
		next.Revision = min(next.Revision, r.closedUpTo(r.d))
		if !r.servesReads(r.d) || !r.wasClosed(r.d) {
			return
		}
	}
	needsNoLeader := len(described) == 0 || (len(described) == 1 && len(described[0].d.Replicas) == 1)
	if needsNoLeader || next == c.stored || c.writing.Load() {
		return
	}
	c.stored = next
	c.writing.Store(true)
	c.diskPool.Submit(func() {
		b := c.engine.NewBatch()
		b.PutClosedRevision(next)
		_ = c.engine.CommitSync(b, 0, func() { c.writing.Store(false) }) // a failure ends the process
	})
}
