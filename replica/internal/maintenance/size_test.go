package maintenance

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/shard"
)

// fill writes n keys with values of so many bytes.
func (r *fakeReplica) fill(n, size int, key string) {
	for i := range n {
		r.put(fmt.Sprintf("\x02%s%05d", key, i), strings.Repeat("v", size))
	}
}

func TestSplitSuggestionBySize(t *testing.T) {
	h := newTestStore(t, longRetention)
	h.SetSplitSize(64 << 10)
	r := h.addShard(7, "\x02b", "\x02m")
	r.fill(500, 94, "c") // 100 bytes each, with the key
	h.env.Advance(2 * time.Second)
	if w := r.SplitSuggestion(true); w.Reason != "" || r.measured.Load() != nil {
		t.Errorf("below the limit %+v", w)
	}
	r.fill(500, 94, "d")
	h.env.Advance(2 * time.Second)
	w := r.SplitSuggestion(true)
	if w.Reason != SplitBySize || w.Refusal != "" || bytes.Compare(w.Key, []byte("\x02c00450")) < 0 || bytes.Compare(w.Key, []byte("\x02d00050")) > 0 {
		t.Errorf("%+v", w)
	}
	m := r.measured.Load()
	if share := shareBelow(t, r, string(w.Key)); share != float64(m.bytesBelow)/float64(m.bytes) || share < 0.45 || share == 0.5 || share > 0.55 {
		t.Errorf("%v of the bytes are below %q, measured were %d of %d", share, w.Key, m.bytesBelow, m.bytes)
	}
	r.status.Leading = false
	if w := r.SplitSuggestion(true); w.Reason != "" {
		t.Errorf("a follower suggests %+v", w)
	}
	r.status.Leading = true
	// A limit that is not reached, or none, withdraws it; it is found again without another
	// measurement.
	for limit, want := range map[int64]string{1 << 20: "", 0: "", -1: "", 64 << 10: SplitBySize} { //order-free: each is checked on its own
		h.SetSplitSize(limit)
		h.env.Advance(time.Second)
		if w := r.SplitSuggestion(true); w.Reason != want {
			t.Errorf("with a limit of %d: %+v", limit, w)
		}
	}
	if r.measured.Load() != m {
		t.Error("measured again, for nothing")
	}
}

// Overwritten and deleted keys make a shard look larger than it is. One measurement corrects
// that.
func TestMeasurementCorrectsTheEstimate(t *testing.T) {
	h := newTestStore(t, longRetention)
	h.SetSplitSize(64 << 10)
	r := h.addShard(7, "\x02b", "\x02m")
	for range 20 {
		r.fill(100, 94, "c")
	}
	for i := range 50 {
		r.delete(fmt.Sprintf("\x02c%05d", i))
	}
	if _, bytes := r.Estimate(); bytes < 128<<10 {
		t.Fatalf("estimated %d", bytes)
	}
	h.env.Advance(2 * time.Second)
	if keys, bytes := r.Estimate(); keys != 50 || bytes != 50*101 || r.SplitSuggestion(true).Reason != "" {
		t.Errorf("%d keys, %d bytes, %+v", keys, bytes, r.SplitSuggestion(true))
	}
	for range 20 {
		r.fill(50, 94, "c")
	}
	if w := r.SplitSuggestion(true); w.Reason != "" {
		t.Errorf("overwrites alone have led to %+v", w)
	}
	h.env.Advance(2 * time.Second)
	r.fill(1000, 94, "d")
	h.env.Advance(2 * time.Second)
	if w := r.SplitSuggestion(true); len(w.Key) == 0 {
		t.Errorf("a shard that has not grown between two measurements grows unnoticed: %+v", w)
	}
}

// The bytes of the index have an error, which no measurement corrects.
func TestErrorOfTheIndexIsMeasuredOnce(t *testing.T) {
	h := newTestStore(t, longRetention)
	h.SetSplitSize(64 << 10)
	r := h.addShard(7, "\x02b", "\x02m")
	r.indexedBytes = 100 << 10
	r.fill(100, 94, "c")
	h.env.Advance(2 * time.Second)
	first := r.measured.Load()
	r.fill(100, 94, "c")
	h.env.Advance(2 * time.Second)
	if w := r.SplitSuggestion(true); first == nil || r.measured.Load() != first || w.Reason != "" {
		t.Errorf("measured %+v, then %+v; suggested %+v", first, r.measured.Load(), w)
	}
}

