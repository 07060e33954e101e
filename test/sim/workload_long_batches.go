package sim

import (
	"slices"
	"time"

	"github.com/kiloraft/kiloraft/shard"
)

// longBatchSeeds is the number of seeds of which one has long batches.
const longBatchSeeds = 16

// scheduleLongBatches lets random clients send batches of more than 1,000 compares and operations.
func (w *Workload) scheduleLongBatches() {
	l := w.cluster.loop
	for range w.cfg.LongBatches {
		l.After(l.between(0, 5*time.Second), "long batch", func() {
			if wc := w.clients[l.rand.IntN(len(w.clients))]; !w.stopped {
				wc.runMultiOp(wc.longBatch(), largeDeleteTimeout, 0, func() {})
			}
		})
	}
}

// longBatch returns an ordinary batch that keys without a value make long, in one shard or in many.
// Values would make every later scan and sweep of the run expensive.
func (wc *workloadClient) longBatch() shard.Command {
	w, l := wc.workload, wc.workload.cluster.loop
	cmd := wc.batch(w.keys[l.rand.IntN(len(w.keys))])
	neighbours := slices.Clone(cmd.Then[:1+l.rand.IntN(len(cmd.Then))])
	for i := range cmd.Then {
		if o := &cmd.Then[i]; o.Kind == shard.KindDelete {
			o.Kind = shard.KindDeleteIfPresent
		}
	}
	for i := range shard.BatchOpsMax + 1 {
		key := w.unusedKeyAfter(neighbours[i%len(neighbours)].Key)
		cmd.Compares = append(cmd.Compares, shard.Compare{Kind: shard.CompareAbsent, Key: key})
		cmd.Then = append(cmd.Then, shard.BatchOp{Kind: shard.KindDeleteIfPresent, Key: key})
	}
	return cmd
}
