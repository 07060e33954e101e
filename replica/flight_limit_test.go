package replica

import (
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/access/overload"
)

// A flight takes two syncs. A sync takes a fixed time, plus the time to write the flight.
func TestFlightLimitOnSlowDisks(t *testing.T) {
	var now time.Duration
	l := flightLimit{now: func() time.Duration { return now }, monitor: new(overload.Monitor)}
	for _, c := range []struct {
		name          string
		fixed         time.Duration
		keysPerSecond int
		least, most   int
	}{
		{"a fast disk", time.Millisecond, 1_000_000, 90_000, 110_000},
		{"syncs become slow", 250 * time.Millisecond, 1_000_000, 100_000, 250_000},
		{"and slower", 600 * time.Millisecond, 1_000_000, 100_000, 250_000},
		{"and fast again", time.Millisecond, 1_000_000, 90_000, 110_000},
		{"a flood makes syncs slow", 0, 50_000, flightCostMin, 10_000},
		{"even those of the smallest flights", 0, 10_000, flightCostMin, 2 * flightCostMin},
	} {
		for range 20 {
			b := l.begin(l.room())
			sync := c.fixed + time.Duration(b.cost)*time.Second/time.Duration(c.keysPerSecond)
			l.monitor.SetSyncTime(sync)
			now += 2 * sync
			l.end(b, true)
		}
		if got := l.room(); got < c.least || got > c.most {
			t.Errorf("%+v: %d", c, got)
		}
	}
}

func TestWritesThatWaitForSyncsAreNoCongestion(t *testing.T) {
	h, _, g := newTestShard(t)
	h.store.workers.busy = func() []time.Duration { return []time.Duration{h.env.Now() * 6 / 10} }
	h.store.cfg.Overload.SetSyncTime(250 * time.Millisecond)
	for range 3 {
		h.send(target(7), put("\x02k", "v"))
		h.env.Advance(500 * time.Millisecond)
		g.apply(t)
	}
	if h.store.cfg.Overload.WasCongested(time.Hour) {
		t.Error("congestion")
	}
}

func TestWaitForOneMoreSlowFlightIsNoCongestion(t *testing.T) {
	h, _, g := newTestShard(t)
	h.store.cfg.Overload.SetSyncTime(250 * time.Millisecond)
	floodWithWrites(t, h.stream(1), 30)
	for range 3 {
		h.env.Advance(600 * time.Millisecond)
		g.apply(t)
	}
	if h.checkNoFlights(); h.store.cfg.Overload.WasCongested(time.Hour) {
		t.Error("congestion")
	}
}

func TestOnlyNodesAreToldOfCongestionOnSlowDisks(t *testing.T) {
	for _, isNode := range []bool{false, true} {
		h, _, _ := newTestShard(t)
		h.store.cfg.Overload.SetSyncTime(250 * time.Millisecond)
		st, _ := h.store.OpenStream(1, 1, isNode)
		told := false
		st.SetPeer(overload.Peer{OnCongestion: func() { told = true }})
		h.env.Advance(time.Second)
		h.store.noteCongestion(st)
		if told != isNode {
			t.Errorf("a node: %v; told: %v", isNode, told)
		}
	}
}

func TestWriteLimitsCanBeTurnedOff(t *testing.T) {
	h, _, g := newTestShard(t)
	st, reports := h.stream(1), 0
	st.SetPeer(overload.Peer{OnCongestion: func() { reports++ }})
	floodWithWrites(t, st, 70)
	g.apply(t)
	if flights, crossShard := h.store.WriteLimits(); flights != flightCostMin || crossShard != crossShardBurst {
		t.Errorf("the limits are %v and %v", flights, crossShard)
	}
	h.store.cfg.Overload.Unlimited.Store(true)
	h.env.Advance(time.Second)
	g.apply(t)
	if rest := g.apply(t); rest != 48 || reports != 0 {
		t.Errorf("the backlog has left in a batch of %d writes, with %d reports of congestion", rest, reports)
	}
	if flights, crossShard := h.store.WriteLimits(); flights != 0 || crossShard != 0 {
		t.Errorf("the limits are %v and %v", flights, crossShard)
	}
	h.checkNoFlights()
}
