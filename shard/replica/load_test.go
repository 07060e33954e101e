package replica

import (
	"fmt"
	"math"
	"strings"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/shard"
)

// serveGets counts so many gets per second for some time. key returns the key of the i-th one in
// each second.
func (h *testStore) serveGets(r *Replica, d time.Duration, perSecond int, key func(i int) string) {
	for ; d > 0; d -= time.Second {
		for i := range perSecond {
			c := get(key(i))
			r.load.read(&c, nil)
		}
		h.env.Advance(time.Second)
	}
}

// evenly returns keys that are spread over a shard of [b, m), even for few values of i.
func evenly(i int) string { return fmt.Sprintf("\x02%c%03d", 'b'+i%11, i*7919%1000) }

func TestLoadFollowsRequests(t *testing.T) {
	h := newTestStore(t)
	r, g := h.addShard(7, "\x02b", "\x02m")
	if l := r.Load(); l.Reads != 0 || l.Writes != 0 || l.HotKeys != nil {
		t.Errorf("at first %+v", l)
	}
	near := func(name string, got, want float64) {
		t.Helper()
		if math.Abs(got-want) > want/20+0.01 {
			t.Errorf("%s: %.2f, want %.2f", name, got, want)
		}
	}
	// Through the store, each kind of request once per round.
	write, bytes := put("\x02c", "1234567890"), 0
	for range 30 {
		a := h.send(target(7), write)
		g.apply(t)
		a.response(t)
		bytes = len(request(target(7), write).Command)
		for _, c := range []shard.Command{get("\x02c"), get("\x02d"), scan("\x02b", "\x02m")} {
			h.read(g, c)
		}
		if p := h.read(g, get("\x02z")); p.Err == nil { // of another shard
			t.Error("served a key of another shard")
		}
		h.store.openView = func() view { return brokenView{} }
		if p := h.read(g, get("\x02d")); p.Err == nil {
			t.Error("read a disk that cannot be read")
		}
		h.store.openView = func() view { return h.engine.NewView() }
		h.env.Advance(time.Second)
	}
	l := r.Load()
	near("reads", l.Reads, 3)
	near("writes", l.Writes, 1)
	near("bytes written", l.BytesWritten, float64(bytes))
	// Decay: 1/e of it is left after loadDecay.
	h.env.Advance(loadDecay)
	near("reads, later", r.Load().Reads, 3/math.E)
	// Later the load is 0, and the only timer is that of maintenance.
	h.env.Advance(time.Minute)
	if l := r.Load(); l.Reads != 0 || l.Writes != 0 || h.env.Timers() != 1 || len(h.store.maintenance.loadMonitor.replicas) != 0 {
		t.Errorf("idle %+v, %d timers", l, h.env.Timers())
	}
	// A request starts the monitoring again.
	h.serveGets(r, time.Second, 100, evenly)
	near("monitored again", r.Load().Reads, 100*(1-math.Exp(-1.0/4)))
	h.checkIdle()
}

// Keys are sampled only at the leader, and what was found is forgotten with the leadership.
func TestFollowersSuggestNoSplit(t *testing.T) {
	h := newTestStore(t)
	h.store.SetSplitLoad(500)
	r, g := h.addShard(7, "\x02b", "\x02m")
	h.serveGets(r, 15*time.Second, 1000, evenly)
	if w := r.SplitSuggestion(true); len(w.Key) == 0 {
		t.Fatalf("%+v", w)
	}
	g.follow()
	if w := r.SplitSuggestion(true); w.Reason != "" {
		t.Errorf("a follower suggests %+v", w)
	}
	h.serveGets(r, 15*time.Second, 1000, func(int) string { return "\x02k" })
	if l, w := r.Load(), r.SplitSuggestion(true); l.HotKeys != nil || w.Reason != "" || r.load.sampler.Load() != nil || l.Reads < 900 {
		t.Errorf("%+v, %+v", l, w)
	}
	g.lead(g.term + 1)
	h.serveGets(r, windowLength*windowsKept, 1000, evenly)
	if w := r.SplitSuggestion(true); w.Reason != "" {
		t.Errorf("suggests %+v before it has led for long enough", w)
	}
}

func TestMetaShardIsNotSplit(t *testing.T) {
	h := newTestStore(t)
	h.store.SetSplitLoad(10)
	h.store.SetSplitSize(64 << 10)
	r, _ := h.addShard(shard.MetaID, "\x01", "\x02")
	h.serveGets(r, 20*time.Second, 1000, func(i int) string { return fmt.Sprintf("\x01%04d", i) })
	if l, w := r.Load(), r.SplitSuggestion(true); l.Reads < 900 || l.HotKeys != nil || w.Reason != "" {
		t.Errorf("%+v, %+v", l, w)
	}
}

