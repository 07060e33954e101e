package sim

import (
	"slices"
	"testing"
	"time"

	etcdmember "github.com/kiloraft/kiloraft/etcd/member"
	"github.com/kiloraft/kiloraft/meta/catalog"
	"github.com/kiloraft/kiloraft/node"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

var memberScripts = addScripts(map[string]scripted{
	"MembersFoundThroughCrashes":     {membersFoundThroughCrashes, withMembers(3, 3)},
	"MembersGrowAndShrink":           {func(s *Script) { membersGrowAndShrink(s, false) }, withMembers(3, 1)},
	"MembersChangeThroughPowerCuts":  {func(s *Script) { membersGrowAndShrink(s, true) }, withMembers(3, 1)},
	"LoneFounderLosesItsDisk":        {loneFounderLosesItsDisk, withMembers(3, 1)},
	"FounderLosesItsDiskWhenReady":   {founderLosesItsDiskWhenReady, withMembers(3, 3)},
	"JoiningMemberLosesItsDisk":      {joiningMemberLosesItsDisk, withMembers(4, 3)},
	"TwoLostDisksFoundNoCluster":     {twoLostDisksFoundNoCluster, withMembers(3, 3)},
	"FiveMembersSurviveTheLossOfTwo": {fiveMembersSurviveTheLossOfTwo, withMembers(5, 3)},
})

func TestMemberScenarios(t *testing.T) {
	cputest.Long(t)
	runScripts(t, memberScripts)
}

func withMembers(nodes, founders int) func(*Config) {
	return func(cfg *Config) {
		withNodes(nodes)(cfg)
		cfg.Bootstrap, cfg.FoundedByList, cfg.Founders = new(true), true, founders
	}
}

func isReady(n *Node) bool {
	if !n.Serving() {
		return false
	}
	select {
	case <-n.node.Members().Ready():
		return true
	default:
		return false
	}
}

func (s *Script) untilReady(nodes ...*Node) {
	s.Until("the members are ready", func() bool {
		return !slices.ContainsFunc(nodes, func(n *Node) bool { return !isReady(n) })
	})
}

// changeMembers repeats a call at a node, as etcd's tools do, and returns with the step in which that node has
// applied a list that is as wanted. It calls step, unless that is nil, whenever the members of a shard have changed.
func (s *Script) changeMembers(at *Node, call func(*node.Members), over func(catalog.Roster) bool, step func()) {
	ended := false
	var repeat func()
	repeat = func() {
		if !ended && at.Serving() {
			call(at.node.Members())
		}
		if !ended {
			s.After(100*time.Millisecond, repeat)
		}
	}
	repeat()
	for !ended {
		before := s.membershipChanges()
		s.Until("the members have changed", func() bool {
			if at.Serving() {
				r, _ := node.StoredRoster(at.engine)
				ended = r != nil && over(r)
			}
			return ended || s.membershipChanges() != before
		})
		if !ended && step != nil {
			step()
		}
	}
}

func (s *Script) membershipChanges() (sum uint64) {
	for _, d := range s.run.cluster.shards() {
		sum += d.Epoch.ConfVersion
	}
	return sum
}

func listed(r catalog.Roster, n *Node) *catalog.Member {
	for i := range slices.Backward(r) {
		if etcdmember.IsAt(r[i].PeerURLs[0], n.Address) {
			return &r[i]
		}
	}
	return nil
}

func (s *Script) addMember(at, added *Node, learner bool) {
	add := func(m *node.Members) {
		m.Add(added.member().PeerURLs, learner, func(shard.NodeID, catalog.Roster, error) {})
	}
	s.changeMembers(at, add, func(r catalog.Roster) bool { return listed(r, added) != nil }, nil)
	rejoin(added)
}

// requireVotes fails unless every shard has the votes of the nodes, now.
func (s *Script) requireVotes(nodes ...*Node) {
	for _, d := range s.run.cluster.shards() {
		for _, n := range nodes {
			r, has := d.ReplicaOn(n.ID)
			s.Require(has && r.Role == shard.Voter,
				"%s is listed as a voter, and shard %d has %v", n.Name, d.ID, d.Replicas)
		}
	}
}

func ignoreRoster(catalog.Roster, error) {}

// removeMember erases the node as soon as it is unlisted, and cuts the power of the survivors.
func (s *Script) removeMember(leaving *Node, survivors []*Node, step func()) {
	id := leaving.ID
	s.changeMembers(survivors[0], func(m *node.Members) { m.Remove(id, ignoreRoster) },
		func(r catalog.Roster) bool { return r.Find(id) == nil }, step)
	s.Require(!s.hasReplicas(id), "member %d is unlisted while shards have its replicas", id)
	erase(leaving)
	powerCut(survivors)
	s.requireService()
}

// membersFoundThroughCrashes cuts the power of all nodes when one gets its identity, and when a shard changes.
func membersFoundThroughCrashes(s *Script) {
	nodes := s.run.cluster.nodes
	progress := func() uint64 {
		sum := s.membershipChanges()
		for _, n := range nodes {
			sum += uint64(n.ID)
		}
		return sum
	}
	for !slices.ContainsFunc(nodes, isReady) {
		before := progress()
		s.Until("the founding goes on", func() bool {
			return progress() != before || slices.ContainsFunc(nodes, isReady)
		})
		if progress() != before {
			powerCut(nodes)
		}
	}
	s.untilVoters(3)
	s.untilReady(nodes...)
}

// membersGrowAndShrink does what kubeadm does: learners join and are promoted, and the founder leaves first.
func membersGrowAndShrink(s *Script, powerCuts bool) {
	nodes := s.run.cluster.nodes
	cut := func(nodes []*Node) func() {
		return func() {
			if powerCuts {
				powerCut(nodes)
			}
		}
	}
	s.untilReady(nodes[0])
	for i, n := range nodes[1:] {
		s.addMember(nodes[0], n, true)
		s.untilReady(n)
		s.changeMembers(nodes[0], func(m *node.Members) { m.Promote(n.ID, ignoreRoster) },
			func(r catalog.Roster) bool { return !listed(r, n).IsLearner() }, cut(nodes[:i+2]))
		s.requireVotes(nodes[:i+2]...)
	}
	s.removeMember(nodes[0], nodes[1:], cut(nodes[1:]))
	s.removeMember(nodes[1], nodes[2:], cut(nodes[2:]))
}

// replaceDisk restarts a member with an empty disk, and returns when its old ID has left the list.
func (s *Script) replaceDisk(n, at *Node) {
	old := n.ID
	n.loseDisk()
	n.Start()
	s.Until("the member has an ID", func() bool { return n.ID != 0 })
	s.Require(n.ID != old, "the empty store has got the ID %d again", old)
	s.changeMembers(at, func(*node.Members) {}, func(r catalog.Roster) bool { return r.Find(old) == nil }, nil)
	s.untilReady(n)
}

// loneFounderLosesItsDisk: its list has only itself. The checker fails at a second cluster.
func loneFounderLosesItsDisk(s *Script) {
	nodes := s.run.cluster.nodes
	s.untilReady(nodes[0])
	for _, n := range nodes[1:] {
		s.addMember(nodes[0], n, false)
		s.untilReady(n)
	}
	s.replaceDisk(nodes[0], nodes[1])
	s.requireVotes(nodes...)
}

// founderLosesItsDiskWhenReady: from the step in which any member is ready, each one may be lost.
func founderLosesItsDiskWhenReady(s *Script) {
	nodes := s.run.cluster.nodes
	s.Until("a member is ready", func() bool { return slices.ContainsFunc(nodes, isReady) })
	s.requireVotes(nodes...)
	s.replaceDisk(nodes[0], nodes[1])
	s.requireVotes(nodes...)
}

// joiningMemberLosesItsDisk: first with nothing but an ID, then with a part of its replicas.
func joiningMemberLosesItsDisk(s *Script) {
	nodes := s.run.cluster.nodes
	n := nodes[3]
	s.untilReady(nodes[:3]...)
	s.addMember(nodes[0], n, false)
	s.Until("the member has an ID", func() bool { return n.ID != 0 })
	n.loseDisk()
	n.Start()
	s.Until("the member has a replica", func() bool { return n.ID != 0 && s.hasReplicas(n.ID) })
	s.replaceDisk(n, nodes[0])
	s.requireVotes(nodes...)
	s.removeMember(n, nodes[:3], nil)
}

// twoLostDisksFoundNoCluster: the two are a majority of their list, and the third has the data. Then they get their
// disks back.
func twoLostDisksFoundNoCluster(s *Script) {
	nodes := s.run.cluster.nodes
	s.untilReady(nodes...)
	nodes[2].Crash(false, 50*time.Millisecond)
	for _, n := range nodes[:2] {
		n.Crash(false, 50*time.Millisecond)
		disk, id, incarnation := n.disk, n.ID, n.incarnation
		defer func() {
			n.Crash(false, 50*time.Millisecond)
			n.disk, n.ID, n.incarnation = disk, id, incarnation
			n.Start()
		}()
		n.loseDisk()
		n.Start()
	}
	s.Sleep(5 * time.Second)
	s.Require(nodes[0].ID == 0 && nodes[1].ID == 0, "empty stores have founded a cluster")
	nodes[2].Start()
}

func fiveMembersSurviveTheLossOfTwo(s *Script) {
	nodes := s.run.cluster.nodes
	s.untilReady(nodes[:3]...)
	for _, n := range nodes[3:] {
		s.addMember(nodes[0], n, false)
		s.untilReady(n)
	}
	s.requireVotes(nodes...)
	lost := []shard.NodeID{nodes[0].ID, nodes[1].ID}
	erase(nodes[0])
	erase(nodes[1])
	s.requireService()
	for _, id := range lost {
		s.changeMembers(nodes[2], func(m *node.Members) { m.Remove(id, ignoreRoster) },
			func(r catalog.Roster) bool { return r.Find(id) == nil }, nil)
	}
}
