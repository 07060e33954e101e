package raftgroup

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"

	"github.com/kiloraft/kiloraft/shard"
)

func mustBeNotReady(t *testing.T, what string, err error, text string) {
	t.Helper()
	if notReady, ok := errors.AsType[*shard.NotReadyError](err); !ok || notReady.Shard != 5 || !strings.Contains(notReady.Reason, text) {
		t.Errorf("%s: %v, want a NotReadyError about %q", what, err, text)
	}
}

// A learner becomes a voter only when it is caught up and answers.
func TestPromotionNeedsALearnerThatIsReady(t *testing.T) {
	c := newWrittenCluster(t, 41, 4)
	next := c.descriptor(5).NextReplica
	promote := shard.Change{Kind: shard.Promote, Replica: next}
	c.snapshotDelay = 2 * time.Second
	c.mustChange(5, shard.Change{Kind: shard.AddLearner, Replica: next, Node: 4})
	mustBeNotReady(t, "a learner of which nothing is known", c.change(5, promote), "not caught up")
	c.until("it is heard from", func() bool { return len(c.waitLeader(5).group(5).outgoingSnapshots.deliveries) > 0 })
	mustBeNotReady(t, "a learner that waits for its snapshot", c.change(5, promote), "not caught up")
	c.snapshotDelay = 0
	c.mustAgree(5)
	c.isolate(4)
	c.runFor(3 * time.Second)
	mustBeNotReady(t, "a learner that is silent", c.change(5, promote), "not heard from")
	c.heal()
	c.mustAgree(5)
	// A learner that answers, but lags.
	c.filter = func(_, to shard.NodeID, e *envelope) bool { return to != 4 || e.msg.GetType() != raftpb.MsgApp }
	for i := range caughtUpEntriesMax + 10 {
		c.put(5, fmt.Sprintf("k=%d", i))
	}
	mustBeNotReady(t, "a learner that lags", c.change(5, promote), "not caught up")
	c.filter = nil
	c.mustAgree(5)
	c.changeUntilApplied(5, promote)
}

// No change may leave the shard without a live majority.
func TestMajorityIsNotLost(t *testing.T) {
	c := newWrittenCluster(t, 42, 4)
	l := c.waitLeader(5)
	dead, other := c.node(l.id%3+1), c.node((l.id+1)%3+1)
	c.addLearner(5, 4)
	dead.crash()
	c.runFor(3 * time.Second)
	before := c.descriptor(5)
	mustBeNotReady(t, "one of two would live", c.change(5, shard.Change{Kind: shard.Demote, Replica: c.replicaOn(5, other.id)}),
		fmt.Sprintf("of 2 voters after the change those on nodes [%d]", dead.id))
	if d := c.descriptor(5); d.Epoch != before.Epoch {
		t.Errorf("epoch %v, before %v", d.Epoch, before.Epoch)
	}
	// The dead voter can be removed or replaced: no majority counts on it.
	old := c.replicaOn(5, dead.id)
	c.changeUntilApplied(5, shard.Change{Kind: shard.Promote, Replica: c.replicaOn(5, 4)}, shard.Change{Kind: shard.Demote, Replica: old})
	c.changeUntilApplied(5, shard.Change{Kind: shard.LeaveJoint})
	c.changeUntilApplied(5, shard.Change{Kind: shard.RemoveLearner, Replica: old})
	c.put(5, "k=w")
	// One of three live voters may be removed, and then one of the two that are left.
	c.changeUntilApplied(5, shard.Change{Kind: shard.Demote, Replica: c.replicaOn(5, other.id)})
	c.changeUntilApplied(5, shard.Change{Kind: shard.LeaveJoint})
	dead.start()
	c.until("the dead one has learned of its removal", func() bool { return dead.free(5) })
	c.mustAgree(5)
}

// If a joint configuration is not left in time the shard's leader leaves it, also after further
// changes of leadership.
func TestJointStateIsFinishedByWhoeverLeads(t *testing.T) {
	for _, crash := range []bool{false, true} {
		c := newWrittenCluster(t, 43, 4)
		added := c.addLearner(5, 4)
		l := c.waitLeader(5)
		out := c.node(l.id%3 + 1)
		c.mustChange(5, shard.Change{Kind: shard.Promote, Replica: added}, shard.Change{Kind: shard.Demote, Replica: c.replicaOn(5, out.id)})
		joint := c.env.Now()
		if crash {
			l.crash()
		}
		c.until("it is left", func() bool {
			n := c.leader(5)
			if n == nil || n == l && crash {
				return false
			}
			d := n.machine(5).Descriptor()
			return !d.IsJoint()
		})
		if took := c.env.Now() - joint; !crash && took < time.Second {
			t.Errorf("left after %v: who asked for it has no time to do so", took)
		}
		if n := c.waitLeader(5); n == out {
			t.Error("who ceased to vote leads")
		}
		if crash {
			l.start()
		}
		c.put(5, "k=w")
		c.mustAgree(5)
	}
}

