package raftgroup

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
)

// leaveBehind isolates a follower, and writes until the logs of all others begin above the end of
// its log. A leader keeps entries for it only while it counts as active.
func (c *cluster) leaveBehind(id shard.ID, far *testNode, valueBytes int) {
	c.t.Helper()
	c.isolate(far.id)
	value := strings.Repeat("v", valueBytes)
	behind := func() bool {
		last, err := far.group(id).log.LastIndex()
		for _, n := range c.nodes {
			g, ok := n.host.Group(id)
			if !ok {
				continue
			}
			first, err2 := g.log.FirstIndex()
			if err != nil || err2 != nil || n != far && first <= last+1 {
				return false
			}
		}
		return true
	}
	for i := 0; i < 50 || !behind(); i++ {
		if i == 2000 {
			c.t.Fatal("the log is not truncated")
		}
		c.put(id, fmt.Sprintf("k%d=%s%d", i%50, value, i))
		c.runFor(30 * time.Millisecond)
	}
}

// newLaggingCluster returns three nodes with short logs. far is isolated, and needs a snapshot of shard 5.
func newLaggingCluster(t testing.TB, seed uint64, valueBytes int) (c *cluster, far *testNode) {
	c = newCluster(t, seed, 3)
	c.config = func(cfg *Config) { cfg.LogBytesMax = 8 << 10 }
	c.startAndPut()
	far = c.node(c.waitLeader(5).id%3 + 1)
	c.leaveBehind(5, far, valueBytes)
	return c, far
}

// snapshotMessage returns the message with which the node announces a view of a shard.
func (n *testNode) snapshotMessage(view *storage.Snapshot, id shard.ID, to shard.ReplicaID, term uint64) *raftpb.Message {
	n.c.t.Helper()
	state, ok, err := view.State(id)
	if err != nil || !ok {
		n.c.t.Fatal(ok, err)
	}
	return plainMessage{Type: raftpb.MsgSnap, From: uint64(n.group(id).replica), To: uint64(to), Term: term,
		Snapshot: &raftpb.Snapshot{Metadata: &raftpb.SnapshotMetadata{Index: new(state.Applied), Term: new(state.AppliedTerm),
			ConfState: confState(state.Descriptor.Replicas)}}}.pb()
}

// outgoing returns a snapshot of shard 5 as a delivery would open it.
func outgoing(m *raftpb.Message, large bool, view *storage.Snapshot) OutgoingSnapshot {
	return OutgoingSnapshot{Header: appendMessage(nil, 5, nil, m, 0, messageBytes(5, nil, m, 0)), Large: large, Chunks: &viewChunks{shard: 5, view: view, bytesSent: new(atomic.Uint64)}}
}

// A follower that needs truncated entries gets a snapshot, small or large, and goes on from
// there. A crash of all nodes afterwards loses nothing.
func TestLaggingFollowerGetsSnapshot(t *testing.T) {
	for _, kind := range []string{"small", "large"} {
		t.Run(kind, func(t *testing.T) {
			c := newCluster(t, 31, 3)
			c.config = func(cfg *Config) { cfg.LogBytesMax = 8 << 10 }
			size := 200
			if kind == "large" {
				size = 10 << 10
			}
			c.startAndPut()
			l := c.waitLeader(5)
			far := c.node(l.id%3 + 1)
			c.leaveBehind(5, far, size)
			l = c.waitLeader(5)
			if s := l.group(5).Status(); kind == "small" && s.LogBytes > 5*(8<<10) {
				t.Errorf("the log has %d bytes", s.LogBytes)
			}
			c.heal()
			c.mustAgree(5)
			if far.machine(5).installs == 0 {
				t.Error("no snapshot was installed")
			}
			if !c.within(10*time.Second, func() bool { return !c.waitLeader(5).group(5).outgoingSnapshots.any() }) {
				t.Error("the log is still held for a receiver that has caught up")
			}
			c.put(5, "after=snapshot")
			c.mustAgree(5)
			if far.host.Stats().SnapshotsInstalled == 0 || far.group(5).incomingSnapshot.receiving.Load() || far.host.snapshotsIn.Load() != 0 {
				t.Error("the receiver's slot is not free")
			}
			c.untilAll("the senders' slots are free", func(n *testNode) bool { return n.host.snapshotsOut.Load() == 0 })
			c.crashAndStart()
			c.mustRead(5, "after", "snapshot")
			c.mustAgree(5)
		})
	}
}

