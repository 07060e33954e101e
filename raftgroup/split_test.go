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

// split splits a shard at a key, and returns when the leader has applied that.
func (c *cluster) split(id shard.ID, key string, right shard.ID) {
	c.t.Helper()
	for {
		d := c.descriptor(id)
		o := c.waitLeader(id).propose(id, splitOp(&d, key, right))
		c.until("split", o.done)
		if o.err == nil {
			if o.res.Err != nil {
				c.t.Fatalf("split: %v", o.res.Err)
			}
			return
		}
	}
}

// clusterToSplit returns a cluster of a shard 5 with some data on both sides of key "m".
func clusterToSplit(t testing.TB, seed uint64, nodes int) *cluster {
	c := newStartedCluster(t, seed, nodes)
	for i := range 10 {
		c.put(5, fmt.Sprintf("a%d=%d", i, i))
		c.put(5, fmt.Sprintf("z%d=%d", i, i))
	}
	return c
}

// mustServe writes to and reads from both sides of a split at "m", and compares all replicas.
func (c *cluster) mustServe(left, right shard.ID) {
	c.t.Helper()
	c.mustRead(left, "a3", "3")
	c.mustRead(right, "z3", "3")
	c.put(left, "b=left")
	c.put(right, "y=right")
	c.mustRead(left, "b", "left")
	c.mustRead(right, "y", "right")
	c.mustAgree(left)
	c.mustAgree(right)
}

func TestSplit(t *testing.T) {
	for seed := range uint64(4) {
		c := clusterToSplit(t, 300+seed, 3)
		c.mustAgree(5)
		l := c.waitLeader(5)
		began := c.env.Now()
		c.split(5, "m", 9)
		if c.waitLeader(9) != l {
			t.Error("the child is not led by the node of the parent's leader")
		}
		if took := c.env.Now() - began; took > 50*time.Millisecond {
			t.Errorf("the child had a leader after %v: it is to campaign at once", took)
		}
		o := l.propose(5, "z1=lost")
		c.until("a write beyond the new end", o.done)
		if _, ok := errors.AsType[*shard.WrongShardError](o.res.Err); !ok {
			t.Errorf("a write beyond the new end: %+v", o)
		}
		c.mustServe(5, 9)
		c.split(9, "z5", 10)
		c.split(5, "a5", 11)
		c.mustRead(10, "z7", "7")
		c.mustRead(11, "a7", "7")
		c.mustServe(5, 9)
		for _, n := range c.nodes {
			n.sync()
			n.crash()
		}
		c.start()
		c.mustServe(5, 9)
		c.mustAgree(10)
		c.mustAgree(11)
		for _, n := range c.nodes {
			if s := n.host.Stats(); s.SnapshotsSent > 0 {
				t.Errorf("node %d has sent %d snapshots", n.id, s.SnapshotsSent)
			}
		}
	}
}

// A node applies several splits of a shard, and writes to it, in one batch.
func TestSplitsInOneBatch(t *testing.T) {
	c := clusterToSplit(t, 310, 3)
	c.mustAgree(5)
	away := c.node(c.waitLeader(5).id%3 + 1)
	c.isolate(away.id)
	c.split(5, "m", 9)
	c.put(5, "a1=new")
	c.split(5, "a5", 10)
	c.put(5, "a2=new")
	c.put(10, "a6=new")
	c.put(9, "z1=new")
	c.heal()
	c.mustAgree(5)
	c.mustAgree(9)
	c.mustAgree(10)
	if got := away.machine(5).get("a1") + away.machine(10).get("a6") + away.machine(9).get("z1"); got != "newnewnew" {
		t.Errorf("the node that was away has %q", got)
	}
}

