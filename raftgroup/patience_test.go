package raftgroup

import (
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/shard"
)

// startLikeEtcd starts three nodes that wait 8 s for the meta shard's leader. That node leads shard 5 too.
func startLikeEtcd(t testing.TB, seed uint64) (c *activeCluster, leader, a, b *testNode) {
	c = newActiveCluster(t, seed, 3, func(cfg *Config) {
		cfg.ElectionTimeout, cfg.WaitsOnlyForMetaLeader = 8*time.Second, true
	})
	c.bootstrap(shard.MetaID, 1, 2, 3)
	leader, a, b = c.startSettled()
	c.leadMetaBy(leader)
	c.runFor(time.Second)
	return c, leader, a, b
}

func (c *cluster) leadMetaBy(n *testNode) {
	if leader := c.waitLeader(shard.MetaID); leader != n {
		leader.transfer(shard.MetaID, c.replicaOn(shard.MetaID, n.id))
		c.until("the meta shard's leader has moved", func() bool { return c.leader(shard.MetaID) == n })
	}
}

// dropRequestsOf loses a node's requests for support, and nothing else.
func (c *cluster) dropRequestsOf(n *testNode) {
	c.filter = func(from, _ shard.NodeID, e *envelope) bool {
		return from != n.id || e.support.incarnation == 0 || e.support.epoch != 0
	}
}

// outlastsAnOutage cuts a node off for 7 s, and reports whether the meta shard's term has lasted.
func (c *cluster) outlastsAnOutage(n *testNode) bool {
	term := n.group(shard.MetaID).Term()
	c.isolate(n.id)
	n.propose(shard.MetaID, "k=w") // the group stays awake
	c.runFor(7 * time.Second)
	c.heal()
	c.filter = nil
	c.runFor(2 * time.Second)
	return c.leader(shard.MetaID) == n && n.group(shard.MetaID).Term() == term
}

// mustReplaceWithin requires that another node leads shard 5 after a time, and that no two leases have overlapped.
func (c *cluster) mustReplaceWithin(leader *testNode, within time.Duration) {
	c.t.Helper()
	if err := c.replacedWithoutConflict(leader, within); err != nil || c.leader(5) == nil {
		c.t.Errorf("no successor within %v, or a conflict: %v", within, err)
	}
}

func TestLongTimeoutAppliesToTheMetaLeader(t *testing.T) {
	c, l, _, _ := startLikeEtcd(t, 410)
	if !c.outlastsAnOutage(l) || c.leader(5) != l {
		t.Error("an outage below the election timeout has cost the meta shard's leader a shard")
	}
}

func TestLongTimeoutSparesOtherNodes(t *testing.T) {
	c, l, a, _ := startLikeEtcd(t, 411)
	c.leadMetaBy(a)
	c.runFor(time.Second)
	c.isolate(l.id)
	c.mustReplaceWithin(l, 1600*time.Millisecond)
}

// The followers of a leader that hears nothing keep their promises, so it must not wait for the long timeout either.
func TestLongTimeoutSparesADeafNode(t *testing.T) {
	c, l, a, _ := startLikeEtcd(t, 412)
	c.leadMetaBy(a)
	c.runFor(time.Second)
	c.filter = func(_, to shard.NodeID, _ *envelope) bool { return to != l.id }
	l.propose(5, "k=w")
	c.mustReplaceWithin(l, 4*time.Second)
}

// In both cases, the meta shard's leader changes after the node's last request for support.
func TestLongTimeoutFollowsTheMetaLeader(t *testing.T) {
	t.Run("the old leader loses it", func(t *testing.T) {
		c, l, a, _ := startLikeEtcd(t, 413)
		c.dropRequestsOf(l)
		c.leadMetaBy(a)
		c.isolate(l.id)
		c.filter = func(_, _ shard.NodeID, e *envelope) bool { return e.missed == 0 } // no support ends early
		c.mustReplaceWithin(l, 3*time.Second)
	})
	t.Run("the new leader gets it", func(t *testing.T) {
		c, _, a, _ := startLikeEtcd(t, 414)
		c.dropRequestsOf(a)
		c.leadMetaBy(a)
		c.runFor(50 * time.Millisecond)
		if !c.outlastsAnOutage(a) {
			t.Error("the new leader was replaced before the election timeout")
		}
	})
}
