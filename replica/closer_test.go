package replica

import (
	"flag"
	"reflect"
	"slices"
	"testing"

	"github.com/kiloraft/kiloraft/raftgroup"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
	"github.com/kiloraft/kiloraft/test/kit/goldentest"
)

var update = flag.Bool("update", false, "write the golden files")

func closeDatagram(kind byte, m closeMessage) []byte { return appendCloseMessage([]byte{kind}, m) }

// closerTest is a store whose replica of shard 7 has one write, and notes the messages of its closer.
type closerTest struct {
	*testStore
	r    *Replica
	g    *fakeGroup
	sent []closeMessage
}

func newCloserTest(t *testing.T) *closerTest {
	c := &closerTest{}
	c.testStore, c.r, c.g = newTestShard(t, func(cfg *Config) {
		cfg.SendDatagram = func(_ shard.NodeID, datagram []byte) bool {
			messages, err := decodeCloseDatagram(datagram)
			if err != nil || len(datagram) > datagramBytesMax {
				t.Errorf("a datagram of %d bytes: %v", len(datagram), err)
			}
			c.sent = append(c.sent, messages...)
			return true
		}
	})
	return c
}

// close returns whether the call has ended.
func (c *closerTest) close(revision shard.Revision) *bool {
	done := new(bool)
	c.store.Closer().Close(shard.UserSpan(), revision, func() { *done = true })
	c.env.Drain()
	return done
}

func (c *closerTest) receive(kind byte, m closeMessage) {
	c.store.Closer().ReceiveDatagram(2, closeDatagram(kind, m))
	c.env.Drain()
}

func (c *closerTest) serves(revision shard.Revision) bool {
	a := c.send(target(7), anywhere(at(revision, get("\x02k"))))
	c.env.Drain()
	return a.response(c.t).Err == nil
}

func (c *closerTest) install(change func(*storage.ReplicaState)) {
	s, _ := c.r.State()
	change(&s)
	c.g.machine.InstallBegin()
	c.g.machine.InstallEnd(&s)
	c.env.Drain()
}

func TestFollowerKeepsAClosureOnceItHasItsEntries(t *testing.T) {
	c := newCloserTest(t)
	c.g.follow()
	done, other := c.close(9), c.close(8)
	if want := []closeMessage{{shard: 7, asked: 9}}; !slices.Equal(c.sent, want) {
		t.Fatalf("questions: %v", c.sent)
	}
	c.receive(datagramClosed, closeMessage{7, 9, closure{12, 2, raftgroup.Position{Index: 11, Term: term}}})
	if *done || c.serves(9) {
		t.Fatal("closed before the entry is applied")
	}
	c.install(func(s *storage.ReplicaState) { s.Applied = 11 })
	if !*done || !*other || !c.serves(12) || c.serves(13) || c.r.closing != nil {
		t.Fatalf("after the entry: done %t and %t, closed up to %d", *done, *other, c.r.closureRevision(2))
	}
	c.install(func(s *storage.ReplicaState) { s.Descriptor.Epoch.Version++ })
	if replica, _ := c.store.Closer().Serving([]byte("\x02k"), false, 9); replica != 0 {
		t.Error("the closure outlives its epoch")
	}
}

func TestOnlyTheFirstReadersWaitForALeaderThatIsSilent(t *testing.T) {
	c := newCloserTest(t)
	c.g.follow()
	first := c.close(9)
	if *first {
		t.Fatal("the first reader does not wait")
	}
	c.env.Advance(2 * closeWaitMax)
	if second := c.close(9); !*first || !*second || len(c.sent) != 2 {
		t.Fatalf("done: %t and %t, after the questions %v", *first, *second, c.sent)
	}
	c.receive(datagramClosed, closeMessage{shard: 7, asked: 9})
	third := c.close(9)
	if *third {
		t.Fatal("nobody waits although the leader has answered")
	}
	if c.receive(datagramClosed, closeMessage{shard: 7, asked: 9}); !*third || c.serves(9) {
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
		c := newCloserTest(t)
		c.install(x.change)
		if c.receive(datagramClose, closeMessage{shard: 7, asked: 9}); len(c.sent) > 0 {
			t.Fatalf("%s: answered before the leadership is confirmed", name)
		}
		c.g.confirm(nil)
		c.env.Drain()
		if len(c.sent) != 1 || c.sent[0].revision != x.want {
			t.Errorf("%s: %v", name, c.sent)
		}
	}
}

func TestManyQuestionsShareDatagrams(t *testing.T) {
	c := newCloserTest(t)
	for i := range 100 {
		_, g := c.addShard(shard.ID(1000+i), "\x02n"+string(rune(i)), "\x02n"+string(rune(i+1)))
		g.follow()
	}
	if c.close(shard.MaxRevision); len(c.sent) != 100 {
		t.Errorf("%d questions", len(c.sent))
	}
}

var sampleClosure = closeMessage{7, 300, closure{301, 2, raftgroup.Position{Index: 1000, Term: 5}}}

func TestFormatOfCloseDatagrams(t *testing.T) {
	s := goldentest.NewSamples(t, "v8_close_datagrams", *update)
	s.Bytes("a question", closeDatagram(datagramClose, sampleClosure))
	s.Bytes("a closure", closeDatagram(datagramClosed, sampleClosure))
	s.Check()
}

func FuzzDecodeCloseDatagram(f *testing.F) {
	f.Add(closeDatagram(datagramClose, sampleClosure))
	f.Add(closeDatagram(datagramClosed, sampleClosure))
	f.Fuzz(func(t *testing.T, b []byte) {
		messages, err := decodeCloseDatagram(b)
		if err != nil {
			return
		}
		encoded := []byte{b[0]}
		for _, m := range messages {
			encoded = appendCloseMessage(encoded, m)
		}
		if again, err := decodeCloseDatagram(encoded); err != nil || !reflect.DeepEqual(again, messages) {
			t.Errorf("%v becomes %v: %v", messages, again, err)
		}
	})
}

func TestIdleLeaderClosesWithoutATurn(t *testing.T) {
	c := newCloserTest(t)
	c.install(func(s *storage.ReplicaState) { s.LastRevision = 5 })
	c.g.settled = true
	if c.receive(datagramClose, closeMessage{shard: 7, asked: 9}); len(c.sent) != 1 || c.sent[0].revision != 9 {
		t.Fatalf("answers %v, and %d reads wait for a turn", c.sent, len(c.g.reads))
	}
	c.g.settled = false // as for a leader that has a successor
	if c.receive(datagramClose, closeMessage{shard: 7, asked: 10}); len(c.sent) != 1 {
		t.Fatalf("answered before the leadership is confirmed: %v", c.sent)
	}
	c.g.confirm(&shard.NotLeaderError{Shard: 7})
	if c.env.Drain(); len(c.sent) != 2 || c.sent[1].revision != 0 {
		t.Errorf("a deposed leader answers %v", c.sent)
	}
}
