package router_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/router"
	"github.com/kiloraft/kiloraft/router/routertest"
	"github.com/kiloraft/kiloraft/shard"
)

const balancer = "balancer:7400"

// relayNetwork is a network with relays. The path to a node through an endpoint has an address of its own, so
// that it can fail by itself.
type relayNetwork struct {
	*routertest.Network
	refusal error // of every relay; nil: they work
	probes  int
	leaving map[string]func() // of the last stream on each path
}

func pathTo(endpoint string, n shard.NodeID) string { return fmt.Sprintf("%s/%d", endpoint, n) }

func (n *relayNetwork) OpenRelayed(relay router.Relay, h router.StreamHandler, leaving func()) router.Stream {
	n.leaving[pathTo(relay.Endpoint, relay.Node)] = leaving
	return n.Open(pathTo(relay.Endpoint, relay.Node), h)
}

func (n *relayNetwork) InfoRelayed(relay router.Relay, timeout time.Duration, done func(router.Info, error)) {
	n.probes++
	if n.refusal != nil {
		n.Env.After(n.Latency, func() { done(router.Info{}, n.refusal) })
		return
	}
	n.Info(pathTo(relay.Endpoint, relay.Node), timeout, done)
}

// relayHarness is a cluster of three nodes and six shards. Every endpoint leads to node 2, and relays.
type relayHarness struct {
	*harness
	relays *relayNetwork
}

func newRelayHarness(t *testing.T, endpoints []string, change ...func(*router.Config)) *relayHarness {
	cluster, relays := routertest.NewCluster(1, 3, 6), &relayNetwork{leaving: map[string]func(){}}
	return &relayHarness{relays: relays, harness: newHarness(t, cluster, append(change, func(c *router.Config) {
		relays.Network = c.Dialer.(*routertest.Network)
		c.Dialer, c.Endpoints = relays, endpoints
		for _, endpoint := range endpoints {
			relays.Place(cluster, 2, endpoint)
			for n := shard.NodeID(1); n <= 3; n++ {
				relays.Place(cluster, n, pathTo(endpoint, n))
			}
		}
	})...)}
}

// setAll puts the nodes' own addresses into a set of faults, or takes them out.
func (w *relayHarness) setAll(faults map[string]bool, on bool) {
	for n := shard.NodeID(1); n <= 3; n++ {
		faults[w.cluster.AddressOf(n)] = on
	}
}

func (w *relayHarness) leaderNode(key string) shard.NodeID {
	s := w.shardOf(key)
	m, _ := s.Descriptor.Replica(s.Leader)
	return m.Node
}

// expectRelayed checks how many of the open streams are relayed.
func (w *relayHarness) expectRelayed(want int) {
	w.t.Helper()
	open := w.net.OpenAddresses()
	if relayed := slices.DeleteFunc(slices.Clone(open), func(a string) bool { return !strings.Contains(a, "/") }); len(open) != 3 || len(relayed) != want {
		w.t.Fatalf("streams are open to %v, want three, of which %d are relayed", open, want)
	}
}

func TestUnreachableNodesAreRelayed(t *testing.T) {
	for name, test := range map[string]struct {
		cut     func(*relayHarness)
		within  time.Duration
		relayed int
	}{
		"reachable":       {func(*relayHarness) {}, 10 * time.Millisecond, 0},
		"refused":         {func(w *relayHarness) { w.setAll(w.net.Down, true) }, 20 * time.Millisecond, 3},
		"dropped":         {func(w *relayHarness) { w.setAll(w.net.Silent, true) }, 350 * time.Millisecond, 3},
		"one of them":     {func(w *relayHarness) { w.net.Down[w.leaderOf("a")] = true }, 20 * time.Millisecond, 1},
		"all lead to one": {func(w *relayHarness) { w.placeAll(w.cluster, func(shard.NodeID) shard.NodeID { return 2 }) }, 20 * time.Millisecond, 2},
		"another cluster": {func(w *relayHarness) {
			w.placeAll(routertest.NewCluster(2, 3, 1), func(n shard.NodeID) shard.NodeID { return n })
		}, 350 * time.Millisecond, 3},
	} {
		t.Run(name, func(t *testing.T) {
			w := newRelayHarness(t, []string{balancer})
			test.cut(w)
			first := w.do(put("a", "1"), 0)
			if first.ok(); first.took > test.within {
				t.Errorf("the first write takes %v", first.took)
			}
			w.warm()
			w.env.Advance(time.Minute)
			w.expectRelayed(test.relayed)
			if test.relayed == 0 && w.relays.probes > 0 {
				t.Errorf("%d relays were probed", w.relays.probes)
			}
			if name == "another cluster" {
				w.net.Errors = nil // its nodes refuse the handshake
			}
		})
	}
}

