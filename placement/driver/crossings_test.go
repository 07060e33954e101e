package driver

import (
	"strings"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/meta/crossing"
	"github.com/kiloraft/kiloraft/placement"
	"github.com/kiloraft/kiloraft/shard"
)

const splitSize = 256 << 20 // of mergeTuning

func awareTuning() Tuning {
	tuning := mergeTuning
	tuning.TransactionAware = true
	return tuning
}

// newCrossedCluster returns three nodes with one large shard, whose leader finds that transactions cross its middle.
func newCrossedCluster(t *testing.T) (*cluster, *Driver, *fakeShard) {
	w, d := newMergeCluster(t, 3, 1, awareTuning(), func(w *cluster) {
		s := w.shards[1]
		s.bytes, s.splitKey, s.crossings.Verdict = 10*splitSize, shard.UserKey([]byte("m")), crossing.Crossed
	})
	w.env.Advance(5 * time.Second)
	return w, d, w.shards[1]
}

// join makes half of the writes of two busy neighbours cross their boundary.
func join(left, right *fakeShard, bytesEach uint64) {
	left.bytes, left.load.Writes, left.crossings = bytesEach, 5000, crossing.Report{End: 0.5}
	right.bytes, right.load.Writes, right.crossings = bytesEach, 5000, crossing.Report{Start: 0.5}
}

func (w *cluster) replaceDriver(old *Driver) *Driver {
	old.Stop(1)
	d := withTuning(w.newDriver(), awareTuning())
	d.Start(1)
	return d
}

func TestWhatEndsAPostponedSplit(t *testing.T) {
	for name, end := range map[string]func(*cluster, *Driver, *fakeShard){
		"a further node": func(w *cluster, _ *Driver, _ *fakeShard) { w.join(4) },
		"the limit":      func(_ *cluster, _ *Driver, s *fakeShard) { s.bytes = 32 * splitSize },
		"single keys":    func(_ *cluster, _ *Driver, s *fakeShard) { s.crossings.Verdict = crossing.Clear },
		"the setting":    func(_ *cluster, d *Driver, _ *fakeShard) { d.Tune(func(t *Tuning) { t.TransactionAware = false }) },
	} {
		t.Run(name, func(t *testing.T) {
			w, d, s := newCrossedCluster(t)
			s.crossings, s.bytes = crossing.Report{}, 32*splitSize-1 // its new leader has seen nothing
			d = w.replaceDriver(d)
			w.env.Advance(time.Hour)
			const says = "split by size: postponed: it has about 8.0 GiB, but a split would slow down its transactions"
			if text := w.explain(d, 2); w.splits > 0 || !strings.Contains(text, says) || strings.Contains(text, "suggested") {
				t.Fatalf("%d splits, and the explanation is\n%s", w.splits, text)
			}
			end(w, d, s)
			w.until(5*time.Second, "the split", func() bool { return w.splits == 1 })
		})
	}
}

func TestWhichSplitsAreNotPostponed(t *testing.T) {
	for name, c := range map[string]struct {
		nodes   int
		verdict crossing.Verdict
	}{"no transactions": {3, crossing.Undecided}, "four nodes": {4, crossing.Crossed}} {
		w, _ := newMergeCluster(t, c.nodes, 1, awareTuning(), func(w *cluster) {
			s := w.shards[1]
			s.bytes, s.splitKey, s.crossings.Verdict = 2*splitSize, shard.UserKey([]byte("m")), c.verdict
		})
		if w.env.Advance(2 * time.Second); w.splits != 1 || w.kv.Has(append([]byte{shard.SystemKeyspace}, "crossings"...)) {
			t.Errorf("%s: %d splits, or there is a record", name, w.splits)
		}
	}
}

func TestHalvesAtTheLimitStayAsTheyAre(t *testing.T) {
	w, _, left := newCrossedCluster(t)
	left.bytes = 32 * splitSize
	w.until(5*time.Second, "the split", func() bool { return w.splits == 1 })
	right := w.shards[2]
	join(left, right, 16*splitSize)
	left.splitKey, right.splitKey = shard.UserKey([]byte("f")), shard.UserKey([]byte("t"))
	if w.env.Advance(10 * coldTime); w.splits != 1 || w.merges != 0 {
		t.Errorf("%d splits and %d merges", w.splits, w.merges)
	}
}

