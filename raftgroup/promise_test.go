package raftgroup

import (
	"errors"
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/kiloraft/kiloraft/shard"
)

// promotedLearner replaces a voter. The replica that is promoted does not learn of that, and the lease relies on
// its promise. It is asked for its vote as a voter.
func promotedLearner(t testing.TB) error {
	c := newCluster(t, 65, 4)
	l, candidate, demoted := c.startShard()
	added := c.addLearner(5, 4)
	c.mustAgree(5)
	change := l.machine(5).Applied().Index + 1
	c.filter = func(_, to shard.NodeID, e *envelope) bool {
		return to != 4 || e.msg.GetType() != raftpb.MsgApp || len(e.msg.GetEntries()) == 0 && e.msg.GetCommit() < change
	}
	c.changeUntilApplied(5, shard.Change{Kind: shard.Promote, Replica: added}, shard.Change{Kind: shard.Demote, Replica: c.replicaOn(5, demoted.id)})
	c.changeUntilApplied(5, shard.Change{Kind: shard.LeaveJoint})
	c.until("the candidate knows the new voters", func() bool { return candidate.machine(5).Applied() == l.machine(5).Applied() })
	c.disconnect(l.id, candidate.id)
	return c.leaseConflict(5, 10*time.Second)
}

// lateAnswer holds back a follower's answer to an append while its disk hangs. Meanwhile support for the leader ends, and
// another one begins, under which the follower has promised nothing. It is about to stand for election.
func lateAnswer(t testing.TB) error {
	c := newCluster(t, 66, 3)
	c.briefSupport()
	l, voter, candidate := c.startShard()
	c.disconnect(l.id, candidate.id)
	voter.env.stuck = "storage sync"
	l.propose(5, "k=w")
	c.runFor(10 * time.Millisecond)
	c.cut[[2]shard.NodeID{l.id, voter.id}] = true
	c.until("the follower is free", func() bool { return voter.group(5).promise.term == 0 })
	c.filter = func(from, _ shard.NodeID, e *envelope) bool { return from != l.id || !e.isRaft() }
	delete(c.cut, [2]shard.NodeID{l.id, voter.id})
	c.until("the leader is supported in another epoch", func() bool {
		epoch, ok := l.host.support.supportedBy(voter.id)
		return ok && epoch == voter.host.support.epochOf(l.id)
	})
	voter.env.stuck = ""
	voter.env.resume()
	return c.leaseConflict(5, 5*time.Second)
}

// lateRelease delivers a message by which a leader has released its followers in an earlier term.
func lateRelease(t testing.TB) error {
	c := newCluster(t, 67, 3)
	l, voter, candidate := c.startShard()
	term := l.group(5).Term()
	l.group(5).RunOnTurn(l.group(5).leaveTerm, func(error) {})
	c.until("there is a later term", func() bool { return l.group(5).Term() > term })
	c.leadBy(l)
	c.awaitPromises(l, voter, candidate)
	c.disconnect(l.id, candidate.id)
	c.until("the candidate is free", func() bool { return candidate.group(5).promise.term == 0 })
	c.until("the others sleep", func() bool { return l.group(5).Status().Asleep && voter.group(5).Status().Asleep })
	if err := voter.host.Receive(l.id, appendRelease(nil, 5, l.group(5).replica, term)); err != nil {
		t.Fatal(err)
	}
	return c.leaseConflict(5, 10*time.Second)
}

// promiseToRemovedLeader removes a former leader that one of its followers still takes for the leader. Its node lives,
// so that support never ends. The follower is needed to elect a replica that has entries of a later leader.
func promiseToRemovedLeader(t testing.TB) error {
	c := newCluster(t, 68, 4)
	old, follower, next := c.startShard()
	removed := c.replicaOn(5, old.id)
	for _, n := range []*testNode{next, c.node(4)} {
		c.disconnect(n.id, follower.id)
	}
	c.leadBy(next)
	added := c.addLearner(5, 4)
	c.changeUntilApplied(5, shard.Change{Kind: shard.Promote, Replica: added}, shard.Change{Kind: shard.Demote, Replica: removed})
	c.changeUntilApplied(5, shard.Change{Kind: shard.LeaveJoint})
	c.changeUntilApplied(5, shard.Change{Kind: shard.RemoveLearner, Replica: removed})
	c.until("the former leader is removed", func() bool { return old.free(5) })
	if g := follower.group(5); g.promise.leader != removed || !g.bound() {
		t.Errorf("the follower has promised %+v", g.promise)
	}
	next.crash()
	c.heal()
	if !c.within(30*time.Second, func() bool { return c.leader(5) != nil }) {
		return errors.New("two of three voters live, and have no leader 30 s after the third one's death")
	}
	return nil
}
