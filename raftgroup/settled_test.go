package raftgroup

import (
	"errors"
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/kiloraft/kiloraft/shard"
)

func TestSettledLeaderNeedsNoTurn(t *testing.T) {
	c := newCluster(t, 5, 3)
	l, follower, _ := c.startShard()
	c.until("all sleep", c.allSleep)
	c.runFor(time.Second) // a group that has just fallen asleep may have one more turn
	g, turns := l.group(5), l.host.stats.groupsInRounds.Load()
	if term := g.Term(); !g.IsSettled(term) || g.IsSettled(term-1) || follower.group(5).IsSettled(term) {
		t.Error("not exactly the leader is settled, in its term")
	}
	if c.runFor(10 * time.Millisecond); l.host.stats.groupsInRounds.Load() != turns {
		t.Error("the question has cost a turn")
	}
	during := true
	g.RunOnTurn(func() { during = g.IsSettled(g.Term()) }, func(error) {})
	if c.runFor(10 * time.Millisecond); during || !g.IsSettled(g.Term()) {
		t.Errorf("settled during a turn: %t; after it: %t", during, g.IsSettled(g.Term()))
	}
	c.filter = func(_, _ shard.NodeID, e *envelope) bool { return e.msg.GetType() != raftpb.MsgTimeoutNow }
	g.TransferLeader(follower.group(5).replica, func(error) {})
	if c.runFor(50 * time.Millisecond); g.IsSettled(g.Term()) {
		t.Error("settled after the order to take over")
	}
}

// unappliedEntry lets the followers store an entry, and keeps their answers from the leader. Its lease goes on.
func unappliedEntry(t testing.TB) error {
	c := newCluster(t, 6, 3)
	l, _, _ := c.startShard()
	g := l.group(5)
	c.filter = func(_, _ shard.NodeID, e *envelope) bool { return e.msg.GetType() != raftpb.MsgAppResp }
	if err := g.Propose(&Proposal{Term: g.Term(), Body: []byte("k=w"), Done: func(Result, error) {}}); err != nil {
		t.Fatal(err)
	}
	if c.runFor(50 * time.Millisecond); !g.Status().Lease {
		t.Error("the leader has lost its lease")
	}
	if g.IsSettled(g.Term()) {
		return errors.New("a leader is settled with an entry that it has not applied")
	}
	c.filter = nil
	c.until("the leader is settled", func() bool { return g.IsSettled(g.Term()) })
	return nil
}

// settledUntilSupportEnds isolates a sleeping leader, which takes no turn because of that.
func settledUntilSupportEnds(t testing.TB) error {
	c := newCluster(t, 7, 3)
	c.briefSupport()
	l, a, b := c.startShard()
	c.until("all sleep", c.allSleep)
	g, term := l.group(5), l.group(5).Term()
	c.isolate(l.id)
	c.until("another replica leads", func() bool { return a.group(5).Status().Leading || b.group(5).Status().Leading })
	if g.IsSettled(term) {
		return errors.New("a leader is settled beside its successor")
	}
	return nil
}
