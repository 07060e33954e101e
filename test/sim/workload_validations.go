package sim

import (
	"bytes"
	"slices"
	"time"

	"github.com/kiloraft/kiloraft/shard"
)

const readerPauseMax = 20 * time.Millisecond

// scheduleReader runs transactions that read much and write little, one after the other. Most of their shards are
// validated (replica/validate.go).
func (wc *workloadClient) scheduleReader() {
	w, l := wc.workload, wc.workload.cluster.loop
	wc.env.after(l.between(0, max(readerPauseMax, w.cfg.Think/2)), "think", func() {
		if !w.stopped {
			wc.runMultiOp(wc.randomReader(), l.between(wc.timeoutMax/10, wc.timeoutMax), 0, wc.scheduleReader)
		}
	})
}

// randomReader returns a batch that reads some keys and ranges, and then writes one or two keys.
func (wc *workloadClient) randomReader() shard.Command {
	w, l := wc.workload, wc.workload.cluster.loop
	order := l.rand.Perm(len(w.keys))
	written := order[:min(1+l.rand.IntN(4)/3, len(order))]
	cmd := shard.Command{Kind: shard.KindBatch}
	for _, i := range order[len(written):min(len(written)+1+l.rand.IntN(3), len(order))] {
		key := w.keys[i]
		end := append(bytes.Clone(w.keys[min(i+l.rand.IntN(4), len(w.keys)-1)]), 0)
		switch since := w.observed.newestRevision(); {
		case l.chance(200) && since != 0:
			cmd.Compares = append(cmd.Compares, shard.Compare{Kind: shard.CompareUnchanged, Key: key, End: end, Revision: since})
		case l.chance(200):
			cmd.Compares = append(cmd.Compares, wc.randomCompare(key))
		case l.chance(300):
			cmd.Then = append(cmd.Then, shard.BatchOp{Kind: shard.KindScan, Key: key, End: end,
				Limit: uint64(l.rand.IntN(3)), Reverse: l.chance(500)})
		default:
			cmd.Then = append(cmd.Then, shard.BatchOp{Kind: shard.KindGet, Key: key})
		}
	}
	cmd.Else = slices.Clone(cmd.Then)
	for _, i := range written {
		cmd.Then = append(cmd.Then, w.putsOf(w.keys[i]).Then...)
	}
	if l.chance(250) {
		cmd.Else = append(cmd.Else, w.putsOf(w.keys[written[0]]).Then...)
	}
	return cmd
}

// putsOf returns a batch that puts some keys.
func (w *Workload) putsOf(keys ...[]byte) shard.Command {
	c := shard.Command{Kind: shard.KindBatch}
	for _, key := range keys {
		c.Then = append(c.Then, shard.BatchOp{Kind: shard.KindPut, Key: key, Value: []byte(w.value(0))})
	}
	return c
}
