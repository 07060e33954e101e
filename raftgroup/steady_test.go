package raftgroup

import (
	"slices"
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/kiloraft/kiloraft/shard"
)

// newSteadyCluster returns a crowded cluster, after writes have made all replicas of its shard steady.
func newSteadyCluster(t *testing.T, seed uint64) (c *cluster, leader, follower *testNode) {
	c = newCluster(t, seed, 3)
	c.config = func(cfg *Config) { cfg.CrowdedGroups = -1 }
	leader, follower, _ = c.startShard()
	c.writeFor(2 * time.Second)
	if slices.ContainsFunc(c.nodes, func(n *testNode) bool { return !n.group(5).steadiness.steady.Load() }) {
		t.Fatal("a replica is not steady")
	}
	return c, leader, follower
}

// writeFor writes about ten entries in each second, and returns their number.
func (c *cluster) writeFor(d time.Duration) (entries uint64) {
	for end := c.env.Now() + d; c.env.Now() < end; entries++ {
		c.put(5, "k=w")
		c.runFor(50 * time.Millisecond)
	}
	return entries
}

func TestSteadyGroupCostsItsEntries(t *testing.T) {
	c, l, f := newSteadyCluster(t, 140)
	heartbeats, applies := 0, 0
	c.onSend = func(_ *testNode, e *envelope) {
		if e.isRaft() && e.msg.GetType() == raftpb.MsgHeartbeat {
			heartbeats++
		}
	}
	f.machine(5).ended = func(*testMachine) { applies++ }
	leaderTurns := l.host.Stats().GroupsInRounds
	turns, clock := f.host.Stats().GroupsInRounds, l.group(5).clock
	const intervals = 20
	entries := c.writeFor(intervals * 300 * time.Millisecond)
	turns, clock = f.host.Stats().GroupsInRounds-turns, l.group(5).clock-clock
	if heartbeats > 0 || applies > intervals+1 || turns > entries+intervals+1 {
		t.Errorf("%d entries: %d heartbeats; a follower had %d turns, and applied in %d", entries, heartbeats, turns, applies)
	}
	if n := l.host.Stats().GroupsInRounds - leaderTurns; n > 2*entries+intervals+1 {
		t.Errorf("the leader had %d turns for %d entries", n, entries)
	}
	if clock < 3*(intervals-1) || clock > 3*(intervals+1) {
		t.Errorf("the clock has counted %d ticks in %d intervals", clock, intervals)
	}
	if !c.within(time.Second, func() bool { return c.converged(5) }) {
		t.Error("the followers have not applied the last entry")
	}
	if !c.within(time.Second, c.allSleep) {
		t.Error("the group does not sleep")
	}
}

// Any two acknowledgements commit an entry at once, also with one of the entry before in the mailbox.
func TestSteadyLeaderCommitsAtOnce(t *testing.T) {
	c, l, f := newSteadyCluster(t, 147)
	commit := func(what string) {
		for range 5 {
			if o := l.propose(5, "k=x"); !c.within(20*time.Millisecond, o.done) || o.err != nil {
				t.Fatalf("%s: the entry is not committed: %v", what, o.err)
			}
		}
	}
	commit("all answer")
	c.filter = func(from, _ shard.NodeID, e *envelope) bool { return from != f.id || !e.isRaft() }
	commit("a follower is silent")
	c.filter, l.env.stuck = nil, "storage sync"
	commit("the leader's disk hangs")
}

// Heartbeats find a lost append that no other one follows.
func TestSteadyLeaderRepeatsLostAppend(t *testing.T) {
	c, l, _ := newSteadyCluster(t, 141)
	c.filter = func(_, _ shard.NodeID, e *envelope) bool { return e.msg.GetType() != raftpb.MsgApp }
	o := l.propose(5, "k=x")
	c.runFor(20 * time.Millisecond)
	c.filter = nil
	if !c.within(700*time.Millisecond, o.done) || o.err != nil {
		t.Errorf("the entry is not committed: %v", o.err)
	}
}

// Steady followers elect as soon as others do, and apply what had waited.
func TestSteadyLeaderDies(t *testing.T) {
	for seed := range uint64(4) {
		c, l, _ := newSteadyCluster(t, 142+seed)
		c.put(5, "k=last")
		term := l.machine(5).leadership.Term
		l.crash()
		if !c.within(defaultSupportDuration+300*time.Millisecond, func() bool { return c.leader(5) != nil }) {
			t.Fatalf("seed %d: no leader", seed)
		}
		if next := c.leader(5).machine(5).leadership.Term; next != term+1 {
			t.Errorf("seed %d: term %d follows %d", seed, next, term)
		}
		c.mustRead(5, "k", "last")
	}
}

func TestSteadyLeaderIsCutOff(t *testing.T) {
	c, l, _ := newSteadyCluster(t, 146)
	c.isolate(l.id)
	l.propose(5, "k=x")
	if !c.within(defaultSupportDuration+time.Second, func() bool { return !l.machine(5).leadership.Leading }) {
		t.Error("the leader has not stepped down")
	}
}
