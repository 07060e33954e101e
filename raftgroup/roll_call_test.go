package raftgroup

import (
	"fmt"
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/kiloraft/kiloraft/raftgroup/rollcall"
	"github.com/kiloraft/kiloraft/shard"
)

// callingCluster is an activeCluster whose nodes all know the same newest revision.
type callingCluster struct {
	*activeCluster
	newest shard.Revision
}

func newCallingCluster(t testing.TB, seed uint64, nodes int) *callingCluster {
	c := &callingCluster{newest: 100}
	c.activeCluster = newActiveCluster(t, seed, nodes, func(cfg *Config) {
		cfg.NewestRevision = func() shard.Revision { return c.newest }
	})
	return c
}

// readFor is read for a caller with a need.
func (n *testNode) readFor(need rollcall.Need) *outcome {
	o := &outcome{}
	o.err = n.group(5).Read(&readRequest{need: need, done: func(m *testMachine, err error) {
		o.calls, o.err, o.value = o.calls+1, err, m.get("k")
	}})
	return o
}

// replaceUnnoticed lets another leader write, while the old one hears nothing and its lease lasts, as after a pause that
// its clock has missed.
func (c *callingCluster) replaceUnnoticed(l *testNode) {
	c.isolate(l.id)
	s := &l.host.support
	for node, r := range s.received { //order-free: all are extended
		r.leasedUntil, r.until, r.answeredAt = r.leasedUntil+time.Hour, r.until+time.Hour, r.answeredAt+time.Hour
		s.received[node] = r
	}
	var successor *testNode
	c.until("another replica leads", func() bool { successor = c.leader(5); return successor != nil && successor != l })
	c.newest += 100
	c.until("the successor writes", successor.propose(5, "k=new").done)
}

func TestReplacedLeaderWithAStoppedClock(t *testing.T) {
	for name, want := range map[string]struct {
		trust  rollcall.Trust
		need   func(follower shard.NodeID, epoch uint64) rollcall.Need
		served bool
	}{
		"latest state":      {},
		"clock is trusted":  {trust: rollcall.Always, served: true},
		"accepts the lease": {need: needs(rollcall.Need{AcceptsLease: true}), served: true},
		"earlier revision":  {need: needs(rollcall.Need{Revision: 100}), served: true},
		"later revision":    {need: needs(rollcall.Need{Revision: 101})},
		"earlier voucher": {served: true, need: func(follower shard.NodeID, epoch uint64) rollcall.Need {
			return rollcall.Need{Arrival: rollcall.Vouched(shard.Voucher{Node: follower, Epoch: epoch})}
		}},
		"later voucher": {need: func(follower shard.NodeID, epoch uint64) rollcall.Need {
			return rollcall.Need{Arrival: rollcall.Vouched(shard.Voucher{Node: follower, Epoch: epoch + 1})}
		}},
	} {
		t.Run(name, func(t *testing.T) {
			c := newCallingCluster(t, 500, 3)
			l, a, _ := c.startSettled()
			l.host.rollCalls.SetTrust(want.trust)
			c.until("a read", l.read(5, "k").done)
			var need rollcall.Need
			if want.need != nil {
				need = want.need(a.id, a.host.rollCalls.Voucher(l.id))
			}
			c.replaceUnnoticed(l)
			read := l.readFor(need)
			c.runFor(100 * time.Millisecond)
			c.heal()
			c.until("the read ends", read.done)
			if served := read.err == nil && read.value != "new"; served != want.served {
				t.Errorf("read %q, %v", read.value, read.err)
			}
		})
	}
}

func needs(need rollcall.Need) func(shard.NodeID, uint64) rollcall.Need {
	return func(shard.NodeID, uint64) rollcall.Need { return need }
}

// A read of the latest state is not confirmed by the revision of another read in its batch.
func TestReadsOfOneTurnHaveTheirOwnNeeds(t *testing.T) {
	c := newCallingCluster(t, 501, 3)
	l, a, _ := c.startSettled()
	c.until("a read", l.read(5, "k").done)
	c.newest = 150
	voucher := rollcall.Message{Kind: rollcall.KindVoucher, Revision: 150, Epoch: a.host.rollCalls.Voucher(l.id)}
	c.replaceUnnoticed(l)
	latest, old := l.readFor(rollcall.Need{}), l.readFor(rollcall.Need{Revision: 100})
	l.readFor(rollcall.Need{Revision: 150})
	c.runFor(10 * time.Millisecond)
	l.host.rollCalls.Receive(a.id, voucher)
	c.runFor(10 * time.Millisecond)
	if latest.done() || !old.done() {
		t.Errorf("the latest state: %+v; an old one: %+v", latest, old)
	}
}