func TestJoinedShardsMergeAndStayWhole(t *testing.T) {
	w, d := newMergeCluster(t, 3, 2, awareTuning(), func(w *cluster) { join(w.shards[1], w.shards[2], 8*splitSize) })
	if w.env.Advance(coldTime / 2); w.merges > 0 || !strings.Contains(w.explain(d, 2), "transactions have crossed their boundary for ") {
		t.Fatalf("%d merges before the time:\n%s", w.merges, w.explain(d, 2))
	}
	w.abort = func() error {
		if !d.crossings.stored.Joins(shard.UserSpan()) {
			t.Error("the merge begins before it is recorded")
		}
		return nil
	}
	w.until(coldTime, "the merge", func() bool { return w.merges == 1 })
	w.shards[1].splitKey, w.shards[1].crossings = shard.UserKey([]byte("m")), crossing.Report{}
	w.replaceDriver(d)
	if w.env.Advance(10 * coldTime); w.splits > 0 {
		t.Error("the merged shard is split again")
	}
}

func TestWhatTransactionsDoNotMerge(t *testing.T) {
	const tooLarge = "together they have about 512 MiB, and the limit is 32.0 MiB"
	tune := func(change func(*Tuning)) func(*cluster, *Driver) {
		return func(_ *cluster, d *Driver) { d.Tune(change) }
	}
	for _, c := range []struct {
		says    string
		prevent func(*cluster, *Driver)
	}{
		{"is kept", func(w *cluster, _ *Driver) { keepAll(w) }},
		{"the limit is 4.0 GiB (16 times split.size)", func(w *cluster, _ *Driver) { w.shards[1].bytes = 15*splitSize + 1 }},
		{"the cluster has 4 nodes", func(w *cluster, _ *Driver) {
			w.join(4)
			w.setNodeState(4, shard.Draining)
		}},
		{"merge.size is 0", tune(func(t *Tuning) { t.Merging.Size = 0 })},
		{tooLarge, tune(func(t *Tuning) { t.TransactionAware = false })},
		{tooLarge, func(w *cluster, _ *Driver) { w.shards[1].crossings.End, w.shards[2].crossings.Start = 0.1, 0.1 }},
		{tooLarge, func(w *cluster, _ *Driver) { w.shards[1].crossings.End, w.shards[1].load.Writes = 0, 500_000 }},
		{tooLarge, func(w *cluster, d *Driver) { // the samples are all that is left of the load
			w.shards[1].load.Writes, w.shards[2].load.Writes = 0, 0
			d.Tune(func(t *Tuning) { t.Merging.After = 15 * coldTime })
		}},
	} {
		w, d := newMergeCluster(t, 3, 2, awareTuning(), func(w *cluster) { join(w.shards[1], w.shards[2], splitSize) })
		c.prevent(w, d)
		w.env.Advance(20 * coldTime)
		if _, why, _ := strings.Cut(w.explain(d, 2), "merge with shard 3 after it: "); w.merges > 0 || !strings.Contains(why, c.says) {
			t.Errorf("%d merges, and the explanation is %q; want %q", w.merges, why, c.says)
		}
		if !d.crossings.stored.Equal(crossing.Record{}) {
			t.Errorf("%s: the shards are recorded as joined", c.says)
		}
	}
}

func TestASplitByLoadLastsAsLongAsItsLoad(t *testing.T) {
	w, d, left := newCrossedCluster(t)
	w.processors = map[shard.NodeID]placement.Processors{1: {Count: 4, Idle: 4}, 2: {Count: 4, Idle: 4}, 3: {Count: 4, Idle: 4}}
	w.processors[left.leader] = placement.Processors{Count: 4, Used: 4}
	key := shard.UserKey([]byte("h"))
	left.load.Writes, left.crossings.LoadSplitKey = 10_000, key
	w.until(time.Minute, "the split", func() bool { return w.splits == 1 })
	right := w.shards[2]
	if string(right.d.Span.Start) != string(key) {
		t.Fatalf("the shard is split at %q", right.d.Span.Start)
	}
	join(left, right, 5*splitSize)
	w.env.Advance(2 * time.Second)
	d = w.replaceDriver(d)
	if w.env.Advance(10 * coldTime); w.merges > 0 || !strings.Contains(w.explain(d, 2), "a split by load has created it") {
		t.Fatalf("%d merges, and the explanation is\n%s", w.merges, w.explain(d, 2))
	}
	left.load.Writes, right.load.Writes = 50, 50
	w.until(10*coldTime, "the merge", func() bool { return w.merges == 1 })
	if w.env.Advance(3 * time.Second); d.crossings.stored.IsLoadBoundary(key) {
		t.Error("the record keeps a boundary that is gone")
	}
}
