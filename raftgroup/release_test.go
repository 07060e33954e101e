package raftgroup

import (
	"errors"
	"testing"
	"testing/cryptotest"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/kiloraft/kiloraft/shard"
)

// deafen stops a node from hearing others. They hear it, and so their nodes support it.
func (c *cluster) deafen(n *testNode) {
	for _, other := range c.nodes {
		c.cut[[2]shard.NodeID{other.id, n.id}] = true
	}
}

// mustReplace returns an error if the shard has no leader but old within 20 s.
func (c *cluster) mustReplace(old *testNode) error {
	if !c.within(20*time.Second, func() bool { l := c.leader(5); return l != nil && l != old }) {
		return errors.New("two of three voters hear each other, and have no leader after 20 s")
	}
	return nil
}

// deafLeader makes a leader deaf. It steps down, and cannot be elected again. The others have promised to vote for
// nobody else, and do not hear its first release.
func deafLeader(t testing.TB) error {
	c := newCluster(t, 69, 3)
	l, _, _ := c.startShard()
	c.deafen(l)
	var first time.Duration
	c.filter = func(_, _ shard.NodeID, e *envelope) bool {
		if e.released != 0 && first == 0 {
			first = c.env.Now()
		}
		return e.released == 0 || c.env.Now() > first
	}
	return c.mustReplace(l)
}

// briefLeader deposes a leader in the tick in which it was elected, when its followers have promised to vote for
// nobody else. Then it is deaf.
func briefLeader(t testing.TB) error {
	c := newCluster(t, 70, 3)
	old, l, other := c.startShard()
	c.until("the others support its node", func() bool {
		return old.host.support.epochOf(l.id) != 0 && other.host.support.epochOf(l.id) != 0
	})
	g := l.group(5)
	tick := l.host.ticks.Load()
	c.until("a tick begins", func() bool { return l.host.ticks.Load() > tick })
	old.group(5).TransferLeader(c.replicaOn(5, l.id), func(error) {})
	c.until("the others have promised", func() bool {
		return old.group(5).promise.leader == g.replica && other.group(5).promise.leader == g.replica
	})
	c.deafen(l)
	l.deliver(old.id, 5, plainMessage{Type: raftpb.MsgHeartbeatResp, From: uint64(old.group(5).replica), To: uint64(g.replica), Term: g.Term() + 1}.pb())
	c.until("it does not lead any more", func() bool { _, leads := g.raft.leads(); return !leads })
	if l.host.ticks.Load() != tick+1 {
		t.Error("it has led for longer than a tick")
	}
	return c.mustReplace(l)
}

// stoppedLeader stops a leader's replica, and not its node.
func stoppedLeader(t testing.TB) error {
	c := newCluster(t, 71, 3)
	l, _, _ := c.startShard()
	l.machine(5).corrupt = true
	l.propose(5, "k=w")
	c.until("it stops", func() bool { return l.machine(5).stopped != nil })
	return c.mustReplace(l)
}

// A former leader releases its followers and asks for their votes at once. A follower answers in whichever order it
// gets the two, but not before it is released.
func TestReleasedFollowerAnswersVoteRequest(t *testing.T) {
	for _, overtakes := range []bool{false, true} {
		c := newCluster(t, 75, 3)
		l, follower, _ := c.startShard()
		g := follower.group(5)
		votes := 0
		c.onSend = func(from *testNode, e *envelope) {
			if from == follower && e.msg.GetType() == raftpb.MsgPreVoteResp && !e.msg.GetReject() {
				votes++
			}
		}
		receive := func(frame []byte, wantVotes int) {
			if err := follower.host.Receive(l.id, frame); err != nil {
				t.Fatal(err)
			}
			if c.runFor(10 * time.Millisecond); votes != wantVotes {
				t.Errorf("the request overtakes the release: %t; the follower has voted %d times", overtakes, votes)
			}
		}
		at, former := l.machine(5).Applied(), l.group(5).replica
		m := plainMessage{Type: raftpb.MsgPreVote, From: uint64(former), To: uint64(g.replica), Term: at.Term + 1,
			Index: at.Index, LogTerm: at.Term}.pb()
		release := appendRelease(nil, 5, former, at.Term)
		request := appendMessage(nil, 5, nil, m, 0, messageBytes(5, nil, m, 0))
		if overtakes {
			receive(request, 0)
			receive(release, 1)
		} else {
			receive(append(release, request...), 1)
		}
	}
}