func TestReplacedLeaderIsSettledOnlyUpToItsLastRollCall(t *testing.T) {
	c := newCallingCluster(t, 502, 3)
	l, _, _ := c.startSettled()
	term := l.group(5).Term()
	settledUpTo := func(revision shard.Revision) (upTo shard.Revision) {
		done := false
		l.group(5).ConfirmSettled(term, revision, func(r shard.Revision) { upTo, done = r, true })
		c.until("the outcome", func() bool { return done })
		return upTo
	}
	turns := l.host.Stats().GroupsInRounds
	if got := settledUpTo(90); got != 100 || l.host.Stats().GroupsInRounds != turns {
		t.Errorf("settled up to %d, with %d turns", got, l.host.Stats().GroupsInRounds-turns)
	}
	c.replaceUnnoticed(l)
	if old, newer := settledUpTo(100), settledUpTo(101); old != 100 || newer != 0 {
		t.Errorf("the replaced leader is settled up to %d and %d", old, newer)
	}
}

// The messages of a read depend on the replicas of its group, and not on the nodes of the cluster.
func TestCostOfARead(t *testing.T) {
	for _, size := range []struct{ nodes, replicas int }{{3, 3}, {24, 3}, {5, 5}, {24, 5}} {
		t.Run(fmt.Sprint(size), func(t *testing.T) {
			c := newCallingCluster(t, 503, size.nodes)
			c.bootstrap(5, c.ids()[:size.replicas]...)
			c.start()
			c.put(5, "k=v")
			c.runFor(5 * time.Second)
			l := c.leader(5)
			c.instant = true
			var calls, others int
			c.onSend = func(_ *testNode, e *envelope) {
				if e.rollCall.Kind != 0 {
					calls++
				} else if e.isRaft() {
					others++
				}
			}
			c.runFor(5 * time.Second)
			const reads = 20
			for range reads {
				c.env.Advance(103 * time.Millisecond) // a tick repeats the calls of the reads that it meets
				c.mustRead(5, "k", "v")
			}
			if want := reads * 2 * (size.replicas / 2); calls != want || others != 0 || !l.group(5).Status().Asleep {
				t.Errorf("%d calls and answers, want %d; %d messages of raft", calls, want, others)
			}
		})
	}
}

func TestReadFallsBackOnAReadIndex(t *testing.T) {
	c := newCallingCluster(t, 504, 3)
	l, _, _ := c.startSettled()
	c.filter = func(_, _ shard.NodeID, e *envelope) bool { return e.rollCall.Kind == 0 }
	read := l.read(5, "k")
	if !c.within(2*time.Second, read.done) || read.err != nil || l.host.Stats().ReadIndexes != 1 {
		t.Fatalf("%+v after %d ReadIndexes", read, l.host.Stats().ReadIndexes)
	}
	c.filter = nil
	if c.until("a read", l.read(5, "k").done); l.host.Stats().ReadIndexes != 1 {
		t.Error("the next read takes a ReadIndex, too")
	}
}

func TestReadsOfARollCallEndWithTheirHost(t *testing.T) {
	c := newCallingCluster(t, 505, 3)
	l, _, _ := c.startSettled()
	c.isolate(l.id)
	read := l.read(5, "k")
	c.runFor(10 * time.Millisecond)
	if l.stop(); !read.done() || read.err == nil {
		t.Errorf("%+v", read)
	}
}

// The reader of a replaced connection delivers a heartbeat that arrived in an earlier epoch. The leader still counts on
// the promise of the present one.
func TestLateMessageKeepsTheNewerPromise(t *testing.T) {
	c := newCallingCluster(t, 507, 3)
	l, a, _ := c.startSettled()
	g := a.group(5)
	p := g.promise
	heartbeat := plainMessage{Type: raftpb.MsgHeartbeat, From: uint64(p.leader), To: uint64(g.replica), Term: p.term}.pb()
	g.pushMessage(incomingMessage{node: l.id, epoch: p.epoch - 1, msg: heartbeat})
	c.runFor(time.Millisecond)
	if !g.bound() {
		t.Errorf("the promise %+v has become %+v", p, g.promise)
	}
}
