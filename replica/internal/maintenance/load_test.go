package maintenance

import (
	"fmt"
	"math"
	"strings"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/replica/splitkey"
	"github.com/kiloraft/kiloraft/shard"
)

func get(key string) *shard.Command { return &shard.Command{Kind: shard.KindGet, Key: []byte(key)} }

// serveGets counts so many gets per second for some time. key returns the key of the i-th one in
// each second.
func (r *fakeReplica) serveGets(d time.Duration, perSecond int, key func(i int) string) {
	for ; d > 0; d -= time.Second {
		for i := range perSecond {
			r.CountRead(get(key(i)), nil)
		}
		r.store.env.Advance(time.Second)
	}
}

// evenly returns keys that are spread over a shard of [b, m), even for few values of i.
func evenly(i int) string { return fmt.Sprintf("\x02%c%03d", 'b'+i%11, i*7919%1000) }

// Keys are sampled only at the leader, and what was found is forgotten with the leadership.
func TestFollowersSuggestNoSplit(t *testing.T) {
	h := newTestStore(t, longRetention)
	h.SetSplitLoad(500)
	r := h.addShard(7, "\x02b", "\x02m")
	r.serveGets(15*time.Second, 1000, evenly)
	if w := r.SplitSuggestion(true); len(w.Key) == 0 {
		t.Fatalf("%+v", w)
	}
	r.status.Leading = false
	if w := r.SplitSuggestion(true); w.Reason != "" {
		t.Errorf("a follower suggests %+v", w)
	}
	r.serveGets(15*time.Second, 1000, func(int) string { return "\x02k" })
	if l, w := r.Load(), r.SplitSuggestion(true); l.HotKeys != nil || w.Reason != "" || r.load.sampler.Load() != nil || l.Reads < 900 {
		t.Errorf("%+v, %+v", l, w)
	}
	r.status.Leading = true
	r.serveGets(windowLength*windowsKept, 1000, evenly)
	if w := r.SplitSuggestion(true); w.Reason != "" {
		t.Errorf("suggests %+v before it has led for long enough", w)
	}
}

func TestMetaShardIsNotSplit(t *testing.T) {
	h := newTestStore(t, longRetention)
	h.SetSplitLoad(10)
	h.SetSplitSize(64 << 10)
	r := h.addShard(shard.MetaID, "\x01", "\x02")
	r.serveGets(20*time.Second, 1000, func(i int) string { return fmt.Sprintf("\x01%04d", i) })
	if l, w := r.Load(), r.SplitSuggestion(true); l.Reads < 900 || l.HotKeys != nil || w.Reason != "" {
		t.Errorf("%+v, %+v", l, w)
	}
}

// A split is suggested once the load was too much in windowsKept windows, and for as long as it
// is.
func TestSplitSuggestionByLoad(t *testing.T) {
	h := newTestStore(t, longRetention)
	h.SetSplitLoad(500)
	r := h.addShard(7, "\x02b", "\x02m")
	suggestion := func() string {
		w := r.SplitSuggestion(true)
		switch {
		case w.Refusal != "":
			return w.Reason + ": " + w.Refusal
		case len(w.Key) > 0:
			return fmt.Sprintf("%s: %s", w.Reason, w.Key[1:2])
		}
		return w.Reason
	}
	r.serveGets(time.Minute, 450, evenly)
	if w := suggestion(); w != "" {
		t.Errorf("below the limit: %s", w)
	}
	r.serveGets(windowLength*(windowsKept-1)-time.Second, 1000, evenly)
	if w := suggestion(); w != "" {
		t.Errorf("not for long enough: %s", w)
	}
	r.serveGets(2*windowLength, 1000, evenly)
	if w := suggestion(); w != "load: g" {
		t.Errorf("%s", w)
	}
	// The span has become smaller, by a split: what was found is of the old one, and
	// the load is evaluated anew.
	r.state.Descriptor.Epoch.Version++
	r.state.Descriptor.Span.End = []byte("\x02g")
	if w := suggestion(); w != "" {
		t.Errorf("just after a split: %s", w)
	}
	left := func(i int) string { return evenly(i % 5) }
	r.serveGets(windowLength*windowsKept, 1000, left)
	if w := suggestion(); w != "" {
		t.Errorf("soon after a split: %s", w)
	}
	r.serveGets(2*time.Second, 1000, left)
	if w := suggestion(); !strings.HasPrefix(w, "load: ") || w > "load: g" {
		t.Errorf("long after a split: %s", w)
	}
	r.serveGets(windowLength*(windowsKept+1), 1000, func(int) string { return "\x02c" })
	if w := suggestion(); w != `load: key "c" gets 100 % of the load` {
		t.Errorf("%s", w)
	}
	h.SetSplitLoad(1001)
	r.serveGets(2*windowLength, 1000, left)
	if w := suggestion(); w != "" {
		t.Errorf("the limit was increased: %s", w)
	}
	h.SetSplitLoad(500)
	r.serveGets(windowLength*windowsKept, 1000, left)
	if w := suggestion(); w == "" {
		t.Error("the limit was lowered, and no split is suggested")
	}
	h.SetSplitLoad(-1)
	r.serveGets(windowLength, 1000, left)
	if w := suggestion(); w != "" {
		t.Errorf("without a limit: %s", w)
	}
	h.SetSplitLoad(500)
	r.serveGets(windowLength, 1000, left)
	if w := suggestion(); w == "" {
		t.Error("the limit is back, and no split is suggested")
	}
	r.serveGets(2*windowLength, 300, left)
	if w := suggestion(); w != "" {
		t.Errorf("the load has gone: %s", w)
	}
}

