package replica

import (
	"errors"

	"github.com/kiloraft/kiloraft/access/quota"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
)

// A full prefix and a full disk refuse new keys, but take updates: puts to keys that have a value. Kubernetes deletes a
// pod by updating it first, so a client that could only delete would never free any space.
//
// The leader reads the keys before the write enters its pipeline, and holds nothing. So a key may be deleted or
// shrink before the put is applied. That does no harm: the put brings back no more than was there.
//
// Each leader checks the keys of its own shard. The other shards of a transaction check theirs when they prepare.

// checkUpdates lets a write go on if there is room for all its puts. fullNode names a replica's full disk, or is 0.
func (w *write) checkUpdates(c *shard.Command, fullNode shard.NodeID) {
	own, s := *c, w.r.store
	s.previous.pool.Submit(func() {
		v := s.openView()
		err := w.checkPuts(v, &own, fullNode)
		_ = v.Close() // it repeats the error of the last read
		if err == nil && fullNode != 0 {
			err = s.disks.payUpdate(len(w.command))
		}
		switch {
		case err == nil:
			w.begin(&own)
		case w.isGuarded(): // a caller whose compare fails must learn that, and may not need the put then
			w.state = writeReading
			w.answerAsRead(own.Compares, own.Else, func() { w.refuse(err) })
		default:
			w.refuse(err)
		}
	})
}

// checkPuts checks both lists of a batch: which one is executed is not known before the batch is applied.
func (w *write) checkPuts(v view, c *shard.Command, fullNode shard.NodeID) error {
	if c.Kind == shard.KindPut {
		return w.checkPut(v, &shard.BatchOp{Kind: c.Kind, Key: c.Key, Value: c.Value}, fullNode)
	}
	span := w.r.descriptor.Load().Span
	for _, ops := range [...][]shard.BatchOp{c.Then, c.Else} {
		for _, o := range ops {
			if !o.StoresValue() || !shard.KeyRange(span).Overlaps(shard.KeyRange{Start: o.Key, End: o.End}) {
				continue
			}
			if err := w.checkPut(v, &o, fullNode); err != nil {
				return err
			}
		}
	}
	return nil
}

// checkPut checks a put, an add as the put of its sum, or an append as that of a new key.
func (w *write) checkPut(v view, o *shard.BatchOp, fullNode shard.NodeID) error {
	s, key, value := w.r.store, o.Key, o.Value
	old, found, err := v.Row(key, shard.MaxRevision)
	if err != nil {
		if !errors.Is(err, storage.ErrReplaced) {
			s.cfg.Logger.Error("failed to read the value that a put replaces", "error", err)
		}
		return shard.ErrUnavailable
	}
	found = found && o.Kind != shard.KindAppend
	if o.Kind == shard.KindAdd {
		sum, _ := shard.AddToCounter(key, old.Value, found, o.Delta) // the log decides whether it fails
		value = shard.FormatCounter(sum)
	}
	if fullNode != 0 && (!found || len(value)-len(old.Value) > quota.GrowthMax) {
		return &shard.DiskFullError{Node: fullNode}
	}
	return s.quotaGuard.Load().CheckPut(key, found, len(old.Value), len(value))
}

func (w *write) refuse(err error) {
	if errors.As(err, new(*shard.QuotaError)) {
		addTo(&w.r.store.stats.QuotaRefusals, 1)
	}
	w.finish(shard.Response{Err: err})
}
