package sim

import (
	"bytes"
	"fmt"
	"slices"
	"time"

	"github.com/kiloraft/kiloraft/router"
	"github.com/kiloraft/kiloraft/shard"
)

// observations are what clients have seen. They share them, so some compares hold, and reads use
// revisions that were allocated.
type observations struct {
	loop      *Loop
	values    map[string]version // result of the last get, by key
	recent    [8]shard.Revision  // last revisions that any client learned
	next      int
	kept      [4]shard.Revision // older ones, each for up to keepRevisionMax
	keptUntil [4]time.Duration
}

// keepRevisionMax is longer than the longest random retention, so some reads are refused as
// compacted.
const keepRevisionMax = 8 * time.Second

func (m *observations) recordValue(key string, v version) {
	m.values[key] = v
}

// recordRevision records a revision that a client has learned.
func (m *observations) recordRevision(r shard.Revision) {
	m.recent[m.next%len(m.recent)] = r
	m.next++
	for i := range m.kept {
		if m.keptUntil[i] <= m.loop.now {
			m.kept[i], m.keptUntil[i] = r, m.loop.now+m.loop.between(keepRevisionMax/16, keepRevisionMax)
			return
		}
	}
}

// newestRevision returns the largest recent revision.
func (m *observations) newestRevision() shard.Revision {
	return slices.Max(m.recent[:])
}

// randomCompare returns a compare with the last known state of a key.
func (wc *workloadClient) randomCompare(key []byte) shard.Compare {
	v := wc.workload.observed.values[string(key)]
	switch l := wc.workload.cluster.loop; {
	case l.rand.IntN(6) == 0:
		return shard.Compare{Kind: shard.ComparePresent, Key: key}
	case l.rand.IntN(5) == 0:
		accepts := shard.Order(l.rand.IntN(int(shard.AnyOrder) + 1))
		return shard.Compare{Kind: shard.ComparePredicate, Key: key, Predicate: &shard.Predicate{Field: shard.FieldRevision, Accepts: accepts, Number: int64(v.revision)}}
	case !v.found:
		return shard.Compare{Kind: shard.CompareAbsent, Key: key}
	case l.rand.IntN(2) == 0:
		return shard.Compare{Kind: shard.CompareRevision, Key: key, Revision: v.revision}
	default:
		return shard.Compare{Kind: shard.CompareValue, Key: key, Value: []byte(v.value)}
	}
}

// compareAndSwap returns a compare-and-swap of one key. If the compare does not hold, it reads
// the key.
func (wc *workloadClient) compareAndSwap(key []byte) shard.Command {
	cmd := shard.Command{Kind: shard.KindBatch, Compares: []shard.Compare{wc.randomCompare(key)},
		Then: []shard.BatchOp{{Kind: shard.KindPut, Key: key, Value: []byte(wc.workload.value(wc.id)), Lease: wc.workload.randomLease()}},
		Else: []shard.BatchOp{{Kind: shard.KindGet, Key: key}}}
	wc.workload.cluster.checker.writes.guarded[multiOpName(&cmd)] = &cmd
	return cmd
}

// batch returns a batch on some keys of a key's shard, or on keys of any shard.
func (wc *workloadClient) batch(key []byte) shard.Command {
	l := wc.workload.cluster.loop
	anywhere := l.rand.IntN(2) == 0
	return wc.batchOn(key, func(other []byte) bool {
		return (anywhere || wc.workload.cluster.shardOf(other) == wc.workload.cluster.shardOf(key)) && l.rand.IntN(2) == 0
	})
}

// transaction returns a batch on about three keys of any shards.
func (wc *workloadClient) transaction(key []byte) shard.Command {
	return wc.batchOn(key, func([]byte) bool { return wc.workload.cluster.loop.rand.IntN(len(wc.workload.keys)) < 2 })
}

