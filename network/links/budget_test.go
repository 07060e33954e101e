package links

import (
	"fmt"
	"log/slog"
	"slices"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/internal/env/envtest"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

// wideNetwork is what node 1 sees of 100 nodes. The zone of a node is its ID modulo 3.
type wideNetwork struct {
	*envtest.Env
	chooser     *Chooser
	delay       func(Path) time.Duration
	redials     bool // all connections keep breaking
	relays      map[shard.NodeID]shard.NodeID
	connections int
	nodes       shard.NodeID
	asked       []shard.NodeID // the peer of each question
}

func newWideNetwork() *wideNetwork { return newNetworkOf(100) }

func newNetworkOf(nodes shard.NodeID) *wideNetwork {
	n := &wideNetwork{nodes: nodes, Env: envtest.New(1), relays: map[shard.NodeID]shard.NodeID{}}
	n.chooser = NewChooser(Config{Node: 1, Locality: "1", Env: n.Env, Queue: n.Env, Dialer: n,
		Logger: slog.New(slog.DiscardHandler)})
	n.fail(never, func(Path) bool { return false })
	n.pass(time.Second)
	return n
}

func (n *wideNetwork) fail(delay time.Duration, fails func(Path) bool) {
	n.delay = func(p Path) time.Duration {
		if fails(p) {
			return delay
		}
		return prompt
	}
}

func (n *wideNetwork) Ask(p Path, timeout time.Duration, done func(bool)) {
	n.connections += 1 + int(min(p.Relay, 1))
	n.asked = append(n.asked, p.Node)
	d := n.delay(p)
	n.After(min(d, timeout), func() { done(d != refused && d < timeout) })
}

func (n *wideNetwork) Use(p Path) {
	n.relays[p.Node] = p.Relay
	if p.Relay == 0 {
		delete(n.relays, p.Node)
	}
}

func (n *wideNetwork) Dialed(string) bool { return n.redials }

func (n *wideNetwork) pass(d time.Duration) {
	for range d / tick {
		n.Advance(tick)
		var peers []Peer
		for id := shard.NodeID(2); id <= n.nodes; id++ {
			delay := n.delay(Path{Node: id, Relay: n.relays[id]})
			peers = append(peers, Peer{Node: id, Address: fmt.Sprint(id), Locality: shard.Locality(fmt.Sprint(id % 3)),
				Silent: delay == refused || delay > tick})
		}
		n.chooser.Update(peers)
	}
}

func inZone0(p Path) bool { return p.Node%3 == 0 }

func TestQuestionsDoNotGrowWithTheCluster(t *testing.T) {
	for name, fault := range map[string]func(n *wideNetwork){
		"a zone refuses":   func(n *wideNetwork) { n.fail(refused, inZone0) },
		"a zone is gone":   func(n *wideNetwork) { n.fail(never, inZone0) },
		"cut off":          func(n *wideNetwork) { n.fail(refused, func(Path) bool { return true }) },
		"all dialed again": func(n *wideNetwork) { n.redials = true },
		"overload": func(n *wideNetwork) {
			n.redials = true
			n.delay = func(p Path) time.Duration {
				return time.Duration(min(p.Relay, 1))*time.Second + time.Duration(n.Uint64()%uint64(3*time.Second))
			}
		},
	} {
		n := newWideNetwork()
		fault(n)
		n.pass(100 * time.Second)
		const overdraft = 20
		if n.connections == 0 || n.connections > 100*connectionsPerSecond+burstConnections+overdraft {
			t.Errorf("%s: %d connections in 100 s", name, n.connections)
		}
	}
}

func TestBrokenLinkIsRelayedWhileAZoneIsDown(t *testing.T) {
	cputest.Long(t)
	for _, delay := range []time.Duration{never, refused} {
		for down := tick; down < 40*time.Second; down += tick {
			n := newWideNetwork()
			n.fail(delay, inZone0)
			n.pass(down)
			n.fail(delay, func(p Path) bool { return inZone0(p) || (p.Node == 98 && p.Relay == 0) })
			n.pass(1500 * time.Millisecond)
			if len(n.relays) != 1 || n.relays[98] == 0 {
				t.Errorf("the zone is down for %v: relays %v", down, n.relays)
			}
		}
	}
}

func TestAllLinksToAZoneAreRelayedTogether(t *testing.T) {
	n := newWideNetwork()
	n.fail(never, func(p Path) bool { return inZone0(p) && p.Relay%3 != 2 })
	n.pass(1500 * time.Millisecond)
	if len(n.relays) != 33 {
		t.Errorf("%d of 33 links are relayed", len(n.relays))
	}
	failed := n.relays[3]
	n.pass(time.Minute)
	n.fail(never, func(p Path) bool { return p.Node == failed || p.Relay == failed || (inZone0(p) && p.Relay%3 != 2) })
	n.pass(4 * time.Second) // as for a single link, whose question on the direct path has to end first
	for id := shard.NodeID(3); id <= 100; id += 3 {
		if relay := n.relays[id]; relay == 0 || relay == failed {
			t.Errorf("node %d has relay %d after node %d has failed", id, relay, failed)
		}
	}
	n.fail(never, func(Path) bool { return false })
	n.pass(30 * time.Second)
	if len(n.relays) != 0 {
		t.Errorf("%d links are still relayed", len(n.relays))
	}
}

func TestPeerOfADeadZoneThatReturnsBehindABrokenLinkIsFound(t *testing.T) {
	n := newWideNetwork()
	n.fail(never, inZone0)
	n.pass(5 * time.Minute)
	n.fail(never, func(p Path) bool { return inZone0(p) && (p.Node != 51 || p.Relay == 0) })
	n.pass(30 * time.Second)
	if n.relays[51] == 0 {
		t.Error("it has no relay")
	}
}

func TestBrokenLinkGoesBeforeSuspectedOnes(t *testing.T) {
	n := newWideNetwork()
	n.redials = true
	n.fail(450*time.Millisecond, func(Path) bool { return true })
	n.pass(tick)
	n.redials = false
	n.fail(never, func(Path) bool { return false })
	n.pass(2 * tick)
	n.fail(never, func(p Path) bool { return p.Node == 98 && p.Relay == 0 })
	if n.pass(1500 * time.Millisecond); n.relays[98] == 0 {
		t.Error("it has no relay")
	}
}

func TestUrgentLinksGetTheBudgetFirst(t *testing.T) {
	const down, undecided, suspect, failed, failedToo = 2, 3, 4, 5, 6
	for left, want := range map[int][]shard.NodeID{
		burstConnections:    {failed, failedToo, suspect, undecided},
		reservedConnections: {failed, failedToo, suspect},
		10:                  {failed},
	} {
		n := newWideNetwork()
		n.pass(silenceMax)
		links := n.chooser.links
		for id, updates := range map[shard.NodeID]int{down: 9, undecided: 9, failed: 1, failedToo: 1} {
			links[id].peer.Silent, links[id].silentUpdates, links[id].answerAt = true, updates, 0
		}
		links[down].streak, links[suspect].suspect = decisiveTrials, true
		n.chooser.budget.spent = float64(burstConnections - left)
		n.chooser.askWithinBudget(n.chooser.sortedLinks()[:5], n.Now())
		if got := slices.Compact(n.asked); !slices.Equal(got, want) {
			t.Errorf("with %d connections left, %v were asked, want %v", left, got, want)
		}
	}
}

// The trials of a shared relay bypass the budget, so they need a prompt answer and are not repeated.
func TestRelayIsSharedSparingly(t *testing.T) {
	isBroken := func(p Path) bool { return inZone0(p) && p.Relay == 0 }
	n := newWideNetwork()
	n.delay = func(p Path) time.Duration {
		if isBroken(p) {
			return never
		}
		return prompt + time.Duration(min(p.Relay, 1))*promptMax
	}
	n.pass(4 * tick)
	if asked := slices.Compact(slices.Sorted(slices.Values(n.asked))); len(asked) > 2*sampledLinks+5 {
		t.Errorf("a slow relay was tried for %v", asked)
	}

	n = newWideNetwork()
	n.fail(refused, inZone0)
	n.pass(tick)
	winner, other := n.chooser.links[3], n.chooser.links[99]
	other.askAt = n.Now() + tick // so its trial has to wait for an Update
	for _, want := range []bool{true, false} {
		n.asked, n.chooser.budget.spent = nil, 10*burstConnections
		n.chooser.shareRelay(winner, Path{Node: 3, Relay: 2})
		n.pass(2 * retryMax)
		if got := slices.Contains(n.asked, 99); got != want {
			t.Errorf("the relay was tried: %v, want %v", got, want)
		}
	}
}
