package maintenance

import (
	"cmp"

	"github.com/kiloraft/kiloraft/replica/splitkey"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
)

// IndexedBytesMin is how much may be written to a replica before it needs an index of counts for its size.
const IndexedBytesMin = 1 << 20

// sizeEstimate is the size of a replica at one time. It is immutable.
type sizeEstimate struct {
	keys, bytes            uint64
	versions, bytesWritten uint64 // written until then
	source                 sizeSource
}

type sizeSource byte

const (
	fromCount     sizeSource = iota // of all keys
	fromEstimates                   // of the shards before a split or a merge
	fromTables                      // of the engine
)

func newSizeEstimate(keys, bytes uint64, source sizeSource, s *storage.ReplicaState) *sizeEstimate {
	return &sizeEstimate{keys: keys, bytes: bytes, versions: s.Versions, bytesWritten: s.Bytes, source: source}
}

// isExact reports whether e, which may be nil, is a count after which nothing was written.
func (e *sizeEstimate) isExact(s *storage.ReplicaState) bool {
	return e != nil && e.source == fromCount && e.versions == s.Versions
}

// Estimate returns about how many keys the replica holds, and how many bytes of keys and newest values.
// The first of these that exists gives the answer:
//
//  1. A count after which nothing was written.
//  2. The replica's index of counts, if it is complete. Its keys are exact, and its sample of sizes follows each write.
//  3. The last size that is known, with every later write as a new key. Writes can only make that too high. So a
//     shard that outgrows its limit is measured, whatever was written to it before.
func (t *Tracker) Estimate() (keys, bytes uint64) {
	s, _ := t.replica.State()
	e := t.gc.estimate.Load()
	if e.isExact(&s) {
		return e.keys, e.bytes
	}
	if keys, bytes, ok := t.replica.IndexedSize(); ok {
		return keys, bytes
	}
	if e == nil {
		return s.Versions, s.Bytes
	}
	return e.keys + s.Versions - min(s.Versions, e.versions), e.bytes + s.Bytes - min(s.Bytes, e.bytesWritten)
}

// KnownKeys returns the keys of users, unless Estimate would guess them.
func (t *Tracker) KnownKeys() (keys uint64, ok bool) {
	s, initialized := t.replica.State()
	if !initialized || t.shardID == shard.MetaID || s.Versions == 0 {
		return 0, true
	}
	if e := t.gc.estimate.Load(); e.isExact(&s) {
		return e.keys, true
	}
	keys, _, ok = t.replica.IndexedSize()
	return keys, ok
}

// CountKeys is Count and then KnownKeys. A write between the two does not void the count.
func (t *Tracker) CountKeys() (keys uint64, ok bool) {
	before := t.gc.estimate.Load()
	t.Count()
	if e := t.gc.estimate.Load(); e != nil && e != before && e.source == fromCount {
		return e.keys, true
	}
	return t.KnownKeys()
}

// KeysMax is the keys of Estimate, but without the bound of the tables, which compression makes too low.
func (t *Tracker) KeysMax() uint64 {
	if e := t.gc.estimate.Load(); e != nil && e.source == fromTables {
		s, _ := t.replica.State()
		return s.Versions
	}
	keys, _ := t.Estimate()
	return keys
}

// EstimateFromTables makes the first estimate of a replica that was loaded or replaced. Its state has only the total of
// all writes, which grows without end. The engine's tables bound that until the index of counts is built. They are
// compressed, so a replica that gets no index keeps the total. It may read the disk, and runs on the group's turn.
func (t *Tracker) EstimateFromTables() {
	s, _ := t.replica.State()
	var e *sizeEstimate
	if s.Bytes >= IndexedBytesMin && !s.Restoring() {
		// After an error the total stays. Whoever reads the data next reports it.
		if stored, err := t.m.cfg.Engine.SpanBytes(s.Descriptor.Span); err == nil {
			stored = min(stored, s.Bytes)
			t.history.goneBytes.Store(s.Bytes - stored)
			e = newSizeEstimate(uint64(float64(s.Versions)*float64(stored)/float64(s.Bytes)), stored, fromTables, &s)
		}
	}
	t.gc.estimate.Store(e)
}

// estimateMetaShard keeps the size of the meta shard from growing with every write: nothing counts or indexes it.
func (m *Manager) estimateMetaShard() {
	if all := m.cfg.Store.Trackers(); len(all) > 0 && all[0].shardID == shard.MetaID {
		t := all[0]
		s, _ := t.replica.State()
		if e := cmp.Or(t.gc.estimate.Load(), new(sizeEstimate)); s.Bytes >= e.bytesWritten+IndexedBytesMin {
			t.replica.RunOnTurn(t.EstimateFromTables, func(error) {})
		}
	}
}

// Count replaces the estimate by a count if the shard is small and was written since the last one. A
// person who has just written ten keys then sees ten. It reports whether it has read the disk for that.
func (t *Tracker) Count() bool {
	status := t.replica.Status()
	state, initialized := t.replica.State()
	e := t.gc.estimate.Load()
	if !status.Stable || !initialized || t.shardID == shard.MetaID || state.Versions == 0 || e.isExact(&state) {
		return false
	}
	if keys, bytes, ok := t.replica.IndexedSize(); ok && (keys > measurePartKeys || bytes > measurePartBytes) {
		return false
	}
	v := t.m.openView()
	var sketch splitkey.BySize
	o := storage.SizesOptions{Span: state.Descriptor.Span, KeysMax: measurePartKeys, BytesMax: measurePartBytes}
	part, err := v.Sizes(o, sketch.Add)
	// After an error the estimate stays. Whoever reads the data next reports it.
	if closeErr := v.Close(); err != nil || closeErr != nil || part.Resume != nil || t.changed(status.Sequence) {
		return true
	}
	t.gc.estimate.CompareAndSwap(e, newSizeEstimate(sketch.Keys, sketch.Bytes, fromCount, &state))
	return true
}

// ChildrenCreated subtracts the children's keys and bytes from the parent's estimate. It is called like SpanChanged,
// while the index of counts still has the children's keys.
func (t *Tracker) ChildrenCreated(children []*storage.ReplicaState) {
	keys, bytes := t.Estimate()
	for _, child := range children {
		keys, bytes = keys-min(keys, child.Versions), bytes-min(bytes, child.Bytes)
	}
	t.SpanChanged(keys, bytes)
}

// SpanChanged sets the estimate after a split or a merge, and makes the next GC run count the garbage anew. It runs on
// the group's turn: the new state is published, and the descriptor is not.
func (t *Tracker) SpanChanged(keys, bytes uint64) {
	state, _ := t.replica.State()
	t.gc.countsStale.Store(true)
	t.gc.estimate.Store(newSizeEstimate(keys, bytes, fromEstimates, &state))
}