// A replica of the child that has not voted has a state and no record of term and vote. After a
// crash it is there, and may vote.
func TestSplitCrashBeforeChildHardState(t *testing.T) {
	for _, synced := range []bool{true, false} {
		t.Run(fmt.Sprint("synced ", synced), func(t *testing.T) {
			c := clusterToSplit(t, 320, 3)
			c.mustAgree(5)
			c.filter = func(_, _ shard.NodeID, e *envelope) bool { return e.shard != 9 } // no leader
			c.split(5, "m", 9)
			c.untilAll("all have applied the split", func(n *testNode) bool { return n.machine(9) != nil })
			for _, n := range c.nodes {
				if synced {
					n.sync()
				}
				n.crash()
			}
			c.filter = nil
			c.start()
			c.mustServe(5, 9)
		})
	}
}

// hardState returns the term and vote that a node has on disk.
func (n *testNode) hardState(id shard.ID) storage.HardState {
	n.c.t.Helper()
	l, err := n.engine.OpenLog(id, n.group(id).replica)
	if err != nil {
		n.c.t.Fatal(err)
	}
	defer l.Release()
	return l.HardState()
}

// childVotesBeforeSplit lets a node vote in the child before it has applied the split that
// creates it. When it has applied the split, the vote must still hold: there is another candidate
// in the same term.
func childVotesBeforeSplit(t testing.TB) error {
	c := clusterToSplit(t, 330, 3)
	c.mustAgree(5)
	l := c.waitLeader(5)
	late, other := c.node(l.id%3+1), c.node((l.id+1)%3+1)
	c.filter = func(_, to shard.NodeID, e *envelope) bool {
		return !(to == late.id && e.shard == 5) && !(to == other.id && e.shard == 9)
	}
	c.split(5, "m", 9)
	var voted storage.HardState
	c.until("the late node votes", func() bool {
		if late.machine(9) != nil {
			voted = late.hardState(9)
		}
		return voted.Vote == uint64(l.group(9).replica)
	})
	if late.machine(9).state != nil {
		return errors.New("the late node has a state")
	}
	// The leader's messages do not reach the node from here on. It knows its vote only from disk.
	c.filter = func(_, to shard.NodeID, e *envelope) bool { return e.shard != 9 }
	c.until("the late node applies the split", func() bool { m := late.machine(9); return m != nil && m.state != nil })
	late.sync()
	late.crash()
	late.start()
	granted := false
	c.onSend = func(n *testNode, e *envelope) {
		granted = granted || n == late && e.shard == 9 && e.msg.GetType() == raftpb.MsgVoteResp && !e.msg.GetReject() && e.msg.GetTerm() == voted.Term
	}
	late.deliver(other.id, 9, plainMessage{Type: raftpb.MsgVote, From: uint64(other.id), To: uint64(late.id), Term: voted.Term, Index: 1000, LogTerm: voted.Term}.pb())
	c.runFor(100 * time.Millisecond)
	if granted || late.hardState(9).Term < voted.Term {
		return fmt.Errorf("it has voted twice in term %d; on disk it has %+v", voted.Term, late.hardState(9))
	}
	c.filter, c.onSend = nil, nil
	c.mustServe(5, 9)
	return nil
}

func TestChildMessageBeforeSplitApply(t *testing.T) {
	if err := childVotesBeforeSplit(t); err != nil {
		t.Error(err)
	}
	// Appends of the child are dropped until the node applies the split, and no snapshot is
	// needed.
	c := clusterToSplit(t, 331, 3)
	c.mustAgree(5)
	late := c.node(c.waitLeader(5).id%3 + 1)
	c.filter = func(_, to shard.NodeID, e *envelope) bool { return to != late.id || e.shard != 5 }
	c.split(5, "m", 9)
	for i := range 20 {
		c.put(9, fmt.Sprintf("x%d=%d", i, i))
		c.runFor(100 * time.Millisecond)
	}
	if late.machine(9) == nil || late.machine(9).state != nil {
		t.Fatal("the late node has no replica, or one with a state")
	}
	c.filter = nil
	c.mustServe(5, 9)
	for _, n := range c.nodes {
		if s := n.host.Stats(); s.SnapshotsSent+s.SnapshotsFailed > 0 {
			t.Errorf("node %d has sent %d snapshots and tried %d", n.id, s.SnapshotsSent, s.SnapshotsFailed)
		}
	}
}

