package router_test

import (
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/router"
	"github.com/kiloraft/kiloraft/router/routertest"
	"github.com/kiloraft/kiloraft/shard"
)

// failoverHarness has a client with one stream, to the leader of the only user shard and of the meta shard.
type failoverHarness struct {
	*harness
	leader shard.NodeID
	others []shard.NodeID
}

func newFailoverHarness(t *testing.T) *failoverHarness {
	w := &failoverHarness{harness: newHarness(t, routertest.NewCluster(1, 3, 1)), leader: 3, others: []shard.NodeID{1, 2}}
	w.cluster.Change(func() {
		w.lead(w.shardOf("a"), w.leader)
		w.lead(w.cluster.Shards()[0], w.leader)
	})
	w.do(put("a", "v"), 0).ok()
	if n := w.net.Streams(); n != 1 {
		t.Fatalf("%d streams", n)
	}
	return w
}

func (w *failoverHarness) lead(s *routertest.Shard, node shard.NodeID) {
	replica, _ := s.Descriptor.ReplicaOn(node)
	s.Lead(replica.ID)
}

// report makes nodes tell their clients which nodes are unreachable.
func (w *failoverHarness) report(senders []shard.NodeID, unreachable ...shard.NodeID) {
	for _, id := range senders {
		w.net.SendUnreachable(w.cluster.AddressOf(id), unreachable...)
	}
	w.env.Advance(time.Millisecond)
}

func (w *failoverHarness) hang() { w.net.Silent[w.cluster.AddressOf(w.leader)] = true }

func TestNoticeEndsTheWaitForASilentNode(t *testing.T) {
	w := newFailoverHarness(t)
	w.report([]shard.NodeID{w.leader})
	before := w.writesApplied()
	w.hang()
	write := w.do(put("a", "w"), 0)
	w.env.Advance(400 * time.Millisecond)
	w.report(w.others, w.leader)
	w.cluster.Change(func() { w.lead(w.shardOf("a"), 2) })
	if write.ok(); write.took > 450*time.Millisecond {
		t.Errorf("the write took %v", write.took)
	}
	if n := w.writesApplied() - before; n != 1 {
		t.Errorf("the write took effect %d times", n)
	}
	if n := len(w.router.NodeAddresses()); n != 3 {
		t.Errorf("after a notice without addresses the router knows %d nodes", n)
	}
}

func TestNoticeShortensBackoffs(t *testing.T) {
	w := newFailoverHarness(t)
	w.net.Down[w.cluster.AddressOf(w.leader)] = true
	w.net.Break(w.cluster.AddressOf(w.leader))
	var reads []*pending
	for range 20 {
		reads = append(reads, w.do(get("a"), 0))
	}
	w.env.Advance(900 * time.Millisecond)
	w.report(w.others, w.leader)
	w.cluster.Change(func() { w.lead(w.shardOf("a"), 2) })
	for _, read := range reads {
		if read.ok(); read.took > 950*time.Millisecond {
			t.Errorf("a read took %v", read.took)
		}
	}
}

// A subscription of a quiet shard keeps the count of its backoffs from an earlier outage, as this read does.
func TestNoticeShortensLaterBackoffs(t *testing.T) {
	w := newFailoverHarness(t)
	w.cluster.Change(func() { w.shardOf("a").Lead(0) })
	read := w.do(get("a"), 0)
	w.env.Advance(2 * time.Second)
	w.hang()
	w.cluster.Change(func() { w.lead(w.shardOf("a"), w.leader) })
	w.env.Advance(time.Second)
	w.report(w.others, w.leader)
	w.env.Advance(5 * time.Millisecond)
	w.cluster.Change(func() { w.lead(w.shardOf("a"), 2) })
	if read.ok(); read.took > 3100*time.Millisecond {
		t.Errorf("the read took %v", read.took)
	}
}

// A new leader refuses requests until it has applied its first entry. A request that has waited long for the election
// must not sit out another long backoff then.
func TestNewTermShortensBackoffs(t *testing.T) {
	w := newFailoverHarness(t)
	s := w.shardOf("a")
	w.cluster.Change(func() { s.Lead(0) })
	read := w.do(get("a"), 0)
	w.env.Advance(2 * time.Second)
	replica, _ := s.Descriptor.ReplicaOn(2)
	w.router.LeaderChanged(s.Descriptor.ID, router.Leader{Replica: replica.ID, Node: 2}, s.Term+1)
	w.env.Advance(5 * time.Millisecond)
	w.cluster.Change(func() { w.lead(s, 2) })
	if read.ok(); read.took > 2050*time.Millisecond {
		t.Errorf("the read took %v", read.took)
	}
}

// Each outdated hint during an election ends the backoffs of all requests for the shard. That must not make their next
// ones longer.
func TestBackoffThatEndsEarlyDoesNotCount(t *testing.T) {
	w := newFailoverHarness(t)
	s := w.shardOf("a")
	term := s.Term
	w.cluster.Change(func() { s.Lead(0) })
	read := w.do(get("a"), 0)
	w.env.Advance(40 * time.Millisecond)
	for i := range 10 {
		hinted, _ := s.Descriptor.ReplicaOn(w.others[i%2])
		w.router.LeaderChanged(s.Descriptor.ID, router.Leader{Replica: hinted.ID, Node: hinted.Node}, term)
		w.env.Advance(3 * time.Millisecond)
	}
	w.cluster.Change(func() { w.lead(s, 2) })
	if read.ok(); read.took > 150*time.Millisecond {
		t.Errorf("the read took %v", read.took)
	}
}

func TestSecondStreamNeedsAReason(t *testing.T) {
	for _, c := range []struct {
		reports, silent bool
		want            int
	}{{true, false, 1}, {false, true, 1}, {true, true, 2}} {
		w := newFailoverHarness(t)
		if c.reports {
			w.report([]shard.NodeID{w.leader})
		}
		if c.silent {
			w.hang()
		}
		for range 18 {
			w.do(get("a"), 50*time.Millisecond)
			w.env.Advance(50 * time.Millisecond)
		}
		if n := w.net.Streams(); n != c.want {
			t.Errorf("%+v: %d streams", c, n)
		}
	}
}

// A node that was reported may return before it has lost its leaders.
func TestOnlyItsSenderWithdrawsAReport(t *testing.T) {
	w := newFailoverHarness(t)
	w.net.Break(w.cluster.AddressOf(w.leader))
	w.do(get("a"), 0).ok() // it has asked the others meanwhile
	w.report([]shard.NodeID{2}, w.leader)
	read := w.do(get("a"), 0)
	w.report([]shard.NodeID{1})
	w.env.Advance(500 * time.Millisecond)
	w.report([]shard.NodeID{2})
	if read.ok(); read.took < 500*time.Millisecond || read.took > 1100*time.Millisecond {
		t.Errorf("the read took %v", read.took)
	}
}
