package raftgroup

import (
	"errors"
	iofs "io/fs"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/shard/quarantine"
	"github.com/kiloraft/kiloraft/storage"
)

// setAside returns the last index of shard 5 in the newest copy of the node's store, or 0.
func (n *testNode) setAside() uint64 {
	n.c.t.Helper()
	parent := n.fs.PathJoin("store", "set-aside")
	names, err := n.fs.List(parent)
	if err != nil && !errors.Is(err, iofs.ErrNotExist) {
		n.c.t.Fatal(err)
	}
	newest := ""
	for _, name := range names {
		if !strings.HasSuffix(name, ".tmp") {
			newest = max(newest, name)
		}
	}
	if newest == "" {
		return 0
	}
	e, err := storage.Open(storage.Config{Dir: n.fs.PathJoin(parent, newest), FS: n.fs, Env: n.env, Simulated: true, SetAside: true,
		Logger: slog.New(slog.DiscardHandler), Fatal: func(err error) { n.c.t.Error(err) }})
	if err != nil {
		n.c.t.Fatal(err)
	}
	defer e.Close()
	log, err := e.OpenLog(5, shard.ReplicaID(n.id))
	if err != nil {
		n.c.t.Fatal(err)
	}
	defer log.Release()
	last, _ := log.LastIndex()
	return last
}

// TestCrashWhileTheStoreIsSetAside stops a node at many moments between the notice that a recovery
// has removed its replica and the end of the removal. What only this replica has is always in the
// store or in a copy of it.
func TestCrashWhileTheStoreIsSetAside(t *testing.T) {
	inStore, inCopy := 0, 0
	for seed := range uint64(16) {
		c := newStartedCluster(t, 300+seed, 3)
		c.put(5, "old=1")
		c.mustAgree(5)
		l := c.waitLeader(5)
		left := c.node(l.id%3 + 1)
		left.crash()
		c.put(5, "new=1") // on two of three replicas
		last, _ := l.group(5).log.LastIndex()
		left.recoverAlone(shard.ReplicaID(left.id), 4+shard.RecoveryJump)
		left.start()
		c.until("the notice arrives", func() bool { return l.machine(5).stopped != nil })
		c.runFor(time.Duration(seed) * 400 * time.Millisecond)
		if seed%4 == 3 {
			c.until("it is gone", func() bool { return l.free(5) })
			l.sync()
		}
		l.crash()
		l.open()
		records, err := l.engine.Replicas()
		switch copied := l.setAside(); {
		case err != nil:
			t.Fatal(err)
		case len(records) > 0:
			inStore++
		case copied >= last:
			inCopy++
		default:
			t.Fatalf("seed %d: the replica is gone, and the copy has %d of %d entries", seed, copied, last)
		}
		l.start()
		c.until("it is gone", func() bool { return l.free(5) })
		if copied := l.setAside(); copied < last {
			t.Errorf("seed %d: after the removal the copy has %d of %d entries", seed, copied, last)
		}
	}
	if inStore == 0 || inCopy == 0 {
		t.Errorf("%d crashes left the replica, %d a copy: both are meant to be seen", inStore, inCopy)
	}
}

// TestShardIsGivenUp: a recovery has undone the split that created shard 5, and one of its replicas is
// told so. The node's store is set aside, and the replica is gone for good. A replica that
// missed the notice learns of it by itself.
func TestShardIsGivenUp(t *testing.T) {
	c := newStartedCluster(t, 330, 3)
	c.put(5, "old=1")
	c.mustAgree(5)
	l := c.waitLeader(5)
	last, _ := l.group(5).log.LastIndex()
	other := c.node(l.id%3 + 1)
	l.host.GiveUp(5, shard.Replica{ID: shard.ReplicaID(l.id) + 1, Node: l.id}) // another replica
	c.runFor(time.Second)
	if l.machine(5).stopped != nil {
		t.Fatal("a notice for another replica has stopped this one")
	}
	other.host.GiveUp(5, shard.Replica{ID: shard.ReplicaID(l.id), Node: l.id})
	l.host.GiveUp(5, shard.Replica{ID: shard.ReplicaID(other.id), Node: other.id})
	c.until("the third replica inquires and is gone, too", func() bool { return c.node(1).free(5) && c.node(2).free(5) && c.node(3).free(5) })
	for _, n := range c.nodes {
		if copied := n.setAside(); copied < last {
			t.Errorf("the copy of node %d has %d of %d entries", n.id, copied, last)
		}
		if _, err := n.host.create(5, 1<<40, false); !errors.Is(err, ErrRemoved) {
			t.Errorf("a message could create a replica of the shard on node %d: %v", n.id, err)
		}
	}
}