// slowSplit lets a node apply a split after the child has removed its replica there and added
// another one. A state for the first replica would overwrite the votes of the second one. The
// child's part of the parent's data belongs to no replica.
func slowSplit(t testing.TB, first bool) error {
	c := clusterToSplit(t, 340, 3)
	c.mustAgree(5)
	slow := c.node(c.waitLeader(5).id%3 + 1)
	c.filter = func(_, to shard.NodeID, e *envelope) bool {
		return to != slow.id || e.shard == 9 && first
	}
	c.split(5, "m", 9)
	c.put(9, "y=1")
	old := c.replicaOn(9, slow.id)
	c.changeUntilApplied(9, shard.Change{Kind: shard.Demote, Replica: old})
	c.until("the joint configuration is left", func() bool { return !c.joint(9) })
	c.changeUntilApplied(9, shard.Change{Kind: shard.RemoveLearner, Replica: old})
	if first {
		c.until("the first replica is removed", func() bool { _, here := slow.host.Group(9); return !here })
	}
	next := c.descriptor(9).NextReplica
	c.filter = func(_, to shard.NodeID, e *envelope) bool { return to != slow.id || e.shard == 9 }
	c.changeUntilApplied(9, shard.Change{Kind: shard.AddLearner, Replica: next, Node: slow.id})
	c.until("the later replica is there", func() bool { g, here := slow.host.Group(9); return here && g.replica == next })
	c.put(9, "z1=new")
	c.runFor(2 * time.Second)
	if slow.machine(9).state != nil {
		return errors.New("it took a snapshot over the parent's data")
	}
	c.filter = nil
	c.until("the split is applied", func() bool { return slow.machine(5).state.Descriptor.Epoch.Version == 2 })
	if g, here := slow.host.Group(9); !here || g.replica != next {
		return errors.New("the later replica is gone")
	}
	c.until("the later replica has its snapshot", func() bool { m := slow.machine(9); return m != nil && m.state != nil })
	c.changeUntilApplied(9, shard.Change{Kind: shard.Promote, Replica: next})
	c.mustRead(9, "z1", "new")
	c.mustServe(5, 9)
	if slow.machine(9).stopped != nil {
		return slow.machine(9).stopped
	}
	slow.sync()
	slow.crash()
	slow.start()
	c.mustServe(5, 9)
	return nil
}

func TestSlowSplitVsRemoveReadd(t *testing.T) {
	for _, first := range []bool{true, false} {
		t.Run(fmt.Sprint("the first replica was there ", first), func(t *testing.T) {
			if err := slowSplit(t, first); err != nil {
				t.Error(err)
			}
		})
	}
}

// A node applies a split after the child has removed its replica there for good. If the split
// wrote a state in spite of the replica tombstone, the node could not start again.
func TestSlowSplitOfRemovedReplica(t *testing.T) {
	c := clusterToSplit(t, 341, 4)
	c.mustAgree(5)
	slow := c.node(c.waitLeader(5).id%3 + 1)
	c.filter = func(_, to shard.NodeID, e *envelope) bool { return to != slow.id || e.shard == 9 }
	c.split(5, "m", 9)
	old := c.replicaOn(9, slow.id)
	c.changeUntilApplied(9, shard.Change{Kind: shard.Demote, Replica: old})
	c.until("the joint configuration is left", func() bool { return !c.joint(9) })
	c.until("the replica is there", func() bool { _, here := slow.host.Group(9); return here })
	c.changeUntilApplied(9, shard.Change{Kind: shard.RemoveLearner, Replica: old})
	c.until("the replica is removed", func() bool { _, here := slow.host.Group(9); return !here })
	c.filter = nil
	c.until("the split is applied", func() bool { return slow.machine(5).state.Descriptor.Epoch.Version == 2 })
	for range 2 {
		if lowest, initialized, err := slow.engine.ChildRecords(9); initialized || lowest <= old || err != nil {
			t.Errorf("it has a state: %v, lowest ID %d, %v", initialized, lowest, err)
		}
		if rows := slow.rows(c.descriptor(9).Span); rows > 0 {
			t.Errorf("it has %d keys of the child", rows)
		}
		c.mustServe(5, 9)
		slow.sync()
		slow.crash()
		slow.start()
	}
}

