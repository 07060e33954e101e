package raftgroup

import (
	"errors"
	"testing"

	"github.com/kiloraft/kiloraft/shard"
)

// The proposals of a leader that has lost its quorum for good end, and return their bytes to the
// budget.
func TestProposalsWithoutQuorumEnd(t *testing.T) {
	c := newWrittenCluster(t, 37, 3)
	l := c.waitLeader(5)
	c.isolate(l.id)
	o := l.propose(5, "k=w")
	c.until("the proposal ends", o.done)
	if !errors.Is(o.err, shard.ErrUndetermined) || o.calls != 1 {
		t.Errorf("%d calls, %v", o.calls, o.err)
	}
	if n := l.host.Stats().ProposalBytes; n != 0 {
		t.Errorf("%d bytes are still taken", n)
	}
	c.heal()
	c.put(5, "k=x")
	c.mustAgree(5)
	if o.calls != 1 {
		t.Errorf("%d calls", o.calls)
	}
}

// A pending entry of an earlier term, which was overwritten, may be above one of the current
// term.
func TestPendingEntriesOutOfOrder(t *testing.T) {
	q := &proposals{pending: []pendingEntry{{position: Position{Index: 20, Term: 3}}, {position: Position{Index: 18, Term: 5}}}}
	if e := q.entryAt(Position{Index: 18, Term: 5}); e == nil || !e.applied {
		t.Error("not found: its proposals would be reported as dropped")
	}
}