// placeAll puts other nodes at the nodes' own addresses.
func (w *relayHarness) placeAll(c *routertest.Cluster, instead func(shard.NodeID) shard.NodeID) {
	for n := shard.NodeID(1); n <= 3; n++ {
		w.net.Place(c, instead(n), w.cluster.AddressOf(n))
	}
}

func TestDirectOnlyProbesNoRelay(t *testing.T) {
	w := newRelayHarness(t, []string{balancer}, func(c *router.Config) { c.DirectOnly = true })
	w.setAll(w.net.Down, true)
	if w.do(get("a"), time.Second).fails([]error{context.DeadlineExceeded}); w.relays.probes > 0 {
		t.Errorf("%d relays were probed", w.relays.probes)
	}
}

// Without retries a write fails if its answer is lost. Some write is always outstanding.
func TestPathsChangeWithoutLosingAnAnswer(t *testing.T) {
	const second = "second:7400"
	w := newRelayHarness(t, []string{balancer, second}, noRetries)
	w.net.Latency = 20 * time.Millisecond
	w.setAll(w.net.Down, true)
	w.warm()
	writeFor := func(d time.Duration) {
		var writes []*pending
		for i := range int(d / (7 * time.Millisecond)) {
			writes = append(writes, w.do(put(string([]byte{byte(i * 41)}), "v"), 0))
			w.env.Advance(7 * time.Millisecond)
		}
		for _, p := range writes {
			p.ok()
		}
	}
	old := slices.Clone(w.net.OpenAddresses())
	w.env.After(100*time.Millisecond, w.relays.leaving[old[0]])
	writeFor(time.Second)
	if w.expectRelayed(3); slices.Contains(w.net.OpenAddresses(), old[0]) {
		t.Errorf("the stream through the relay that leaves is still open: %v", w.net.OpenAddresses())
	}
	w.setAll(w.net.Down, false)
	writeFor(11 * time.Second)
	w.expectRelayed(0)
}

func TestUnansweredRequestPostponesTheDirectPath(t *testing.T) {
	w := newRelayHarness(t, []string{balancer})
	w.setAll(w.net.Down, true)
	w.warm()
	path := pathTo(balancer, w.leaderNode("a"))
	w.net.LosesAnswers[path], w.net.Slow[path] = true, true
	stuck := w.do(get("a"), 30*time.Second)
	w.env.Advance(10 * time.Millisecond)
	w.net.LosesAnswers[path] = false
	w.setAll(w.net.Down, false)
	for !stuck.done {
		p := w.do(get("a"), 0)
		if p.ok(); p.took > 520*time.Millisecond {
			t.Fatalf("a read waits for %v", p.took)
		}
		w.env.Advance(100 * time.Millisecond)
	}
	w.expectRelayed(1)
	w.env.Advance(11 * time.Second)
	w.expectRelayed(0)
}

// The first attempt is delayed in a relay that hangs, and arrives after the second one has taken effect.
func TestWriteThroughAHangingRelayTakesEffectOnce(t *testing.T) {
	w := newRelayHarness(t, []string{balancer})
	w.setAll(w.net.Down, true)
	w.warm()
	w.net.Stall(pathTo(balancer, w.leaderNode("a")))
	p := w.do(put("a", "1"), 0)
	if p.ok(); p.took > 3*time.Second {
		t.Errorf("the write takes %v", p.took)
	}
	w.do(put("a", "2"), 0).ok()
	w.net.Release()
	if got := w.do(get("a"), 0).ok().Value; string(got) != "2" {
		t.Errorf("the value is %q", got)
	}
}