// batchOn returns a batch on a key, and on the others that are chosen.
func (wc *workloadClient) batchOn(key []byte, choose func(other []byte) bool) shard.Command {
	l := wc.workload.cluster.loop
	cmd := shard.Command{Kind: shard.KindBatch}
	for _, other := range wc.workload.keys {
		if !bytes.Equal(other, key) && !choose(other) {
			continue
		}
		if l.rand.IntN(3) == 0 {
			cmd.Compares = append(cmd.Compares, wc.randomCompare(other))
		}
		cmd.Then = append(cmd.Then, wc.batchOp(other))
		otherwise := shard.BatchOp{Kind: shard.KindGet, Key: other}
		if l.rand.IntN(8) == 0 {
			otherwise = wc.batchOp(other)
		}
		cmd.Else = append(cmd.Else, otherwise)
	}
	// The last compare always holds. Its unique key names the batch.
	cmd.Compares = append(cmd.Compares, shard.Compare{Kind: shard.CompareAbsent, Key: wc.workload.unusedKeyAfter(key)})
	return cmd
}

func (wc *workloadClient) batchOp(key []byte) shard.BatchOp {
	switch wc.workload.cluster.loop.rand.IntN(4) {
	case 0:
		return shard.BatchOp{Kind: shard.KindDelete, Key: key}
	case 1:
		return shard.BatchOp{Kind: shard.KindGet, Key: key}
	}
	return shard.BatchOp{Kind: shard.KindPut, Key: key, Value: []byte(wc.workload.value(wc.id)), Lease: wc.workload.randomLease()}
}

// deleteRange returns a delete-range that starts at a key and removes a few keys.
func (wc *workloadClient) deleteRange(key []byte) shard.Command {
	l := wc.workload.cluster.loop
	last := key
	for _, other := range wc.workload.keys {
		if bytes.Compare(key, other) < 0 && l.rand.IntN(2) == 0 {
			last = other
			break
		}
	}
	return shard.Command{Kind: shard.KindDeleteRange, Start: wc.workload.unusedKeyBefore(key), End: append(bytes.Clone(last), 0), Limit: 1 + uint64(l.rand.IntN(4))}
}

// unusedKeyBefore returns a new key shortly before a key. No client writes it.
func (w *Workload) unusedKeyBefore(key []byte) []byte {
	w.valuesMade++
	return fmt.Appendf(bytes.Clone(key[:2]), "kex%d", w.valuesMade)
}

// unusedKeyAfter returns a new key right after a key. No client writes it.
func (w *Workload) unusedKeyAfter(key []byte) []byte {
	w.valuesMade++
	return fmt.Appendf(bytes.Clone(key), ".%d", w.valuesMade)
}

// runMultiOp runs a batch or a delete-range, and returns its record in the history.
func (wc *workloadClient) runMultiOp(cmd shard.Command, timeout, cancelAt time.Duration, then func()) *MultiOp {
	cluster := wc.workload.cluster
	c := wc.workload.history.BeginMultiOp(&MultiOp{Client: wc.id, Shard: cluster.shardOf(cmd.RoutingKey()), Command: cmd, Time: cluster.loop.now})
	if startRevision, ok := wc.maybeResumable(); ok {
		wc.writeResumable(cmd, startRevision, timeout, then, func(wc *workloadClient, then func()) func(shard.Result, error) { return wc.onMultiOpResult(c, then) })
		return c
	}
	wc.do(cmd, router.Options{Timeout: timeout}, cancelAt, wc.onMultiOpResult(c, then))
	return c
}

// onMultiOpResult returns the callback for the result of a batch or a delete-range.
func (wc *workloadClient) onMultiOpResult(c *MultiOp, then func()) func(shard.Result, error) {
	cluster := wc.workload.cluster
	return func(res shard.Result, err error) {
		outcome := classify(err)
		switch outcome {
		case done:
			wc.workload.Acked++
			wc.workload.MultiOps++
			if res.Revision != 0 {
				wc.workload.observed.recordRevision(res.Revision)
			}
			c.Result = res
		case undetermined:
			wc.workload.Undetermined++
		default:
			wc.workload.Refused++
		}
		wc.workload.history.EndMultiOp(c, outcome)
		cluster.trace.Detail(cluster.loop.now, wc.env.name, "%v: %v", c, err)
		then()
	}
}
