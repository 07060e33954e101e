package replica

// An import or a restore of a prefix may bring stamped keys from a cluster with higher revisions. Appends would then sort
// before these, and a reader that has passed them would miss every one. So the leader refuses an append while its prefix
// has a stamp that this cluster has not allocated yet.
//
// It looks only at the first key above the newest revision that it knows. Stamps begin with zeros, so that is the one.

import (
	"bytes"
	"fmt"

	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
)

// planStamps notes the highest such stamp in the ranges of some appends. Most lists name one prefix again and again.
func (k *widthCheck) planStamps(ops []shard.BatchOp) {
	var last []byte
	for i := range ops {
		o := &ops[i]
		if o.Kind != shard.KindAppend || bytes.Equal(o.End, last) {
			continue
		}
		last = o.End
		var resume []byte
		k.tasks = append(k.tasks, func() (done bool) {
			keys, ok := o.KeysAbove(max(k.r.store.NewestRevision(), shard.Revision(k.r.lastRevision.Load())))
			if !ok {
				return true
			}
			keys.Start = shard.MaxKey(keys.Start, resume)
			var rows []shard.Row
			rows, resume, k.err = k.view.Scan(storage.ScanOptions{Span: shard.Span(keys), At: shard.MaxRevision,
				KeysOnly: true, RowsMax: 1})
			for _, row := range rows {
				if stamp, ok := shard.StampOf(row.Key, o.Prefix()); ok && stamp > row.Revision {
					k.futureStamp = max(k.futureStamp, stamp)
				}
			}
			return len(rows) > 0 || resume == nil
		})
	}
}

// checkFutureStamp refuses a write, unless the node has only lagged behind the revision of a stamp.
func (w *write) checkFutureStamp(c *shard.Command, stamp shard.Revision) {
	w.r.store.cfg.Revisions.IsAllocated(stamp, func(allocated bool, err error) {
		switch {
		case err != nil:
			w.finish(shard.Response{Err: shard.ErrNoRevision})
		case allocated:
			w.r.store.learnRevision(stamp)
			w.checkWidth(c)
		case len(w.r.blockingParts(c, shard.AttemptID{})) > 0: // it may be deleting the key
			w.finish(shard.Response{Err: shard.ErrBusy})
		default:
			w.finish(shard.Response{Err: &shard.InvalidError{Field: "prefix", Reason: fmt.Sprintf(
				"has a key with the stamp of revision %d, which this cluster has not reached, so readers would miss "+
					"new keys; if it was restored from another cluster, repeat `kiloraft restore --prefix` with "+
					"--min-revision; otherwise append to another prefix, or delete these keys and reset the readers' cursors",
				stamp)}})
		}
	})
}