// Keys that are written in ascending order never make a shard split by load, however long.
func TestNoSplitSuggestionForAscendingKeys(t *testing.T) {
	h := newTestStore(t, longRetention)
	h.SetSplitLoad(500)
	r := h.addShard(7, "\x02b", "\x02m")
	n := 0
	for range 60 {
		r.serveGets(time.Second, 1000, func(int) string { n++; return fmt.Sprintf("\x02c%09d", n) })
		if w := r.SplitSuggestion(true); len(w.Key) > 0 {
			t.Fatalf("after %d keys at %q", n, w.Key)
		}
	}
	if w := r.SplitSuggestion(true); !strings.HasPrefix(w.Refusal, "its load moves") {
		t.Errorf("%+v", w)
	}
}

func TestHotKeysOfAReplica(t *testing.T) {
	h := newTestStore(t, longRetention)
	r := h.addShard(7, "\x02b", "\x02m")
	r.serveGets(10*time.Second, 1000, func(i int) string {
		switch {
		case i%10 == 0:
			return "\x02k"
		case i%25 == 1:
			return "\x02l"
		}
		return evenly(i)
	})
	hot := r.Load().HotKeys
	if len(hot) < 2 || string(hot[0].Key) != "\x02k" || string(hot[1].Key) != "\x02l" ||
		math.Abs(hot[0].PerSecond-100) > 40 || math.Abs(hot[1].PerSecond-40) > 25 {
		t.Errorf("%v", hot)
	}
	if r.SplitSuggestion(true).Reason != "" {
		t.Error("a split is suggested without a limit")
	}
}

func TestHotKeysAddUpToTheLoadWhileItChanges(t *testing.T) {
	h := newTestStore(t, longRetention)
	r := h.addShard(7, "\x02b", "\x02m")
	for second, rate := range []int{200, 200, 200, 200, 200, 200, 200, 200, 20, 20, 20, 20, 500, 500, 500} {
		r.serveGets(time.Second, rate, func(i int) string { return []string{"\x02k", "\x02l"}[i%2] })
		l, sum := r.Load(), 0.0
		for _, k := range l.HotKeys {
			sum += k.PerSecond
		}
		if second >= 4 && math.Abs(sum-l.Reads) > 1e-6 {
			t.Errorf("after %d s the keys have %.1f of %.1f requests per second", second+1, sum, l.Reads)
		}
	}
}

// Each shard counts a transaction once, and samples the keys of its own share.
func TestLoadOfTransactions(t *testing.T) {
	h := newTestStore(t, longRetention)
	coordinator := h.addShard(7, "\x02b", "\x02m")
	other := h.addShard(8, "\x02m", "\x02q")
	batch := shard.Command{Kind: shard.KindBatch, Then: []shard.BatchOp{{Kind: shard.KindPut, Key: []byte("\x02c")}, {Kind: shard.KindPut, Key: []byte("\x02n")}}}
	share := shard.Command{Kind: shard.KindPrepare, Then: batch.Then[1:], Transaction: &shard.Transaction{Anchor: []byte("\x02c")}}
	resolve := shard.Command{Kind: shard.KindResolve, Key: []byte("\x02n"), Transaction: share.Transaction}
	for range 10 {
		for range 100 {
			coordinator.CountWrite(&batch, 50)
			other.CountWrite(&share, 50)
			other.CountWrite(&resolve, 20)
		}
		h.env.Advance(time.Second)
	}
	for r, key := range map[*fakeReplica]string{coordinator: "\x02c", other: "\x02n"} {
		if l := r.Load(); l.Writes > 101 || len(l.HotKeys) != 1 || string(l.HotKeys[0].Key) != key {
			t.Errorf("shard %d: %+v", r.shardID, l)
		}
	}
}

