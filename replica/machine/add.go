package machine

import (
	"errors"

	"github.com/kiloraft/kiloraft/shard"
)

// add carries out an add. No other operation of the list writes its key. The write has the sum as its Value, so an
// evaluation on the state before an earlier attempt finds the same sum again.
//
// A new key gets the add's lease, as from a put. Any other key keeps its own, and nobody asks whether that is alive. The
// end of a lease deletes the keys that were attached up to some revision (package lessor). If every add counted as
// attaching, a busy counter would outlive its lease. So the write has the revision at which the key was attached, and
// its version records that.
func (l *batchList) add(o *shard.BatchOp, res *shard.Result) error {
	v, err := l.m.valueVersionAt(o.Key, l.at)
	if err != nil {
		return err
	}
	sum, err := shard.AddToCounter(o.Key, v.value, v.rev != 0, o.Delta)
	if failure, ok := errors.AsType[*shard.CounterError](err); ok {
		l.addFailed, res.AddFailed = true, true
		if failure.Overflow {
			res.Value = shard.FormatCounter(failure.Counter)
		}
		return nil
	}
	w := shard.BatchOp{Kind: shard.KindAdd, Key: o.Key, Value: shard.FormatCounter(sum), Lease: v.header.Lease}
	if v.rev == 0 {
		w.Lease = o.Lease
	} else if w.Lease != 0 {
		w.Revision = v.attachedAt()
	}
	l.writes = append(l.writes, w)
	l.count(0, len(w.Value))
	*res = shard.Result{Found: true, Value: w.Value, Revision: shard.OwnRevision,
		KeyMeta: v.header.AfterPut(shard.OwnRevision, w.Lease)}
	return nil
}

// attachRevision returns the storage.VersionHeader.AttachRevision of a list's write.
func attachRevision(w *shard.BatchOp) shard.Revision {
	if w.Kind != shard.KindAdd {
		return 0
	}
	return w.Revision
}
