package maintenance

import (
	"sync"
	"sync/atomic"

	"github.com/kiloraft/kiloraft/meta/crossing"
	"github.com/kiloraft/kiloraft/shard"
)

// crossingSamplesMax bounds the replicas of a node that have a crossing.Sample, and so their memory.
const crossingSamplesMax = 256

// crossings is what a leader has seen of transactions. A shard whose writes have single keys never gets a sample.
type crossings struct {
	sampling atomic.Bool // sample is not nil

	mu     sync.Mutex
	sample *crossing.Sample
	// clearSince is loadCounters.bytesWritten when transactions last crossed the split key, or when term began.
	clearSince, term uint64
}

// sampleWrite adds a write to the sample. The first transaction creates that.
func (t *Tracker) sampleWrite(c *shard.Command) {
	x, extent := &t.crossings, crossing.ExtentOf(c)
	if c.Kind == shard.KindForget || (!extent.IsTransaction() && !x.sampling.Load()) {
		return
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.sample == nil {
		if t.m.crossingSamples.Load() >= crossingSamplesMax {
			x.clearSince = t.load.bytesWritten.Load() // the transaction may cross the split key
			return
		}
		t.m.crossingSamples.Add(1)
		x.sample = new(crossing.Sample)
		x.sampling.Store(true)
	}
	x.sample.Add(extent)
}

// updateCrossings restarts the count of bytes for crossing.Clear if that is due. It runs once a second while the replica
// has requests. A new term restarts it, because another leader may have seen transactions meanwhile.
func (t *Tracker) updateCrossings() {
	x, status := &t.crossings, t.replica.Status()
	if !status.canSuggestSplit() {
		return
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.term != status.Term || x.mayCross(t.measuredKey(status)) {
		x.clearSince, x.term = t.load.bytesWritten.Load(), status.Term
	}
}

// mayCross reports whether transactions cross the split key. While that is unknown, they may cross any key.
func (x *crossings) mayCross(splitKey []byte) bool {
	switch {
	case x.sample == nil:
		return false
	case len(splitKey) == 0:
		return x.sample.Transactions() >= crossing.ClearMax
	}
	return x.sample.Crossing(splitKey) >= crossing.ClearMax
}

// measuredKey returns the key in the middle of the shard's bytes, or nil if its current span has not been measured.
func (t *Tracker) measuredKey(status Status) []byte {
	if m := t.measured.Load(); m != nil && m.version == status.Descriptor.Epoch.Version {
		return m.splitKey
	}
	return nil
}

// Crossings returns the leader's report about transactions, or the zero value if the replica does not lead. suggestion is
// the result of SplitSuggestion, and byLoad its argument.
func (t *Tracker) Crossings(suggestion SplitSuggestion, byLoad bool) (r crossing.Report) {
	x, status := &t.crossings, t.replica.Status()
	if !status.canSuggestSplit() {
		return r
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	if span := status.Descriptor.Span; x.sample != nil {
		r.Start, r.End = x.sample.Crossing(span.Start), x.sample.Crossing(span.End)
	}
	if suggestion.Reason != SplitBySize || len(suggestion.Key) == 0 {
		return r
	}
	if byLoad {
		r.LoadSplitKey = t.suggestionByLoad(status).Key
	}
	clearBytes := t.load.bytesWritten.Load() - x.clearSince
	switch {
	case x.sample != nil && x.sample.Crossing(suggestion.Key) >= crossing.CrossedMin:
		r.Verdict = crossing.Crossed
	case x.term == status.Term && !x.mayCross(suggestion.Key) && clearBytes >= uint64(t.m.measurer.limit.Load()):
		r.Verdict = crossing.Clear
	}
	return r
}

// dropCrossingSamples drops the samples of replicas that no longer lead. Idle leaders keep theirs, unless the node has
// no room for more.
func (m *Manager) dropCrossingSamples() {
	before := m.crossingSamples.Load()
	if before == 0 {
		return
	}
	var kept int64
	for _, t := range m.cfg.Store.Trackers() {
		x := &t.crossings
		if !x.sampling.Load() {
			continue
		}
		if t.replica.Status().Leading && (before < crossingSamplesMax || t.load.monitored.Load()) {
			kept++
			continue
		}
		x.mu.Lock()
		x.sample = nil
		x.sampling.Store(false)
		x.mu.Unlock()
	}
	m.crossingSamples.Add(kept - before) // the next tick corrects a sample that was created meanwhile and counts twice
}