// rows returns the number of keys that a node has in a span, up to 1000.
func (n *testNode) rows(span shard.Span) int {
	n.c.t.Helper()
	v := n.engine.NewView()
	defer v.Close()
	rows, _, err := v.Scan(storage.ScanOptions{Span: span, At: shard.MaxRevision, RowsMax: 1000})
	if err != nil {
		n.c.t.Fatal(err)
	}
	return len(rows)
}

// A replica that is not a member any more when its log reaches the split creates no replica of the
// child, and leaves none of its data.
func TestSplitAfterOwnRemoval(t *testing.T) {
	c := clusterToSplit(t, 345, 4)
	c.mustAgree(5)
	from := c.node(c.waitLeader(5).id%3 + 1)
	old := c.replaceVoter(5, from.id, 4)
	c.mustAgree(5)
	// It gets the entries of its removal and of the split together.
	c.filter = func(_, to shard.NodeID, e *envelope) bool {
		return to != from.id || e.isRaft() && e.msg.GetType() != raftpb.MsgApp
	}
	c.changeUntilApplied(5, shard.Change{Kind: shard.RemoveLearner, Replica: old})
	l := c.waitLeader(5)
	c.split(5, "m", 9)
	c.waitLeader(9)
	first, _ := l.group(5).log.FirstIndex()
	entries, err := l.group(5).log.Entries(max(first, from.machine(5).state.Applied+1), l.machine(5).state.Applied+1, 1<<20)
	if err != nil {
		t.Fatal(err)
	}
	prev := entries[0].GetIndex() - 1
	term, err := l.group(5).log.Term(prev)
	if err != nil {
		t.Fatal(err)
	}
	from.deliver(l.id, 5, plainMessage{Type: raftpb.MsgApp, From: uint64(l.group(5).replica), To: uint64(old), Term: l.machine(5).leadership.Term,
		Index: prev, LogTerm: term, Entries: entries, Commit: l.machine(5).state.Applied}.pb())
	c.until("the node is free", func() bool { return from.free(5) && from.machine(9) == nil })
	if rows := from.rows(testSpan(5)); rows > 0 {
		t.Errorf("it has %d keys", rows)
	}
	c.filter = nil
	c.mustServe(5, 9)
}

// A node was away for so long that it needs a snapshot of the parent from after the split, and
// one of the child. The child's snapshot has to wait. While the parent covers the span here, the
// installation of the parent's snapshot would delete what the child's has brought.
func TestOverlappingParentChildSnapshots(t *testing.T) {
	for seed := range uint64(4) {
		c := newCluster(t, 350+seed, 3)
		c.config = func(cfg *Config) { cfg.LogBytesMax = 2000 }
		c.bootstrap(5, 1, 2, 3)
		c.start()
		for i := range 10 {
			c.put(5, fmt.Sprintf("a%d=%d", i, i))
			c.put(5, fmt.Sprintf("z%d=%d", i, i))
		}
		c.mustAgree(5)
		away := c.node(c.waitLeader(5).id%3 + 1)
		c.isolate(away.id)
		if seed >= 2 { // the child's replica is there first, without a state
			clear(c.cut)
			c.filter = func(_, to shard.NodeID, e *envelope) bool { return to != away.id || e.shard == 9 }
		}
		c.split(5, "m", 9)
		for i := range 100 {
			c.put(5, fmt.Sprintf("c%d=%0100d", i, i))
			c.put(9, fmt.Sprintf("x%d=%0100d", i, i))
		}
		c.runFor(20 * time.Second)
		if m := away.machine(9); m != nil && m.state != nil {
			t.Errorf("seed %d: the child's snapshot is installed over the parent", seed)
		}
		c.filter = nil
		c.heal()
		c.mustServe(5, 9)
		if got := away.machine(5).get("z1"); got != "1" { // now the child's key
			t.Errorf("seed %d: the other shard's data has %q", seed, got)
		}
		if away.machine(5).installs == 0 || away.machine(9).installs == 0 {
			t.Errorf("seed %d: %d and %d snapshots were installed", seed, away.machine(5).installs, away.machine(9).installs)
		}
	}
}

