package sim

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/router"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

var replicaScripts = addScripts(map[string]scripted{
	"FiveReplicasLoseTwoNodes":   {fiveReplicasLoseTwo, withNodes(5)},
	"ReplicasLoweredUnderFaults": {replicasLoweredUnderFaults, withNodes(5)},
	"ShrinkToOneAndGrow":         {shrinkToOneAndGrow, withNodes(3)},
	"ShrinkWithCrashAtEachStep":  {shrinkWithCrashAtEachStep, withNodes(3)},
	"JoinerDiesHalfWay":          {joinerDiesHalfWay, withNodes(3)},
})

func TestReplicaScenarios(t *testing.T) {
	cputest.Long(t)
	runScripts(t, replicaScripts)
}

func withNodes(nodes int) func(*Config) {
	return func(cfg *Config) {
		cfg.Nodes, cfg.Workload.Think, cfg.Workload.RawClientInterval = nodes, 500*time.Millisecond, time.Second
	}
}

// untilVoters returns when all user shards have so many replicas, and all of them vote.
func (s *Script) untilVoters(voters int) {
	s.Until(fmt.Sprintf("all shards have %d voters", voters), func() bool {
		return !slices.ContainsFunc(s.run.cluster.shards(), func(d shard.Descriptor) bool {
			complete := len(d.Replicas) == countVoters(d.Replicas) && len(d.Replicas) >= voters
			return !complete || (d.ID != shard.MetaID && len(d.Replicas) > voters)
		})
	})
}

// requireService fails unless one batch can write to all shards soon.
func (s *Script) requireService() {
	const bound = 15 * time.Second
	served := false
	s.After(bound, func() {
		if !served {
			s.run.checker.Fail("not all shards serve within %v", bound)
		}
	})
	s.Fill(shard.UserSpan())
	served = true
}

// requestShrink asks a node to decommission another, until that is recorded.
func (s *Script) requestShrink(at *Node, id shard.NodeID) {
	recorded := false
	var ask func()
	ask = func() {
		if recorded {
			return
		}
		if at.Serving() {
			at.node.Catalog().Shrink(id, 0, func(_ router.NodeRecord, err error) { recorded = recorded || err == nil })
		}
		s.After(setRetryInterval, ask)
	}
	ask()
	s.Until("the decommission is recorded", func() bool { return recorded })
}

// isMember reports whether a node has registered, and was not removed.
func (s *Script) isMember(id shard.NodeID) bool {
	_, member := s.run.checker.versions.registeredAt[id]
	return member
}

func (s *Script) untilRegistered() {
	s.Until("all nodes have registered", func() bool {
		return !slices.ContainsFunc(s.run.cluster.nodes, func(n *Node) bool { return !n.staysDown && !s.isMember(n.ID) })
	})
}

func (s *Script) hasReplicas(id shard.NodeID) bool {
	return slices.ContainsFunc(s.run.cluster.shards(), func(d shard.Descriptor) bool {
		_, listed := d.ReplicaOn(id)
		return listed
	})
}

// erase ends a node for good. rejoin starts its successor.
func erase(n *Node) {
	n.loseDisk()
	n.staysDown = true
}

func rejoin(n *Node) {
	n.staysDown = false
	n.Start()
}

// powerCut restarts nodes without what they have not synced.
func powerCut(nodes []*Node) {
	for _, n := range nodes {
		n.crashIfUp(false, 50*time.Millisecond)
	}
	for _, n := range nodes {
		n.Start()
	}
}

// shrink decommissions the last of nodes. No later than the command may return, it erases that node and cuts the power
// of the others: they must not need its vote. step is called whenever the members of a shard have changed.
func (s *Script) shrink(nodes []*Node, step func()) {
	leaving, survivors := nodes[len(nodes)-1], nodes[:len(nodes)-1]
	id := leaving.ID
	changes := func() (sum uint64) {
		for _, d := range s.run.cluster.shards() {
			sum += d.Epoch.ConfVersion
		}
		return sum
	}
	s.requestShrink(survivors[0], id)
	for {
		before := changes()
		s.Until("the members of a shard change", func() bool { return changes() != before || !s.isMember(id) })
		if !s.hasReplicas(id) {
			break
		}
		s.Require(s.isMember(id), "node %d was removed while shards list it", id)
		step()
	}
	erase(leaving)
	powerCut(survivors)
	s.requireService()
	s.Until("the node is removed", func() bool { return !s.isMember(id) })
}

