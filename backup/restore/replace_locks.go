package restore

// A key that the cluster still has keeps its create revision, so it comes before all that a restore creates. Only a
// delete could change that, and watchers act on deletes: Kubernetes would stop its pods. But a waiter that came before
// the restored holder would hold the lock, too. So only the keys of locks and elections are deleted for their order.

import (
	"bytes"
	"context"

	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/client/leasedkey"
	"github.com/kiloraft/kiloraft/shard"
)

func lockOf(e entry) []byte { return leasedkey.LockOf(e.key, e.lease) }

// requeueWaiters deletes each key of a lock that is not behind its predecessors of the backup, and counts it as absent.
func (p *keyPass) requeueWaiters(ctx context.Context) error {
	var last entry
	var before, newest client.Revision // the highest create revisions in the cluster: of predecessors, and up to last
	return p.waiters.each(func(e entry) (err error) {
		switch {
		case !bytes.Equal(lockOf(e), lockOf(last)):
			before, newest = 0, 0
		case e.created != last.created:
			before = newest
		}
		if e.revision != 0 && e.revision <= before {
			p.requeued++
			p.example, e.revision = e.key, 0
			p.add(ctx, client.DeleteOp(e.key))
			err = p.absent.add(nil, e)
		}
		last, newest = e, max(newest, e.revision)
		if e.revision == 0 {
			newest = shard.MaxRevision
		}
		return err
	})
}
