package replica

import (
	"errors"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/replica/internal/closed"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
)

// newFollowerTest returns a follower whose node knows revision 20.
func newFollowerTest(t *testing.T, change ...func(*Config)) *closedTest {
	c := newClosedTest(t, change...)
	c.g.follow()
	c.store.learnRevision(20)
	return c
}

// nearbyRead is the outcome of a read that asks for the nearest replica.
type nearbyRead struct {
	ended bool
	err   error
}

func (r *nearbyRead) isServed() bool { return r.ended && r.err == nil }

func (r *nearbyRead) isRedirected() bool {
	_, is := errors.AsType[*shard.NotLeaderError](r.err)
	return is
}

func (c *closedTest) readNearby(id shard.ID, key string, revision shard.Revision) *nearbyRead {
	cmd, read := anywhere(at(revision, get(key))), new(nearbyRead)
	cmd.Stale = true
	c.store.Execute(shard.Request{Target: target(id), Command: shard.AppendCommand(nil, &cmd)}, func(p shard.Response) {
		read.ended, read.err = true, p.Err
	})
	c.env.Drain()
	return read
}

func (c *closedTest) answer(asked, upTo shard.Revision, index uint64) {
	c.receive(closed.Answer, closed.Message{Shard: 7, Asked: asked, Revision: closedAt(upTo, index)})
}

func TestOnlyTheFirstReadAtARevisionAsksTheLeader(t *testing.T) {
	c := newFollowerTest(t)
	first := c.readNearby(7, "\x02c", 9)
	if c.answer(9, 9, 11); first.ended {
		t.Fatalf("the read ends before the entry is applied: %v", first.err)
	}
	c.install(func(s *storage.ReplicaState) { s.Applied = 11 })
	if second := c.readNearby(7, "\x02d", 9); !first.isServed() || !second.isServed() || len(c.sent) != 1 {
		t.Errorf("the reads: %v and %v, after the questions %v", first, second, c.sent)
	}
}

func TestAPartHoldsBackOnlyTheReadsOfItsKeys(t *testing.T) {
	c := newFollowerTest(t)
	free, held := c.readNearby(7, "\x02c", 9), c.readNearby(7, "\x02k", 9)
	c.answer(9, 5, 11)
	p := part(1, "\x02k")
	c.install(func(s *storage.ReplicaState) {
		s.Applied, s.LastRevision, s.Parts = 11, 5, []*shard.Part{shard.NewPart(&p, 5, false)}
	})
	if !free.isServed() || !held.isRedirected() {
		t.Fatalf("beside the part: %v; of its key: %v", free, held)
	}
	c.install(func(s *storage.ReplicaState) { s.Applied, s.Parts = 12, nil })
	if held = c.readNearby(7, "\x02k", 9); !held.isServed() || len(c.sent) != 1 {
		t.Errorf("after the part: %v, with the questions %v", held, c.sent)
	}
	c.install(func(s *storage.ReplicaState) { s.Descriptor.Epoch.Version++ })
	if known := c.r.closed.KnownUpTo(3); known != 5 {
		t.Errorf("in the next epoch the replica claims revision %d", known)
	}
}

func TestAReadWaitsOnceForItsLeader(t *testing.T) {
	for name, leader := range map[string]func(*closedTest){
		"refuses":           func(c *closedTest) { c.receive(closed.Answer, closed.Message{Shard: 7, Asked: 9}) },
		"has seen no write": func(c *closedTest) { c.answer(9, shard.InitialRevision, 10) },
		"is silent":         func(c *closedTest) { c.env.Advance(c.store.closed.Patience()) },
		"has a longer log":  func(c *closedTest) { c.answer(9, 9, 11); c.env.Advance(c.store.closed.Patience()) },
		"is in another span": func(c *closedTest) {
			c.receive(closed.Answer, closed.Message{Shard: 7, Asked: 9, Revision: closed.Revision{UpTo: 9, EpochVersion: 3}})
		},
	} {
		c := newFollowerTest(t)
		read := c.readNearby(7, "\x02c", 9)
		if leader(c); !read.isRedirected() || len(c.sent) != 1 {
			t.Errorf("if the leader %s: %v, after the questions %v", name, read, c.sent)
		}
	}
}

// The follower applies entries all the time, but each a second late.
func TestNoReadWaitsForAFollowerThatLags(t *testing.T) {
	c := newFollowerTest(t)
	for i := range shard.Revision(2) {
		c.readNearby(7, "\x02c", 9+i)
		c.answer(9+i, 9+i, 11+uint64(i))
	}
	c.env.Advance(time.Second)
	c.install(func(s *storage.ReplicaState) { s.Applied = 11 })
	if read := c.readNearby(7, "\x02c", 11); !read.isRedirected() {
		t.Errorf("behind the leader: %v", read)
	}
	c.answer(11, 11, 12)
	c.install(func(s *storage.ReplicaState) { s.Applied = 12 })
	read := c.readNearby(7, "\x02c", 12)
	if c.answer(12, 12, 12); !read.isServed() {
		t.Errorf("after it has caught up: %v", read)
	}
}

func TestAFollowerAsksOnlyForRevisionsThatWereAllocated(t *testing.T) {
	c := newFollowerTest(t)
	c.revisions.highest = 30
	if read := c.readNearby(7, "\x02c", 31); !read.isRedirected() || len(c.sent) != 1 || c.sent[0].Asked != 20 {
		t.Fatalf("a future revision: %v, with the questions %v", read, c.sent)
	}
	first := c.readNearby(7, "\x02c", 30)
	c.answer(30, 30, 10)
	if second := c.readNearby(7, "\x02c", 30); !first.isRedirected() || !second.isServed() {
		t.Errorf("a revision that the node did not know: %v, then %v", first, second)
	}
}

// The leader has served the transaction's first read, so it closes up to a revision that the follower cannot confirm.
func TestAFollowerAsksBeforeItKnowsTheRevision(t *testing.T) {
	c := newFollowerTest(t)
	first := c.readNearby(7, "\x02c", 31)
	c.answer(20, 31, 10)
	if second := c.readNearby(7, "\x02c", 31); !first.isRedirected() || !second.isServed() || len(c.sent) != 1 {
		t.Errorf("the reads: %v and %v, after the questions %v", first, second, c.sent)
	}
}
