package maintenance

import (
	"bytes"
	"sync/atomic"
	"time"

	"github.com/kiloraft/kiloraft/internal/env"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/shard/splitkey"
	"github.com/kiloraft/kiloraft/storage"
)

// sizeEstimate is the size of a replica as it was last counted, by a GC run or a measurement.
// From it and from what was written since, Estimate derives the current size. It assumes
// that the share of new keys among the writes is the same as between the last two counts.
type sizeEstimate struct {
	keys, bytes            uint64
	versions, bytesWritten uint64 // written until then
	summed                 bool   // by a merge, from estimates that may never have been counted

	keysPerVersion float64 // keys added per version written, from 0 (only overwrites) to 1
	bytesPerByte   float64 // bytes added per byte written, likewise
}

// updated returns the estimate after a count that began at state; e may be nil.
func (e *sizeEstimate) updated(keys, bytes uint64, state *storage.ReplicaState) *sizeEstimate {
	if e == nil {
		e = new(sizeEstimate)
	}
	return &sizeEstimate{keys: keys, bytes: bytes, versions: state.Versions, bytesWritten: state.Bytes,
		keysPerVersion: addedShare(e.keys, keys, e.versions, state.Versions),
		bytesPerByte:   addedShare(e.bytes, bytes, e.bytesWritten, state.Bytes)}
}

// rebased is like updated, but keeps the shares of e. If e is nil, every write counts as a new key.
func (e *sizeEstimate) rebased(keys, bytes uint64, state *storage.ReplicaState) *sizeEstimate {
	next := &sizeEstimate{keys: keys, bytes: bytes, versions: state.Versions, bytesWritten: state.Bytes, keysPerVersion: 1, bytesPerByte: 1}
	if e != nil {
		next.keysPerVersion, next.bytesPerByte = e.keysPerVersion, e.bytesPerByte
	}
	return next
}

// addedShare returns the growth between two counts as a share of what was written in between.
func addedShare(before, after, writtenBefore, writtenAfter uint64) float64 {
	if after <= before || writtenAfter <= writtenBefore {
		return 0
	}
	return min(1, float64(after-before)/float64(writtenAfter-writtenBefore))
}

// Estimate returns about how many keys the replica holds, and how many bytes of keys and
// newest values. Until the replica was counted for the first time, every write counts as a new
// key.
func (t *Tracker) Estimate() (keys, bytes uint64) {
	s, ok := t.replica.State()
	e := t.gc.estimate.Load()
	if !ok || e == nil {
		return s.Versions, s.Bytes
	}
	grown := func(written, before uint64, share float64) uint64 {
		if written <= before {
			return 0
		}
		return uint64(float64(written-before) * share)
	}
	return e.keys + grown(s.Versions, e.versions, e.keysPerVersion), e.bytes + grown(s.Bytes, e.bytesWritten, e.bytesPerByte)
}

// Count replaces the estimate by a count if the shard is small and was written since the last one. A
// person who has just written ten keys then sees ten. It reports whether it has read the disk for that.
func (t *Tracker) Count() bool {
	status := t.replica.Status()
	state, initialized := t.replica.State()
	e := t.gc.estimate.Load()
	if !status.Stable || !initialized || t.shardID == shard.MetaID || e == nil && state.Versions == 0 || e != nil && (e.versions == state.Versions && !e.summed || e.keys > measurePartKeys) {
		return false
	}
	v := t.m.openView()
	var sketch splitkey.BySize
	part, err := v.Sizes(storage.SizesOptions{Span: state.Descriptor.Span, KeysMax: measurePartKeys, BytesMax: measurePartBytes}, sketch.Add)
	// After an error the estimate stays. Whoever reads the data next reports it.
	if closeErr := v.Close(); err != nil || closeErr != nil || part.Resume != nil || t.changed(status.Sequence) {
		return true
	}
	// What the counts say about the share of new keys among the writes stays as it is: the writes
	// between two calls are too few for a guess on which a split depends.
	t.gc.estimate.CompareAndSwap(e, e.rebased(sketch.Keys, sketch.Bytes, &state))
	return true
}

// ChildCreated subtracts a child's keys and bytes from the parent's estimate, and makes the next GC run count the
// parent's garbage anew. It runs on the group's turn: the state after the split is published, and the descriptor is not.
func (t *Tracker) ChildCreated(child *storage.ReplicaState) {
	keys, bytes := t.Estimate()
	state, _ := t.replica.State()
	t.gc.estimate.Store(t.gc.estimate.Load().rebased(keys-min(keys, child.Versions), bytes-min(bytes, child.Bytes), &state))
	t.gc.countsStale.Store(true)
}

// Merged replaces the estimate by the sum of those of both shards, and makes the next GC run count the garbage anew. It runs on
// the group's turn: the state after the merge is published, and the descriptor is not.
func (t *Tracker) Merged(keys, bytes uint64) {
	state, _ := t.replica.State()
	e := t.gc.estimate.Load().rebased(keys, bytes, &state)
	e.summed = true
	t.gc.estimate.Store(e)
	t.gc.countsStale.Store(true)
}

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
// their newest values, and corrects it. So a shard that only seemed too large, because the same
// keys were written again and again, is measured once.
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
	timer env.Timer    // nil until it is armed for the first time
}

