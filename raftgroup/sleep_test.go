package raftgroup

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/kiloraft/kiloraft/shard"
)

// allSleep reports whether all replicas of shard 5 sleep.
func (c *cluster) allSleep() bool {
	return !slices.ContainsFunc(c.nodes, func(n *testNode) bool { return !n.group(5).Status().Asleep })
}

// tellsCommit reports whether a message of a leader says that the log is committed up to an index.
func (e *envelope) tellsCommit(index uint64) bool {
	return (e.msg.GetType() == raftpb.MsgApp || e.msg.GetType() == raftpb.MsgHeartbeat) && e.msg.GetCommit() >= index
}

// silentPromise stops a leader's followers from learning that its last entry is committed. If it slept now, they
// would never apply the entry.
func silentPromise(t testing.TB, seed uint64) error {
	c := newCluster(t, 100+seed, 3)
	l, _, _ := c.startShard()
	last := l.machine(5).Applied().Index + 1
	c.filter = func(from, _ shard.NodeID, e *envelope) bool {
		return from != l.id || !e.tellsCommit(last)
	}
	c.put(5, "k=w")
	c.runFor(time.Second)
	c.filter = nil
	if !c.within(10*time.Second, func() bool { return c.converged(5) }) {
		return fmt.Errorf("the followers have not applied entry %d", last)
	}
	return nil
}

// leaderForgetsRemoval removes a replica that hears nothing of it, while its shard sleeps. The leader has forgotten
// the replica then, and its node supports the leader's.
func leaderForgetsRemoval(t testing.TB, seed uint64) error {
	c := newWrittenCluster(t, 110+seed, 4)
	c.addLearner(5, 4)
	c.mustAgree(5)
	c.filter = func(_, to shard.NodeID, e *envelope) bool { return to != 4 || e.support.incarnation != 0 }
	c.changeUntilApplied(5, shard.Change{Kind: shard.RemoveLearner, Replica: c.replicaOn(5, 4)})
	c.runFor(2 * time.Second)
	c.filter = nil
	if !c.within(30*time.Second, func() bool { return c.node(4).free(5) }) {
		return fmt.Errorf("replica %d was removed, and does not know it", c.node(4).group(5).Replica())
	}
	return nil
}

// sleepingLeaderDies kills a node while all its shards sleep. The first of the others stands when its support ends, and
// is elected at once.
func sleepingLeaderDies(t testing.TB, seed uint64) error {
	c := newCluster(t, 130+seed, 3)
	l, _, _ := c.startShard()
	c.until("all sleep", c.allSleep)
	before := l.host.Stats().Messages
	c.runFor(time.Minute)
	if sent := l.host.Stats().Messages - before; sent != 0 {
		t.Errorf("a group that sleeps has sent %d messages", sent)
	}
	l.crash()
	died := c.env.Now()
	c.within(20*time.Second, func() bool { return c.leader(5) != nil })
	if gap := c.env.Now() - died; gap > defaultSupportDuration+500*time.Millisecond {
		return fmt.Errorf("there was no leader for %v after the death of one", gap)
	}
	return nil
}

// unsupportedLeader kills a leader whose node had no support. Nothing ends then that could wake its followers.
func unsupportedLeader(t testing.TB) error {
	c := newCluster(t, 93, 3)
	c.filter = func(_, _ shard.NodeID, e *envelope) bool { return e.support.incarnation == 0 }
	c.startAndPut()
	c.mustAgree(5)
	l := c.waitLeader(5)
	c.runFor(3 * time.Second)
	l.crash()
	if !c.within(20*time.Second, func() bool { return c.leader(5) != nil }) {
		return errors.New("there is no leader 20 s after the death of one")
	}
	return nil
}

// unheardFollower lets a follower miss an entry. Its node supports the leader's all the time, and no answer says so.
// The leader sleeps without the follower, and must wake when it hears of the support.
func unheardFollower(t testing.TB) error {
	c := newCluster(t, 73, 3)
	l, follower, _ := c.startShard()
	c.cut[[2]shard.NodeID{follower.id, l.id}] = true
	c.filter = func(from, to shard.NodeID, e *envelope) bool { return from != l.id || to != follower.id || !e.isRaft() }
	c.put(5, "k=w")
	return c.returnsToSleeper(l)
}

// unawareVoter promotes a learner while its node is away. Back again the replica takes itself for a learner, and waits for
// its leader.
func unawareVoter(t testing.TB) error {
	c := newCluster(t, 74, 4)
	l, _, demoted := c.startShard()
	removed, added := c.replicaOn(5, demoted.id), c.addLearner(5, 4)
	c.mustAgree(5)
	c.isolate(4)
	c.changeUntilApplied(5, shard.Change{Kind: shard.Promote, Replica: added}, shard.Change{Kind: shard.Demote, Replica: removed})
	c.changeUntilApplied(5, shard.Change{Kind: shard.LeaveJoint})
	c.changeUntilApplied(5, shard.Change{Kind: shard.RemoveLearner, Replica: removed})
	return c.returnsToSleeper(l)
}

// returnsToSleeper heals the cluster when a leader sleeps without one of its followers.
func (c *cluster) returnsToSleeper(l *testNode) error {
	c.runFor(2 * defaultSupportDuration)
	c.until("the leader sleeps", func() bool { return l.group(5).Status().Asleep })
	c.filter = nil
	c.heal()
	if !c.within(10*time.Second, func() bool { return c.converged(5) }) {
		return errors.New("a follower that is back lacks entries, and its leader sleeps")
	}
	return nil
}

