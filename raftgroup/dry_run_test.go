package raftgroup

import (
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/kiloraft/kiloraft/shard"
)

const dryRunQueue = "raft/dry-runs"

func (p *process) unstick() {
	p.stuck = ""
	p.resume()
}

func TestGroupsGoOnDuringADryRun(t *testing.T) {
	c := newCluster(t, 71, 3)
	c.bootstrap(5, 1, 2, 3)
	c.bootstrap(6, 1, 2, 3)
	c.start()
	c.put(5, "k=v")
	c.put(6, "k=v")
	c.mustAgree(5)
	l, elections := c.waitLeader(5), c.elections()
	for _, n := range c.nodes {
		n.env.stuck = dryRunQueue
	}
	before, walk := l.propose(5, "k=w"), l.propose(5, "walk=1")
	c.runFor(time.Second)
	after := l.propose(5, "k=x")
	c.runFor(3 * time.Duration(l.host.cfg.ElectionTicks) * l.host.cfg.Tick)
	c.put(6, "k=w")
	if walk.done() || after.done() {
		t.Fatal("an entry was applied before the end of the dry run")
	}
	if last, _ := l.group(5).log.LastIndex(); l.group(5).raft.commit != last {
		t.Error("the followers acknowledge nothing during their dry runs")
	}
	l.env.unstick()
	c.until("the leader has applied all", func() bool { return before.done() && walk.done() && after.done() })
	c.put(5, "walk=2") // slow followers delay no write
	for _, n := range c.nodes {
		n.env.unstick()
	}
	c.mustAgree(5)
	c.mustRead(5, "k", "x")
	if walk.err != nil || after.err != nil || c.elections() != elections {
		t.Errorf("errors %v and %v, %d elections", walk.err, after.err, c.elections()-elections)
	}
	for _, n := range c.nodes {
		if bytes := n.group(5).worker.waitingBytes; bytes != 0 {
			t.Errorf("%d bytes count as waiting", bytes)
		}
	}
}

// testMachine.Apply checks that each entry was covered.
func TestEntriesAfterTheEndOfADryRunGetAnother(t *testing.T) {
	c, _, f := waitingAt(t, 72)
	f.env.stuck = dryRunQueue
	for _, op := range []string{"k=1", "walk=1", "walk=2", "k=2", "walk=last", "walk=3", "k=3", "walk=last", "k=4"} {
		c.put(5, op)
	}
	c.runFor(time.Second)
	f.env.unstick()
	c.mustAgree(5)
}

// The pool for long entries is small, so it must neither wait for walks nor make them.
func TestLongEntriesDoNotShareThePoolOfWalks(t *testing.T) {
	c, _, f := waitingAt(t, 74)
	f.env.stuck = dryRunQueue
	for _, op := range []string{"long=1", "long=2", "walk=1"} {
		c.put(5, op)
	}
	c.runFor(3 * time.Second)
	last, _ := f.group(5).log.LastIndex()
	if applied := f.group(5).applied.Index; applied != last-1 {
		t.Errorf("the follower has applied entry %d, and the walk is entry %d", applied, last)
	}
	f.env.unstick()
	c.mustAgree(5)
}

func TestSnapshotDuringADryRun(t *testing.T) {
	c, l, f := waitingAt(t, 73)
	f.env.stuck = dryRunQueue
	c.put(5, "walk=1")
	c.until("a dry run has begun", func() bool { return f.group(5).committed.inDryRun })
	c.filter = func(_, to shard.NodeID, e *envelope) bool { return to != f.id || e.msg.GetType() != raftpb.MsgApp }
	c.put(5, "k=y")
	view := l.engine.NewSnapshot()
	m := l.snapshotMessage(view, 5, shard.ReplicaID(f.id), l.machine(5).leadership.Term)
	if err := (&loopTransport{n: l, incarnation: l.incarnation}).stream(f.id, outgoing(m, false, view)); err != nil {
		t.Fatal(err)
	}
	c.until("the snapshot is installed", func() bool { return f.machine(5).installs == 1 })
	c.filter = nil
	c.put(5, "walk=2")
	c.runFor(time.Second)
	f.env.unstick()
	c.mustAgree(5)
}
