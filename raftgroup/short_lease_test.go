package raftgroup

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/raftgroup/rollcall"
	"github.com/kiloraft/kiloraft/shard"
)

// replaceEarly lets the others replace a leader that runs, and overwrite its key, while it still counts on their
// support. It returns that leader and its term.
func replaceEarly(t testing.TB) (c *activeCluster, replaced *testNode, term uint64) {
	c = newActiveCluster(t, 400, 3, nil)
	l, a, _ := c.startSettled()
	term = l.group(5).Term()
	c.isolate(l.id)
	c.refuse(l)
	c.until("another replica leads", func() bool { n := c.leader(5); return n != nil && n != l })
	c.put(5, "k=new")
	if !l.host.SupportedBy(a.id) || !l.machine(5).leadership.Leading {
		t.Fatal("the replaced leader has noticed the end of its support")
	}
	return c, l, term
}

func replacedLeaderReads(t testing.TB, trust rollcall.Trust) error {
	c, l, _ := replaceEarly(t)
	l.host.RollCalls().SetTrust(trust)
	read := l.read(5, "k")
	c.runFor(50 * time.Millisecond)
	if read.done() && read.err == nil {
		return fmt.Errorf("the replaced leader has read %q", read.value)
	}
	return nil
}

// replacedLeaderIsSettled matters to watches, which close revisions by a settled leader.
func replacedLeaderIsSettled(t testing.TB) error {
	if _, l, term := replaceEarly(t); l.group(5).IsSettled(term) {
		return errors.New("the replaced leader is settled")
	}
	return nil
}

// delayAnswer delivers one follower's answer to the leader only after the lease that it grants. All later answers are
// lost. It returns the two nodes and the delay.
func (c *activeCluster) delayAnswer() (leader, follower *testNode, delay time.Duration) {
	leader, follower, _ = c.startSettled()
	var held supportMessage
	c.filter = func(from, to shard.NodeID, e *envelope) bool {
		isAnswer := to == leader.id && e.support.epoch != 0
		if isAnswer && from == follower.id && held.epoch == 0 {
			held = e.support
		}
		return !isAnswer
	}
	c.until("an answer is held", func() bool { return held.epoch != 0 })
	delay = time.Duration(held.duration)
	c.runFor(delay)
	if err := leader.host.Receive(follower.id, appendSupport(nil, held)); err != nil {
		c.t.Fatal(err)
	}
	return leader, follower, delay
}

// answerAfterItsLease must not renew the lease: the follower may end its support from then on.
func answerAfterItsLease(t testing.TB, trust rollcall.Trust) error {
	c := newActiveCluster(t, 401, 3, nil)
	c.trust = trust
	l, _, _ := c.delayAnswer()
	c.isolate(l.id)
	read := l.read(5, "k")
	c.runFor(50 * time.Millisecond)
	if read.done() && read.err == nil {
		return errors.New("the leader has read alone, by an answer that arrived after its lease")
	}
	return nil
}

func TestLeaseCoversTheDelayOfAnswers(t *testing.T) {
	c := newActiveCluster(t, 401, 3, nil)
	l, a, delay := c.delayAnswer()
	var asked time.Duration
	c.filter = func(from, to shard.NodeID, e *envelope) bool {
		if from == l.id && to == a.id && e.support.epoch == 0 && asked == 0 {
			asked = time.Duration(e.support.duration)
		}
		return true
	}
	c.until("the leader asks again", func() bool { return asked != 0 })
	if asked < delayFactor*delay {
		t.Errorf("after a delay of %v, the node asks for %v", delay, asked)
	}
}

// A refusal counts only until the node is heard again.
func TestRefusalIsForgotten(t *testing.T) {
	c := newActiveCluster(t, 402, 3, nil)
	l, _, _ := c.startSettled()
	before := c.elections()
	c.refuse(l)
	c.runFor(time.Second)
	c.isolate(l.id)
	c.runFor(600 * time.Millisecond)
	if err := c.healsWithoutElection("a silence below the election timeout", before); err != nil {
		t.Error(err)
	}
}
