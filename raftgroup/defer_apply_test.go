package raftgroup

import (
	"fmt"
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/kiloraft/kiloraft/shard"
)

// waitingAt returns a cluster of three with a shard, its leader, and a follower that has applied
// everything.
func waitingAt(t *testing.T, seed uint64) (c *cluster, l, f *testNode) {
	c, l = newAgreedCluster(t, seed, 3)
	return c, l, c.node(l.id%3 + 1)
}

// A follower applies several entries at once, and the last ones soon after there are no more.
func TestFollowersApplySeveralEntriesAtOnce(t *testing.T) {
	c, l, f := waitingAt(t, 61)
	turns := 0
	f.machine(5).ended = func(*testMachine) { turns++ }
	const entries = 60
	for range entries {
		c.put(5, "k=w")
	}
	last := l.machine(5).Applied()
	heartbeat := time.Duration(l.host.cfg.HeartbeatTicks) * l.host.cfg.Tick // tells of the last commit
	if !c.within(heartbeat+applyDelay+10*time.Millisecond, func() bool { return f.machine(5).Applied() == last }) {
		t.Errorf("applied is %+v, not %+v", f.machine(5).Applied(), last)
	}
	if turns > entries/4 {
		t.Errorf("%d turns for %d entries", turns, entries)
	}
	if w := f.group(5).worker; w.waitingBytes != 0 {
		t.Errorf("%d bytes count as waiting", w.waitingBytes)
	}
}

// An urgent entry is applied at once, and so are those before it.
func TestUrgentEntriesDoNotWait(t *testing.T) {
	c, l, f := waitingAt(t, 62)
	c.put(5, "k=w")
	c.put(5, "k=x") // tells the follower that the one before is committed
	c.until("an entry waits", func() bool { return len(f.group(5).committed.entries) > 0 })
	c.put(5, "version")
	if !c.within(applyDelay/4, func() bool { return f.machine(5).Applied() == l.machine(5).Applied() }) {
		t.Errorf("applied is %+v, not %+v", f.machine(5).Applied(), l.machine(5).Applied())
	}
}

// Entries do not wait if they are large, or if other groups have many bytes that wait.
func TestWaitingEntriesAreBounded(t *testing.T) {
	c, l, f := waitingAt(t, 63)
	apply := func(op string) bool {
		c.put(5, op)
		c.put(5, "k=w")
		return c.within(applyDelay/4, func() bool { return f.machine(5).Applied().Index >= l.machine(5).Applied().Index-1 })
	}
	if apply("k=x") {
		t.Error("a small entry does not wait")
	}
	c.mustAgree(5)
	if !apply(fmt.Sprintf("k=%0*d", waitingBytesMax, 0)) {
		t.Error("a large entry waits")
	}
	c.mustAgree(5)
	f.group(5).worker.waitingBytes = waitingBytesMaxWorker
	if !apply("k=x") {
		t.Error("an entry waits although many bytes do")
	}
}

// A snapshot that arrives while entries wait replaces them.
func TestSnapshotReplacesWaitingEntries(t *testing.T) {
	c, l, f := waitingAt(t, 64)
	c.put(5, "k=w")
	c.put(5, "k=x")
	c.until("an entry waits", func() bool { return len(f.group(5).committed.entries) > 0 })
	c.filter = func(_, to shard.NodeID, e *envelope) bool { return to != f.id || e.msg.GetType() != raftpb.MsgApp }
	c.put(5, "k=y")
	view := l.engine.NewSnapshot()
	m := l.snapshotMessage(view, 5, shard.ReplicaID(f.id), l.machine(5).leadership.Term)
	if err := (&loopTransport{n: l, incarnation: l.incarnation}).stream(f.id, outgoing(m, false, view)); err != nil {
		t.Fatal(err)
	}
	if len(f.group(5).committed.entries) == 0 {
		t.Fatal("nothing waits any more when the snapshot is installed")
	}
	c.until("the snapshot is installed", func() bool { return f.machine(5).installs == 1 })
	if n := len(f.group(5).committed.entries); n > 0 || f.machine(5).Applied().Index != m.Snapshot.Metadata.GetIndex() {
		t.Errorf("%d entries wait after the installation, applied is %+v", n, f.machine(5).Applied())
	}
	c.filter = nil
	c.put(5, "k=z")
	c.mustAgree(5)
}

// A leader whose disk hangs applies what its followers have committed, and a crash of the leader
// loses nothing of it.
func TestLeaderWithASlowDisk(t *testing.T) {
	c, l, _ := waitingAt(t, 65)
	l.env.stuck = "storage sync"
	w := l.propose(5, "k=slow")
	if !c.within(20*time.Millisecond, w.done) || w.err != nil {
		t.Fatal("the entry waits for the leader's disk", w.err)
	}
	l.crash()
	c.until("another leads", func() bool { return c.leader(5) != nil && c.leader(5) != l })
	c.mustRead(5, "k", "slow")
	l.start()
	c.put(5, "k=after")
	c.mustAgree(5)
}

// A reader may ask before the follower has the entry, or afterward. It waits for no heartbeat either way.
func TestAwaitedEntriesAreAppliedAtOnce(t *testing.T) {
	c, l, f := waitingAt(t, 64)
	for i := range 20 {
		next := l.machine(5).Applied()
		next.Index++
		if i%2 == 0 {
			f.group(5).ApplyUpTo(next) // too early for a real reader, but the entry does commit
		}
		c.put(5, "k=w")
		if i%2 == 1 {
			f.group(5).ApplyUpTo(next)
		}
		if !c.within(applyDelay/4, func() bool { return f.machine(5).Applied() == next }) {
			t.Fatalf("put %d: applied is %+v, not %+v", i, f.machine(5).Applied(), next)
		}
	}
}
