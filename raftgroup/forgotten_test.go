package raftgroup

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
)

// One shard shows that the store went back. The other shard has lost nothing, and must be silent all the same.
func TestStoreThatWentBackFallsSilent(t *testing.T) {
	c := newCluster(t, 1, 3)
	var evidence []*ForgottenError
	c.config = func(cfg *Config) { cfg.OnForgotten = func(e *ForgottenError) { evidence = append(evidence, e) } }
	c.bootstrap(5, 1, 2, 3)
	c.bootstrap(6, 1, 2, 3)
	c.start()
	leader := c.waitLeader(5)
	c.waitLeader(6)
	c.runFor(time.Second) // the image must have the first entry of that leader
	n := c.node(leader.id%3 + 1)
	image := n.fs.CrashClone(vfs.CrashCloneCfg{})
	for i := range 5 {
		c.put(5, fmt.Sprint("k=", i))
	}
	c.until("all have the entries", func() bool { return c.converged(5) })
	n.crash()
	n.fs = image
	n.start()
	c.until("the loss is found", func() bool { return len(evidence) > 0 })
	c.onSend = func(from *testNode, e *envelope) {
		if from == n && e.isRaft() {
			t.Fatalf("the node sends %v for shard %d", e.msg.GetType(), e.shard)
		}
	}
	c.runFor(5 * time.Second)
	c.put(6, "k=others go on")
	c.mustRead(5, "k", "4")
	if e := evidence[0]; len(evidence) != 1 || e.Shard != 5 || e.Leader != leader.id || e.Acknowledged <= e.Last {
		t.Errorf("%d reports, the first %+v", len(evidence), e)
	}
}

func TestPanicOfRaftStopsOneReplica(t *testing.T) {
	c := newCluster(t, 1, 3)
	c.raftMayPanic = true
	c.bootstrap(5, 1, 2, 3)
	c.bootstrap(6, 1, 2, 3)
	c.start()
	c.put(5, "k=before")
	c.until("all have the entry", func() bool { return c.converged(5) })
	n := c.leader(5)
	g, peer := n.group(5), c.node(n.id%3+1)
	st := g.Status()
	g.pushMessage(incomingMessage{node: peer.id, msg: plainMessage{Type: raftpb.MsgApp, From: uint64(peer.group(5).replica), To: uint64(g.replica),
		Term: st.Term + 1, Index: st.Last, LogTerm: st.Term, Entries: []*raftpb.Entry{plainEntry{Term: st.Term + 1, Index: st.Last}.pb()}}.pb()}) // in place of a committed one
	c.runFor(time.Second)
	if err := n.machine(5).stopped; !errors.Is(err, ErrRaftPanicked) || !errors.Is(err, shard.ErrStopped) {
		t.Fatalf("the replica has stopped with %v", err)
	}
	c.runFor(5 * time.Second)
	c.put(5, "k=after")
	c.put(6, "k=other")
	c.until("the node's other replica applies", func() bool { return c.converged(6) })
}

// A commit index beyond the log makes raft panic when it is created.
func TestLogThatRaftRefusesIsAnError(t *testing.T) {
	c := newCluster(t, 1, 1)
	c.bootstrap(5, 1)
	n := c.node(1)
	n.start()
	replica := n.group(5).replica
	n.stop()
	n.open()
	log, err := n.engine.OpenLog(5, replica)
	if err != nil {
		t.Fatal(err)
	}
	b := n.engine.NewBatch()
	log.SetHardState(b, storage.HardState{Term: 9, Commit: 1000})
	log.Release()
	n.commitSync(b)
	h, err := NewHost(n.config())
	if err != nil {
		t.Fatal(err)
	}
	defer h.Close()
	if err := h.Load(); !errors.Is(err, ErrRaftPanicked) {
		t.Fatal(err)
	}
}

// A replica without a state has voted, so it has nothing to sync. Then a split writes its state, without a sync.
func TestAcknowledgementOfASplitsStateIsDurable(t *testing.T) {
	c := clusterToSplit(t, 390, 3)
	c.mustAgree(5)
	late := c.node(c.waitLeader(5).id%3 + 1)
	c.filter = func(_, to shard.NodeID, e *envelope) bool {
		return to != late.id || !e.isRaft() || e.shard == 5 && len(e.msg.GetEntries()) > 0 || e.shard == 9 && e.msg.GetType() != raftpb.MsgApp
	}
	c.split(5, "m", 9)
	leader := c.waitLeader(9)
	c.runFor(100 * time.Millisecond)
	c.filter = func(_, to shard.NodeID, e *envelope) bool { return to != late.id || e.shard != 9 }
	c.until("the split is applied", func() bool { return late.machine(9).state != nil })

	g, at, acknowledged := late.group(9), late.machine(9).Applied(), false
	c.onSend = func(from *testNode, e *envelope) {
		acknowledged = acknowledged || from == late && e.shard == 9 && e.msg.GetType() == raftpb.MsgAppResp && !e.msg.GetReject()
	}
	g.pushMessage(incomingMessage{node: leader.id, msg: plainMessage{Type: raftpb.MsgApp, From: uint64(leader.group(9).replica), To: uint64(g.replica),
		Term: leader.machine(9).leadership.Term, Index: at.Index, LogTerm: at.Term}.pb()})
	c.until("the replica acknowledges its state", func() bool { return acknowledged })
	late.crash()
	late.open()
	if _, found, err := late.engine.ReplicaState(9); !found || err != nil {
		t.Errorf("the state is gone after a crash: %v", err)
	}
}
