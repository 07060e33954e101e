package raftgroup

import (
	"testing"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"
	"google.golang.org/protobuf/proto"

	"github.com/kiloraft/kiloraft/shard"
)

// Only an append that carries nothing of its own is left out.
func TestSupersededAppends(t *testing.T) {
	empty := plainMessage{Type: raftpb.MsgApp, To: 2, Term: 5, Index: 10, LogTerm: 5, Commit: 10}.pb()
	with := proto.CloneOf(empty)
	with.Entries = []*raftpb.Entry{plainEntry{Index: 11, Term: 5}.pb()}
	change := func(m *raftpb.Message, change func(*raftpb.Message)) *raftpb.Message {
		m = proto.CloneOf(m)
		change(m)
		return m
	}
	for name, c := range map[string]struct {
		m     *raftpb.Message
		later []*raftpb.Message
		want  bool
	}{
		"the next has entries":        {empty, []*raftpb.Message{with}, true},
		"the next is empty too":       {empty, []*raftpb.Message{empty}, true},
		"another one is in between":   {empty, []*raftpb.Message{change(with, func(m *raftpb.Message) { m.To = new(uint64(3)) }), with}, true},
		"nothing follows":             {empty, nil, false},
		"it has entries itself":       {with, []*raftpb.Message{with}, false},
		"the next is for another":     {empty, []*raftpb.Message{change(with, func(m *raftpb.Message) { m.To = new(uint64(3)) })}, false},
		"the next begins elsewhere":   {empty, []*raftpb.Message{change(with, func(m *raftpb.Message) { m.Index = new(uint64(9)) })}, false},
		"the next knows of less":      {empty, []*raftpb.Message{change(with, func(m *raftpb.Message) { m.Commit = new(uint64(9)) })}, false},
		"the next is not an append":   {empty, []*raftpb.Message{change(empty, func(m *raftpb.Message) { m.Type = raftpb.MsgHeartbeat.Enum() })}, false},
		"it is a heartbeat":           {change(empty, func(m *raftpb.Message) { m.Type = raftpb.MsgHeartbeat.Enum() }), []*raftpb.Message{with}, false},
		"the next is of a later term": {empty, []*raftpb.Message{change(with, func(m *raftpb.Message) { m.Term = new(uint64(6)) })}, false},
	} {
		if got := superseded(c.m, c.later); got != c.want {
			t.Errorf("%s: %v", name, got)
		}
	}
}

// The next entry leaves in the message that tells of the commit before it. So a busy group sends
// one append per entry and follower, not two.
func TestCommitTravelsWithTheNextEntry(t *testing.T) {
	c, l := newAgreedCluster(t, 41, 3)
	before := l.host.Stats()
	const entries = 50
	last := l.propose(5, "k=v")
	for i := range uint64(entries) {
		c.until("the entry is on its way", func() bool { return l.host.Stats().Entries > before.Entries+i })
		last = l.propose(5, "k=w") // waits for the next entry
	}
	c.until("done", last.done)
	now := l.host.Stats()
	sent, proposed := now.Messages-before.Messages, now.Entries-before.Entries
	// Two appends for each entry, and a few messages for the last commit and heartbeats.
	if most := 2*proposed + 20; proposed < entries || sent > most {
		t.Errorf("%d messages for %d entries, at most %d", sent, proposed, most)
	}
}

// Followers learn of a commit with the next entry, or with a heartbeat if there is none. Only the
// commit of an urgent entry has a message of its own.
func TestCommitWaitsForTheNextEntry(t *testing.T) {
	c, l := newAgreedCluster(t, 42, 3)
	f := c.node(l.id%3 + 1)
	empty := 0
	c.onSend = func(from *testNode, e *envelope) {
		if from == l && e.msg.GetType() == raftpb.MsgApp && len(e.msg.GetEntries()) == 0 {
			empty++
		}
	}
	const entries = 20
	for range entries {
		c.put(5, "k=w")
	}
	if empty != 0 {
		t.Errorf("%d appends that only carry a commit index", empty)
	}
	last := l.machine(5).Applied()
	c.until("a heartbeat carries the last one", func() bool { return f.machine(5).Applied() == last })

	c.put(5, "version")
	c.until("an urgent entry is applied", func() bool { return f.machine(5).Applied().Index > last.Index })
	if empty == 0 {
		t.Error("no message carries the commit of an urgent entry at once")
	}
}

// An append that is lost on the way to all followers is sent again.
func TestLostAppendIsRepeated(t *testing.T) {
	c, l := newAgreedCluster(t, 44, 3)
	lost := 0
	c.filter = func(from, _ shard.NodeID, e *envelope) bool {
		if from == l.id && len(e.msg.GetEntries()) > 0 && lost < 2 {
			lost++
			return false
		}
		return true
	}
	w := l.propose(5, "k=w")
	c.until("the entry is committed", w.done)
	if lost != 2 {
		t.Errorf("%d appends were lost", lost)
	}
}

// Probes are always sent, because raft waits for the answer.
func TestProbesAreAlwaysSent(t *testing.T) {
	_, l := newAgreedCluster(t, 43, 3)
	g := l.group(5)
	m := plainMessage{Type: raftpb.MsgApp, To: uint64(l.id%3 + 1), Term: l.machine(5).leadership.Term}.pb()
	if !g.commitCanWait(m) {
		t.Error("a follower that replicates")
	}
	g.raft.ReportUnreachable(m.GetTo())
	if g.commitCanWait(m) {
		t.Error("a follower that is probed")
	}
	m.Type = raftpb.MsgHeartbeat.Enum()
	if g.commitCanWait(m) {
		t.Error("a heartbeat")
	}
}

// A follower may owe so many answers that raft sends it no further entry. Then empty appends are
// sent: they bring the answer.
func TestAppendsToThrottledFollowersAreSent(t *testing.T) {
	c, l := newAgreedCluster(t, 45, 3)
	f := c.node(l.id%3 + 1)
	lost := 0
	c.filter = func(from, to shard.NodeID, e *envelope) bool {
		if from != l.id || to != f.id || e.msg.GetType() != raftpb.MsgApp {
			return true
		}
		lost++
		return false
	}
	for lost < inflightMessagesMax {
		c.put(5, "k=w")
	}
	m := plainMessage{Type: raftpb.MsgApp, To: uint64(f.group(5).Replica()), Term: l.machine(5).leadership.Term}.pb()
	throttled := func() (paused bool) {
		l.group(5).raft.WithProgress(func(id uint64, _ raft.ProgressType, pr tracker.Progress) {
			paused = paused || id == m.GetTo() && pr.State == tracker.StateReplicate && pr.MsgAppFlowPaused
		})
		return paused
	}
	for !throttled() {
		c.put(5, "k=w")
	}
	if l.group(5).commitCanWait(m) {
		t.Error("no next entry goes there")
	}
}
