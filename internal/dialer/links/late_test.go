package links

import (
	"testing"
	"time"
)

// overload lets some peers miss every other probe, and answer late on all paths, for about a minute.
func (n *wideNetwork) overload(isLate func(Path) bool) {
	for range 60 {
		n.fail(1200*time.Millisecond, isLate)
		n.pass(tick)
		n.fail(450*time.Millisecond, isLate)
		n.pass(tick)
	}
}

func TestLatePeersAreSpared(t *testing.T) {
	n := newWideNetwork()
	n.overload(func(p Path) bool { return p.Node == 2 })
	if trial := 1 + 2*relaysAsked; n.connections != trial {
		t.Errorf("one late peer has cost %d connections, and one trial takes %d", n.connections, trial)
	}
	n = newWideNetwork()
	n.overload(func(Path) bool { return true })
	if n.connections > burstConnections+2*60 || len(n.relays) > 0 {
		t.Errorf("all peers are late: %d connections, and relays %v", n.connections, n.relays)
	}
}

func TestBrokenLinkToALatePeerIsRelayed(t *testing.T) {
	n := newWideNetwork()
	n.overload(func(p Path) bool { return p.Node == 2 })
	n.fail(never, func(p Path) bool { return p.Node == 2 && p.Relay == 0 })
	if n.pass(silenceMax + time.Second); n.relays[2] == 0 {
		t.Error("it has no relay")
	}
}

func TestStallOfAllPeersCausesNoBurst(t *testing.T) {
	n := newWideNetwork()
	n.fail(1500*time.Millisecond, func(p Path) bool { return p.Node > 10 })
	if n.pass(1500 * time.Millisecond); n.connections != sampledLinks*(1+2*relaysAsked) {
		t.Errorf("%d connections", n.connections)
	}
}
