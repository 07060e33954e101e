package raftgroup

import (
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
)

// recoverAlone makes the replica of shard 5 on a stopped node the shard's only voter.
func (n *testNode) recoverAlone(old, replica shard.ReplicaID) {
	n.c.t.Helper()
	n.open()
	state, _, err := n.engine.ReplicaState(5)
	if err != nil {
		n.c.t.Fatal(err)
	}
	d := state.Descriptor.Clone()
	d.Epoch.ConfVersion += 1000
	d.NextReplica = replica + 1
	d.Replicas = []shard.Replica{{ID: replica, Node: n.id, Role: shard.Voter}}
	b := n.engine.NewBatch()
	if err := n.engine.StageRecovery(b, old, replica, d); err != nil {
		n.c.t.Fatal(err)
	}
	n.commitSync(b)
}

// A replica is recovered after its shard has lost the majority. It commits its whole log,
// although it may not know that this was committed, and refuses a membership change in there.
// When the lost replicas come back they find out that they were removed, and nothing that they
// still send has an effect.
func TestRecoveredReplica(t *testing.T) {
	for _, kind := range []string{"write", "membership"} {
		t.Run(kind, func(t *testing.T) {
			const recovered = 500 + shard.RecoveryJump
			c, l := newAgreedCluster(t, 140, 4)
			left := c.node(l.id%3 + 1)
			lost := c.node(6 - l.id - left.id)
			c.isolate(lost.id)
			// The survivor gets and acknowledges one append, and gets nothing more.
			appended := false
			c.filter = func(from, to shard.NodeID, e *envelope) bool {
				if to != left.id {
					return true
				}
				first := !appended
				appended = appended || e.msg.GetType() == raftpb.MsgApp && len(e.msg.GetEntries()) > 0
				return first
			}
			if kind == "write" {
				o := l.propose(5, "acknowledged=yes")
				c.until("it is acknowledged", o.done)
				if o.err != nil {
					t.Fatal(o.err)
				}
			} else {
				c.mustChange(5, shard.Change{Kind: shard.AddLearner, Replica: 4, Node: 4})
			}
			applied, last := left.machine(5).Applied().Index, func() uint64 { i, _ := left.group(5).log.LastIndex(); return i }()
			if last <= applied {
				t.Fatalf("applied %d of %d", applied, last)
			}
			for _, n := range c.nodes {
				n.crash()
			}
			c.filter = nil
			c.heal()
			left.recoverAlone(shard.ReplicaID(left.id), recovered)
			left.start()
			c.until("it leads", func() bool { return left.machine(5).leadership.Leading })
			if left.machine(5).Applied().Index < last {
				t.Errorf("applied %+v, its log went up to %d", left.machine(5).Applied(), last)
			}
			if got := left.machine(5).get("acknowledged"); (got == "yes") != (kind == "write") {
				t.Errorf("the acknowledged write: %q", got)
			}
			if d := left.machine(5).state.Descriptor; len(d.Replicas) != 1 || d.NextReplica != recovered+1 {
				t.Errorf("%+v", d)
			}
			c.put(5, "new=line")

			l.start()
			lost.start()
			c.until("the lost ones are gone", func() bool { return l.free(5) && lost.free(5) })
			if copied := l.setAside(); copied < last {
				t.Errorf("the old leader's copy has %d of %d entries", copied, last)
			}
			c.mustRead(5, "new", "line")
			c.addLearner(5, l.id)
			c.mustChange(5, shard.Change{Kind: shard.Promote, Replica: recovered + 1})
			c.mustAgree(5)
			c.runFor(3 * time.Second)
			c.put(5, "more=writes")
			c.mustAgree(5)
			left.crash()
			left.start()
			c.mustRead(5, "new", "line")
		})
	}
}

// A single node applies what it knows to be committed. So a split in the log that prevents a
// recovery from this store is applied by starting the node.
func TestSingleNodeAppliesCommittedSplit(t *testing.T) {
	c := newCluster(t, 141, 3)
	c.bootstrap(5, 1, 2, 3)
	n := c.node(1)
	state, _, err := n.engine.ReplicaState(5)
	if err != nil {
		t.Fatal(err)
	}
	log, err := n.engine.OpenLog(5, 1)
	if err != nil {
		t.Fatal(err)
	}
	op := splitOp(&state.Descriptor, "m", 9)
	b := n.engine.NewBatch()
	log.Append(b, []*raftpb.Entry{plainEntry{Term: 2, Index: 11, Data: appendOperation([]byte{entryFormat}, &Proposal{Body: []byte(op)})}.pb()})
	log.SetHardState(b, storage.HardState{Term: 2, Commit: 11})
	n.commitSync(b)
	n.start()
	c.until("both sides are there", func() bool {
		m := n.machine(9)
		return m != nil && m.state != nil && n.machine(5).state.Descriptor.Epoch.Version == 2
	})
}