// A leader keeps the entries that active followers lack, and the newest part of the log in any
// case.
func TestTruncationWaitsForActiveFollowers(t *testing.T) {
	c := newCluster(t, 32, 3)
	c.config = func(cfg *Config) { cfg.LogBytesMax = 16 << 10 }
	c.startAndPut()
	l := c.waitLeader(5)
	slow := shard.NodeID(uint64(l.id)%3 + 1)
	c.filter = func(_, to shard.NodeID, e *envelope) bool { return to != slow || e.msg.GetType() != raftpb.MsgApp }
	at := c.node(slow).group(5).Status().Last
	for i := range 80 {
		c.put(5, fmt.Sprintf("k=%0400d", i))
	}
	c.runFor(300 * time.Millisecond)
	s := l.group(5).Status()
	if s.LogBytes < 20<<10 {
		t.Fatalf("the log has only %d bytes", s.LogBytes)
	}
	if s.First > at+2 {
		t.Errorf("the log starts at %d although an active follower is at %d", s.First, at)
	}
	c.filter = nil
	c.mustAgree(5)
	if c.snapshotsSent != 0 {
		t.Errorf("%d snapshots were needed", c.snapshotsSent)
	}
	// Once the follower has caught up the log shrinks.
	for i := range 10 {
		c.put(5, fmt.Sprintf("k=%0400d", i))
	}
	c.until("the log shrinks", func() bool { return l.group(5).Status().LogBytes <= 17<<10 })
}

// A snapshot that does not arrive is reported to raft, and sent again.
func TestFailedSnapshotIsTriedAgain(t *testing.T) {
	c := newCluster(t, 33, 2)
	c.bootstrap(5, 1)
	c.start()
	c.put(5, "k=v")
	failures := 0
	c.filter = func(_, _ shard.NodeID, e *envelope) bool {
		if e.msg.GetType() == raftpb.MsgSnap {
			failures++
			return failures > 3
		}
		return true
	}
	c.addLearner(5, 2)
	if failures < 4 {
		t.Errorf("%d attempts", failures)
	}
	c.mustAgree(5)
}

// A snapshot that raft does not accept is discarded, and its place is free again. The follower has
// all entries up to that of the snapshot, and has not applied the last one yet.
func TestUnacceptedSnapshotIsDiscarded(t *testing.T) {
	c, l := newAgreedCluster(t, 34, 3)
	to := c.node(shard.NodeID(uint64(l.id)%3 + 1))
	c.put(5, "k=w")
	c.until("the follower has the entry", func() bool { last, _ := to.group(5).log.LastIndex(); return last == l.machine(5).Applied().Index })
	view := l.engine.NewSnapshot()
	m := l.snapshotMessage(view, 5, shard.ReplicaID(to.id), l.machine(5).leadership.Term)
	tr := &loopTransport{n: l, incarnation: l.incarnation}
	if err := tr.stream(to.id, outgoing(m, false, view)); err != nil {
		t.Fatal(err)
	}
	c.until("the slot is free", func() bool { return !to.group(5).incomingSnapshot.receiving.Load() })
	if to.machine(5).installs != 0 || to.host.snapshotsIn.Load() != 0 {
		t.Error("an old snapshot was installed")
	}
	c.put(5, "k=x")
	c.mustAgree(5)
}

// Snapshots whose data differs from their message are refused before raft is offered them.
func TestForeignSnapshotsAreRefused(t *testing.T) {
	c := newWrittenCluster(t, 35, 3)
	l := c.waitLeader(5)
	to := shard.NodeID(3)
	if l.id == to {
		to = 2
	}
	tr := &loopTransport{n: l, incarnation: l.incarnation}
	send := func(change func(*raftpb.Message)) error {
		view := l.engine.NewSnapshot()
		m := l.snapshotMessage(view, 5, shard.ReplicaID(to), 99)
		change(m)
		return tr.stream(to, outgoing(m, false, view))
	}
	for name, change := range map[string]func(*raftpb.Message){
		"another index":         func(m *raftpb.Message) { *m.Snapshot.Metadata.Index += 5 },
		"another term":          func(m *raftpb.Message) { *m.Snapshot.Metadata.Term++ },
		"another configuration": func(m *raftpb.Message) { m.Snapshot.Metadata.ConfState.Voters = []uint64{1, 2} },
	} {
		if err := send(change); !errors.Is(err, shard.ErrMalformed) {
			t.Errorf("%s: %v", name, err)
		}
	}
	if err := send(func(m *raftpb.Message) { m.To = new(uint64(6 - l.id - to)) }); !errors.Is(err, shard.ErrUnavailable) {
		t.Errorf("for a replica of a lower ID: %v", err)
	}
	if c.node(to).group(5).incomingSnapshot.receiving.Load() || c.node(to).host.snapshotsIn.Load() != 0 {
		t.Error("the slot is not free")
	}
	c.put(5, "k=w")
	c.mustAgree(5)
}

