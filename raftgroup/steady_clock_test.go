package raftgroup

import (
	"errors"
	"math/rand/v2"
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/kiloraft/kiloraft/shard"
)

// pass runs the loop for exactly d. runFor goes on to the next event.
func (c *cluster) pass(d time.Duration) {
	over := false
	c.env.AfterFunc(d, c.env.NewQueue(""), func() { over = true })
	c.until("the time has passed", func() bool { return over })
}

func TestCostOfSlowWrites(t *testing.T) {
	const entries = 40
	for _, x := range []struct {
		pause time.Duration
		// Besides two turns and calls of Ready of the leader for each entry, and one turn of the follower:
		leaderTurns, followerTurns, heartbeats, sleeps uint64
	}{
		{pause: 140 * time.Millisecond, leaderTurns: 4, followerTurns: 5}, // a deadline may meet an entry on its way
		{pause: 470 * time.Millisecond, leaderTurns: 4, followerTurns: 16},
		{pause: 2 * time.Second, leaderTurns: 3*entries + 4, followerTurns: entries + 1, heartbeats: 2 * entries, sleeps: entries},
	} {
		c, l, f := newSteadyCluster(t, 150)
		heartbeats := uint64(0)
		c.onSend = func(_ *testNode, e *envelope) {
			if e.isRaft() && e.msg.GetType() == raftpb.MsgHeartbeat {
				heartbeats++
			}
		}
		leader, follower := l.host.Stats(), f.host.Stats()
		for range entries {
			c.put(5, "k=w")
			c.pass(x.pause)
		}
		atMost := func(what string, got, limit uint64) {
			if got > limit {
				t.Errorf("%d entries, %v apart: %d %s, want at most %d", entries, x.pause, got, what, limit)
			}
		}
		atMost("heartbeats", heartbeats, x.heartbeats)
		atMost("turns of the leader", l.host.Stats().GroupsInRounds-leader.GroupsInRounds, 2*entries+x.leaderTurns)
		atMost("calls of the leader's Ready", l.host.Stats().Readies-leader.Readies, 2*entries)
		atMost("turns of a follower", f.host.Stats().GroupsInRounds-follower.GroupsInRounds, entries+x.followerTurns)
		atMost("sleeps of the leader", l.host.Stats().Sleeps-leader.Sleeps, x.sleeps)
	}
}

// A thousand shards get these rates from 7,000, 5,000 and 2,000 puts in a second.
func TestCostOfWritesAtRandomTimes(t *testing.T) {
	const entries = 600
	for _, x := range []struct{ rate, readies, turns float64 }{{7, 4.1, 4.5}, {5, 4.2, 4.8}, {2, 4.85, 6.2}} {
		c, l, _ := newSteadyCluster(t, 156)
		count := func() (readies, turns float64) {
			for _, n := range c.nodes {
				readies += float64(n.host.Stats().Readies) / entries
				turns += float64(n.host.Stats().GroupsInRounds) / entries
			}
			return readies, turns
		}
		readiesBefore, turnsBefore := count()
		random := rand.New(rand.NewPCG(1, 1))
		for range entries {
			l.propose(5, "k=w")
			c.pass(time.Duration(random.ExpFloat64() / x.rate * float64(time.Second)))
		}
		readies, turns := count()
		readies, turns = readies-readiesBefore, turns-turnsBefore
		t.Logf("%v entries in a second: %.2f calls of Ready and %.2f turns for each", x.rate, readies, turns)
		if readies > x.readies || turns > x.turns {
			t.Errorf("want at most %v and %v", x.readies, x.turns)
		}
		c.mustAgree(5)
	}
}

// After each pause the last entry meets the deadlines at another moment. The longer ones let the group sleep.
func afterEachPause(t *testing.T, check func(c *cluster, leader, follower *testNode, pause time.Duration)) {
	c, l, f := newSteadyCluster(t, 151)
	for pause := 10 * time.Millisecond; pause < time.Second; pause += 70 * time.Millisecond {
		c.writeFor(pause)
		c.pass(pause)
		check(c, l, f, pause)
	}
}

func TestSteadyFollowersApplyTheLastEntry(t *testing.T) {
	afterEachPause(t, func(c *cluster, _, f *testNode, pause time.Duration) {
		c.put(5, "k=x")
		c.pass(620 * time.Millisecond)
		if !c.converged(5) || !c.allSleep() || f.group(5).Status().Applied != f.machine(5).Applied().Index {
			t.Errorf("after a pause of %v: %+v", pause, f.group(5).Status())
		}
	})
}

