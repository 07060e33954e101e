package storage

import (
	"github.com/kiloraft/kiloraft/internal/codec"
	"github.com/kiloraft/kiloraft/shard"
)

// ClosedRevision says that a store's replicas of user shards have all writes up to a revision.
type ClosedRevision struct {
	Revision shard.Revision
	Replicas uint64 // a hash of the replicas for which that holds
}

// ClosedRevision returns the store's record, or the zero value.
func (e *Engine) ClosedRevision() (ClosedRevision, error) {
	c, _, err := readRecord(e.db, closedRevisionKey(), func(b []byte) (ClosedRevision, error) {
		r := newReader(b)
		r.Format(recordFormat)
		c := ClosedRevision{Revision: shard.Revision(r.Uvarint()), Replicas: r.Uvarint()}
		return c, r.Done()
	})
	return c, err
}

// PutClosedRevision stages the record. The cluster's version must be 9 or later.
func (b *Batch) PutClosedRevision(c ClosedRevision) { b.set(closedRevisionKey(), c.encode()) }

func (c ClosedRevision) encode() []byte {
	return codec.AppendUvarints([]byte{recordFormat}, uint64(c.Revision), c.Replicas)
}