// A replica is elected and deposed in one turn. The append that it has sent as a leader binds a follower, which it must
// release: without the follower's vote nobody can be elected.
func TestLeaderForOneTurn(t *testing.T) {
	c := newCluster(t, 79, 3)
	old, l, voter := c.startShard()
	c.until("its node is supported", func() bool { return voter.host.support.epochOf(l.id) != 0 })
	g, from, elected := l.group(5), voter.group(5).replica, l.group(5).Term()+1
	c.filter = func(_, to shard.NodeID, e *envelope) bool { return to != l.id || e.msg.GetType() != raftpb.MsgVoteResp }
	old.group(5).TransferLeader(g.replica, func(error) {})
	c.until("both have voted", func() bool { return g.Term() == elected && voter.group(5).Term() == elected })
	c.runFor(10 * time.Millisecond)
	l.deliver(voter.id, 5, plainMessage{Type: raftpb.MsgVoteResp, From: uint64(from), To: uint64(g.replica), Term: elected}.pb())
	l.deliver(old.id, 5, plainMessage{Type: raftpb.MsgHeartbeatResp, From: uint64(old.group(5).replica), To: uint64(g.replica), Term: elected + 1}.pb())
	old.crash()
	c.until("the follower has promised", func() bool { return voter.group(5).promise.term == elected })
	if g.Term() != elected+1 {
		t.Errorf("it is in term %d", g.Term())
	}
	c.filter = nil
	if err := c.mustReplace(old); err != nil {
		t.Error(err)
	}
}

// A sleeping leader is deposed by a late answer of a replica that has been a candidate in a later term. Its followers
// sleep, too, and vote for nobody until it releases them.
func TestSleepingLeaderIsDeposed(t *testing.T) {
	c := newCluster(t, 80, 3)
	l, other, _ := c.startShard()
	c.until("all sleep", c.allSleep)
	g := l.group(5)
	l.deliver(other.id, 5, plainMessage{Type: raftpb.MsgHeartbeatResp, From: uint64(other.group(5).replica), To: uint64(g.replica), Term: g.Term() + 1}.pb())
	c.until("it is deposed", func() bool { return c.leader(5) == nil })
	if !c.within(5*time.Second, func() bool { return c.leader(5) != nil }) {
		t.Error("all three voters live, and have no leader after 5 s")
	}
}

// After a transfer that has failed the leader steps down and releases its followers. Heartbeats of the old term that
// left later would bind them again.
func TestReleaseFollowsTheLastHeartbeats(t *testing.T) {
	for ticks := range time.Duration(3) { // heartbeats leave with every third one
		cryptotest.SetGlobalRandom(t, 1) // raft's election timeouts
		c := newCluster(t, 81, 3)
		l, target, _ := c.startShard()
		c.put(5, "k=w") // all are awake
		c.runFor(ticks * l.host.cfg.Tick)
		term, released := l.group(5).Term(), false
		c.onSend = func(from *testNode, e *envelope) {
			if released = released || from == l && e.released == term; released && from == l && e.msg.GetType() == raftpb.MsgHeartbeat && e.msg.GetTerm() == term {
				t.Errorf("a transfer after %d ticks: a heartbeat leaves after the release", ticks)
			}
		}
		c.filter = func(_, _ shard.NodeID, e *envelope) bool { return e.msg.GetType() != raftpb.MsgTimeoutNow }
		l.group(5).TransferLeader(target.group(5).replica, func(error) {})
		c.until("the followers are released", func() bool { return released })
		c.waitLeader(5)
	}
}