// A split and a membership change are proposed at the same time. All replicas refuse the one that
// comes second in the log, and raft's configurations of both shards agree with their descriptors.
func TestSplitRacesConfChange(t *testing.T) {
	for _, splitFirst := range []bool{true, false} {
		t.Run(fmt.Sprint("split first ", splitFirst), func(t *testing.T) {
			c := clusterToSplit(t, 360, 4)
			c.mustAgree(5)
			l := c.waitLeader(5)
			m := l.machine(5)
			d := m.state.Descriptor.Clone()
			var changed error
			done := false
			change := func() {
				l.group(5).ProposeMembership(m.leadership.Term, shard.MembershipChange{Shard: 5, Epoch: d.Epoch,
					Changes: []shard.Change{{Kind: shard.AddLearner, Replica: d.NextReplica, Node: 4}}}, func(err error) { changed, done = err, true })
			}
			var o *outcome
			if splitFirst {
				// Requests are run before proposals: the change has to wait until the split is
				// proposed.
				o = l.propose(5, splitOp(&d, "m", 9))
				c.until("the split is proposed", func() bool { return len(l.group(5).proposals.pending) > 0 })
				change()
			} else {
				change()
				o = l.propose(5, splitOp(&d, "m", 9))
			}
			c.until("both have their outcome", func() bool { return done && o.done() })
			var wrong *shard.WrongShardError
			if splitFirst && (o.res.Err != nil || !errors.As(changed, &wrong)) || !splitFirst && (changed != nil || !errors.As(o.res.Err, &wrong)) {
				t.Fatalf("split: %v, %v; change: %v", o.err, o.res.Err, changed)
			}
			if !splitFirst {
				c.split(5, "m", 9)
			}
			c.mustServe(5, 9)
			after := c.descriptor(9)
			if _, learner := after.ReplicaOn(4); learner == splitFirst {
				t.Errorf("the child has %+v", after.Replicas)
			}
		})
	}
}

// The messages of the child's first elections are lost. The parent goes on, and the child has a
// leader once its messages arrive.
func TestChildElectionLostVotes(t *testing.T) {
	c := clusterToSplit(t, 370, 3)
	c.mustAgree(5)
	c.filter = func(_, _ shard.NodeID, e *envelope) bool { return e.shard != 9 }
	c.split(5, "m", 9)
	for i := range 50 {
		c.put(5, fmt.Sprintf("c%d=%d", i, i))
		c.runFor(100 * time.Millisecond)
	}
	if c.leader(9) != nil {
		t.Fatal("it has a leader")
	}
	c.filter = nil
	c.mustServe(5, 9)
}

