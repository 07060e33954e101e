package raftgroup

import (
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/kiloraft/kiloraft/shard"
)

// stall makes some links lose everything but raft's messages for two of every three requests for support. No support ends.
func (c *cluster) stall(link func(from, to shard.NodeID) bool) {
	const interval = defaultSupportDuration / supportRequests
	c.filter = func(from, to shard.NodeID, e *envelope) bool {
		return e.isRaft() || !link(from, to) || c.env.Now()%(3*interval) < interval
	}
}

// resignations runs the cluster for d, and counts how often a node has resigned.
func (c *cluster) resignations(n *testNode, d time.Duration) (count int) {
	was := false
	c.within(d, func() bool {
		is := n.host.support.resigned.Load()
		if is && !was {
			count++
		}
		was = is
		return false
	})
	return count
}

// With the default election timeout the peers suspect the node, and replace its leaders, before it can resign.
func TestNodeWithBadLinksIsSuspected(t *testing.T) { loseLeaderOverBadLinks(t, 0, 0) }

func TestNodeWithBadLinksResigns(t *testing.T) { loseLeaderOverBadLinks(t, defaultSupportDuration, 1) }

func loseLeaderOverBadLinks(t *testing.T, electionTimeout time.Duration, resignations uint64) {
	c := newCluster(t, 301, 3)
	c.config = func(cfg *Config) { cfg.ElectionTimeout = electionTimeout }
	l, _, _ := c.startShard()
	c.stall(func(from, to shard.NodeID) bool { return from == l.id || to == l.id })
	if !c.within(7*time.Second, func() bool { return c.leader(5) != nil && c.leader(5) != l }) {
		t.Fatal("the node still leads")
	}
	if n := l.host.Stats().Resignations; n != resignations {
		t.Errorf("it counts %d resignations", n)
	}
	next := c.leader(5)
	if c.within(time.Minute, func() bool { return c.leader(5) != next }) {
		t.Error("its successor was replaced, too")
	}
}

func TestOneBadLinkMakesNobodyResign(t *testing.T) {
	c := newCluster(t, 302, 3)
	l, a, _ := c.startShard()
	c.stall(func(from, to shard.NodeID) bool { return from+to == l.id+a.id })
	if n := c.resignations(l, time.Minute); n > 0 || c.leader(5) != l {
		t.Errorf("the leader's node has resigned %d times", n)
	}
}

func TestOneSilenceMakesNobodyResign(t *testing.T) {
	c := newCluster(t, 303, 3)
	l, _, _ := c.startShard()
	c.isolate(l.id)
	n := c.resignations(l, 8*time.Second)
	c.heal()
	if n += c.resignations(l, 20*time.Second); n > 0 {
		t.Errorf("the node has resigned %d times", n)
	}
}

func TestResigningGetsRareIfTheLinksStayBad(t *testing.T) {
	c := newCluster(t, 304, 3)
	l, _, _ := c.startShard()
	c.stall(func(from, to shard.NodeID) bool { return from == l.id || to == l.id })
	early := c.resignations(l, 6*time.Minute)
	if late := c.resignations(l, 10*time.Minute); early < 3 || late > 2 {
		t.Errorf("the node has resigned %d times in six minutes, and %d times in the next ten", early, late)
	}
	c.put(5, "k=w")
}

func TestNobodyResignsIfAllLinksAreBad(t *testing.T) {
	for nodes := 3; nodes <= 5; nodes++ {
		c := newCluster(t, 305, nodes)
		l, _, _ := c.startShard()
		c.stall(func(_, _ shard.NodeID) bool { return true })
		c.resignations(l, time.Minute)
		c.filter = nil // the nodes forget the fault at different times
		c.resignations(l, 20*time.Second)
		for _, n := range c.nodes {
			if count := n.host.Stats().Resignations; count > 0 {
				t.Errorf("node %d of %d has resigned %d times", n.id, nodes, count)
			}
		}
	}
}

// Nodes that stall together get no late answers. They must not make the one resign that runs.
func TestNodeThatHasStalledSaysDisturbed(t *testing.T) {
	c := newCluster(t, 306, 3)
	l, _, _ := c.startShard()
	s := &l.host.support
	c.resignations(l, 15*time.Second)
	s.resignation.askedAt -= time.Second
	for i, want := range []bool{false, true, false} {
		if s.isDisturbed(l.env.Now()) != want {
			t.Errorf("after %d s: disturbed is not %t", 6*i, want)
		}
		c.resignations(l, 6*time.Second)
	}
}

func TestResigningEndsACampaign(t *testing.T) {
	c := newCluster(t, 307, 3)
	l, a, b := c.startShard()
	var resigned shard.NodeID
	c.filter = func(from, to shard.NodeID, e *envelope) bool {
		for _, n := range []*testNode{a, b} {
			if resigned == 0 && to == n.id && e.msg.GetType() == raftpb.MsgPreVoteResp && !e.msg.GetReject() {
				resigned, n.host.support.resignation.left = to, resignFor
				n.host.support.resigned.Store(true)
			}
		}
		if from == resigned && e.msg.GetType() == raftpb.MsgVote {
			t.Error("the node that has resigned asks for votes")
		}
		return from != l.id && to != l.id
	}
	c.until("the third node leads", func() bool {
		next := c.leader(5)
		return next != nil && next != l && next.id != resigned
	})
}