// A leader that is demoted hands leadership over in the joint configuration, and refuses to leave
// it itself. A lone voter has no other way.
func TestDemotedLeaderHandsOver(t *testing.T) {
	for _, voters := range []int{1, 3} {
		c := newCluster(t, 44, 4)
		c.bootstrap(5, []shard.NodeID{1, 2, 3}[:voters]...)
		c.start()
		c.put(5, "k=v")
		added := c.addLearner(5, 4)
		l := c.waitLeader(5)
		old := c.replicaOn(5, l.id)
		// No other replica can take over yet, so the test can try to leave.
		c.filter = func(_, _ shard.NodeID, e *envelope) bool { return e.msg.GetType() != raftpb.MsgTimeoutNow }
		c.mustChange(5, shard.Change{Kind: shard.Promote, Replica: added}, shard.Change{Kind: shard.Demote, Replica: old})
		var refused error
		c.until("leaving is refused", func() bool {
			refused = c.change(5, shard.Change{Kind: shard.LeaveJoint})
			return !strings.Contains(fmt.Sprint(refused), "transferred to")
		})
		mustBeNotReady(t, "leaving under a leader that ceases to vote", refused, "ceases to vote")
		if !c.joint(5) || c.waitLeader(5) != l {
			t.Fatal("left, or led by another one")
		}
		c.filter = nil
		c.until("it is left", func() bool { n := c.leader(5); return n != l && n != nil && !n.machine(5).Descriptor().IsJoint() })
		c.changeUntilApplied(5, shard.Change{Kind: shard.RemoveLearner, Replica: old})
		c.until("the old leader is gone", func() bool { return l.free(5) })
		c.put(5, "k=w")
		c.mustAgree(5)
		c.mustRead(5, "k", "w")
	}
}

// A transfer target that hears only the demoted leader cannot win an election, and looks no
// worse than others. The leader wins the next election, and must try the others too.
func TestDemotedLeaderTriesAllTargets(t *testing.T) {
	for seed := range uint64(8) {
		c := newWrittenCluster(t, 300+seed, 4)
		added := c.addLearner(5, 4)
		c.mustAgree(5)
		l := c.waitLeader(5)
		first := c.node(1)
		if l == first {
			first = c.node(2)
		}
		for _, n := range c.nodes {
			if n != l && n != first {
				c.disconnect(first.id, n.id)
			}
		}
		term := l.machine(5).leadership.Term
		c.mustChange(5, shard.Change{Kind: shard.Promote, Replica: added}, shard.Change{Kind: shard.Demote, Replica: c.replicaOn(5, l.id)})
		c.until("it is left", func() bool { n := c.leader(5); return n != nil && !n.machine(5).Descriptor().IsJoint() })
		if now := c.waitLeader(5).machine(5).leadership.Term; now > term+12 {
			t.Errorf("it took %d terms", now-term)
		}
		c.put(5, "k=w")
		c.heal()
		c.mustAgree(5)
	}
}

// The first transfer target is one that may campaign whether it has applied the joint
// configuration or not.
func TestFirstTransferTargetWasAVoterBefore(t *testing.T) {
	f := &followers{progress: map[shard.ReplicaID]tracker.Progress{1: {Match: 5}, 2: {Match: 6}, 3: {Match: 9}, 4: {Match: 8}}}
	voter, longer := &knownReplica{id: 1, role: role(shard.Voter)}, &knownReplica{id: 2, role: role(shard.Voter)}
	learned, learner := &knownReplica{id: 3, role: role(shard.Incoming)}, &knownReplica{id: 4, role: role(shard.Incoming)}
	for _, pair := range [][2]*knownReplica{{longer, voter}, {voter, learned}, {voter, learner}, {learned, learner}} {
		if !f.isBetterTarget(pair[0], pair[1]) || f.isBetterTarget(pair[1], pair[0]) {
			t.Errorf("replica %d is not chosen rather than %d", pair[0].id, pair[1].id)
		}
	}
}