// An entry holds a split and, behind it, an operation that stops the replica. It has no effect at
// all, and after a restart there is no child.
func TestSplitInAnEntryThatIsNotApplied(t *testing.T) {
	c := clusterToSplit(t, 380, 3)
	c.mustAgree(5)
	l := c.waitLeader(5)
	d := c.descriptor(5)
	split := l.propose(5, splitOp(&d, "m", 9))
	corrupt := l.propose(5, "corrupt")
	c.until("the entry is applied", func() bool { return split.done() && corrupt.done() })
	c.runFor(time.Second)
	for _, n := range c.nodes {
		if m := n.machine(5); m.stopped == nil || n.machine(9) != nil {
			t.Errorf("node %d: stopped %v, child %v", n.id, m.stopped, n.machine(9))
		}
		if _, initialized, err := n.engine.ChildRecords(9); initialized || err != nil {
			t.Errorf("node %d has a state of the child: %v", n.id, err)
		}
		if len(n.host.reservedChildren) > 0 || n.host.Stats().ChildrenCreated > 0 {
			t.Errorf("node %d: reserved children %v, %d created", n.id, n.host.reservedChildren, n.host.Stats().ChildrenCreated)
		}
	}
}

// While a child's state is being written no message creates a replica of the child here. That
// would have no state, and never load the one in the store. Nor can a replica that a message had
// created be removed: its state would be written after its tombstone.
func TestChildIDIsReserved(t *testing.T) {
	for _, found := range []bool{false, true} {
		c := clusterToSplit(t, 390, 3)
		c.mustAgree(5)
		late := c.node(c.waitLeader(5).id%3 + 1)
		c.filter = func(_, to shard.NodeID, e *envelope) bool { return to != late.id || e.shard == 9 && found }
		c.split(5, "m", 9)
		c.put(9, "y=1")
		if found {
			c.until("a replica is made by a message", func() bool { return late.machine(9) != nil })
		}
		tried := false
		late.machine(5).ended = func(m *testMachine) {
			if m.state.Descriptor.Epoch.Version == 1 || tried {
				return
			}
			tried = true
			if !found {
				if _, err := late.host.create(9, c.replicaOn(9, late.id), false); !errors.Is(err, shard.ErrUnavailable) {
					t.Errorf("a replica is made: %v", err)
				}
			} else if g, _ := late.host.Group(9); late.host.eraseReplica(g, g.replica+1) {
				t.Error("a replica is removed")
			}
		}
		c.filter = nil
		c.mustServe(5, 9)
		if m := late.machine(9); !tried || m == nil || m.state == nil {
			t.Errorf("found %v, tried %v: the late node's replica has no state", found, tried)
		}
		if len(late.host.reservedChildren) > 0 {
			t.Errorf("reserved children are left: %v", late.host.reservedChildren)
		}
	}
}

// A snapshot of a child is refused before its data is sent while the parent still covers the
// child's span. It is accepted when the split is applied.
func TestSnapshotBeforeTheSplitIsRefusedAtOnce(t *testing.T) {
	c := clusterToSplit(t, 390, 3)
	c.mustAgree(5)
	late := c.node(c.waitLeader(5).id%3 + 1)
	c.filter = func(_, to shard.NodeID, e *envelope) bool {
		return to != late.id || e.shard == 9 && e.msg.GetType() != raftpb.MsgApp
	}
	c.split(5, "m", 9)
	l := c.waitLeader(9)
	m, chunks := l.snapshotNow(9, shard.ReplicaID(late.id), l.machine(9).leadership.Term)
	start := c.descriptor(9).Span.Start
	ask := func() error {
		sink, err := late.host.ReceiveSnapshot(l.id, appendMessage(nil, 9, start, m, 0, messageBytes(9, start, m, 0)), false)
		if err == nil {
			sink.Abort(nil)
		}
		return err
	}
	if err := ask(); !errors.Is(err, shard.ErrBusy) || len(chunks) == 0 {
		t.Errorf("%v, %d chunks", err, len(chunks))
	}
	c.filter = func(_, to shard.NodeID, e *envelope) bool { return to != late.id || e.shard == 5 }
	c.until("the split is applied", func() bool { return late.machine(9) != nil && late.machine(9).state != nil })
	if err := ask(); err != nil {
		t.Error(err)
	}
	c.filter = nil
	c.mustServe(5, 9)
}