// A snapshot is installed only while its span is reserved. The reservation begins before raft is
// offered the snapshot, and ends after the installation.
func TestSnapshotsReserveTheirSpan(t *testing.T) {
	for _, size := range []int{200, 10 << 10} {
		c := newCluster(t, 38, 3)
		var free, reserved bool
		refusals := 0
		c.config = func(cfg *Config) {
			cfg.LogBytesMax = 8 << 10
			cfg.ReserveSpan = func(s *storage.ReplicaState) (func(), error) {
				if s.Descriptor.ID != 5 || reserved {
					t.Errorf("shard %d is reserved, %v before", s.Descriptor.ID, reserved)
				}
				if !free {
					refusals++
					return nil, shard.ErrBusy
				}
				reserved = true
				return func() { reserved = false }, nil
			}
		}
		c.startAndPut()
		far := c.node(c.waitLeader(5).id%3 + 1)
		c.leaveBehind(5, far, size)
		c.heal()
		c.until("it is refused", func() bool { return refusals > 2 })
		if far.machine(5).installs > 0 || far.host.snapshotsIn.Load() > 1 {
			t.Errorf("%d installed without a reservation, %d slots taken", far.machine(5).installs, far.host.snapshotsIn.Load())
		}
		free = true
		for far.machine(5).installs == 0 {
			if far.machine(5).installing && !reserved {
				t.Fatal("an installation without a reservation")
			}
			c.env.Step()
		}
		c.mustAgree(5)
		if reserved {
			t.Error("the span is still reserved")
		}
	}
}

// A crash at any moment of an installation leaves either the old state or the new one, and the
// replica goes on from both.
func TestCrashDuringInstallation(t *testing.T) {
	for _, size := range []int{200, 10 << 10} {
		c := newCluster(t, 36, 3)
		c.config = func(cfg *Config) { cfg.LogBytesMax = 8 << 10 }
		c.startAndPut()
		far := c.node(shard.NodeID(uint64(c.waitLeader(5).id)%3 + 1))
		parked := 0
		for steps := range 12 {
			c.leaveBehind(5, far, size)
			c.heal()
			c.until("an installation begins", func() bool { return far.machine(5).installing || far.machine(5).installs > 0 })
			for range steps * 2 {
				c.env.Step()
			}
			if far.group(5).incomingSnapshot.parked() {
				parked++
			}
			far.crash()
			far.start()
			if err := far.group(5).Status().Err; err != nil {
				t.Fatal(err)
			}
			c.put(5, "k=w")
			c.mustAgree(5)
		}
		if (parked > 0) != (size > 1000) {
			t.Errorf("values of %d bytes: %d crashes while parked", size, parked)
		}
	}
}

