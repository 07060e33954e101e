package maintenance

import (
	"bytes"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/meta/crossing"
	"github.com/kiloraft/kiloraft/shard"
)

const crossedSplitSize = 64 << 10

// newCrossedShard returns a shard from b to m that is too large, with its middle near d.
func newCrossedShard(t *testing.T) (*testStore, *fakeReplica) {
	h := newTestStore(t, longRetention)
	h.SetSplitSize(crossedSplitSize)
	r := h.addShard(7, "\x02b", "\x02m")
	r.status.Term = 1
	r.fill(500, 94, "c")
	r.fill(500, 94, "d")
	h.env.Advance(2 * time.Second)
	return h, r
}

// batchOf returns a batch that puts some user keys.
func batchOf(keys ...string) *shard.Command {
	c := &shard.Command{Kind: shard.KindBatch}
	for _, key := range keys {
		c.Then = append(c.Then, shard.BatchOp{Kind: shard.KindPut, Key: shard.UserKey([]byte(key))})
	}
	return c
}

// countWrites counts writes of some size, and lets the load monitor see them.
func (r *fakeReplica) countWrites(writes, bytes int, keys ...string) {
	for range writes {
		r.CountWrite(batchOf(keys...), bytes)
	}
	r.store.env.Advance(2 * time.Second)
}

func (r *fakeReplica) report() crossing.Report { return r.Crossings(r.SplitSuggestion(true), true) }

func TestVerdictFollowsWritesAndNotTime(t *testing.T) {
	h, r := newCrossedShard(t)
	expect := func(when string, want crossing.Verdict) {
		if t.Helper(); r.report().Verdict != want {
			t.Fatalf("%s: %+v, want the verdict %d", when, r.report(), want)
		}
	}
	r.countWrites(50, 1, "c", "e")
	expect("after a few transactions", crossing.Undecided)
	r.countWrites(200, 1000, "c", "e")
	expect("after many", crossing.Crossed)
	h.env.Advance(time.Hour)
	expect("after a quiet hour", crossing.Crossed)
	r.countWrites(2000, 10, "c")
	expect("after small writes of single keys", crossing.Undecided)
	r.countWrites(crossedSplitSize/100, 100, "c", "c0")
	expect("after split.size bytes of transactions that do not cross the middle", crossing.Clear)

	r.status.Term++
	expect("in a new term", crossing.Undecided)
	r.countWrites(10, 100, "c")
	expect("after a few writes in the new term", crossing.Undecided)
	r.countWrites(crossedSplitSize/100+1, 100, "c")
	expect("after split.size bytes in the new term", crossing.Clear)

	for range 20 {
		r.countWrites(190, 100, "c")
		r.countWrites(10, 100, "c", "e")
	}
	expect("with one transaction in twenty writes", crossing.Undecided)
}

func TestTransactionsThatCrossBoundaries(t *testing.T) {
	_, r := newCrossedShard(t)
	r.countWrites(768, 1, "a", "c")
	r.countWrites(256, 1, "e", "x")
	for range 1000 {
		r.CountWrite(&shard.Command{Kind: shard.KindForget}, 1)
	}
	if got := r.report(); got.Start < 0.7 || got.Start > 0.8 || got.End < 0.2 || got.End > 0.3 {
		t.Errorf("%+v", got)
	}
	if r.status.Leading = false; r.report().Start != 0 {
		t.Errorf("a follower reports %+v", r.report())
	}
}

func TestASplitBySizeDoesNotHideOneByLoad(t *testing.T) {
	_, r := newCrossedShard(t)
	key := []byte("\x02e")
	r.load.report.Store(&loadReport{version: r.state.Descriptor.Epoch.Version, splitKey: key})
	if got := r.report(); !bytes.Equal(got.LoadSplitKey, key) {
		t.Errorf("%+v", got)
	}
	if got := r.Crossings(r.SplitSuggestion(false), false); got.LoadSplitKey != nil {
		t.Errorf("with idle processors %+v", got)
	}
}

func TestSingleKeysNeedNoSample(t *testing.T) {
	_, r := newCrossedShard(t)
	guarded := batchOf("c")
	guarded.Compares = []shard.Compare{{Key: guarded.Then[0].Key}}
	for range 1000 {
		r.CountWrite(guarded, 1)
	}
	if r.crossings.sample != nil {
		t.Error("there is a sample")
	}
}

func TestSamplesOfANodeAreBounded(t *testing.T) {
	h := newTestStore(t, longRetention)
	transact := func(r *fakeReplica) {
		for range 16 {
			r.CountWrite(batchOf("c", "e"), 1)
		}
	}
	for id := range shard.ID(crossingSamplesMax + 1) {
		transact(h.addShard(id+2, "\x02b", "\x02m"))
	}
	first, last := h.replicas[0], h.replicas[crossingSamplesMax]
	if first.crossings.sample == nil || last.crossings.sample != nil {
		t.Fatal("the samples are not those of the first replicas")
	}
	h.env.Advance(2 * time.Minute)
	if transact(last); first.crossings.sample != nil || last.crossings.sample == nil {
		t.Fatal("idle replicas do not make room")
	}
	last.status.Leading = false
	if h.env.Advance(time.Minute); last.crossings.sample != nil || h.crossingSamples.Load() != 0 {
		t.Errorf("%d samples are left without a leader that has one", h.crossingSamples.Load())
	}
}

func BenchmarkCountWrite(b *testing.B) {
	guarded := batchOf("registry/pods/default/web-1")
	guarded.Compares = []shard.Compare{{Key: guarded.Then[0].Key}}
	for name, c := range map[string]*shard.Command{"put": {Kind: shard.KindPut}, "guarded": guarded, "transaction": batchOf("c", "e")} {
		b.Run(name, func(b *testing.B) {
			r := newTestStore(b, longRetention).addShard(7, "\x02", "\x03")
			for b.ReportAllocs(); b.Loop(); {
				r.CountWrite(c, 100)
			}
		})
	}
}