// Placement may refuse a split by load for good.
func TestLoadDoesNotHideSize(t *testing.T) {
	h := newTestStore(t, longRetention)
	h.SetSplitLoad(500)
	h.SetSplitSize(64 << 10)
	r := h.addShard(7, "\x02b", "\x02m")
	for _, want := range []string{SplitByLoad, SplitBySize} {
		r.fill(500, 94, "c"+want)
		r.serveGets(windowLength*(windowsKept+2), 1000, evenly)
		if w := r.SplitSuggestion(true); w.Reason != want || len(w.Key) == 0 {
			t.Errorf("%+v, want a key by %s", w, want)
		}
	}
}

func TestMetaShardDoesNotGrowWithEveryWrite(t *testing.T) {
	h := newTestStore(t, time.Second)
	r := h.addShard(shard.MetaID, "\x01", "\x02")
	for range 2 {
		r.state.Versions, r.state.Bytes = r.state.Versions+1000, r.state.Bytes+2*IndexedBytesMin
		h.runFor(time.Second)
		if _, bytes := r.Estimate(); bytes >= IndexedBytesMin {
			t.Errorf("%d bytes, and nothing is stored", bytes)
		}
	}
}

func TestSmallShardsAreCounted(t *testing.T) {
	h := newTestStore(t, longRetention)
	r := h.addShard(7, "\x02b", "\x02m")
	check := func(what string, wantKeys, wantBytes uint64) {
		t.Helper()
		if keys, bytes := r.Estimate(); keys != wantKeys || bytes != wantBytes {
			t.Errorf("%s: %d keys with %d bytes, want %d and %d", what, keys, bytes, wantKeys, wantBytes)
		}
	}
	for range 3 {
		r.fill(10, 94, "c")
	}
	for i := range 4 {
		r.delete(fmt.Sprintf("\x02c%05d", i))
	}
	r.Count()
	check("after overwrites and deletions", 6, 6*101)
	r.fill(10, 94, "d")
	check("every write since the count is a new key", 16, 16*101)
	r.fill(measurePartKeys, 94, "e")
	r.Count()
	check("a shard that is too large keeps its estimate", 16+measurePartKeys, (16+measurePartKeys)*101)
}

func TestOneKeyHasTheBytes(t *testing.T) {
	h := newTestStore(t, longRetention)
	h.SetSplitSize(64 << 10)
	r := h.addShard(7, "\x02b", "\x02m")
	r.fill(20, 100, "c")
	r.put("\x02huge", strings.Repeat("v", 100<<10))
	r.fill(20, 100, "k")
	h.env.Advance(2 * time.Second)
	if w := r.SplitSuggestion(true); len(w.Key) != 0 || w.Reason != SplitBySize || !strings.HasPrefix(w.Refusal, `key "huge" has 96 % of the bytes`) {
		t.Errorf("%+v", w)
	}
	// Once there are enough other keys, one is good.
	r.fill(400, 400, "d")
	h.env.Advance(2 * time.Second)
	if w := r.SplitSuggestion(true); len(w.Key) == 0 {
		t.Errorf("%+v", w)
	}
}

