package raftgroup

import (
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/internal/env"
	"github.com/kiloraft/kiloraft/shard"
)

// restartedVoter cuts the leader off from one follower, and restarts the other one. That one has promised not to
// vote for the first, and has forgotten it.
func restartedVoter(t testing.TB, seed uint64) error {
	c := newCluster(t, 62+seed, 3)
	l, candidate, voter := c.startShard()
	c.disconnect(l.id, candidate.id)
	c.until("the candidate is free", func() bool { return candidate.group(5).promise.term == 0 })
	c.runFor(time.Duration(seed) * 50 * time.Millisecond)
	voter.crash()
	c.cut[[2]shard.NodeID{l.id, voter.id}] = true // the leader does not hear of it
	voter.start()
	return c.leaseConflict(5, 5*time.Second)
}

// restartedGranter restarts a follower on whose promise the lease relies. Its node supports the leader's again
// before the old support has ended, and the follower has forgotten the promise.
func restartedGranter(t testing.TB, seed uint64) error {
	c := newCluster(t, 120+seed, 3)
	c.briefSupport()
	l, granter, candidate := c.startShard()
	c.cut[[2]shard.NodeID{l.id, candidate.id}] = true
	c.until("the candidate is free", func() bool { return candidate.group(5).promise.term == 0 })
	c.filter = func(from, to shard.NodeID, e *envelope) bool { return from != l.id && to != l.id || !e.isRaft() }
	granter.crash()
	granter.start()
	return c.leaseConflict(5, 5*time.Second)
}

// lateRequest delivers a request for support that an earlier incarnation of the leader's node has sent. The
// support of the later one, and with it a follower's promise, must stay as it is.
func lateRequest(t testing.TB, seed uint64) error {
	c := newCluster(t, 64+seed, 3)
	l, voter, candidate := c.startShard()
	l.crash()
	l.start()
	c.mustAgree(5)
	c.leadBy(l)
	c.awaitPromises(l, voter, candidate)
	c.cut[[2]shard.NodeID{l.id, candidate.id}] = true
	c.until("the candidate is free", func() bool { return candidate.group(5).promise.term == 0 })
	c.runFor(time.Duration(seed) * 100 * time.Millisecond) // it has to ask for votes within a short lease
	request := supportMessage{incarnation: l.incarnation - 1, sentAt: 1, duration: uint64(time.Second)}
	if err := voter.host.Receive(l.id, appendSupport(nil, request)); err != nil {
		t.Fatal(err)
	}
	c.cut[[2]shard.NodeID{l.id, voter.id}] = true
	return c.leaseConflict(5, 5*time.Second)
}

// clocksApart lets the leader's node die for all others. Their clocks are fast, and its own is slow.
func clocksApart(t testing.TB) error {
	c := newCluster(t, 76, 3)
	l := c.node(1)
	l.driftPPM, c.node(2).driftPPM, c.node(3).driftPPM = -80_000, 80_000, 80_000
	c.startShard()
	c.leadBy(l)
	c.awaitPromises(l, c.node(2), c.node(3))
	c.cut[[2]shard.NodeID{l.id, 2}], c.cut[[2]shard.NodeID{l.id, 3}] = true, true
	c.refuse(l) // so the support ends together with the lease
	return c.leaseConflict(5, 5*time.Second)
}

// endedSupport lets the followers elect another leader. Then their nodes support the first one's again, and it has not
// heard of the other one.
func endedSupport(t testing.TB) error {
	c := newCluster(t, 77, 3)
	c.briefSupport()
	l, _, _ := c.startShard()
	c.isolate(l.id)
	c.until("another leads", func() bool { return c.leader(5) != l })
	c.heal()
	c.filter = func(from, to shard.NodeID, e *envelope) bool { return from != l.id && to != l.id || !e.isRaft() }
	return c.leaseConflict(5, 5*time.Second)
}

// passingClock shows the end of support to a leader as soon as an answer that renews it has read the time.
type passingClock struct {
	env.Env
	support *nodeSupport
	end     time.Duration
	ended   bool // the leader has seen the end
}

func (c *passingClock) Now() time.Duration {
	if c.support.mu.TryLock() {
		c.support.mu.Unlock()
		_, supported := c.support.supportedAt(2, c.end)
		c.ended = !supported
	}
	return c.end - 1
}

// A leader may have fallen asleep without a follower whose support has just ended. So it must be woken when that returns,
// even if the answer was on its way through this node already.
func TestSupportEndsDuringAnswer(t *testing.T) {
	c := newCluster(t, 89, 2)
	c.start()
	h := c.node(1).host
	c.until("it is supported, and all know", func() bool { return h.SupportedBy(2) && len(h.sleepers.nodes) == 0 })
	old := h.support.received[2]
	clock := &passingClock{Env: h.env, support: &h.support, end: old.until}
	h.env = clock
	h.support.answered(2, supportMessage{incarnation: 1, sentAt: uint64(old.sentAt) + 1, epoch: old.epoch, duration: uint64(h.support.duration)})
	h.env = clock.Env
	if clock.ended && len(h.sleepers.nodes) == 0 {
		t.Error("support has ended and returned, and wakes nobody")
	}
}
