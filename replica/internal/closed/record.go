package closed

import (
	"hash/fnv"
	"sync/atomic"

	"github.com/kiloraft/kiloraft/internal/codec"
	"github.com/kiloraft/kiloraft/internal/env"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
)

// record keeps a node's storage.ClosedRevision. It belongs to the tracker's queue.
//
// After a restart, an idle shard is known only up to its last write. A node that finds no leaders would have no recent
// revision at which it can scan several shards. So it stores the lowest closed revision of its replicas. For example,
// shard 2 was last written at revision 5, and shard 3 at 80. With a record of 78 the node reads both at 78, not at 5.
//
// The record follows the applied entries in the WAL, so a store that has the record has them, too. It holds only for the
// very replicas and epochs that the node had: a new replica may begin with an older snapshot.
type record struct {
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
		if d := r.source.Descriptor(); d != nil && d.ID != shard.MetaID {
			described = append(described, describedReplica{r, d})
			b = codec.AppendUvarints(b[:0], uint64(d.ID), uint64(r.replicaID), d.Epoch.Version)
			h.Write(b)
		}
	}
	return described, h.Sum64()
}

// update closes the replicas as far as the record says, and lets the record follow them.
func (rec *record) update(all []*Replica) (err error) {
	if !rec.read {
		rec.read = true
		if rec.stored, err = rec.engine.ClosedRevision(); err != nil {
			rec.stored = storage.ClosedRevision{}
			return err
		}
	}
	described, hash := describeReplicas(all)
	for _, r := range described {
		if hash == rec.stored.Replicas && r.byLeader.Load() == nil {
			r.byLeader.Store(&Revision{UpTo: rec.stored.Revision, EpochVersion: r.d.Epoch.Version})
		}
	}
	rec.save(described, hash)
	return nil
}

// save writes the record if it has changed. A single replica needs only the sync: without it a crash could leave its
// last entries unapplied, however old they are, until a leader says that they are committed.
func (rec *record) save(described []describedReplica, hash uint64) {
	next := storage.ClosedRevision{Revision: shard.MaxRevision, Replicas: hash}
	for _, r := range described {
		next.Revision = min(next.Revision, r.UpTo(r.d))
		if !r.source.ServesReads(r.d) || !r.WasClosed(r.d) {
			return
		}
	}
	needsNoLeader := len(described) == 0 || (len(described) == 1 && len(described[0].d.Replicas) == 1)
	if needsNoLeader || next == rec.stored || rec.writing.Load() {
		return
	}
	rec.stored = next
	rec.writing.Store(true)
	rec.diskPool.Submit(func() {
		b := rec.engine.NewBatch()
		b.PutClosedRevision(next)
		_ = rec.engine.CommitSync(b, 0, func() { rec.writing.Store(false) }) // a failure ends the process
	})
}
