package restore

// A key that the cluster still has keeps its create revision, so it comes before all that a restore creates. Only a
// delete could change that, and watchers act on deletes: Kubernetes would stop its pods. But a waiter that came before
// the restored holder would hold the lock, too. So only the keys of locks and elections are deleted for their order.

import (
	"bytes"
	"context"
	"strconv"

	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/shard"
)

// client.Session.Lock names its keys by crypto/rand.Text.
const (
	randomNameBytes    = 26
	randomNameAlphabet = "ABCDEFGHIJKLMNOPQRSTUVWXYZ234567"
)

// lockOf returns the prefix of the lock or election to which a key belongs, or nil. etcd names such a key by its lease.
func lockOf(e entry) []byte {
	n := bytes.LastIndexByte(e.key, '/') + 1
	if e.lease == 0 || n == 0 {
		return nil
	}
	name := e.key[n:]
	random := len(name) >= randomNameBytes && len(bytes.Trim(name, randomNameAlphabet)) == 0
	if random || string(name) == strconv.FormatInt(int64(e.lease), 16) {
		return e.key[:n]
	}
	return nil
}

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
