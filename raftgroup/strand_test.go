package raftgroup

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

// leaderDiesAfterLeave replaces a voter. The leader dies when it has left the joint configuration
// and only the demoted voter has heard of it, and has another entry. The two new voters that live
// are a majority, and must elect one of them.
func leaderDiesAfterLeave(t testing.TB) error {
	c := newWrittenCluster(t, 47, 4)
	added := c.addLearner(5, 4)
	l := c.waitLeader(5)
	demoted := c.node(l.id%3 + 1)
	c.changeUntilApplied(5, shard.Change{Kind: shard.Promote, Replica: added}, shard.Change{Kind: shard.Demote, Replica: c.replicaOn(5, demoted.id)})
	c.mustAgree(5)
	leave := l.machine(5).Applied().Index + 1
	c.filter = func(from, to shard.NodeID, e *envelope) bool {
		return from != l.id || to == demoted.id || e.msg.GetCommit() < leave
	}
	c.changeUntilApplied(5, shard.Change{Kind: shard.LeaveJoint})
	l.propose(5, "k=w")
	c.until("the demoted voter has the longest log", func() bool { last, _ := demoted.group(5).log.LastIndex(); return last > leave })
	c.until("the demoted voter is a learner", func() bool { d := demoted.machine(5).Descriptor(); return !d.IsJoint() })
	l.crash()
	c.filter = nil
	if !c.within(time.Minute, func() bool { return c.leader(5) != nil }) {
		return errors.New("two of three voters live, and have no leader a minute after the third one's death")
	}
	c.put(5, "k=x")
	l.start()
	c.mustAgree(5)
	return nil
}

func TestLeaderDiesAfterLeave(t *testing.T) {
	if err := leaderDiesAfterLeave(t); err != nil {
		t.Error(err)
	}
}

// learnerBlocksElection promotes a learner. It has the longest log, but does not know that it
// votes now: it was told by a leader that did not know this either, after a restart. Those who
// know need its vote, so they must tell it.
func learnerBlocksElection(t testing.TB) error {
	c := newWrittenCluster(t, 48, 4)
	added := c.addLearner(5, 4)
	l, learner := c.waitLeader(5), c.node(4)
	informed, behind := c.node(l.id%3+1), c.node((l.id+1)%3+1)
	change := l.machine(5).Applied().Index + 1
	c.filter = func(from, to shard.NodeID, e *envelope) bool {
		return to != behind.id && (to != learner.id || e.msg.GetCommit() < change)
	}
	c.changeUntilApplied(5, shard.Change{Kind: shard.Promote, Replica: added}, shard.Change{Kind: shard.Demote, Replica: c.replicaOn(5, behind.id)})
	c.until("another voter knows of the change", func() bool { return informed.machine(5).Applied().Index == change })
	l.crash()
	l.start()
	c.filter = func(from, to shard.NodeID, e *envelope) bool {
		return from == l.id && to != behind.id && (to == learner.id || e.msg.GetType() != raftpb.MsgApp) || from == informed.id && to == l.id && e.msg.GetType() != raftpb.MsgPreVote
	}
	c.until("the learner has the longest log", func() bool { last, _ := learner.group(5).log.LastIndex(); return last > change })
	l.crash()
	c.filter = nil
	if !c.within(time.Minute, func() bool { return c.leader(5) != nil }) {
		return errors.New("three of four replicas live, and have no leader a minute after the death of the fourth")
	}
	l.start()
	c.mustAgree(5)
	return nil
}

func TestLearnerBlocksElection(t *testing.T) {
	if err := learnerBlocksElection(t); err != nil {
		t.Error(err)
	}
}

// replaceVoters proposes the next step of an endless replacement of voters, and does not wait for
// it. A random voter leaves for a replica on the free node.
func (c *cluster) replaceVoters(id shard.ID, done *bool) {
	l := c.leader(id)
	if l == nil || !*done {
		return
	}
	d := l.machine(id).state.Descriptor
	m := shard.MembershipChange{Shard: id, Epoch: d.Epoch}
	free := shard.NodeID(0)
	var voters, learners []shard.Replica
	for _, n := range c.nodes {
		if r, found := d.ReplicaOn(n.id); !found {
			free = n.id
		} else if r.Role == shard.Learner {
			learners = append(learners, r)
		} else {
			voters = append(voters, r)
		}
	}
	switch {
	case d.IsJoint():
		m.Changes = []shard.Change{{Kind: shard.LeaveJoint}}
	case len(learners) == 0:
		m.Changes = []shard.Change{{Kind: shard.AddLearner, Replica: d.NextReplica, Node: free}}
	case learners[0].ID == d.NextReplica-1:
		m.Changes = []shard.Change{{Kind: shard.Promote, Replica: learners[0].ID}, {Kind: shard.Demote, Replica: voters[c.env.Uint64()%3].ID}}
	default:
		m.Changes = []shard.Change{{Kind: shard.RemoveLearner, Replica: learners[0].ID}}
	}
	*done = false
	l.group(id).ProposeMembership(l.machine(id).leadership.Term, m, func(error) { *done = true })
}

// While voters are replaced, one node at a time fails, and sometimes returns without what it had
// not synced. Whenever all others live and hear each other they must have a leader.
func TestOneFailureNeverStrands(t *testing.T) {
	cputest.Long(t)
	for seed := range uint64(8) {
		if err := oneFailureAtATime(t, seed); err != nil {
			t.Errorf("seed %d: %v", seed, err)
		}
	}
}

func oneFailureAtATime(t testing.TB, seed uint64) error {
	c := newStartedCluster(t, seed, 4)
	for round := range 40 {
		// Messages get lost on some ways while voters are replaced and entries written.
		done := true
		lossy := map[[2]shard.NodeID]bool{}
		c.filter = func(from, to shard.NodeID, _ *envelope) bool { return !lossy[[2]shard.NodeID{from, to}] }
		for range 40 {
			if c.env.Uint64()%4 == 0 {
				way := [2]shard.NodeID{shard.NodeID(c.env.Uint64()%4 + 1), shard.NodeID(c.env.Uint64()%4 + 1)}
				lossy[way] = !lossy[way]
			}
			c.replaceVoters(5, &done)
			if l := c.leader(5); l != nil && c.env.Uint64()%2 == 0 {
				l.propose(5, fmt.Sprintf("k=%d", round))
			}
			c.runFor(time.Duration(c.env.Uint64()%5000) * time.Microsecond)
		}
		failed := c.node(shard.NodeID(c.env.Uint64()%4 + 1))
		if l := c.leader(5); l != nil && c.env.Uint64()%2 == 0 {
			failed = l
		}
		failed.crash()
		c.filter = nil
		if !c.within(time.Minute, func() bool { return c.leader(5) != nil }) {
			return fmt.Errorf("no leader a minute after the failure of node %d in round %d", failed.id, round)
		}
		c.runFor(time.Duration(c.env.Uint64()%3000) * time.Millisecond)
		failed.start()
		if c.env.Uint64()%2 == 0 {
			c.mustAgree(5)
		}
	}
	return nil
}