// Keys are sampled of a bounded number of shards, which are the busiest.
func TestSampledReplicasAreBounded(t *testing.T) {
	h := newTestStore(t, longRetention)
	var all []*fakeReplica
	for i := range 2 * sampledReplicasMax {
		r := h.addShard(shard.ID(100+i), fmt.Sprintf("\x02%03d", i), fmt.Sprintf("\x02%03d", i+1))
		all = append(all, r)
	}
	idle := h.addShard(99, "\x02x", "\x02z")
	second := func(busy func(i int) int) {
		for i, r := range all {
			for range busy(i) {
				r.CountRead(get(fmt.Sprintf("\x02%03d", i)), nil)
			}
		}
		h.env.Advance(time.Second)
	}
	sampled := func() (from, n int) {
		from = -1
		for i, r := range all {
			if r.load.sampler.Load() != nil {
				if n++; from < 0 {
					from = i
				}
			}
		}
		return from, n
	}
	for range 10 {
		second(func(i int) int { return 50 + i })
	}
	if from, n := sampled(); n != sampledReplicasMax || from != sampledReplicasMax {
		t.Errorf("%d are sampled, from %d on", n, from)
	}
	for range 20 {
		second(func(i int) int { return 200 - i })
	}
	if from, n := sampled(); n != sampledReplicasMax || from != 0 {
		t.Errorf("%d are sampled, from %d on", n, from)
	}
	for range 40 {
		second(func(int) int { return 1 })
	}
	if _, n := sampled(); n != 0 {
		t.Errorf("%d are sampled, with 1 request per second", n)
	}
	if idle.load.report.Load() != nil || len(h.loadMonitor.replicas) != len(all) {
		t.Errorf("%d are looked at", len(h.loadMonitor.replicas))
	}
}

// A replica that is removed is not monitored any more.
func TestLoadOfARemovedReplica(t *testing.T) {
	h := newTestStore(t, longRetention)
	r := h.addShard(7, "\x02b", "\x02m")
	r.serveGets(5*time.Second, 1000, evenly)
	r.stop()
	h.env.Advance(time.Second)
	if len(h.loadMonitor.replicas) != 0 || r.load.sampler.Load() != nil {
		t.Error("it is still looked at")
	}
	h.Close()
	h.env.Drain()
	if h.env.Timers() != 0 {
		t.Errorf("%d timers", h.env.Timers())
	}
}

// BenchmarkLoad measures how a request is counted, without and with sampling, by one goroutine
// and by all processors at once.
func BenchmarkLoad(b *testing.B) {
	for _, sampled := range []bool{false, true} {
		h := newTestStore(b, longRetention)
		r := h.addShard(7, "\x02b", "\x02m")
		r.load.monitored.Store(true)
		name := "unsampled"
		if sampled {
			name = "sampled"
			r.load.sampler.Store(splitkey.NewSampler(1))
		}
		c := get("\x02k234567890123456789012345678901")
		b.Run(name, func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				r.CountRead(c, nil)
			}
		})
		b.Run(name+"/parallel", func(b *testing.B) {
			b.ReportAllocs()
			b.RunParallel(func(p *testing.PB) {
				for p.Next() {
					r.CountRead(c, nil)
				}
			})
		})
	}
}

// BenchmarkEvaluate measures the end of a window, every two seconds of each busy shard.
func BenchmarkEvaluate(b *testing.B) {
	h := newTestStore(b, longRetention)
	h.SetSplitLoad(500)
	r := h.addShard(7, "\x02b", "\x02m")
	r.serveGets(15*time.Second, 1000, evenly)
	w := h.loadMonitor.replicas[0]
	b.ReportAllocs()
	for b.Loop() {
		w.evaluate(500)
	}
	if w.splitKey == nil {
		b.Fatal(w.refusal)
	}
}