const (
	measurePartKeys       = 2048
	measurePartBytes      = 1 << 20
	measureKeysPerSecond  = 200_000
	measureBytesPerSecond = 64 << 20
)

// measureTime returns the time that the pace requires for reading so many keys and bytes.
func measureTime(keys, bytes int) time.Duration {
	return time.Duration(max(float64(bytes)/measureBytesPerSecond, float64(keys)/measureKeysPerSecond) * float64(time.Second))
}

// measurement is a measurement that is under way. While a part is read it belongs to that step.
type measurement struct {
	t       *Tracker
	version uint64               // of the epoch
	state   storage.ReplicaState // when it began
	next    []byte               // where the next part starts
	sketch  splitkey.BySize

	part     storage.Sizes
	took     time.Duration
	complete bool // the part was the last one
	failed   bool // the read failed, or the replica needs no measurement any more
}

// measuredSize is the result of a measurement. It is immutable.
type measuredSize struct {
	version           uint64 // of the epoch
	bytes, bytesBelow uint64 // in total, and below splitKey
	splitKey          []byte // in the middle of the bytes; nil if no key is good enough
	refusal           string // why no key is good enough
}

// SetSplitSize sets the bytes from which on a shard is measured, and a split is suggested; 0 or less: unlimited.
func (m *Manager) SetSplitSize(bytes int64) {
	bytes = max(bytes, 0)
	if m.measurer.limit.Swap(bytes) != bytes {
		m.cfg.Queue.Submit(m.measurer.startAny)
	}
}

func (z *sizeMeasurer) startAny() { z.startNext(z.m.cfg.Store.Trackers()) }

// startNext begins a measurement, unless one is under way or none of the replicas needs one.
// They are in order of shard ID, and take turns.
func (z *sizeMeasurer) startNext(replicas []*Tracker) {
	limit := uint64(z.limit.Load())
	if z.run != nil || limit == 0 || z.m.closed.Load() {
		return
	}
	for t := range takeTurns(replicas, z.after) {
		if t.needsMeasurement(limit) {
			d := t.replica.Status().Descriptor
			state, _ := t.replica.State()
			z.run = &measurement{t: t, version: d.Epoch.Version, state: state, next: d.Span.Start}
			z.submit()
			return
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
	return bytes > limit && (m == nil || m.version != status.Descriptor.Epoch.Version || bytes > m.bytes+m.bytes/8)
}

func (z *sizeMeasurer) submit() { z.m.cfg.DiskPool.Submit(z.measurePart) }

// measurePart runs on the read pool.
func (z *sizeMeasurer) measurePart() {
	run, m := z.run, z.m
	began, status := m.cfg.Env.Now(), run.t.replica.Status()
	if d := status.Descriptor; m.closed.Load() || status.Stopped || !status.canSuggestSplit() || d.Epoch.Version != run.version {
		run.failed = true
	} else if err := run.readPart(m.openView(), d.Span.End); err != nil {
		run.failed = true
		m.cfg.Logger.Error("measuring the size of a shard", "shard", uint64(run.t.shardID), "error", err)
	}
	run.took = m.cfg.Env.Now() - began
	m.cfg.Queue.Submit(z.partEnded)
}

func (run *measurement) readPart(v view, end []byte) (err error) {
	run.part, err = v.Sizes(storage.SizesOptions{Span: shard.Span{Start: run.next, End: end}, KeysMax: measurePartKeys, BytesMax: measurePartBytes}, run.sketch.Add)
	if err != nil {
		_ = v.Close()
		return err
	}
	run.next, run.complete = run.part.Resume, run.part.Resume == nil
	return v.Close()
}

// partEnded continues with the next part when the rate allows it, or with another replica.
func (z *sizeMeasurer) partEnded() {
	run := z.run
	if !run.failed && !run.complete {
		z.timer = z.m.cfg.Env.AfterFunc(measureTime(run.part.Visited, run.part.Bytes)-run.took, z.m.cfg.Queue, z.submit)
		return
	}
	z.run, z.after = nil, run.t.shardID
	if run.failed { // the next one starts with the next tick, because it may fail again at once
		return
	}
	run.finish()
	z.startAny()
}

// finish stores the result, unless the shard was split in the meantime. A split divides the
// estimate during a write of the seqlock, and then publishes the descriptor. If the split was
// before the estimate was loaded here, the sequence is odd or the descriptor has changed. If the
// split is after that, the swap fails.
func (run *measurement) finish() {
	t, k := run.t, &run.sketch
	e := t.gc.estimate.Load()
	if status := t.replica.Status(); !status.Stable || status.Descriptor.Epoch.Version != run.version ||
		!t.gc.estimate.CompareAndSwap(e, e.updated(k.Keys, k.Bytes, &run.state)) {
		return
	}
	m := &measuredSize{version: run.version, bytes: k.Bytes}
	m.splitKey, m.bytesBelow, m.refusal = k.SplitKey()
	t.measured.Store(m)
	t.m.cfg.Logger.Info("a shard was measured", "shard", uint64(t.shardID), "keys", k.Keys, "bytes", k.Bytes, "split_at", shard.AbbreviateKey(m.splitKey), "refusal", m.refusal)
}
