package sim

import (
	"bytes"
	"slices"
	"time"

	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/shard"
)

// largeDeleteTimeout is the longest timeout of a large delete, and of the batch that fills its range.
const largeDeleteTimeout = 3 * time.Second

// largeDeletesMax bounds the cost of a run: each is a transaction over many shards, like the batch before it.
const largeDeletesMax = 6

// scheduleLargeDelete lets random clients delete random ranges until the workload stops. The deletes overlap.
func (w *Workload) scheduleLargeDelete() {
	l := w.cluster.loop
	l.After(l.between(0, w.cfg.LargeDeleteInterval), "large delete", func() {
		if w.stopped {
			return
		}
		if w.cluster.checker.writes.sweeps.deletes < largeDeletesMax {
			w.clients[l.rand.IntN(len(w.clients))].runLargeDelete()
		}
		w.scheduleLargeDelete()
	})
}

// runLargeDelete deletes a random range. Mostly it fills the range first, so that there are several steps. Sometimes it fills it with
// keys of a lease instead, whose end deletes them.
func (wc *workloadClient) runLargeDelete() {
	w, l := wc.workload, wc.workload.cluster.loop
	span, timeout := w.randomWideSpan(), l.between(largeDeleteTimeout/10, largeDeleteTimeout)
	send := func() {
		cancelAt := time.Duration(0)
		if l.chance(50) {
			cancelAt = l.between(0, 20*time.Millisecond)
		}
		if !w.stopped {
			wc.runMultiOp(wc.randomLargeDelete(span), timeout, cancelAt, func() {})
		}
	}
	switch lease, dice := w.leases[l.rand.IntN(leaseSlots)], l.rand.IntN(8); {
	case dice < 2:
		send()
	case dice < 4 && lease != 0:
		wc.runMultiOp(wc.fill(span, lease), timeout, 0, func() {})
	default:
		wc.runMultiOp(wc.fill(span, 0), timeout, 0, send)
	}
}

// randomWideSpan returns a span with at least four keys of the workload, if it has as many. It starts at one of them.
func (w *Workload) randomWideSpan() shard.Span {
	l := w.cluster.loop
	count := min([]int{4, 6, len(w.keys)/3 + 4, len(w.keys)}[l.rand.IntN(4)], len(w.keys))
	if w.wide.extraShards > 0 {
		count = min(count, wideBatchKeys)
	}
	first := l.rand.IntN(len(w.keys) - count + 1)
	return shard.Span{Start: w.keys[first], End: append(bytes.Clone(w.keys[first+count-1]), 0)}
}

// keysIn returns the keys of the workload in a span.
func (w *Workload) keysIn(span shard.Span) [][]byte {
	return slices.DeleteFunc(slices.Clone(w.keys), func(key []byte) bool { return !span.Contains(key) })
}

// fill returns a batch that puts all keys of a span.
func (wc *workloadClient) fill(span shard.Span, lease shard.LeaseID) shard.Command {
	cmd := shard.Command{Kind: shard.KindBatch}
	for _, key := range wc.workload.keysIn(span) {
		cmd.Then = append(cmd.Then, shard.BatchOp{Kind: shard.KindPut, Key: key, Value: []byte(wc.workload.value(wc.id)), Lease: lease})
	}
	return cmd
}

// largeDelete returns a batch that deletes a span. Its compare always holds, and names it.
func (w *Workload) largeDelete(span shard.Span) shard.Command {
	return shard.Command{Kind: shard.KindBatch, Then: []shard.BatchOp{deleteAll(span)},
		Compares: []shard.Compare{{Kind: shard.CompareAbsent, Key: w.unusedKeyAfter(span.Start)}}}
}

func deleteAll(span shard.Span) shard.BatchOp {
	return shard.BatchOp{Kind: shard.KindDeleteAll, Key: span.Start, End: span.End}
}

// randomLargeDelete returns a batch that deletes a span: alone, or in a transaction with compares, other ranges and a put.
func (wc *workloadClient) randomLargeDelete(span shard.Span) shard.Command {
	w, l := wc.workload, wc.workload.cluster.loop
	if l.rand.IntN(3) == 0 { // the anchor has no value, and names the batch
		span.Start = w.unusedKeyBefore(span.Start)
		return shard.Command{Kind: shard.KindBatch, Then: []shard.BatchOp{deleteAll(span)}}
	}
	cmd := w.largeDelete(span)
	if l.rand.IntN(4) == 0 {
		cmd.Then = append(cmd.Then, deleteAll(w.randomWideSpan()))
	}
	key := w.keys[l.rand.IntN(len(w.keys))]
	put := shard.BatchOp{Kind: shard.KindPut, Key: key, Value: []byte(w.value(wc.id)), Lease: w.randomLease()}
	if !slices.ContainsFunc(cmd.Then, func(o shard.BatchOp) bool { return spanOf(&o).Contains(key) }) {
		cmd.Then = slices.Insert(cmd.Then, l.rand.IntN(2), put)
	} else if w.cluster.checker.versions.active >= clusterversion.V16 { // as a transaction that replaces a table
		for i := range cmd.Then {
			cmd.Then[i].SkipsWritten = true
		}
		cmd.Then = slices.Insert(cmd.Then, 0, put)
	}
	if l.rand.IntN(3) == 0 {
		cmd.Compares = slices.Insert(cmd.Compares, 0, wc.randomCompare(key))
		if l.rand.IntN(2) == 0 {
			cmd.Else = []shard.BatchOp{deleteAll(w.randomWideSpan())}
		}
	}
	return cmd
}

func spanOf(o *shard.BatchOp) shard.Span { return shard.Span{Start: o.Key, End: o.End} }
