package links

import (
	"log/slog"
	"slices"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/internal/env/envtest"
	"github.com/kiloraft/kiloraft/shard"
)

// network is what node 1 sees of its cluster. The tests are about its way to node 2.
type network struct {
	*envtest.Env
	chooser *Chooser
	peers   []Peer
	// delay says when a new connection to node 2 answers through a relay, or directly for 0.
	delay  func(relay shard.NodeID) time.Duration
	stuck  bool // the open connections are silent
	dialed bool
	narrow bool // probes pass where questions do not
	path   Path
	uses   int
	asked  []Path
}

const (
	prompt  = 5 * time.Millisecond
	never   = time.Hour
	refused = -1
	tick    = 500 * time.Millisecond
)

func newNetwork(localities ...shard.Locality) *network {
	n := &network{Env: envtest.New(1), delay: func(shard.NodeID) time.Duration { return prompt }}
	for i, locality := range localities[1:] {
		n.peers = append(n.peers, Peer{Node: shard.NodeID(i + 2), Address: string(rune('b' + i)), Locality: locality})
	}
	n.chooser = NewChooser(Config{Node: 1, Locality: localities[0], Env: n.Env, Queue: n.Env, Dialer: n,
		Logger: slog.New(slog.DiscardHandler)})
	n.pass(time.Second)
	return n
}

func (n *network) Ask(p Path, timeout time.Duration, done func(bool)) {
	if p.Node != 2 {
		done(false)
		return
	}
	n.asked = append(n.asked, p)
	d := n.delay(p.Relay)
	n.After(min(d, timeout), func() { done(d != refused && d < timeout) })
}

func (n *network) Use(p Path) { n.path, n.uses, n.stuck, n.dialed = p, n.uses+1, false, true }

func (n *network) Dialed(address string) (dialed bool) {
	if address == n.peers[0].Address {
		dialed, n.dialed = n.dialed, false
	}
	return dialed
}

func (n *network) pass(d time.Duration) {
	for range d / tick {
		n.Advance(tick)
		delay := n.delay(n.path.Relay)
		n.peers[0].Silent = n.stuck || delay == refused || (delay > tick && !n.narrow)
		n.chooser.Update(n.peers)
	}
}

// only lets node 2 answer promptly on some paths, and after d on the others.
func (n *network) only(d time.Duration, relays ...shard.NodeID) {
	n.delay = func(relay shard.NodeID) time.Duration {
		if slices.Contains(relays, relay) {
			return prompt
		}
		return d
	}
}

func (n *network) expect(t *testing.T, after time.Duration, relay shard.NodeID, uses int) {
	t.Helper()
	if n.pass(after); n.path.Relay != relay || n.uses != uses {
		t.Fatalf("at %v: relay %d after %d changes, want %d after %d", n.Now(), n.path.Relay, n.uses, relay, uses)
	}
}

func TestBrokenLinkIsRelayedUntilItHasWorkedForAWhile(t *testing.T) {
	for name, direct := range map[string]time.Duration{"cut": never, "refusing": refused} {
		t.Run(name, func(t *testing.T) {
			n := newNetwork("", "", "")
			n.only(direct, 3)
			n.expect(t, 1500*time.Millisecond, 3, 1)
			n.expect(t, time.Minute, 3, 1)
			if b := n.chooser.Broken(); len(b) != 1 || b[0].Node != 2 || b[0].Relay != 3 {
				t.Fatalf("broken links: %+v", b)
			}
			n.only(never, 0, 3)
			n.expect(t, 9*time.Second, 3, 1)
			n.expect(t, 5*time.Second, 0, 2)
			if b := n.chooser.Broken(); len(b) != 0 {
				t.Fatalf("broken links: %+v", b)
			}
			// It breaks again at once, and has to work for twice as long.
			n.only(direct, 3)
			n.expect(t, 2*time.Second, 3, 3)
			n.only(never, 0, 3)
			n.expect(t, 19*time.Second, 3, 3)
			n.expect(t, 5*time.Second, 0, 4)
		})
	}
}