// fiveReplicasLoseTwo loses the meta shard's leader and another node for good. Then the cluster gives them up.
func fiveReplicasLoseTwo(s *Script) {
	c := s.run.cluster
	s.untilRegistered()
	c.setReplicas(5)
	s.untilVoters(5)
	s.Until("the meta shard has a leader", func() bool { return s.Leader(shard.MetaID) != nil })
	first := s.Leader(shard.MetaID)
	second := s.otherNode(first)
	lost, at := []shard.NodeID{first.ID, second.ID}, s.otherNode(first, second)
	erase(first)
	erase(second)
	s.requireService()
	for i, id := range lost {
		s.requestShrink(at, id)
		s.Until("the node is removed", func() bool { return !s.isMember(id) })
		s.untilVoters(4 - i)
	}
	s.requireService()
}

// replicasLoweredUnderFaults goes from five voters to three while nodes crash and are cut off.
func replicasLoweredUnderFaults(s *Script) {
	c, n := s.run.cluster, s.run.nemesis
	c.setReplicas(5)
	s.untilVoters(5)
	c.setReplicas(3)
	for voters := 5; voters > 3; voters-- {
		s.Until("a shard demotes a voter", func() bool {
			return slices.ContainsFunc(c.shards(), func(d shard.Descriptor) bool { return countVoters(d.Replicas) < voters })
		})
		n.crashNode()
		n.partition(n.randomNode(), 2*time.Second)
	}
	s.Until("no shard has more than three replicas", func() bool {
		surplus := false
		for _, d := range c.shards()[1:] {
			s.Require(countVoters(d.Replicas) >= 3, "shard %d has the replicas %v", d.ID, d.Replicas)
			surplus = surplus || len(d.Replicas) > 3
		}
		return !surplus
	})
}

// shrinkToOneAndGrow goes 3, 2, 1, 2, 3. With two voters, one of them is away for a while.
func shrinkToOneAndGrow(s *Script) {
	nodes := s.run.cluster.nodes
	s.untilRegistered()
	s.shrink(nodes, func() {})
	s.shrink(nodes[:2], func() {})
	rejoin(nodes[1])
	s.untilVoters(2)
	nodes[1].Crash(false, 50*time.Millisecond)
	s.Sleep(3 * time.Second)
	nodes[1].Start()
	s.requireService()
	rejoin(nodes[2])
	s.untilVoters(3)
}

// shrinkWithCrashAtEachStep cuts the power of the survivors as soon as any replica has applied a step.
func shrinkWithCrashAtEachStep(s *Script) {
	nodes := s.run.cluster.nodes
	s.untilRegistered()
	s.shrink(nodes, func() { powerCut(nodes[:2]) })
	s.shrink(nodes[:2], func() { powerCut(nodes[:1]) })
}

// joinerDiesHalfWay erases a node that is becoming the second voter, and one that is becoming the third.
func joinerDiesHalfWay(s *Script) {
	c := s.run.cluster
	nodes := c.nodes
	s.untilRegistered()
	s.shrink(nodes, func() {})
	s.shrink(nodes[:2], func() {})
	dies := func(n *Node, role shard.Role) {
		rejoin(n)
		s.Until(fmt.Sprintf("the joiner has a replica that is %v", role), func() bool {
			return slices.ContainsFunc(c.shards(), func(d shard.Descriptor) bool {
				r, listed := d.ReplicaOn(n.ID)
				return listed && r.Role == role
			})
		})
		id := n.ID
		erase(n)
		s.requireService()
		s.requestShrink(nodes[0], id)
		s.Until("the joiner is removed", func() bool { return !s.isMember(id) && !s.hasReplicas(id) })
	}
	dies(nodes[1], shard.Learner)
	rejoin(nodes[1])
	s.untilVoters(2)
	dies(nodes[2], shard.Incoming)
}
