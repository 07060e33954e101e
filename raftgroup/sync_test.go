package raftgroup

import (
	"fmt"
	"log/slog"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
)

// checkDurable is called with a message that a node is about to send. It opens what the node
// would have after a crash now, and checks that it would still know what the message
// acknowledges.
func checkDurable(n *testNode, e *envelope) {
	t := n.c.t
	m := e.msg
	if m.GetReject() || m.GetType() != raftpb.MsgVoteResp && m.GetType() != raftpb.MsgAppResp {
		return
	}
	end := &process{Env: newLoop(1)}
	engine, err := storage.Open(storage.Config{Dir: "store", FS: n.fs.CrashClone(vfs.CrashCloneCfg{}), MemoryBytes: 16 << 20,
		Env: end, Simulated: true, Logger: slog.New(slog.DiscardHandler), Fatal: func(err error) { t.Error(err) }})
	if err != nil {
		t.Fatal(err)
	}
	defer engine.Close()
	log, err := engine.OpenLog(e.shard, e.from)
	if err != nil {
		t.Fatal(err)
	}
	hs := log.HardState()
	last, err := log.LastIndex()
	if err != nil {
		t.Fatal(err)
	}
	switch m.GetType() {
	case raftpb.MsgVoteResp:
		if hs.Term < m.GetTerm() || hs.Term == m.GetTerm() && hs.Vote != m.GetTo() {
			t.Errorf("node %d votes for %d in term %d, and would remember vote %d in term %d", n.id, m.GetTo(), m.GetTerm(), hs.Vote, hs.Term)
		}
	case raftpb.MsgAppResp:
		if hs.Term < m.GetTerm() || last < m.GetIndex() {
			t.Errorf("node %d acknowledges index %d in term %d, and would have index %d in term %d", n.id, m.GetIndex(), m.GetTerm(), last, hs.Term)
		}
	}
}

// No vote and no acknowledgement leaves a node before it is durable, in particular not when a
// request is repeated.
func TestAcknowledgementsAreDurable(t *testing.T) {
	for seed := range uint64(6) {
		c := newCluster(t, seed, 3)
		checked := 0
		c.onSend = func(n *testNode, e *envelope) {
			checked++
			checkDurable(n, e)
		}
		c.bootstrap(5, 1, 2, 3)
		c.start()
		c.duplicatePercent, c.lossPercent = 60, 5
		for i := range 12 {
			c.put(5, fmt.Sprintf("k=%d", i))
		}
		l := c.waitLeader(5)
		c.isolate(l.id)
		c.until("another leads", func() bool { return c.leader(5) != l })
		c.put(5, "k=x")
		c.heal()
		c.lossPercent = 0
		c.mustAgree(5)
		if checked < 50 || t.Failed() {
			t.Fatalf("seed %d: %d acknowledgements were checked", seed, checked)
		}
	}
}

// A response without a write of its own waits for the sync in flight, and needs no new one once
// that is done.
func TestRepeatedVoteWaitsForTheFirst(t *testing.T) {
	c := newCluster(t, 1, 2)
	c.start()
	n := c.node(2)
	votes := 0
	c.onSend = func(from *testNode, e *envelope) {
		if from == n && e.msg.GetType() == raftpb.MsgVoteResp {
			votes++
			checkDurable(n, e)
		}
	}
	ask := func() {
		m := plainMessage{Type: raftpb.MsgVote, From: 1, To: 2, Term: 4, Index: 12, LogTerm: 3}.pb()
		n.deliver(1, 7, m)
	}
	ask()
	for again, rounds := 0, n.host.Stats().Rounds; votes == 0; {
		if r := n.host.Stats().Rounds; r != rounds && again < 3 {
			rounds, again = r, again+1
			ask() // the first vote is committed, and being synced
		}
		if !c.env.Step() {
			t.Fatal("it does not vote")
		}
	}
	c.runFor(50 * time.Millisecond)
	if votes < 3 {
		t.Errorf("%d votes", votes)
	}
	before, synced := votes, n.host.Stats().SyncedRounds
	ask()
	c.runFor(50 * time.Millisecond)
	if s := n.host.Stats(); votes != before+1 || s.SyncedRounds != synced {
		t.Errorf("%d more votes with %d more syncs", votes-before, s.SyncedRounds-synced)
	}
}