// One shard at a time is measured, and they take turns. A split ends the measurement.
func TestOneShardAtATimeIsMeasured(t *testing.T) {
	h := newTestStore(t, longRetention)
	for i := range 3 {
		start := string(rune('b' + i))
		r := h.addShard(shard.ID(7+i), "\x02"+start, "\x02"+start+"\xff")
		r.fill(1000, 94, start)
	}
	all := h.replicas
	h.SetSplitSize(64 << 10)
	z := &h.measurer
	for z.run == nil && h.env.StepQueued() {
	}
	if z.run == nil || z.run.t != all[0].Tracker {
		t.Fatalf("%+v", z.run)
	}
	first := z.run
	if z.startAny(); z.run != first {
		t.Error("a second one is measured at the same time")
	}
	all[0].state.Descriptor.Epoch.Version++
	all[1].status.Leading = false
	h.env.Drain()
	if all[0].measured.Load() != nil || all[1].measured.Load() != nil {
		t.Error("measured, and the one was split, the other one follows")
	}
	h.env.Advance(2 * time.Second)
	for i, r := range all {
		if m := r.measured.Load(); (m != nil) != (i != 1) {
			t.Errorf("shard %d: %+v", r.shardID, m)
		}
	}
	if all[0].measured.Load().version != 3 {
		t.Errorf("%+v", all[0].measured.Load())
	}
	// What is still too large after another split is measured anew.
	all[0].state.Descriptor.Epoch.Version++
	h.env.Advance(time.Minute)
	if all[0].measured.Load().version != 4 || len(all[0].SplitSuggestion(true).Key) == 0 {
		t.Errorf("%+v", all[0].measured.Load())
	}
}

// A split between the last part of a measurement and its end has divided the estimate. The
// measurement of the whole must not replace it.
func TestSplitAtTheEndOfAMeasurement(t *testing.T) {
	for _, published := range []bool{true, false} {
		h := newTestStore(t, longRetention)
		r := h.addShard(7, "\x02b", "\x02m")
		r.fill(1000, 94, "c")
		h.SetSplitSize(64 << 10)
		z := &h.measurer
		for z.run == nil || !z.run.complete {
			if !h.env.StepQueued() {
				t.Fatal("the measurement did not complete")
			}
		}
		r.status.Stable = published
		r.gc.estimate.Store(newSizeEstimate(500, 50_500, fromEstimates, &r.state))
		if published {
			r.state.Descriptor.Epoch.Version++
		}
		h.env.Drain()
		if keys, _ := r.Estimate(); keys != 500 || r.measured.Load() != nil {
			t.Errorf("published %v: %d keys, %+v", published, keys, r.measured.Load())
		}
		if e := r.gc.estimate.Load(); e.keys != 500 {
			t.Errorf("published %v: %+v", published, e)
		}
	}
}

// A measurement keeps to its rate however large the shard is, and ends with the store.
func TestMeasurementIsPaced(t *testing.T) {
	h := newTestStore(t, longRetention)
	r := h.addShard(7, "\x02b", "\x02m")
	r.fill(20, 1<<20, "c")
	h.SetSplitSize(1 << 20)
	h.env.Advance(time.Second / 5)
	if r.measured.Load() != nil {
		t.Error("20 MiB are measured within a fifth of a second")
	}
	h.env.Advance(time.Second)
	if m := r.measured.Load(); m == nil || m.bytes < 20<<20 {
		t.Errorf("%+v", m)
	}
	r.fill(5, 1<<20, "d")
	h.env.Advance(time.Second) // it has begun
	h.Close()
	h.env.Drain()
	if h.env.Timers() != 0 {
		t.Errorf("%d timers", h.env.Timers())
	}
}

// If the disk cannot be read nothing changes, and the next attempt waits for the next tick.
func TestMeasurementOfABrokenDisk(t *testing.T) {
	h := newTestStore(t, longRetention)
	r := h.addShard(7, "\x02b", "\x02m")
	r.fill(1000, 94, "c")
	opened := 0
	h.openView = func() view { opened++; return brokenView{} }
	h.SetSplitSize(64 << 10)
	h.env.Drain()
	if opened != 1 || r.SplitSuggestion(true).Reason != "" {
		t.Errorf("%d views, %+v", opened, r.SplitSuggestion(true))
	}
	h.openView = func() view { return h.cfg.Engine.NewView() }
	h.env.Advance(time.Minute)
	if w := r.SplitSuggestion(true); len(w.Key) == 0 {
		t.Errorf("%+v", w)
	}
}

func shareBelow(t *testing.T, r *fakeReplica, key string) float64 {
	t.Helper()
	shares, err := r.ChildShares([][]byte{[]byte(key)})
	if err != nil {
		t.Fatal(err)
	}
	return 1 - shares[0]
}