func TestHealthyLinksCostNothing(t *testing.T) {
	n := newNetwork("", "", "")
	if n.expect(t, time.Minute, 0, 0); len(n.asked) > 0 {
		t.Errorf("asked on %v", n.asked)
	}
}

func TestDeadOrPausedPeerKeepsItsPath(t *testing.T) {
	for _, d := range []time.Duration{never, refused} {
		n := newNetwork("", "", "")
		n.only(d)
		n.expect(t, time.Minute, 0, 0)
	}
	// It may go on when the direct question has timed out, and the relayed one has not.
	for pause := time.Second; pause < 8*time.Second; pause += 300 * time.Millisecond {
		n := newNetwork("", "", "")
		end := n.Now() + pause
		n.delay = func(shard.NodeID) time.Duration { return max(0, end-n.Now()) + prompt }
		n.expect(t, 20*time.Second, 0, 0)
	}
}

func TestRelayThatFailsIsReplaced(t *testing.T) {
	n := newNetwork("", "", "", "")
	n.only(never, 3)
	n.expect(t, 2*time.Second, 3, 1)
	n.only(never, 4)
	n.expect(t, 4*time.Second, 4, 2)
	n.only(never, 0)
	n.expect(t, 4*time.Second, 0, 3)
}

func TestAllRelaysAreTriedAndAThirdLocalityFirst(t *testing.T) {
	n := newNetwork("a", "b", "a", "a", "b", "b", "c")
	n.only(never, 7)
	n.expect(t, 1500*time.Millisecond, 7, 1)
	n = newNetwork("", "", "", "", "", "", "")
	n.only(refused, 7)
	n.expect(t, 2*time.Second, 7, 1)
}

func TestSilentConnectionsAreMadeAnew(t *testing.T) {
	n := newNetwork("", "")
	n.pass(time.Minute)
	n.stuck = true
	n.expect(t, 1500*time.Millisecond, 0, 0)
	n.expect(t, 3*time.Second, 0, 1)
	n.stuck = true // perhaps a large frame crosses a slow link
	n.expect(t, 5*time.Second, 0, 1)
}

func TestPathOfANodeThatMovesIsForgotten(t *testing.T) {
	n := newNetwork("", "", "")
	n.only(never, 3)
	n.expect(t, 2*time.Second, 3, 1)
	n.peers[0].Address = "moved"
	n.only(never, 0, 3)
	n.expect(t, time.Second, 0, 2)
}

func TestPathThatCarriesOnlyProbesIsLeft(t *testing.T) {
	n := newNetwork("", "", "")
	n.narrow, n.dialed = true, true
	if n.expect(t, time.Minute, 0, 0); len(n.asked) != 1 {
		t.Errorf("after a dial on a good path, asked on %v", n.asked)
	}
	n.only(never) // no path is better, so the connections stay
	n.dialed = true
	n.expect(t, time.Minute, 0, 0)
	n.only(never, 3)
	n.dialed = true
	n.expect(t, 2*time.Second, 3, 1)
	if n.expect(t, 10*time.Minute, 3, 1); n.chooser.Detours() != 1 {
		t.Errorf("%d detours are counted", n.chooser.Detours())
	}
}

func TestFaultsOfAllLinksLengthenNoPause(t *testing.T) {
	n := newNetwork("", "", "")
	for i := range 6 {
		n.only(never)
		n.stuck, n.peers[1].Silent = true, true
		n.pass(3 * time.Second)
		n.only(never, 0, 3)
		n.peers[1].Silent = false
		n.expect(t, 4*time.Second, 0, i+1)
	}
}

func TestSlowLinkIsNotLeftAfterEachReturn(t *testing.T) {
	n := newNetwork("", "", "")
	n.only(time.Second, 3)
	n.narrow, n.dialed = true, true
	n.expect(t, 10*time.Minute, 0, 2)
}