func (n *testNode) copies() int {
	copies, _ := n.engine.SetAsideCopies()
	return copies
}

func (n *testNode) outvote(span shard.Span) { n.host.cfg.Quarantine.Put(span, quarantine.Outvoted) }

func TestOutvotedReplicaWaitsForRoomForItsCopy(t *testing.T) {
	c, l := newAgreedCluster(t, 331, 3)
	n := c.node(l.id%3 + 1)
	for range quarantine.CopiesMax {
		if _, err := n.engine.SetAside(); err != nil {
			t.Fatal(err)
		}
	}
	c.put(5, "new=1")
	c.mustAgree(5)
	last, _ := n.group(5).log.LastIndex()
	n.outvote(testSpan(5))
	n.group(5).removal.learn(4)
	c.runFor(2 * setAsideBackoff)
	if n.rows(testSpan(5)) != 2 || n.copies() != quarantine.CopiesMax {
		t.Fatalf("the node has %v and %d copies", n.holds(5), n.copies())
	}
	if err := n.fs.RemoveAll("store/set-aside/1"); err != nil {
		t.Fatal(err)
	}
	c.runFor(setAsideBackoff + time.Second)
	if !n.free(5) || n.setAside() < last {
		t.Errorf("the node has %v, and its copy %d of %d entries", n.holds(5), n.setAside(), last)
	}
}

func TestSnapshotWaitsForTheCopyOfAnOutvotedReplica(t *testing.T) {
	for _, duringTransfer := range []bool{false, true} {
		c, l := newAgreedCluster(t, 332, 3)
		n := c.node(l.id%3 + 1)
		last, _ := n.group(5).log.LastIndex()
		c.filter = func(_, to shard.NodeID, _ *envelope) bool { return to != n.id }
		c.put(5, "new=1")
		m, chunks := l.snapshotNow(5, shard.ReplicaID(n.id), l.group(5).Status().Term)
		if !duringTransfer {
			n.outvote(testSpan(5))
		}
		if err := n.receive(l.id, 5, m, chunks); errors.Is(err, shard.ErrBusy) == duringTransfer {
			t.Fatalf("the first snapshot: %v", err)
		}
		n.outvote(testSpan(5))
		c.until("the store is set aside", func() bool { return n.copies() > 0 })
		if err := n.receive(l.id, 5, m, chunks); err != nil {
			t.Fatal(err)
		}
		c.until("the snapshot is installed", func() bool { return n.rows(testSpan(5)) == 2 })
		if n.copies() != 1 || n.setAside() != last {
			t.Errorf("%d copies; the last has %d entries, want %d", n.copies(), n.setAside(), last)
		}
	}
}

func TestSnapshotOfAnOpenMergeWaitsForTheCopyOfTheRightReplica(t *testing.T) {
	c := newCluster(t, 333, 3)
	c.bootstrap(6, 1, 2, 3)
	c.startAndPut()
	n := c.node(1)
	n.outvote(testSpan(6))
	c.mustAgree(5)
	if err := n.group(5).refuseIfQuarantined(); err != nil {
		t.Errorf("without a merge: %v", err)
	}
	n.setMerge(shard.Merge{Phase: shard.MergeOpen, ID: shard.MergeID{Left: 5, ConfVersion: 1}, Right: 6})
	if err := n.group(5).refuseIfQuarantined(); !errors.Is(err, shard.ErrBusy) {
		t.Errorf("in a merge: %v", err)
	}
}

func TestSplitKeepsOutvotedDataOfARemovedChild(t *testing.T) {
	c := clusterToSplit(t, 334, 3)
	c.mustAgree(5)
	n := c.node(c.waitLeader(5).id%3 + 1)
	b := n.engine.NewBatch()
	b.PutTombstone(9, storage.Tombstone{NextReplica: 100})
	n.commitSync(b)
	n.outvote(shard.Span{Start: testKey(5, "m"), End: testSpan(5).End})
	rows := n.rows(testSpan(5))
	c.split(5, "m", 9)
	c.runFor(time.Second)
	if left := n.rows(testSpan(5)); left != rows {
		t.Fatalf("%d of %d keys are left", left, rows)
	}
	n.group(5).removal.learn(4)
	c.until("it is set aside and erased", func() bool { return n.free(5) && n.copies() == 1 })
}
