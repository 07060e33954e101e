package sim

import (
	"time"

	"github.com/kiloraft/kiloraft/shard"
)

const orderedPauseMax = 100 * time.Millisecond

// scheduleOrderedBatch runs batches that take several revisions, one after the other.
func (wc *workloadClient) scheduleOrderedBatch() {
	w, l := wc.workload, wc.workload.cluster.loop
	wc.env.after(l.between(0, max(orderedPauseMax, w.cfg.Think)), "think", func() {
		if w.stopped {
			return
		}
		var c *MultiOp
		c = wc.runMultiOp(wc.orderedBatch(), l.between(wc.timeoutMax/10, wc.timeoutMax), 0, func() {
			if c != nil && c.Outcome == done && c.Result.Found && c.Command.IsOrdered() {
				w.OrderedBatches++
				// Reads and watches then begin within the batch.
				w.observed.recordRevision(c.Result.Revision + shard.Revision(l.rand.Uint64N(uint64(c.Command.LastOffset()))))
			}
			wc.scheduleOrderedBatch()
		})
	})
}

// orderedBatch returns the writes of a random batch in random order, most of them at a revision of their own. The model
// keeps one change for each key of a batch, so none is written twice.
func (wc *workloadClient) orderedBatch() shard.Command {
	w, l := wc.workload, wc.workload.cluster.loop
	cmd := wc.batch(w.keys[l.rand.IntN(len(w.keys))])
	ops := cmd.Then
	l.rand.Shuffle(len(ops), func(i, j int) { ops[i], ops[j] = ops[j], ops[i] })
	for i := range ops {
		if ops[i].Kind == shard.KindGet {
			ops[i].Kind, ops[i].Value = shard.KindPut, []byte(w.value(wc.id))
		}
		if i > 0 {
			ops[i].Offset = ops[i-1].Offset + uint16(min(l.rand.IntN(4), 1))
		}
	}
	if cmd.Else = nil; l.rand.IntN(2) == 0 {
		cmd.Compares = cmd.Compares[len(cmd.Compares)-1:] // the one that always holds
	}
	return cmd
}