func TestAnotherEndpointRelaysIfOneFails(t *testing.T) {
	endpoints := []string{balancer, "second:7400"}
	for _, dead := range endpoints {
		w := newRelayHarness(t, endpoints)
		w.setAll(w.net.Down, true)
		w.warm()
		for n := shard.NodeID(1); n <= 3; n++ {
			w.net.Down[pathTo(dead, n)] = true
			w.net.Break(pathTo(dead, n))
		}
		w.warm()
		w.expectRelayed(3)
	}
}

func TestRelaysAreRarelyProbedForADeadNode(t *testing.T) {
	w := newRelayHarness(t, []string{balancer})
	w.warm()
	w.net.Down[w.leaderOf("a")], w.net.Down[pathTo(balancer, w.leaderNode("a"))] = true, true
	w.net.Break(w.leaderOf("a"))
	w.do(get("a"), 55*time.Second).fails([]error{context.DeadlineExceeded})
	if w.relays.probes == 0 || w.relays.probes > 12 {
		t.Errorf("%d relays were probed", w.relays.probes)
	}
}

func TestGivingUpNamesTheNodesThatAreNotReached(t *testing.T) {
	cutOff := func(w *relayHarness, nodes ...shard.NodeID) {
		for _, n := range nodes {
			w.net.Down[w.cluster.AddressOf(n)], w.net.Down[pathTo(balancer, n)] = true, true
			w.net.Break(w.cluster.AddressOf(n))
		}
	}
	loseMajority := func(w *relayHarness) {
		cutOff(w, 1, 3)
		w.cluster.Answer = func(_ shard.NodeID, q *shard.Request, _ *shard.Command) (shard.Response, bool) {
			return shard.Response{Err: &shard.NotLeaderError{Shard: q.Target.Shard}}, true
		}
	}
	for name, test := range map[string]struct {
		prepare func(*relayHarness)
		want    []string
	}{
		"no majority, and no route": {loseMajority, []string{"the meta shard", "needs a quorum of its 3 voters, but this client can reach only 1", "node 1 (", "node 3 (", "connection refused"}},
		"no majority":               {func(w *relayHarness) { w.do(get("\x01"), 0).ok(); loseMajority(w) }, []string{"shard 2 needs a quorum of its 3 voters"}},
		"no leader": {func(w *relayHarness) {
			w.cluster.Answer = func(_ shard.NodeID, q *shard.Request, _ *shard.Command) (shard.Response, bool) {
				return shard.Response{Err: &shard.NotLeaderError{Shard: q.Target.Shard}}, true
			}
		}, []string{"the meta shard", "leader"}},
		"the leader alone": {func(w *relayHarness) { w.warm(); cutOff(w, w.leaderNode("\x01")) }, []string{"shard 2 has a leader that this client cannot reach"}},
		"nodes hang": {func(w *relayHarness) {
			w.setAll(w.net.Silent, true)
			for n := shard.NodeID(1); n <= 3; n++ {
				w.net.Silent[pathTo(balancer, n)] = true
			}
		}, []string{"this client can reach only 1", "did not complete the handshake", "no response yet"}},
		"relays refuse": {func(w *relayHarness) {
			w.setAll(w.net.Down, true)
			w.relays.refusal = errors.New("an earlier release")
		}, []string{"no voter that this client can reach", "connection refused, and through " + balancer + ": an earlier release"}},
		"no endpoint": {func(w *relayHarness) { w.net.Down[balancer] = true }, []string{"no endpoint has answered: " + balancer + ": connection refused"}},
	} {
		t.Run(name, func(t *testing.T) {
			w := newRelayHarness(t, []string{balancer})
			test.prepare(w)
			p := w.do(get("\x01"), 3*time.Second)
			p.fails([]error{context.DeadlineExceeded})
			for _, want := range test.want {
				if !strings.Contains(p.err.Error(), want) {
					t.Errorf("%q does not say %q", p.err, want)
				}
			}
		})
	}
}
