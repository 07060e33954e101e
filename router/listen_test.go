package router_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/router"
	"github.com/kiloraft/kiloraft/router/routertest"
	"github.com/kiloraft/kiloraft/shard"
)

// replaceNodes moves every shard from the nodes 1 to 3 to 4 to 6, one node after the other, and
// calls replaced with the address of each that has left and the nodes that remain.
func replaceNodes(w *harness, replaced func(address string, left map[shard.NodeID]string)) {
	w.cluster.Change(func() { w.cluster.Nodes, w.cluster.Removed = 6, map[shard.NodeID]bool{} })
	nodes := map[shard.NodeID]string{}
	for id := range shard.NodeID(6) {
		nodes[id+1] = w.cluster.AddressOf(id + 1)
	}
	for old := shard.NodeID(1); old <= 3; old++ {
		w.cluster.Change(func() {
			for _, s := range w.cluster.Shards() {
				d := s.Descriptor.Clone()
				d.Replicas = slices.DeleteFunc(d.Replicas, func(m shard.Replica) bool { return m.Node == old })
				d.Replicas = append(d.Replicas, shard.Replica{ID: d.NextReplica, Node: old + 3, Role: shard.Voter})
				d.NextReplica++
				d.Epoch.ConfVersion++
				s.Descriptor = d
				s.Lead(d.NextReplica - 1)
			}
		})
		w.cluster.Publish()
		w.cluster.Change(func() { w.cluster.Removed[old] = true })
		delete(nodes, old)
		replaced(w.cluster.AddressOf(old), nodes)
	}
}

// newThreeOfSix returns a harness whose shards are on the nodes 1 to 3, and whose other nodes are
// not known to anybody yet.
func newThreeOfSix(t *testing.T) *harness {
	c := routertest.NewCluster(1, 3, 1)
	w := newHarness(t, c)
	for id := shard.NodeID(4); id <= 6; id++ {
		w.net.Place(c, id, c.AddressOf(id))
	}
	return w
}

// A client rests while every node of its cluster is replaced. It has a stream to one of them at a
// time, which tells it of the others.
func TestAnIdleClientFollowsItsCluster(t *testing.T) {
	for _, used := range []bool{true, false} {
		t.Run(fmt.Sprintf("used before %v", used), func(t *testing.T) {
			w := newThreeOfSix(t)
			if used {
				w.warm()
			}
			w.env.Advance(time.Minute)
			replaceNodes(w, func(left string, nodes map[shard.NodeID]string) {
				for id := range shard.NodeID(6) {
					w.net.SendNotice(w.cluster.AddressOf(id+1), false, nodes)
				}
				w.env.Advance(time.Second)
				w.net.Down[left] = true
				w.net.Break(left)
				w.env.Advance(3 * time.Minute)
				if w.net.Streams() == 0 {
					t.Error("the client has no stream")
				}
			})
			p := w.do(put("a", "v"), 0)
			p.ok()
			if p.took > time.Second {
				t.Errorf("it took %v", p.took)
			}
			if known := w.router.NodeAddresses(); known[1] != "" || known[2] != "" || known[6] == "" {
				t.Errorf("the client knows %v", known)
			}
		})
	}
}

// An idle client costs its cluster one stream, and nothing else.
func TestAnIdleClientIsQuiet(t *testing.T) {
	w := newHarness(t, routertest.NewCluster(1, 3, 1))
	w.env.Advance(10 * time.Minute)
	opened, infos := w.net.StreamsOpened, w.net.InfoRequests
	w.env.Advance(24 * time.Hour)
	if w.net.StreamsOpened != opened || w.net.InfoRequests != infos || w.net.Streams() != 1 {
		t.Errorf("in a day it opened %d streams, asked %d times and has %d streams", w.net.StreamsOpened-opened, w.net.InfoRequests-infos, w.net.Streams())
	}
}

// A node that stops says so. What was sent there is answered there, and the rest goes elsewhere: a
// write that must not be sent twice does not lose its answer.
func TestANodeThatLeavesAnswersWhatWasSent(t *testing.T) {
	w := newWarmHarness(t, 1, noRetries)
	leader := w.leaderOf("a")
	var all []*pending
	for i := range 50 {
		all = append(all, w.do(put(fmt.Sprint("a", i), "v"), 0))
		w.env.Advance(w.net.Latency / 10)
		if i == 20 {
			w.net.SendNotice(leader, true, w.router.NodeAddresses())
		}
		if i == 40 {
			w.cluster.Change(func() { // the hand-over
				s := w.cluster.ShardOf(shard.UserKey([]byte("a")))
				for _, m := range s.Descriptor.Replicas {
					if m.ID != s.Leader {
						s.Lead(m.ID)
						break
					}
				}
			})
		}
	}
	for _, p := range all {
		p.ok()
	}
	for _, address := range w.net.OpenAddresses() {
		if address == leader {
			t.Error("the stream to the node that leaves is still open")
		}
	}
	if n := w.router.Stats().RetriesUnanswered; n != 0 {
		t.Errorf("%d answers were lost", n)
	}
}

// A node that was elected is back, however long it was away: the router connects at once.
func TestAnElectedNodeIsConnectedAtOnce(t *testing.T) {
	w := newWarmHarness(t, 1)
	s := w.shardOf("a")
	old, _ := s.Descriptor.Replica(s.Leader)
	next := s.Descriptor.Replicas[0]
	if next.ID == old.ID {
		next = s.Descriptor.Replicas[1]
	}
	address := w.cluster.AddressOf(next.Node)
	w.net.Down[address] = true
	w.net.Break(address)
	for range 100 { // reads go to all replicas, so the router tries to connect again and again
		w.doWith(shard.Command{Kind: shard.KindGet, Key: shard.UserKey([]byte("a")), Revision: 1, AnyReplica: true}, router.Options{}).wait()
		w.env.Advance(200 * time.Millisecond)
	}
	w.net.Down[address] = false
	w.cluster.Change(func() { s.Lead(next.ID) })
	p := w.do(put("a", "v"), 0)
	p.ok()
	if p.took > 50*time.Millisecond {
		t.Errorf("it took %v", p.took)
	}
}

// A request for one node gets no hint from another one. So the router itself has to correct an old address.
func TestARequestForANodeFindsItsNewAddress(t *testing.T) {
	w := newHarness(t, routertest.NewCluster(1, 3, 1))
	w.env.Advance(time.Second)
	w.net.Down["old:7400"] = true
	w.router.AddNodeAddresses(map[shard.NodeID]string{3: "old:7400"})
	c := shard.Command{Kind: shard.KindFindLeased, Leases: &shard.LeaseRequest{Closed: 1}}
	w.router.DoWith(c, router.Options{Node: 3}, func(shard.Result, error) {})
	w.env.Advance(5 * time.Second)
	if got := w.router.NodeAddresses()[3]; got != w.cluster.AddressOf(3) {
		t.Errorf("node 3 is sought at %s", got)
	}
}