// A split is suggested once the load was too much in windowsKept windows, and for as long as it
// is.
func TestSplitSuggestionByLoad(t *testing.T) {
	h := newTestStore(t)
	h.store.SetSplitLoad(500)
	r, _ := h.addShard(7, "\x02b", "\x02m")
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
	h.serveGets(r, time.Minute, 450, evenly)
	if w := suggestion(); w != "" {
		t.Errorf("below the limit: %s", w)
	}
	h.serveGets(r, windowLength*(windowsKept-1)-time.Second, 1000, evenly)
	if w := suggestion(); w != "" {
		t.Errorf("not for long enough: %s", w)
	}
	h.serveGets(r, 2*windowLength, 1000, evenly)
	if w := suggestion(); w != "load: g" {
		t.Errorf("%s", w)
	}
	// The span has become smaller, by a split: what was found is of the old one, and
	// the load is evaluated anew.
	d := *r.descriptor.Load()
	d.Epoch.Version++
	d.Span.End = []byte("\x02g")
	r.descriptor.Store(&d)
	if w := suggestion(); w != "" {
		t.Errorf("just after a split: %s", w)
	}
	left := func(i int) string { return evenly(i % 5) }
	h.serveGets(r, windowLength*windowsKept, 1000, left)
	if w := suggestion(); w != "" {
		t.Errorf("soon after a split: %s", w)
	}
	h.serveGets(r, 2*time.Second, 1000, left)
	if w := suggestion(); !strings.HasPrefix(w, "load: ") || w > "load: g" {
		t.Errorf("long after a split: %s", w)
	}
	h.serveGets(r, windowLength*(windowsKept+1), 1000, func(int) string { return "\x02c" })
	if w := suggestion(); w != "load: key c gets 100 % of the load" {
		t.Errorf("%s", w)
	}
	h.store.SetSplitLoad(1001)
	h.serveGets(r, 2*windowLength, 1000, left)
	if w := suggestion(); w != "" {
		t.Errorf("the limit was increased: %s", w)
	}
	h.store.SetSplitLoad(500)
	h.serveGets(r, windowLength*windowsKept, 1000, left)
	if w := suggestion(); w == "" {
		t.Error("the limit was lowered, and no split is suggested")
	}
	h.store.SetSplitLoad(-1)
	h.serveGets(r, windowLength, 1000, left)
	if w := suggestion(); w != "" {
		t.Errorf("without a limit: %s", w)
	}
	h.store.SetSplitLoad(500)
	h.serveGets(r, windowLength, 1000, left)
	if w := suggestion(); w == "" {
		t.Error("the limit is back, and no split is suggested")
	}
	h.serveGets(r, 2*windowLength, 300, left)
	if w := suggestion(); w != "" {
		t.Errorf("the load has gone: %s", w)
	}
}

// Keys that are written in ascending order never make a shard split by load, however long.
func TestNoSplitSuggestionForAscendingKeys(t *testing.T) {
	h := newTestStore(t)
	h.store.SetSplitLoad(500)
	r, _ := h.addShard(7, "\x02b", "\x02m")
	n := 0
	for range 60 {
		h.serveGets(r, time.Second, 1000, func(int) string { n++; return fmt.Sprintf("\x02c%09d", n) })
		if w := r.SplitSuggestion(true); len(w.Key) > 0 {
			t.Fatalf("after %d keys at %q", n, w.Key)
		}
	}
	if w := r.SplitSuggestion(true); !strings.HasPrefix(w.Refusal, "its load moves") {
		t.Errorf("%+v", w)
	}
}

func TestHotKeysOfAReplica(t *testing.T) {
	h := newTestStore(t)
	r, _ := h.addShard(7, "\x02b", "\x02m")
	h.serveGets(r, 10*time.Second, 1000, func(i int) string {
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

// Keys are sampled of a bounded number of shards, which are the busiest.
// Each shard counts a transaction once, and samples the keys of its own share.
func TestLoadOfTransactions(t *testing.T) {
	h := newTestStore(t)
	coordinator, _ := h.addShard(7, "\x02b", "\x02m")
	other, _ := h.addShard(8, "\x02m", "\x02q")
	batch, share := batchOf("\x02c", "\x02n"), prepare(1, "\x02c", batchOf("\x02n"))
	resolve := shard.Command{Kind: shard.KindResolve, Key: []byte("\x02n"), Transaction: share.Transaction}
	for range 10 {
		for range 100 {
			coordinator.load.write(&batch, 50)
			other.load.write(&share, 50)
			other.load.write(&resolve, 20)
		}
		h.env.Advance(time.Second)
	}
	for r, key := range map[*Replica]string{coordinator: "\x02c", other: "\x02n"} {
		if l := r.Load(); l.Writes > 101 || len(l.HotKeys) != 1 || string(l.HotKeys[0].Key) != key {
			t.Errorf("shard %d: %+v", r.shardID, l)
		}
	}
}

func TestSampledReplicasAreBounded(t *testing.T) {
	h := newTestStore(t)
	var all []*Replica
	for i := range 2 * sampledReplicasMax {
		r, _ := h.addShard(shard.ID(100+i), fmt.Sprintf("\x02%03d", i), fmt.Sprintf("\x02%03d", i+1))
		all = append(all, r)
	}
	idle, _ := h.addShard(99, "\x02x", "\x02z")
	second := func(busy func(i int) int) {
		for i, r := range all {
			for range busy(i) {
				c := get(fmt.Sprintf("\x02%03d", i))
				r.load.read(&c, nil)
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
	if idle.load.report.Load() != nil || len(h.store.maintenance.loadMonitor.replicas) != len(all) {
		t.Errorf("%d are looked at", len(h.store.maintenance.loadMonitor.replicas))
	}
}

// A replica that is removed is not monitored any more.
func TestLoadOfARemovedReplica(t *testing.T) {
	h := newTestStore(t)
	r, g := h.addShard(7, "\x02b", "\x02m")
	h.serveGets(r, 5*time.Second, 1000, evenly)
	g.machine.Stopped(nil)
	h.env.Advance(time.Second)
	if len(h.store.maintenance.loadMonitor.replicas) != 0 || r.load.sampler.Load() != nil {
		t.Error("it is still looked at")
	}
	h.store.Close()
	h.env.Drain()
	if h.env.Timers() != 0 {
		t.Errorf("%d timers", h.env.Timers())
	}
}