func TestChildShares(t *testing.T) {
	h := newTestStore(t, longRetention)
	r := h.addShard(7, "\x02b", "\x02m")
	if s := shareBelow(t, r, "\x02c00100"); s != 0.5 {
		t.Errorf("of an empty shard %.2f", s)
	}
	r.fill(100, 10, "c")
	if s := shareBelow(t, r, "\x02c00001"); s != 0.5 {
		t.Errorf("of a small one %.2f", s)
	}
	random := rand.New(rand.NewPCG(1, 1))
	// 18 MiB that cannot be compressed. The values go to blob files, so it takes many keys to fill several blocks.
	for i := range 18_000 {
		value := make([]byte, 0, 1<<10)
		for len(value) < 1<<10 {
			value = binary.BigEndian.AppendUint32(value, random.Uint32())
		}
		r.put(fmt.Sprintf("\x02d%05d", i), string(value))
		if i == 1200 { // more than one table
			if s := shareBelow(t, r, "\x02d00120"); s != 0.5 {
				t.Errorf("while most may be in memory %.2f", s)
			}
		}
	}
	for key, want := range map[string]float64{"\x02d03600": 0.2, "\x02d14400": 0.8} { //order-free: each is checked on its own
		if s := shareBelow(t, r, key); s < want-0.1 || s > want+0.1 {
			t.Errorf("%.2f below %q, want %.2f", s, key, want)
		}
	}
}

func TestEstimate(t *testing.T) {
	h := newTestStore(t, time.Second)
	r := h.addShard(7, "\x02b", "\x02m")
	size := uint64(len("\x02b key 00000") + len("value"))
	check := func(what string, want, tolerance uint64) {
		t.Helper()
		keys, bytes := r.Estimate()
		off := func(got, want, tolerance uint64) bool { return got+tolerance < want || got > want+tolerance }
		if off(keys, want, tolerance) || off(bytes, want*size, tolerance*size) {
			t.Errorf("%s: %d keys, %d bytes; want %d and %d", what, keys, bytes, want, want*size)
		}
	}
	check("empty", 0, 0)
	r.overwrite(400, 400)
	check("before the first run", 400, 0)
	r.overwrite(400, 400)
	check("overwritten before the first run", 800, 0)
	h.runFor(3 * time.Second)
	check("collected", 400, 0)
	r.overwrite(400, 400)
	h.runFor(3 * time.Second)
	check("collected again", 400, 0)
	r.overwrite(600, 600)
	check("after nothing but overwrites, writes still count", 1000, 0)
	for i := range 10 {
		r.delete(fmt.Sprintf("\x02b key %05d", i))
	}
	h.runFor(3 * time.Second)
	check("some are removed", 590, 0)
}

// BenchmarkMeasurement measures the time per key of 256 bytes.
func BenchmarkMeasurement(b *testing.B) {
	h := newTestStore(b, longRetention)
	r := h.addShard(7, "\x02b", "\x02m")
	r.fill(10_000, 256, "c")
	run, keys := &measurement{}, 0
	b.ReportAllocs()
	for b.Loop() {
		if run.next == nil {
			*run = measurement{next: []byte("\x02b")}
		}
		part, err := run.readPart(h.openView(), []byte("\x02m"))
		if err != nil {
			b.Fatal(err)
		}
		keys += part.Visited
	}
	b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(keys), "ns/key")
}

// A report on many shards that are being written counts the keys of a few. It looks at the disk only for
// those that have any.
func TestOnlyWrittenShardsAreCounted(t *testing.T) {
	h := newTestStore(t, longRetention)
	for i := range 3 {
		r := h.addShard(shard.ID(7+i), fmt.Sprintf("\x02%d", i), fmt.Sprintf("\x02%d", i+1))
		if r.Count() {
			t.Error("an empty shard was counted")
		}
		r.put(fmt.Sprintf("\x02%dk", i), "value")
		if !r.Count() || r.Count() {
			t.Error("a written shard is counted once")
		}
	}
}
