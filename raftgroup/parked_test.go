package raftgroup

import (
	"testing"

	"go.etcd.io/raft/v3/raftpb"
)

// A turn takes a large snapshot out of the mailbox together with other mail. That mail must wait
// until the installation has ended. If a turn of the parked group worked it off instead, it would
// append entries to a log that is not the installed one yet, and would never see the end of the
// installation.
func TestMailTakenWithLargeSnapshotWaits(t *testing.T) {
	c, far := newLaggingCluster(t, 36, 10<<10)
	l := c.waitLeader(5)
	g := far.group(5)
	c.heal()
	sent := c.snapshotsSent
	c.until("a snapshot is under way", func() bool { return c.snapshotsSent > sent })
	l.propose(5, "follows=snapshot")
	c.until("the snapshot is in the mailbox", func() bool {
		g.mailbox.mu.Lock()
		defer g.mailbox.mu.Unlock()
		return g.mailbox.snapshot != nil
	})
	g.pushTick()
	log, at := l.group(5).log, g.mailbox.snapshot.state
	last, err := log.LastIndex()
	if err != nil || last == at.Applied {
		t.Fatalf("nothing follows the snapshot at %d; %v", at.Applied, err)
	}
	entries, err := log.Entries(at.Applied+1, last+1, 1<<20)
	if err != nil {
		t.Fatal(err)
	}
	m := plainMessage{Type: raftpb.MsgApp, From: uint64(l.id), To: uint64(far.id), Term: l.machine(5).leadership.Term,
		Index: at.Applied, LogTerm: at.AppliedTerm, Entries: entries}.pb()
	far.deliver(l.id, 5, m)
	c.until("the snapshot is installed", func() bool { return far.machine(5).installs > 0 && !g.incomingSnapshot.receiving.Load() })
	c.put(5, "after=snapshot")
	c.mustAgree(5)
}