func TestSteadyLeaderRepeatsLostCommit(t *testing.T) {
	afterEachPause(t, func(c *cluster, _, _ *testNode, pause time.Duration) {
		c.put(5, "k=x")
		c.filter = func(_, _ shard.NodeID, e *envelope) bool { return e.msg.GetType() != raftpb.MsgHeartbeat }
		c.pass(620 * time.Millisecond)
		c.filter = nil
		c.pass(300 * time.Millisecond)
		if !c.converged(5) {
			t.Errorf("after a pause of %v the last entry is not applied", pause)
		}
		c.until("the group sleeps", c.allSleep)
	})
}

// The entry is committed without the follower, so nothing but its missing answer shows the loss.
func TestSteadyLeaderRepeatsAppendToOneFollower(t *testing.T) {
	afterEachPause(t, func(c *cluster, l, f *testNode, pause time.Duration) {
		c.filter = func(_, target shard.NodeID, e *envelope) bool { return target != f.id || !e.isRaft() }
		c.duplicatePercent = 100 // another member's answer does not count for it
		c.put(5, "k=x")
		c.filter, c.duplicatePercent = nil, 0
		c.pass(320 * time.Millisecond)
		if pause < 300*time.Millisecond { // the follower has acknowledged another entry in this interval
			c.pass(300 * time.Millisecond)
		}
		if f.group(5).LastAppended() != l.group(5).LastAppended() {
			t.Errorf("after a pause of %v the follower lacks the entry", pause)
		}
	})
}

func TestSteadyTransferTakesAnElectionTimeout(t *testing.T) {
	c, l, f := newSteadyCluster(t, 152)
	c.put(5, "k=x")
	c.pass(450 * time.Millisecond)
	c.filter = func(_, _ shard.NodeID, e *envelope) bool { return e.msg.GetType() != raftpb.MsgTimeoutNow }
	began, o := c.env.Now(), l.transfer(5, f.group(5).replica)
	c.until("the transfer ends", o.done)
	if took := c.env.Now() - began; !errors.Is(o.err, shard.ErrDropped) || took < 1400*time.Millisecond || took > 1700*time.Millisecond {
		t.Errorf("after %v: %v", took, o.err)
	}
}

func TestSteadyLeaderKnowsWhoLags(t *testing.T) {
	c, l, f := newSteadyCluster(t, 153)
	g, id := l.group(5), f.group(5).replica
	for range 10 {
		c.put(5, "k=x")
		c.pass(480 * time.Millisecond)
	}
	if g.replicas.find(id).laggedAt != 0 || !g.isActive(id) {
		t.Error("a follower that answers at once lags, or is silent")
	}
	f.env.stuck = "storage sync"
	c.writeFor(1400 * time.Millisecond)
	if !g.lags(g.replicas.find(id)) {
		t.Error("a follower whose disk hangs does not lag")
	}
}

func TestSteadyClockSkipsAStall(t *testing.T) {
	c, l, _ := newSteadyCluster(t, 154)
	g := l.group(5)
	l.host.ticks.Add(100) // as if the worker had not run
	// The check is in the first turn, because the followers may soon be heard again.
	checked := false
	g.RunOnTurn(func() {
		for _, n := range c.nodes {
			if !g.isActive(n.group(5).replica) {
				t.Errorf("node %d counts as silent", n.id)
			}
		}
		checked = true
	}, func(err error) { t.Error(err) })
	c.until("the group has had a turn", func() bool { return checked })
}

// The heartbeats before sleep must not commit what a member lacks.
func TestSteadyLeaderSleepsWithoutAMember(t *testing.T) {
	c, l, f := newSteadyCluster(t, 155)
	c.isolate(f.id)
	c.onSend = func(source *testNode, e *envelope) {
		g := f.group(5)
		if source == l && e.msg.GetType() == raftpb.MsgHeartbeat && e.to == g.replica && e.msg.GetCommit() > g.LastAppended() {
			t.Errorf("a heartbeat commits entry %d of %d", e.msg.GetCommit(), g.LastAppended())
		}
	}
	c.put(5, "k=x")
	c.until("the leader sleeps", func() bool { return l.group(5).Status().Asleep })
	c.heal()
	c.mustAgree(5)
}