// A term that was learned from a message without a response is synced before the first response
// that relies on it, even if that response has nothing to write.
func TestUnsyncedTermIsCovered(t *testing.T) {
	c := newCluster(t, 2, 3)
	c.bootstrap(5, 1, 2, 3)
	c.node(2).start()
	n := c.node(2)
	acks := 0
	c.onSend = func(from *testNode, e *envelope) {
		if e.msg.GetType() == raftpb.MsgAppResp {
			acks++
			checkDurable(n, e)
		}
	}
	deliver := func(m *raftpb.Message) {
		m.From, m.To = new(uint64(1)), new(uint64(2))
		n.deliver(1, 5, m)
	}
	deliver(plainMessage{Type: raftpb.MsgHeartbeat, Term: 8}.pb())
	c.runFor(5 * time.Millisecond)
	if s := n.host.Stats(); s.SyncedRounds != 0 {
		t.Errorf("%d syncs that nothing waits for", s.SyncedRounds)
	}
	deliver(plainMessage{Type: raftpb.MsgApp, Term: 8, Index: 10, LogTerm: 1, Commit: 10}.pb())
	c.until("it acknowledges", func() bool { return acks > 0 })
}

// An entry arrives between the installation of a small snapshot and its sync. The replica acknowledges it, so it must
// refuse a candidate that lacks it.
func TestEntryAfterUnsyncedSnapshotCountsInVotes(t *testing.T) {
	c := newCluster(t, 66, 3)
	l, f, candidate := c.startShard()
	c.filter = func(from, to shard.NodeID, e *envelope) bool {
		return !e.isRaft() || e.msg.GetType() == raftpb.MsgSnap || (from != f.id && to != f.id)
	}
	c.put(5, "k=w")
	f.env.stuck = "storage sync"
	view, at := l.engine.NewSnapshot(), l.machine(5).Applied()
	m := l.snapshotMessage(view, 5, shard.ReplicaID(f.id), at.Term)
	if err := (&loopTransport{n: l, incarnation: l.incarnation}).stream(f.id, outgoing(m, false, view)); err != nil {
		t.Fatal(err)
	}
	c.until("the snapshot is installed", func() bool { return f.machine(5).installs == 1 })
	g := f.group(5)
	g.pushMessage(incomingMessage{node: l.id, msg: plainMessage{Type: raftpb.MsgApp, From: uint64(l.id), To: uint64(f.id),
		Term: at.Term, Index: at.Index, LogTerm: at.Term, Entries: []*raftpb.Entry{plainEntry{Index: at.Index + 1, Term: at.Term}.pb()}}.pb()})
	c.until("the entry is appended", func() bool { return g.LastAppended() > at.Index })
	g.pushMessage(incomingMessage{node: candidate.id, msg: plainMessage{Type: raftpb.MsgVote, From: uint64(candidate.id),
		To: uint64(f.id), Term: at.Term + 1, Index: at.Index, LogTerm: at.Term, Context: []byte(transferContext)}.pb()})
	c.until("the request is stepped", func() bool { return g.Term() > at.Term })
	if vote := g.raft.BasicStatus().Vote; vote != 0 {
		t.Fatalf("the replica votes for %d", vote)
	}
	f.env.stuck, c.filter = "", nil
	for _, held := range f.env.held {
		held.q.Submit(held.step)
	}
	c.until("a later term has a leader", func() bool { return c.leader(5) != nil && c.leader(5).group(5).Term() > at.Term })
	c.put(5, "k=x")
	c.mustAgree(5)
}
