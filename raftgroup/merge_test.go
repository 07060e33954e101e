package raftgroup

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
)

// In these tests shard 5 is the right shard of a merge. The simulation has the scenarios that need a left one.

// newFrozenCluster returns three stopped nodes whose stores are open. Each has a frozen replica of shard 5 with one key.
func newFrozenCluster(t testing.TB, seed uint64) *cluster {
	c, _ := newAgreedCluster(t, seed, 3)
	for _, n := range c.nodes {
		n.sync()
	}
	for _, n := range c.nodes {
		n.stop()
	}
	for _, n := range c.nodes {
		n.open()
		n.setMerge(shard.Merge{Phase: shard.MergeFrozen, ID: shard.MergeID{Left: 4, ConfVersion: 1}, Right: 5})
	}
	return c
}

// setMerge changes the stored descriptor of shard 5 on a node that does not run.
func (n *testNode) setMerge(m shard.Merge) {
	state, _, err := n.engine.ReplicaState(5)
	if err != nil {
		n.c.t.Fatal(err)
	}
	state.Descriptor.Merge = m
	b := n.engine.NewBatch()
	b.PutReplicaState(5, &state)
	n.commitSync(b)
}

// absorb writes what the commit of the merge writes of shard 5.
func (n *testNode) absorb() {
	b := n.engine.NewBatch()
	b.PutTombstone(5, storage.Tombstone{NextReplica: 4, Merged: true})
	n.commitSync(b)
}

func TestNoticeReachesPinnedReplica(t *testing.T) {
	if err := noticeReachesPinnedReplica(t); err != nil {
		t.Error(err)
	}
}

// A pinned replica keeps its data whatever it learns, has no more turns than ticks, and is erased when the pin ends.
func noticeReachesPinnedReplica(t testing.TB) error {
	c, pinned := newFrozenCluster(t, 600), true
	c.config = func(cfg *Config) { cfg.Pinned = func(shard.ID) bool { return pinned } }
	c.start()
	c.node(1).host.RemoveAbsorbed(5, shard.Replica{ID: 2, Node: 2})
	c.node(1).host.GiveUp(5, shard.Replica{ID: 3, Node: 3})
	c.runFor(2 * setAsideDelay)
	for _, n := range c.nodes[1:] {
		if !errors.Is(n.machine(5).stopped, ErrRemoved) || n.rows(testSpan(5)) != 1 {
			return fmt.Errorf("the pinned replica of node %d has %v, and has stopped with %v", n.id, n.holds(5), n.machine(5).stopped)
		}
		if rounds, ticks := n.host.stats.rounds.Load(), n.host.ticks.Load(); rounds > ticks+20 {
			return fmt.Errorf("node %d has had %d rounds in %d ticks", n.id, rounds, ticks)
		}
	}
	pinned = false
	c.until("they are erased", func() bool { return c.node(2).free(5) && c.node(3).free(5) })
	return nil
}

func TestCrashBeforeRightIsErased(t *testing.T) {
	if err := crashBeforeRightIsErased(t); err != nil {
		t.Error(err)
	}
}

// The start erases the records of an absorbed replica, and leaves the data. No message creates the replica again.
func crashBeforeRightIsErased(t testing.TB) error {
	c := newFrozenCluster(t, 601)
	n := c.node(1)
	n.absorb()
	n.crash()
	n.start()
	n.deliver(2, 5, plainMessage{Type: raftpb.MsgHeartbeat, From: 2, To: 1, Term: 9}.pb())
	if records, err := n.engine.ReplicasWithAbsorbed(); err != nil || len(records) > 0 || fmt.Sprint(n.holds(5)) != "[data]" {
		return fmt.Errorf("after the start the node has %v, and the records %v: %v", n.holds(5), records, err)
	}
	return nil
}

// Two orphans are a majority. They have a leader and nothing to do, and must ask all the same.
func TestOrphansWithALeaderInquire(t *testing.T) {
	c := newFrozenCluster(t, 602)
	c.node(2).start()
	c.node(3).start()
	c.runFor(10 * time.Second)
	if l := c.waitLeader(5); l.group(5).Status().Asleep {
		t.Error("a frozen replica sleeps")
	}
	c.node(1).absorb()
	c.node(1).start()
	l, follower := c.leader(5), c.node(5-c.leader(5).id)
	c.filter = func(from, _ shard.NodeID, e *envelope) bool { return !e.inquiry || from == l.id }
	c.until("the leader is erased", func() bool { return l.free(5) })
	c.filter = nil
	c.until("the follower is erased", func() bool { return follower.free(5) })
	if l.setAside() != 0 || follower.setAside() != 0 {
		t.Error("a store was set aside")
	}
}

// The merge was committed on a node that was lost, and the right shard was recovered from another one. The tombstone proves nothing
// about the recovered replica, and the node can get a replica of the shard again.
func TestLostNodeReturnsWithMergedTombstone(t *testing.T) {
	const recovered = 4 + shard.RecoveryJump
	c := newFrozenCluster(t, 603)
	lost, remaining := c.node(1), c.node(2)
	lost.absorb()
	remaining.setMerge(shard.Merge{})
	remaining.stop()
	remaining.recoverAlone(2, recovered)
	lost.start()
	remaining.start()
	remaining.group(5).removal.ask(lost.id)
	c.runFor(time.Second)
	c.put(5, "after=recovery")
	c.changeUntilApplied(5, shard.Change{Kind: shard.AddLearner, Replica: recovered + 1, Node: lost.id})
	c.mustAgree(5)
	c.changeUntilApplied(5, shard.Change{Kind: shard.RemoveLearner, Replica: recovered + 1})
	c.until("the later replica is erased with its data", func() bool { return lost.free(5) })
}

// Between the commit's batch and its own turn the right replica still runs, and the data in its span is the left one's.
func TestAbsorbedReplicaSendsAndReceivesNoSnapshot(t *testing.T) {
	for _, absorbed := range []string{"none", "sender", "receiver"} {
		c := newWrittenCluster(t, 604, 4)
		sender, receiver := c.waitLeader(5), c.node(4)
		c.queueDelay = time.Second
		c.mustChange(5, shard.Change{Kind: shard.AddLearner, Replica: 4, Node: 4})
		c.until("a snapshot waits", func() bool { return c.snapshotsSent > 0 })
		if n := map[string]*testNode{"sender": sender, "receiver": receiver}[absorbed]; n != nil {
			b := n.engine.NewBatch()
			b.PutTombstone(5, storage.Tombstone{NextReplica: 5, Merged: true})
			n.commitSync(b)
		}
		if c.runFor(2 * time.Second); (receiver.machine(5).installs > 0) != (absorbed == "none") {
			t.Errorf("absorbed: %s; %d snapshots were installed", absorbed, receiver.machine(5).installs)
		}
	}
}
