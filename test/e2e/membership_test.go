package e2e

import (
	"fmt"
	"maps"
	"os"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/placement"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/test/internal/localcluster"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

// balanced reports whether every shard has as many voters as placement wants and no other
// replica, and the nodes' numbers of replicas differ by at most 2.
func (c *cluster) balanced(nodes int) bool {
	replicas := map[uint64]int{}
	for _, s := range c.shardList() {
		if !s.HasVoters((placement.Limits{}).VotersWanted(shard.ID(s.ID), nodes)) {
			return false
		}
		for _, r := range s.Replicas {
			replicas[r.Node]++
		}
	}
	counts := slices.Collect(maps.Values(replicas))
	return len(counts) == nodes && slices.Max(counts)-slices.Min(counts) <= 2
}

// onlyVoters reports whether every shard has a leader and all replicas are voters, so that no
// membership change is under way.
func (c *cluster) onlyVoters() bool {
	return !slices.ContainsFunc(c.shardList(), func(s localcluster.Shard) bool { return s.Leader == 0 || !s.HasVoters(len(s.Replicas)) })
}

// waitReplaced waits until every shard has three replicas and none on a node.
func (c *cluster) waitReplaced(node uint64) {
	c.t.Helper()
	c.waitFor(60*time.Second, fmt.Sprintf("the replicas of node %d are replaced", node), func() bool {
		return !slices.ContainsFunc(c.shardList(), func(s localcluster.Shard) bool { return s.HasReplicaOn(node) || len(s.Replicas) != 3 })
	})
}

// TestGrowAndShrinkUnderLoad grows a cluster from one node to three and to five. Then it
// shrinks it to three by moves, drains and decommissions. Clients write and read all the time,
// and no operation fails.
func TestGrowAndShrinkUnderLoad(t *testing.T) {
	cputest.Long(t)
	t.Parallel()
	c := startCluster(t, 1, 8)
	w := c.startWorkload(6)
	started := time.Now()
	logStep := func(step string) {
		t.Logf("%5.1f s: %s, %d operations", time.Since(started).Seconds(), step, w.ops.Load())
	}
	logStep("one node")
	for range 2 {
		c.addNode("--insecure").start()
	}
	c.waitHealthy()
	logStep("three nodes")
	for range 2 {
		c.addNode("--insecure").start()
	}
	c.waitHealthy()
	c.waitFor(60*time.Second, "the replicas are balanced over five nodes", func() bool { return c.balanced(5) })
	logStep("five nodes")

	// Move shards away from their leaders' nodes. Rebalancing is off: what is balanced by the
	// number of replicas may not be balanced by bytes, and placement would move more.
	c.stopRebalancing()
	time.Sleep(3 * time.Second) // nodes follow a setting within seconds
	for i := range 3 {
		c.waitFor(60*time.Second, "all replicas are voters", c.onlyVoters)
		s := c.shardList()[1+i]
		var target uint64
		for _, n := range c.nodeList() {
			if !s.HasReplicaOn(n.ID) {
				target = n.ID
			}
		}
		c.mustRun(nil, "shard", "move", fmt.Sprint(s.ID), "--from", fmt.Sprint(s.Leader), "--to", fmt.Sprint(target), "--timeout", "60s")
	}
	c.mustRun(nil, "settings", "set", "placement.rebalance", "true")
	logStep("three moves")

	// Drain, stop and start a node, as in a rolling restart.
	second := c.nodeID(c.Nodes[1])
	c.mustRun(nil, "node", "drain", fmt.Sprint(second), "--timeout", "60s")
	for _, s := range c.shardList() {
		if s.Leader == second {
			t.Errorf("shard %d is led by the drained node", s.ID)
		}
	}
	c.Nodes[1].signal(syscall.SIGTERM)
	c.Nodes[1].start()
	c.waitHealthy()
	c.waitFor(30*time.Second, "the drained node serves again", func() bool { return c.node(second).State == "serving" })
	logStep("a restart of a drained node")

	// Decommission two nodes, one of which created the cluster.
	for _, i := range []int{0, 3} {
		p := c.Nodes[i]
		id := c.nodeID(p)
		c.mustRun(nil, "node", "decommission", fmt.Sprint(id), "--timeout", "90s")
		logStep(fmt.Sprintf("node %d decommissioned", id))
		p.waitExit()
		expectFailure(t, run(t, "", p.Args()...), 1, "decommissioned", "empty store")
	}
	c.Nodes = []*process{c.Nodes[1], c.Nodes[2], c.Nodes[4]}
	c.waitHealthy()
	if !c.balanced(3) {
		t.Errorf("the replicas are not balanced over three nodes: %+v", c.shardList())
	}
	if n := len(c.nodeList()); n != 3 {
		t.Errorf("%d nodes are listed", n)
	}
	w.finish(t)
}

// TestWipedNodeIsReplaced deletes the store of a node. The node joins again with a new ID, and
// the replicas of the old ID are replaced under load, without a failed operation. Then the old
// ID is decommissioned.
func TestWipedNodeIsReplaced(t *testing.T) {
	cputest.Long(t)
	t.Parallel()
	c := startCluster(t, 3, 8)
	c.mustRun(nil, "settings", "set", "placement.dead_after", "5s")
	w := c.startWorkload(4)
	wiped := c.Nodes[2]
	old := c.nodeID(wiped)
	wiped.Kill()
	if err := os.RemoveAll(wiped.Store); err != nil {
		t.Fatal(err)
	}
	wiped.start()
	c.waitReplaced(old)
	if n := c.node(old); !n.Dead || n.Live {
		t.Errorf("the old ID is listed as %+v", n)
	}
	if id := c.nodeID(wiped); id == old {
		t.Errorf("the wiped node got its old ID %d", id)
	}
	c.mustRun(nil, "node", "decommission", fmt.Sprint(old), "--timeout", "60s")
	c.waitHealthy()
	w.finish(t)
}

// TestReturningNodeDropsReplacedReplicas restarts a dead node after all its replicas were
// replaced. The node removes them, and can get new ones.
func TestReturningNodeDropsReplacedReplicas(t *testing.T) {
	cputest.Long(t)
	t.Parallel()
	c := startCluster(t, 4, 6)
	c.mustRun(nil, "settings", "set", "placement.dead_after", "5s")
	c.waitFor(60*time.Second, "the fourth node has its share of the replicas", func() bool { return c.balanced(4) })
	c.stopRebalancing()
	dead := c.Nodes[3]
	id := c.nodeID(dead)
	dead.Kill()
	c.waitReplaced(id)
	dead.start()
	c.waitHealthy()
	c.waitFor(60*time.Second, "the returned node has no replicas", func() bool { n := c.node(id); return n.Live && n.Shards == 0 })
	c.mustRun(nil, "shard", "move", "2", "--from", fmt.Sprint(c.shardList()[1].Replicas[0].Node), "--to", fmt.Sprint(id), "--timeout", "60s")
	c.mustRun(nil, "kv", "put", "after", "the move")
}