// The pauses between attempts to hand over grow.
func TestHandoverBacksOff(t *testing.T) {
	var h handover
	var pauses []uint64
	for range 7 {
		h.tried(3, 100, 10)
		pauses = append(pauses, h.nextAt-100)
	}
	if got, want := fmt.Sprint(pauses), "[10 20 40 80 160 160 160]"; got != want {
		t.Errorf("pauses %v, want %v", got, want)
	}
}

// Leadership is not transferred to a replica that cannot take it, and no membership change begins
// during a transfer.
func TestTransferNeedsATargetThatIsReady(t *testing.T) {
	c := newWrittenCluster(t, 45, 4)
	l := c.waitLeader(5)
	silent, other := c.node(l.id%3+1), c.node((l.id+1)%3+1)
	silent.crash()
	c.runFor(3 * time.Second)
	o := l.transfer(5, shard.ReplicaID(silent.id))
	c.until("answered", o.done)
	mustBeNotReady(t, "to one that is silent", o.err, "cannot lead now")
	c.filter = func(_, _ shard.NodeID, e *envelope) bool { return e.msg.GetType() != raftpb.MsgTimeoutNow }
	o = l.transfer(5, shard.ReplicaID(other.id))
	mustBeNotReady(t, "a change during a transfer", c.change(5, shard.Change{Kind: shard.AddLearner, Replica: 4, Node: 4}), "being transferred")
	c.until("given up", o.done)
	c.filter = nil
	c.put(5, "k=w")
	if l = c.waitLeader(5); l == other { // either of the two may lead in the next term
		other = c.node(6 - silent.id - l.id)
	}
	o = l.transfer(5, shard.ReplicaID(other.id))
	c.until("handed over", o.done)
	if o.err != nil {
		t.Error(o.err)
	}
}

// The order to take over may arrive together with the commit of a membership change.
func TestTransferRightAfterAChange(t *testing.T) {
	c := newWrittenCluster(t, 45, 4)
	for id := shard.ReplicaID(4); id < 14; id++ {
		for _, change := range []shard.Change{{Kind: shard.AddLearner, Replica: id, Node: 4}, {Kind: shard.RemoveLearner, Replica: id}} {
			c.mustChange(5, change)
			l, o := c.waitLeader(5), &outcome{}
			target := c.node(l.id%3 + 1)
			target.env.pause()
			l.group(5).TransferLeader(shard.ReplicaID(target.id), func(err error) { o.err = err; o.calls++ })
			c.runFor(20 * time.Millisecond)
			target.env.resume()
			c.until("handed over", o.done)
			if o.err != nil {
				t.Fatalf("after %v: %v", change, o.err)
			}
			c.runFor(time.Second)
		}
	}
}

// lostCommitAfterRemoval shrinks a shard of two to one voter and removes the other replica. Then
// the voter that is left forgets in a crash what it has applied. It must be able to lead by what
// its log says: no other replica can tell it that the removal was committed.
func lostCommitAfterRemoval(t testing.TB) error {
	c := newCluster(t, 46, 2)
	c.bootstrap(5, 1, 2)
	c.start()
	c.put(5, "k=v")
	c.mustAgree(5)
	l := c.waitLeader(5)
	gone := c.node(3 - l.id)
	old := c.replicaOn(5, gone.id)
	err := c.change(5, shard.Change{Kind: shard.RemoveLearner, Replica: old})
	if _, ok := errors.AsType[*shard.InvalidError](err); ok {
		// It votes, and has to be demoted first.
		c.changeUntilApplied(5, shard.Change{Kind: shard.Demote, Replica: old})
		c.changeUntilApplied(5, shard.Change{Kind: shard.LeaveJoint})
		err = c.change(5, shard.Change{Kind: shard.RemoveLearner, Replica: old})
	}
	if err != nil {
		t.Fatal(err)
	}
	for !gone.free(5) {
		c.env.Step()
	}
	l.crash()
	l.start()
	if !c.within(20*time.Second, func() bool { return c.leader(5) == l }) {
		return errors.New("the voter that is left has no leader 20 s after a crash")
	}
	c.put(5, "k=w")
	c.mustAgree(5)
	return nil
}

func TestLostCommitAfterRemoval(t *testing.T) {
	if err := lostCommitAfterRemoval(t); err != nil {
		t.Error(err)
	}
}
