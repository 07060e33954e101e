package raftgroup

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/shard"
)

// A leader appends entries and then a membership change, loses its term, and leads again with a
// shorter log that has none of them. Nothing in the shard may wait for the lost change's index to
// be applied. The shard is idle, so it would wait forever: no other membership change, no way
// out of a joint configuration, no transfer of leadership.
func TestLostMembershipChangeBlocksNothing(t *testing.T) {
	c, l := newAgreedCluster(t, 47, 4)
	c.isolate(l.id)
	var lost []*outcome
	for range 4 { // each is too large to share an entry
		lost = append(lost, l.propose(5, "k="+strings.Repeat("x", entryBytesMax)))
	}
	c.until("they are in its log", func() bool { return len(l.group(5).proposals.pending) == len(lost) })
	add := shard.MembershipChange{Shard: 5, Epoch: l.machine(5).state.Descriptor.Epoch,
		Changes: []shard.Change{{Kind: shard.AddLearner, Replica: 4, Node: 4}}}
	change := &outcome{}
	l.group(5).ProposeMembership(l.machine(5).leadership.Term, add, func(err error) { change.err = err; change.calls++ })
	c.until("another one leads", func() bool { n := c.leader(5); return n != nil && n != l })
	c.heal()
	c.until("what was lost has its outcome", func() bool { return change.done() && lost[3].done() })
	if !errors.Is(change.err, shard.ErrDropped) {
		t.Fatalf("the lost change: %v", change.err)
	}
	c.mustAgree(5)
	handed := c.leader(5).transfer(5, shard.ReplicaID(l.id))
	c.until("the first one leads again", func() bool { return handed.done() && c.leader(5) == l })
	c.mustAgree(5)
	if err := c.change(5, add.Changes...); err != nil {
		t.Errorf("a change after it: %v", err)
	}
	c.runFor(3 * time.Second) // so that the next leader has been heard from
	back := l.transfer(5, shard.ReplicaID(l.id%3+1))
	c.until("handed over", back.done)
	if back.err != nil {
		t.Errorf("a transfer after it: %v", back.err)
	}
}
