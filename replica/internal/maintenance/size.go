package maintenance

import (
	"bytes"
	"cmp"
	"sync/atomic"
	"time"

	"github.com/kiloraft/kiloraft/replica/splitkey"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
)

// tableBytesMin is the smallest size at which a shard's tables in the engine show how its bytes
// are distributed. A smaller shard may have as many bytes in memtables.
const tableBytesMin = 4 << 20

// ChildShares returns about which share of the replica's bytes each child of a split gets, from 0 to 1.
// keys are where the children start, in order. The share above the key that the last measurement found
// was measured. Other shares are estimated from the engine's tables, or equal if these are too small. It
// may read the disk.
func (t *Tracker) ChildShares(keys [][]byte) ([]float64, error) {
	d := t.replica.Status().Descriptor
	if m := t.measured.Load(); len(keys) == 1 && m != nil && m.version == d.Epoch.Version && bytes.Equal(m.splitKey, keys[0]) {
		return []float64{1 - float64(m.bytesBelow)/float64(m.bytes)}, nil
	}
	shares := make([]float64, len(keys))
	total, err := t.m.cfg.Engine.SpanBytes(d.Span)
	if err != nil || total < tableBytesMin {
		for i := range shares {
			shares[i] = 1 / float64(1+len(keys))
		}
		return shares, err
	}
	for i := range keys {
		end := d.Span.End
		if i+1 < len(keys) {
			end = keys[i+1]
		}
		above, err := t.m.cfg.Engine.SpanBytes(shard.Span{Start: keys[i], End: end})
		if err != nil {
			return nil, err
		}
		shares[i] = min(1, float64(above)/float64(total))
	}
	return shares, nil
}

// sizeMeasurer finds the key in the middle of the bytes of shards that are too large by their
// estimate. It reads the shards that this node leads, one at a time.
//
// A shard is read in parts, at a bounded rate, each from a view of its own. Writes in the meantime
// move the middle a little. A measurement counts what Estimate is about, keys with
// their newest values, and corrects it. So a shard without an index that only seemed too large, because
// the same keys were written again and again, is not split.
//
// The engine's own estimate of the bytes between two keys would be cheaper. But it ignores
// memtables, which may have most of a shard, and counts garbage and shadowed versions.
//
// The maintenance queue owns the fields, except limit. While a part is read, that step owns run.
type sizeMeasurer struct {
	m     *Manager
	limit atomic.Int64 // bytes that a shard may have; 0: unlimited
	after shard.ID     // the shard that was measured last
	run   *measurement // nil while none is under way
	walk  pacedWalk
}

// measurement is a measurement that is under way. While a part is read it belongs to that step.
type measurement struct {
	t        *Tracker
	version  uint64               // of the epoch
	state    storage.ReplicaState // when it began
	next     []byte               // where the next part starts
	sketch   splitkey.BySize
	complete bool // the last part was read
}

// measuredSize is the result of a measurement. It is immutable.
type measuredSize struct {
	version           uint64 // of the epoch
	bytes, bytesBelow uint64 // in total, and below splitKey
	outgrownAt        uint64 // the estimate above which it is repeated; an error of the index alone does not reach it
	splitKey          []byte // in the middle of the bytes; nil if no key is good enough
	refusal           string // why no key is good enough
}

// grown returns the size up to which a measurement of so many bytes holds.
func grown(bytes uint64) uint64 { return bytes + bytes/8 }

// SetSplitSize sets the bytes from which on a shard is measured, and a split is suggested; 0 or less: unlimited.
func (m *Manager) SetSplitSize(bytes int64) {
	bytes = max(bytes, 0)
	if m.measurer.limit.Swap(bytes) != bytes {
		m.cfg.Queue.Submit(m.measurer.startAny)
	}
}

func (z *sizeMeasurer) startAny() { z.startNext(z.m.cfg.Store.Trackers()) }

// startNext measures by their indexes the replicas that need it. It begins to read one of the rest, unless it reads one.
// They are in order of shard ID, and take turns.
func (z *sizeMeasurer) startNext(replicas []*Tracker) {
	limit := uint64(z.limit.Load())
	if limit == 0 || z.m.closed.Load() {
		return
	}
	for t := range takeTurns(replicas, z.after) {
		if !t.needsMeasurement(limit) {
			continue
		}
		t.measureByIndex()
		if z.run == nil && t.needsMeasurement(limit) {
			d := t.replica.Status().Descriptor
			state, _ := t.replica.State()
			z.run = &measurement{t: t, version: d.Epoch.Version, state: state, next: d.Span.Start}
			z.walk.run(&z.m.cfg, z.run.measurePart, z.ended)
		}
	}
}

// needsMeasurement reports whether the replica is too large by its estimate, and was not
// measured since the last split or since it had much fewer bytes.
func (t *Tracker) needsMeasurement(limit uint64) bool {
	status := t.replica.Status()
	if !status.canSuggestSplit() {
		return false
	}
	_, bytes := t.Estimate()
	m := t.measured.Load()
	return bytes > limit && (m == nil || m.version != status.Descriptor.Epoch.Version || bytes > m.outgrownAt)
}

// measurePart runs on the pool.
func (run *measurement) measurePart() (cost time.Duration, more bool) {
	m, status := run.t.m, run.t.replica.Status()
	if m.closed.Load() || status.Stopped || !status.canSuggestSplit() || status.Descriptor.Epoch.Version != run.version {
		return 0, false
	}
	part, err := run.readPart(m.openView(), status.Descriptor.Span.End)
	if err != nil {
		m.cfg.Logger.Error("failed to measure the size of a shard", "shard", uint64(run.t.shardID), "error", err)
		return 0, false
	}
	run.complete = run.next == nil
	return measureTime(part.Visited, part.Bytes), !run.complete
}

func (run *measurement) readPart(v view, end []byte) (storage.Sizes, error) {
	part, err := v.Sizes(storage.SizesOptions{Span: shard.Span{Start: run.next, End: end}, KeysMax: measurePartKeys,
		BytesMax: measurePartBytes}, run.sketch.Add)
	run.next = part.Resume
	return part, cmp.Or(err, v.Close())
}

// ended goes on with another replica. After a failure that waits for the next tick, because it may fail again at once.
func (z *sizeMeasurer) ended() {
	run := z.run
	z.run, z.after = nil, run.t.shardID
	if run.complete {
		run.finish()
		z.startAny()
	}
}

// finish stores the result, unless the shard was split in the meantime. A split divides the
// estimate during a write of the seqlock, and then publishes the descriptor. If the split was
// before the estimate was loaded here, the sequence is odd or the descriptor has changed. If the
// split is after that, the swap fails.
func (run *measurement) finish() {
	t, k := run.t, &run.sketch
	e := t.gc.estimate.Load()
	if status := t.replica.Status(); !status.Stable || status.Descriptor.Epoch.Version != run.version ||
		!t.gc.estimate.CompareAndSwap(e, newSizeEstimate(k.Keys, k.Bytes, fromCount, &run.state)) {
		return
	}
	_, indexed, _ := t.replica.IndexedSize()
	m := &measuredSize{version: run.version, bytes: k.Bytes, outgrownAt: grown(max(k.Bytes, indexed))}
	m.splitKey, m.bytesBelow, m.refusal = k.SplitKey()
	t.measured.Store(m)
	t.m.cfg.Logger.Info("measured the size of a shard", "shard", uint64(t.shardID), "keys", k.Keys, "bytes", k.Bytes,
		"splittable", m.splitKey != nil)
}
