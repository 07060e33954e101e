package links

import (
	"slices"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/shard"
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

// stall makes some peers miss one probe, and answer the questions that follow after a delay.
func (n *wideNetwork) stall(delay time.Duration, stalls func(Path) bool) {
	n.fail(delay, stalls)
	n.pass(tick)
	n.fail(prompt, stalls)
}

func TestLatePeersSlowTheBudget(t *testing.T) {
	two := func(p Path) bool { return p.Node <= 3 }
	recovered := func(n *wideNetwork) { n.stall(refused, two) }
	for name, c := range map[string]struct {
		nodes shard.NodeID
		fault func(*wideNetwork)
		rate  float64
	}{
		"still silent":    {100, func(n *wideNetwork) { n.fail(600*time.Millisecond, two) }, connectionsPerSecond / 2},
		"recovered":       {100, recovered, connectionsPerSecond / 2},
		"a small cluster": {smallClusterPeers + 1, recovered, connectionsPerSecond},
		"relayed": {100, func(n *wideNetwork) {
			n.fail(refused, func(p Path) bool { return two(p) && p.Relay == 0 })
		}, connectionsPerSecond},
	} {
		n := newNetworkOf(c.nodes)
		c.fault(n)
		n.pass(3 * tick)
		const overdrawn = 2 * burstConnections
		n.chooser.budget.spent = overdrawn
		n.pass(time.Second)
		if rate := overdrawn - n.chooser.budget.spent; rate != c.rate {
			t.Errorf("%s: the budget grows by %v a second, want %v", name, rate, c.rate)
		}
	}
}

func TestDialToALatePeerIsCheckedOnlyInASmallCluster(t *testing.T) {
	for _, delay := range []time.Duration{600 * time.Millisecond, never} {
		for nodes, want := range map[shard.NodeID]bool{smallClusterPeers + 1: true, smallClusterPeers + 2: false} {
			n := newNetworkOf(nodes)
			n.stall(delay, func(p Path) bool { return p.Node == 2 })
			n.pass(relayedTimeout + time.Second)
			n.asked, n.redials = nil, true
			n.pass(tick)
			if slices.Contains(n.asked, 2) != want {
				t.Errorf("%d nodes, a delay of %v: %v were asked", nodes, delay, n.asked)
			}
		}
	}
}

func TestSlowRelayDoesNotWinForALatePeer(t *testing.T) {
	n := newWideNetwork()
	n.overload(func(p Path) bool { return p.Node == 2 })
	n.delay = func(p Path) time.Duration {
		switch {
		case p.Node != 2:
			return prompt
		case p.Relay != 0:
			return promptMax + prompt
		}
		return promptMax + 2*grace
	}
	n.pass(time.Minute)
	if n.chooser.Detours() > 0 {
		t.Error("the peer was relayed")
	}
}

func TestFewFailuresAreNotSampled(t *testing.T) {
	n := newNetworkOf(smallClusterPeers + 1)
	n.stall(never, func(Path) bool { return true })
	if asked := slices.Compact(n.asked); len(asked) != smallClusterPeers {
		t.Errorf("in a small cluster, only %v were asked", asked)
	}
	n = newWideNetwork()
	n.stall(never, inZone0)
	n.stall(never, func(p Path) bool { return inZone0(p) || p.Node == 98 })
	if !slices.Contains(n.asked, 98) {
		t.Error("a link that has failed by itself waits for the sample of a zone")
	}
}