// While a large snapshot is being installed the group has no turns and its mailbox stays bounded.
// Close lets go of everything.
func TestParkedGroup(t *testing.T) {
	c, far := newLaggingCluster(t, 37, 10<<10)
	l := c.waitLeader(5)
	c.heal()
	g := far.group(5)
	c.until("the group is parked", func() bool { return g.incomingSnapshot.parked() })
	applies := far.machine(5).applies
	m := plainMessage{Type: raftpb.MsgHeartbeat, From: uint64(l.id), To: uint64(far.id), Term: l.machine(5).leadership.Term}.pb()
	frame := appendMessage(nil, 5, nil, m, 0, messageBytes(5, nil, m, 0))
	for range incomingPerGroupMax + 100 {
		if err := far.host.Receive(l.id, frame); err != nil {
			t.Fatal(err)
		}
	}
	if n := len(g.mailbox.messages); n != incomingPerGroupMax {
		t.Errorf("%d messages in the mailbox", n)
	}
	w, r := far.propose(5, "k=v"), far.read(5, "k")
	if far.machine(5).applies != applies || w.done() || r.done() {
		t.Error("the group was stepped while it was parked")
	}
	far.host.Close()
	if !errors.Is(w.err, shard.ErrUnavailable) || !errors.Is(r.err, shard.ErrUnavailable) {
		t.Errorf("proposal %v, read %v", w.err, r.err)
	}
	if far.machine(5).installing || far.host.snapshotsIn.Load() != 0 || far.host.incomingBytes.Load() != 0 || far.host.readsWaiting.Load() != 0 {
		t.Errorf("Close left something: installing %v, %d snapshots, %d incoming bytes, %d reads", far.machine(5).installing,
			far.host.snapshotsIn.Load(), far.host.incomingBytes.Load(), far.host.readsWaiting.Load())
	}
	far.stop()
	far.start()
	c.mustAgree(5)
}

// Outgoing snapshots are bounded per group and per node. raft asks again later.
func TestOutgoingSnapshotsAreBounded(t *testing.T) {
	c := newCluster(t, 38, 1)
	c.bootstrap(5, 1)
	c.start()
	c.put(5, "k=v")
	h, g := c.node(1).host, c.node(1).group(5)
	ask := func() error {
		_, err := g.outgoingSnapshots.announce()
		return err
	}
	for range snapshotsPerGroupMax {
		if err := ask(); err != nil {
			t.Error(err)
		}
		g.outgoingSnapshots.deliveries = append(g.outgoingSnapshots.deliveries, &snapshotDelivery{})
	}
	if err := ask(); err == nil {
		t.Error("one more than a group may have")
	}
	g.outgoingSnapshots.deliveries = nil
	h.snapshotsOut.Store(snapshotsOutMax)
	if err := ask(); err == nil {
		t.Error("one more than a node may have")
	}
}

// Term and vote of a snapshot's message are synced before the ingest. What is saved then must not
// refer to the snapshot yet, because a crash in between leaves the old state.
func TestCrashBetweenTermAndIngest(t *testing.T) {
	c, far := newLaggingCluster(t, 39, 10<<10)
	l := c.waitLeader(5)
	before := far.machine(5).Applied()

	view := l.engine.NewSnapshot()
	term := l.machine(5).leadership.Term + 5 // not known to the receiver yet
	m := l.snapshotMessage(view, 5, shard.ReplicaID(far.id), term)
	c.heal()
	tr := &loopTransport{n: l, incarnation: l.incarnation}
	if err := tr.stream(far.id, outgoing(m, true, view)); err != nil {
		t.Fatal(err)
	}
	g := far.group(5)
	c.until("the group is parked", func() bool { return g.incomingSnapshot.parked() })
	c.until("the term is synced", func() bool { return g.syncs.last != nil && g.syncs.last.done })
	if far.machine(5).installs != 0 {
		t.Fatal("installed already")
	}
	far.crash()
	far.start()
	if s := far.group(5).Status(); far.machine(5).Applied() != before || s.Err != nil {
		t.Errorf("applied %+v, before %+v; %v", far.machine(5).Applied(), before, s.Err)
	}
	if hs := far.group(5).log.HardState(); hs.Term < term {
		t.Errorf("term %d, want %d", hs.Term, term)
	}
	c.mustAgree(5)
}

// The log is not truncated above a snapshot that is being sent, for a bounded time. So one
// snapshot is enough.
func TestSnapshotHoldsBackTruncation(t *testing.T) {
	c, far := newLaggingCluster(t, 40, 500)
	c.snapshotDelay = 3 * time.Second
	c.heal()
	sent := c.snapshotsSent
	c.until("a snapshot is under way", func() bool { return c.snapshotsSent > sent })
	for i := range 150 { // far more than a leader keeps for a follower
		c.put(5, fmt.Sprintf("k%d=%0500d", i, i))
	}
	c.mustAgree(5)
	if c.snapshotsSent != sent+1 {
		t.Errorf("%d snapshots", c.snapshotsSent-sent)
	}

	// The snapshot takes too long.
	c.leaveBehind(5, far, 500)
	c.snapshotDelay = (snapshotHoldsTicks + 50) * 100 * time.Millisecond
	c.heal()
	held := c.beingSent(5)
	for held.g.clock <= held.advancedAt+snapshotHoldsTicks+2 {
		c.runFor(time.Second)
	}
	c.overwrite(5, 80)
	if held.deliveredAt > 0 {
		t.Fatal("it has landed")
	}
	if first, _ := held.g.log.FirstIndex(); first <= held.index.Load()+1 {
		t.Errorf("the log starts at %d, held back by a snapshot at %d", first, held.index.Load())
	}
}

