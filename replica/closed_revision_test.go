package replica

import (
	"slices"
	"testing"

	"github.com/kiloraft/kiloraft/raftgroup"
	"github.com/kiloraft/kiloraft/replica/internal/closed"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
)

// closedAt returns a closed revision of the tests' epoch.
func closedAt(revision shard.Revision, index uint64) closed.Revision {
	return closed.Revision{UpTo: revision, EpochVersion: 2, Position: raftgroup.Position{Index: index, Term: term}}
}

// closedTest is a store whose replica of shard 7 has one write, and notes the messages of its closed.Tracker.
type closedTest struct {
	*testStore
	r    *Replica
	g    *fakeGroup
	sent []closed.Message
}

func newClosedTest(t *testing.T, change ...func(*Config)) *closedTest {
	c := &closedTest{}
	c.testStore, c.r, c.g = newTestShard(t, func(cfg *Config) {
		for _, f := range change {
			f(cfg)
		}
		cfg.SendDatagram = func(_ shard.NodeID, datagram []byte) bool {
			messages, err := closed.DecodeDatagram(datagram)
			if err != nil {
				t.Errorf("a datagram of %d bytes: %v", len(datagram), err)
			}
			c.sent = append(c.sent, messages...)
			return true
		}
	})
	return c
}

// close returns whether the call has ended.
func (c *closedTest) close(revision shard.Revision) *bool {
	done := new(bool)
	c.store.LocalReader().CloseUpTo(shard.UserSpan(), revision, func() { *done = true })
	c.env.Drain()
	return done
}

func (c *closedTest) receive(kind byte, m closed.Message) {
	c.store.ClosedRevisions().ReceiveDatagram(2, closed.AppendMessage([]byte{kind}, m))
	c.env.Drain()
}

func (c *closedTest) serves(revision shard.Revision) bool {
	a := c.send(target(7), anywhere(at(revision, get("\x02k"))))
	c.env.Drain()
	return a.response(c.t).Err == nil
}

func (c *closedTest) install(change func(*storage.ReplicaState)) {
	s, _ := c.r.State()
	change(&s)
	c.g.machine.InstallBegin()
	c.g.machine.InstallEnd(&s)
	c.env.Drain()
}

func TestFollowerKeepsAClosedRevisionOnceItHasItsEntries(t *testing.T) {
	c := newClosedTest(t)
	c.g.follow()
	done, other := c.close(9), c.close(8)
	if want := []closed.Message{{Shard: 7, Asked: 9}}; !slices.Equal(c.sent, want) {
		t.Fatalf("questions: %v", c.sent)
	}
	c.receive(closed.Answer, closed.Message{Shard: 7, Asked: 9, Revision: closedAt(12, 11)})
	if *done || c.serves(9) {
		t.Fatal("closed before the entry is applied")
	}
	c.install(func(s *storage.ReplicaState) { s.Applied = 11 })
	if !*done || !*other || !c.serves(12) || c.serves(13) {
		t.Fatalf("after the entry: done %t and %t, closed up to %d", *done, *other, c.r.closed.ByLeader(2))
	}
	c.install(func(s *storage.ReplicaState) { s.Descriptor.Epoch.Version++ })
	if replica, _ := c.store.LocalReader().Serving([]byte("\x02k"), false, 9); replica != 0 {
		t.Error("the closed revision outlives its epoch")
	}
}

func TestOnlyTheFirstReadersWaitForALeaderThatIsSilent(t *testing.T) {
	c := newClosedTest(t)
	c.g.follow()
	first := c.close(9)
	if *first {
		t.Fatal("the first reader does not wait")
	}
	c.env.Advance(2 * c.store.closed.Patience())
	if second := c.close(9); !*first || !*second || len(c.sent) != 2 {
		t.Fatalf("done: %t and %t, after the questions %v", *first, *second, c.sent)
	}
	c.receive(closed.Answer, closed.Message{Shard: 7, Asked: 9})
	third := c.close(9)
	if *third {
		t.Fatal("nobody waits although the leader has answered")
	}
	if c.receive(closed.Answer, closed.Message{Shard: 7, Asked: 9}); !*third || c.serves(9) {
		t.Errorf("after a refusal: done %t", *third)
	}
}

func TestWhatALeaderCloses(t *testing.T) {
	for name, x := range map[string]struct {
		change func(*storage.ReplicaState)
		want   shard.Revision
	}{
		"a written shard":      {func(s *storage.ReplicaState) { s.LastRevision = 5 }, 9},
		"an unwritten cluster": {func(*storage.ReplicaState) {}, shard.InitialRevision},
		"a restoring shard":    {func(s *storage.ReplicaState) { s.Restore = shard.Restore{ID: 1, Threshold: 7} }, 0},
		"a frozen shard": {func(s *storage.ReplicaState) {
			s.LastRevision, s.Descriptor.Merge.Phase = 5, shard.MergeFrozen
		}, 0},
	} {
		c := newClosedTest(t)
		c.install(x.change)
		if c.receive(closed.Question, closed.Message{Shard: 7, Asked: 9}); len(c.sent) > 0 {
			t.Fatalf("%s: answered before the leadership is confirmed", name)
		}
		c.g.confirm(nil)
		c.env.Drain()
		if len(c.sent) != 1 || c.sent[0].UpTo != x.want {
			t.Errorf("%s: %v", name, c.sent)
		}
	}
}

func TestManyQuestionsShareDatagrams(t *testing.T) {
	c := newClosedTest(t)
	for i := range 100 {
		_, g := c.addShard(shard.ID(1000+i), "\x02n"+string(rune(i)), "\x02n"+string(rune(i+1)))
		g.follow()
	}
	if c.close(shard.MaxRevision); len(c.sent) != 100 {
		t.Errorf("%d questions", len(c.sent))
	}
}

func TestIdleLeaderClosesWithoutATurn(t *testing.T) {
	c := newClosedTest(t)
	c.install(func(s *storage.ReplicaState) { s.LastRevision = 5 })
	c.g.settled = true
	if c.receive(closed.Question, closed.Message{Shard: 7, Asked: 9}); len(c.sent) != 1 || c.sent[0].UpTo != 9 {
		t.Fatalf("answers %v, and %d reads wait for a turn", c.sent, len(c.g.reads))
	}
	c.g.settled = false // as for a leader that has a successor
	if c.receive(closed.Question, closed.Message{Shard: 7, Asked: 10}); len(c.sent) != 1 {
		t.Fatalf("answered before the leadership is confirmed: %v", c.sent)
	}
	c.g.confirm(&shard.NotLeaderError{Shard: 7})
	if c.env.Drain(); len(c.sent) != 2 || c.sent[1].UpTo != 0 {
		t.Errorf("a deposed leader answers %v", c.sent)
	}
}