// TestIdleHostHasNoTicks: a host whose groups all sleep does not tick. A proposal, and the end of a node's
// support, are noticed as fast as with ticks.
func TestIdleHostHasNoTicks(t *testing.T) {
	c := newCluster(t, 7, 3)
	c.startShard()
	c.until("all are quiet", func() bool {
		return c.node(1).host.Quiet() && c.node(2).host.Quiet() && c.node(3).host.Quiet()
	})
	before := c.node(1).host.ticks.Load()
	c.runFor(time.Minute)
	if ticks := c.node(1).host.ticks.Load() - before; ticks != 0 {
		t.Errorf("%d ticks of an idle host", ticks)
	}

	began := c.env.Now()
	c.put(5, "k=w")
	c.until("the leader's host ticks", func() bool { return c.node(1).host.ticks.Load() > before })
	if took := c.env.Now() - began; took > 2*c.node(1).host.cfg.Tick {
		t.Errorf("%v until the first tick", took)
	}

	c.until("all are quiet again", func() bool { return c.node(1).host.Quiet() && c.node(2).host.Quiet() })
	c.node(3).crash()
	s := &c.node(1).host.support
	g := s.granted[3]
	c.until("the end of support is noticed", func() bool { return g.announced })
	if late := s.h.env.Now() - g.until; late > s.h.cfg.Tick {
		t.Errorf("the end of support is noticed after %v", late)
	}
}

// A former leader is elected before its turn to stand has come, because the replica whose turn is first lacks an entry.
// It sleeps like any other leader.
func TestElectedBeforeItsTurn(t *testing.T) {
	c := newCluster(t, 85, 3)
	c.startShard()
	first, second, l := c.node(1), c.node(2), c.node(3)
	c.leadBy(second)
	c.leadBy(l)
	c.awaitPromises(l, first, second)
	c.filter = func(from, to shard.NodeID, e *envelope) bool {
		return from != l.id || to != first.id || e.msg.GetType() != raftpb.MsgApp
	}
	c.put(5, "k=w")
	l.crash()
	c.until("the second one leads", func() bool { return c.leader(5) == second })
	if !c.within(10*time.Second, func() bool { return second.group(5).Status().Asleep }) {
		t.Error("the leader does not sleep")
	}
}

// A follower learns late that an entry is committed, when it sleeps. What it has applied shows in its status.
func TestAppliedAsleep(t *testing.T) {
	c := newCluster(t, 86, 3)
	l, follower, _ := c.startShard()
	last := l.machine(5).Applied().Index + 1
	c.filter = func(_, to shard.NodeID, e *envelope) bool {
		return to != follower.id || !e.tellsCommit(last)
	}
	c.put(5, "k=w")
	c.runFor(time.Second)
	if !follower.group(5).Status().Asleep {
		t.Error("the follower does not sleep")
	}
	c.filter = nil
	c.mustAgree(5)
	c.runFor(time.Second)
	if s := follower.group(5).Status(); s.Applied != last {
		t.Errorf("the follower shows that it has applied entry %d, and not %d", s.Applied, last)
	}
}

// Each sleeping replica asks all members in turn whether it was removed, however many others sleep on its node.
func TestSleepersAskAllMembers(t *testing.T) {
	c := newCluster(t, 87, 3)
	type question struct {
		id       shard.ID
		from, to shard.NodeID
	}
	asked := map[question]bool{}
	for id := shard.ID(5); id <= 7; id++ {
		c.bootstrap(id, 1, 2, 3)
	}
	c.start()
	c.until("all are quiet", func() bool { return c.node(1).host.Quiet() && c.node(2).host.Quiet() && c.node(3).host.Quiet() })
	c.filter = func(from, to shard.NodeID, e *envelope) bool {
		if e.inquiry && from != to {
			asked[question{e.shard, from, to}] = true
		}
		return true
	}
	c.runFor(time.Minute)
	if want := 3 * 3 * 2; len(asked) != want {
		t.Errorf("%d of %d questions were asked: %v", len(asked), want, asked)
	}
}

// A host is not idle since the same moment as before when a replica was removed.
func TestIdleSinceRemoval(t *testing.T) {
	c := newCluster(t, 88, 4)
	c.startShard()
	learner, h := c.addLearner(5, 4), c.node(4).host
	c.mustAgree(5)
	c.until("the learner sleeps", h.Quiet)
	before := h.IdleSince()
	c.changeUntilApplied(5, shard.Change{Kind: shard.RemoveLearner, Replica: learner})
	c.until("its node is free and idle", func() bool { return c.node(4).free(5) && h.Quiet() })
	if h.IdleSince() == before {
		t.Error("the host seems to have slept all the time")
	}
}

func TestSleeperKeepsNoBuffers(t *testing.T) {
	c := newCluster(t, 89, 3)
	c.startShard()
	c.until("all sleep", c.allSleep)
	c.runFor(time.Second) // the last answers arrive
	g := c.waitLeader(5).group(5)
	if n := cap(g.mailbox.messages) + cap(g.mailbox.taken.messages) + cap(g.proposals.pending); n > 0 {
		t.Errorf("a leader that sleeps has buffers for %d messages and entries", n)
	}
}

// A worker that is behind gets few further groups to wake.
func TestWakingYieldsToBacklog(t *testing.T) {
	const groups = wakesPerTickMax + 1
	c := newCluster(t, 90, 1)
	for id := range shard.ID(groups) {
		c.bootstrap(5+id, 1)
	}
	c.start()
	h := c.node(1).host
	c.until("all sleep", h.Quiet)
	for _, g := range h.Groups() {
		g.RunOnTurn(func() {}, func(error) {})
	}
	h.WakeGroupsOf(1)
	h.sleepers.tick()
	if woken := groups - len(h.sleepers.waking); woken != wakesPerTickMin {
		t.Errorf("%d groups are woken with one tick", woken)
	}
	c.until("all sleep again", h.Quiet)
}