// The snapshot of a large shard may take longer than snapshotHoldsTicks. One is enough, as long as it makes progress.
func TestSlowSnapshotHoldsBackTruncation(t *testing.T) {
	c, _ := newLaggingCluster(t, 40, 500)
	c.snapshotDelay = (snapshotHoldsTicks + 500) * 100 * time.Millisecond
	c.heal()
	held := c.beingSent(5)
	sent := c.snapshotsSent
	for end := held.g.clock + snapshotHoldsTicks + 100; held.g.clock < end; c.runFor(10 * time.Second) {
		held.bytesSent.Add(1) // as if the transport had read a chunk
	}
	c.overwrite(5, 80)
	if first, _ := held.g.log.FirstIndex(); held.deliveredAt > 0 || first > held.index.Load()+1 {
		t.Fatalf("the log starts at %d, and a snapshot at %d was delivered at %d", first, held.index.Load(), held.deliveredAt)
	}
	c.runFor(time.Minute)
	if c.mustAgree(5); c.snapshotsSent != sent {
		t.Errorf("%d further snapshots", c.snapshotsSent-sent)
	}
}

// beingSent returns a delivery whose view is open, when there is one.
func (c *cluster) beingSent(id shard.ID) (sent *snapshotDelivery) {
	c.t.Helper()
	c.until("a snapshot is being sent", func() bool {
		for _, n := range c.nodes {
			for _, o := range n.group(id).outgoingSnapshots.deliveries {
				if o.advancedAt > 0 && o.deliveredAt == 0 {
					sent = o
				}
			}
		}
		return sent != nil
	})
	return sent
}

// overwrite writes n values of 500 bytes.
func (c *cluster) overwrite(id shard.ID, n int) {
	c.t.Helper()
	for i := range n {
		c.put(id, fmt.Sprintf("k%d=%0500d", i, i))
	}
}

// A snapshot that is being sent holds back truncation only up to a size of the log.
func TestSnapshotHoldsBackOnlySoMuch(t *testing.T) {
	c := newCluster(t, 44, 3)
	const limit = 2 << 10
	c.config = func(cfg *Config) { cfg.LogBytesMax = limit }
	c.startAndPut()
	far := c.node(c.waitLeader(5).id%3 + 1)
	c.leaveBehind(5, far, 500)
	c.snapshotDelay = time.Minute
	c.heal()
	held := c.beingSent(5)
	log := func() (first uint64, bytes int64) {
		g := held.g
		first, _ = g.log.FirstIndex()
		return first, g.log.Bytes()
	}
	largest := int64(0)
	for i := range 2 * snapshotHoldsTimes * limit / 500 {
		c.put(5, fmt.Sprintf("k%d=%0500d", i%50, i))
		first, bytes := log()
		largest = max(largest, bytes)
		if bytes < (snapshotHoldsTimes-1)*limit && largest == bytes && first > held.index.Load()+1 {
			t.Fatalf("the log of %d bytes starts at %d, behind a snapshot at %d", bytes, first, held.index.Load())
		}
	}
	if largest > (snapshotHoldsTimes+2)*limit {
		t.Errorf("the log had %d bytes", largest)
	}
	if first, _ := log(); first <= held.index.Load()+1 {
		t.Error("the log is held back forever")
	}
	c.snapshotDelay = 0
	c.mustAgree(5) // by another snapshot
}

