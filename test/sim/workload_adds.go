package sim

import (
	"errors"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/shard"
)

// A few keys of the workload are counters. All other operations use them too, so adds meet deletes, leases, parts and
// values that are no numbers. Deltas and initial values are large random numbers. Like all values they are then unique
// in a run, and so are the sums.
const (
	counterKeys   = 3
	deltaMax      = 1 << 50
	smallDeltaMax = 1 << 40
	addPauseMax   = 60 * time.Millisecond
)

// AddCounts counts the acknowledged batches whose chosen list has an add.
type AddCounts struct{ Added, Failed int }

// scheduleAdd runs batches with adds, one after the other.
func (wc *workloadClient) scheduleAdd() {
	w, l := wc.workload, wc.workload.cluster.loop
	wc.env.after(l.between(0, max(addPauseMax, w.cfg.Think)), "think", func() {
		if w.stopped {
			return
		}
		if l.chance(150) {
			wc.transferAtOnce(2+l.rand.IntN(4), wc.scheduleAdd)
			return
		}
		var c *MultiOp
		c = wc.runMultiOp(wc.randomAdd(), l.between(wc.timeoutMax/10, wc.timeoutMax), 0, func() {
			w.countAdd(c)
			wc.scheduleAdd()
		})
	})
}

// transferAtOnce runs some batches at the same time that add little to the same counters, so that their parts may share
// these (replica/shared_counters.go).
func (wc *workloadClient) transferAtOnce(batches int, then func()) {
	w, l := wc.workload, wc.workload.cluster.loop
	left := batches
	for range batches {
		cmd := shard.Command{Kind: shard.KindBatch}
		for i := range 2 + l.rand.IntN(counterKeys-1) {
			cmd.Then = append(cmd.Then, shard.BatchOp{Kind: shard.KindAdd, Key: w.counter(i),
				Delta: l.rand.Int64N(2*smallDeltaMax) - smallDeltaMax})
		}
		var c *MultiOp
		c = wc.runMultiOp(cmd, l.between(wc.timeoutMax/10, wc.timeoutMax), 0, func() {
			w.countAdd(c)
			if left--; left == 0 {
				then()
			}
		})
	}
}

func (w *Workload) counter(i int) []byte { return w.keys[i*len(w.keys)/counterKeys] }

func (w *Workload) countAdd(c *MultiOp) {
	switch {
	case c == nil || c.Outcome != done: // nil: it was refused within the call
	case c.addFailed():
		w.Adds.Failed++
	case c.Result.Found && c.Command.HasAdd():
		w.Adds.Added++
	}
}

// addFailed reports whether the client was told that an add has failed.
func (c *MultiOp) addFailed() bool {
	return c.Outcome == done && shard.FailedAdd(c.Result.Results) >= 0
}

// randomAdd returns a batch with adds, or one that gives a counter a new value.
func (wc *workloadClient) randomAdd() shard.Command {
	w, l := wc.workload, wc.workload.cluster.loop
	var adds []shard.BatchOp
	for _, i := range l.rand.Perm(counterKeys)[:1+l.rand.IntN(counterKeys)] {
		adds = append(adds, shard.BatchOp{Kind: shard.KindAdd, Key: w.counter(i), Delta: l.rand.Int64N(2*deltaMax) - deltaMax})
	}
	if l.rand.IntN(4) == 0 {
		adds[0].Lease = w.leases[l.rand.IntN(leaseSlots)]
	}
	key := adds[0].Key
	_, isCounter := w.cluster.checker.writes.model.get(string(key), shard.MaxRevision).counter()
	switch dice := l.rand.IntN(12); {
	case dice == 0 || (dice%2 == 0 && !isCounter):
		return shard.Command{Kind: shard.KindBatch, Then: []shard.BatchOp{w.putCounter(key)}}
	case dice < 5:
		return shard.Command{Kind: shard.KindBatch, Then: adds[:1]}
	case dice < 8: // as a transaction of the Go client sends them
		return shard.Command{Kind: shard.KindBatch, Then: adds}
	case dice < 9:
		cmd := w.largeDelete(w.randomWideSpan())
		deleted := spanOf(&cmd.Then[0])
		adds = slices.DeleteFunc(adds, func(o shard.BatchOp) bool { return deleted.Contains(o.Key) })
		cmd.Then = slices.Insert(cmd.Then, l.rand.IntN(2), adds...)
		return cmd
	}
	cmd := wc.transaction(key)
	for _, add := range adds {
		list := []*[]shard.BatchOp{&cmd.Then, &cmd.Then, &cmd.Else}[l.rand.IntN(3)]
		*list = slices.DeleteFunc(*list, func(o shard.BatchOp) bool { return string(o.Key) == string(add.Key) })
		*list = slices.Insert(*list, l.rand.IntN(len(*list)+1), add)
	}
	return cmd
}

// putCounter returns a put of a number. Some are so large that half of all adds overflow, and many have a lease.
func (w *Workload) putCounter(key []byte) shard.BatchOp {
	l := w.cluster.loop
	n := l.rand.Int64N(deltaMax)
	if l.rand.IntN(4) == 0 {
		n = math.MaxInt64 - n/16
	}
	put := shard.BatchOp{Kind: shard.KindPut, Key: key, Value: strconv.AppendInt(nil, n, 10)}
	if l.rand.IntN(2) == 0 {
		put.Lease = w.leases[l.rand.IntN(leaseSlots)]
	}
	return put
}

// isRefusedAsEarly reports whether err says to finalize, and the command was sent before its cluster version was active.
func isRefusedAsEarly(c *shard.Command, active clusterversion.Version, err error) bool {
	return errors.As(err, new(*shard.InvalidError)) && strings.Contains(err.Error(), "upgrade finalize") &&
		c.ClusterVersion() > max(active, clusterversion.Oldest)
}