// A snapshot that waits to be sent does not hold back truncation, and may wait for any time. What
// is sent is as new as the moment at which it is sent, so the receiver needs no second snapshot.
func TestWaitingSnapshotHoldsNothingBack(t *testing.T) {
	c, far := newLaggingCluster(t, 45, 500)
	c.queueDelay = 3 * snapshotHoldsTicks * 100 * time.Millisecond
	c.heal()
	sent := c.snapshotsSent
	c.until("a snapshot is in line", func() bool { return c.snapshotsSent > sent })
	l := c.waitLeader(5)
	asked, _ := l.group(5).log.LastIndex()
	c.overwrite(5, 150)
	if first, _ := l.group(5).log.FirstIndex(); first <= asked {
		t.Errorf("the log starts at %d, held back by a snapshot that was asked for at %d", first, asked)
	}
	// The receiver's acknowledgement of the snapshot is slow. Its other answers are not, and must
	// not make the leader send entries that its log does not have any more.
	c.filter = func(from, to shard.NodeID, e *envelope) bool {
		if from != far.id || e.msg.GetType() != raftpb.MsgAppResp {
			return true
		}
		m := e.msg
		c.env.AfterFunc(time.Second, c.env.NewQueue(""), func() {
			if err := c.node(to).host.Receive(from, appendMessage(nil, 5, nil, m, 0, messageBytes(5, nil, m, 0))); err != nil {
				t.Error(err)
			}
		})
		return false
	}
	for end := c.env.Now() + c.queueDelay; c.env.Now() < end; {
		c.runFor(10 * time.Second)
		if c.env.Now() < end-10*time.Second && (far.machine(5).installs > 1 || c.snapshotsSent != sent+1) {
			t.Fatalf("%d snapshots while one waits", c.snapshotsSent-sent)
		}
	}
	c.mustAgree(5)
	if c.snapshotsSent != sent+1 {
		t.Errorf("%d snapshots were needed", c.snapshotsSent-sent)
	}
	if got := far.machine(5).installs; got == 0 {
		t.Error("none was installed")
	}
}

// While the receiver of a snapshot catches up, the log keeps the entries that it needs next, for
// a bounded time.
func TestReceiverHoldsBackTruncation(t *testing.T) {
	c, far := newLaggingCluster(t, 46, 500)
	c.snapshotDelay = time.Second
	c.heal()
	held := c.beingSent(5)
	c.until("it has landed", func() bool { return held.deliveredAt > 0 })
	l, g := held.g.host.cfg.Node, held.g
	// From here on no append reaches the receiver.
	c.filter = func(from, to shard.NodeID, e *envelope) bool { return to != far.id || e.msg.GetType() != raftpb.MsgApp }
	c.overwrite(5, 100) // more than a leader keeps for an active follower
	if first, _ := g.log.FirstIndex(); first > held.index.Load()+1 {
		t.Errorf("the log starts at %d, the receiver is at %d", first, held.index.Load())
	}
	for g.clock <= held.deliveredAt+catchUpHoldsTicks+2 {
		c.runFor(time.Second)
	}
	c.overwrite(5, 100)
	if first, _ := g.log.FirstIndex(); first <= held.index.Load()+1 {
		t.Errorf("node %d: the log starts at %d, held back forever", l, first)
	}
	c.filter = nil
	c.mustAgree(5)
}

// A leader's status shows how much of a snapshot was sent while it is being sent.
func TestStatusShowsSnapshotProgress(t *testing.T) {
	c, _ := newLaggingCluster(t, 46, 500)
	c.snapshotDelay = 3 * time.Second
	c.heal()
	out := c.beingSent(5)
	count := func() uint64 {
		for _, p := range out.g.Status().Progress {
			if p.Replica == out.replica && p.Snapshot {
				return p.SnapshotBytes
			}
		}
		return 0
	}
	if n := count(); n != 0 {
		t.Errorf("%d bytes before the first chunk", n)
	}
	out.bytesSent.Store(123)
	c.runFor(500 * time.Millisecond)
	if n := count(); n != 123 {
		t.Errorf("the status has %d bytes, and 123 were sent", n)
	}
	var counts []uint64
	c.breakStream = func(int) error { counts = append(counts, out.bytesSent.Load()); return nil }
	c.mustAgree(5)
	if len(counts) == 0 || counts[0] <= 123 || !slices.IsSorted(counts) {
		t.Errorf("after each chunk: %v", counts)
	}
	c.until("no snapshot is under way", func() bool { return out.reported })
	c.runFor(500 * time.Millisecond)
	if n := count(); n != 0 {
		t.Errorf("%d bytes of a snapshot that has landed", n)
	}
}
