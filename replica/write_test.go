package replica

import (
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"

	"github.com/kiloraft/kiloraft/raftgroup"
	"github.com/kiloraft/kiloraft/shard"
)

// An allocation serves the writes that waited when it was sent, and none that arrived later.
func TestAllocationServesOnlyWritesThatWaited(t *testing.T) {
	h := newTestStore(t)
	h.revisions.held = true
	_, g := h.addShard(7, "\x02b", "\x02m")
	first := h.send(target(7), put("\x02k", "1"))
	second := h.send(target(7), put("\x02k", "2"))
	third := h.send(target(7), put("\x02k", "3"))
	if len(h.revisions.allocations) != 1 || h.revisions.allocations[0].n != 1 {
		t.Fatalf("allocations in flight: %+v", h.revisions.allocations)
	}
	h.revisions.release(t)
	if len(h.revisions.allocations) != 0 {
		t.Error("an allocation while writes are in the log")
	}
	if g.apply(t) != 1 {
		t.Fatal("more than the first write was proposed")
	}
	if p := first.response(t); p.Result.Revision != 1 {
		t.Errorf("%+v", p)
	}
	second.pending(t)
	// Both that waited are served by the next allocation, in order.
	if len(h.revisions.allocations) != 1 || h.revisions.allocations[0].n != 2 {
		t.Fatalf("allocations in flight: %+v", h.revisions.allocations)
	}
	h.revisions.release(t)
	g.apply(t)
	if p := second.response(t); p.Result.Revision != 2 {
		t.Errorf("%+v", p)
	}
	if p := third.response(t); p.Result.Revision != 3 {
		t.Errorf("%+v", p)
	}
	if len(h.revisions.allocations) != 0 {
		t.Error("an allocation without a write")
	}
	h.checkIdle()
}

// A write is proposed in the term in which its revision was requested, and in no other.
func TestRevisionOfAnEarlierTermIsNotUsed(t *testing.T) {
	h := newTestStore(t)
	h.revisions.held = true
	_, g := h.addShard(7, "\x02b", "\x02m")
	during := h.send(target(7), put("\x02k", "1"))
	after := h.send(target(7), put("\x02k", "2"))
	g.machine.LeaderChanged(raftgroup.Leadership{Term: term + 1, Leader: 2, Node: 2})
	g.lead(term + 2)
	h.revisions.release(t)
	// The write whose allocation was in flight is proposed in the old term, and refused.
	if len(g.proposals) != 1 || g.proposals[0].Term != term {
		t.Fatalf("%+v", g.proposals)
	}
	// The write that waited was refused when that term ended, without an allocation.
	if got := describe(after.response(t).Err); got != "not leader 7: replica 2 on node 2 (node2:7400) in term 6" {
		t.Error(got)
	}
	if len(h.revisions.allocations) != 0 {
		t.Error("a revision is allocated for an attempt of an earlier term")
	}
	g.apply(t)
	if got := describe(during.response(t).Err); got != "not leader 7: replica 1 on node 1 (node1:7400) in term 7" {
		t.Error(got)
	}
	if len(g.revisions) != 0 {
		t.Error("applied")
	}
	h.checkIdle()
}

// Writes that wait for the outcome of earlier ones fail as soon as the leader changes: that
// outcome may be unknown for long.
func TestWaitingWritesFailWhenTheLeaderChanges(t *testing.T) {
	h, _, g := newTestShard(t)
	logged := h.send(target(7), put("\x02k", "1"))
	waits := h.send(target(7), put("\x02k", "2"))
	waits.pending(t)
	g.machine.LeaderChanged(raftgroup.Leadership{Term: term + 1, Leader: 2, Node: 2})
	if got := describe(waits.response(t).Err); got != "not leader 7: replica 2 on node 2 (node2:7400) in term 6" {
		t.Error(got)
	}
	logged.pending(t)
	g.lead(term + 2)
	again := h.send(shard.Target{Shard: 7, EpochVersion: 2, Replica: 1, Term: term + 2}, put("\x02k", "3"))
	again.pending(t)
	g.apply(t) // ends the old write, so the new one gets a revision
	if got := describe(logged.response(t).Err); got != "not leader 7: replica 1 on node 1 (node1:7400) in term 7" {
		t.Error(got)
	}
	g.apply(t)
	if p := again.response(t); p.Err != nil {
		t.Errorf("%+v", p)
	}
	h.checkIdle()
}

// A write whose revision is stale gets a new one, and is applied once.
func TestStaleRevisionIsReallocated(t *testing.T) {
	h := newTestStore(t)
	h.revisions.next = 100
	_, g := h.addShard(7, "\x02b", "\x02m")
	h.write(g, "\x02k", "old")
	h.revisions.next = 50
	a := h.send(target(7), put("\x02k", "new"))
	g.apply(t)
	a.pending(t)
	h.revisions.next = 200
	h.env.Drain()
	g.apply(t)
	if p := a.response(t); p.Err != nil || p.Result.Revision != 201 {
		t.Errorf("%+v", p)
	}
	if !slices.Equal(g.revisions, []shard.Revision{101, 201}) {
		t.Errorf("applied %v", g.revisions)
	}
	if p := h.read(g, get("\x02k")); string(p.Result.Value) != "new" {
		t.Errorf("%+v", p)
	}
	if s := h.store.Stats(); s.Reallocations != 1 {
		t.Errorf("%+v", s)
	}
	h.checkIdle()
}

func TestReallocationsAreBounded(t *testing.T) {
	h := newTestStore(t)
	h.revisions.next = 100
	_, g := h.addShard(7, "\x02b", "\x02m")
	h.write(g, "\x02k", "old")
	// Revisions that are allocated from now on are always stale.
	h.revisions.next = 50
	a := h.send(target(7), put("\x02k", "never"))
	turns := 0
	for ; a.times == 0 && turns < 100; turns++ {
		g.apply(t)
		h.env.Drain()
	}
	if p := a.response(t); !errors.Is(p.Err, shard.ErrDropped) || turns != allocationsMax {
		t.Errorf("%+v after %d turns", p, turns)
	}
	if len(g.revisions) != 1 {
		t.Errorf("applied %v", g.revisions)
	}
	h.checkIdle()
}

// Whatever happens to a write, its caller gets exactly one reply.
func TestWritesAreAnsweredOnce(t *testing.T) {
	for _, c := range []struct {
		name string
		do   func(h *testStore, g *fakeGroup) *answer
		want string
	}{
		{"revisions run out", func(h *testStore, g *fakeGroup) *answer {
			h.revisions.fail = shard.ErrUnavailable
			return h.send(target(7), put("\x02k", "v"))
		}, shard.ErrUnavailable.Error()},
		{"the group is busy", func(h *testStore, g *fakeGroup) *answer {
			g.refusal = shard.ErrBusy
			return h.send(target(7), put("\x02k", "v"))
		}, shard.ErrBusy.Error()},
		{"the group has stopped", func(h *testStore, g *fakeGroup) *answer {
			g.refusal = shard.ErrStopped
			return h.send(target(7), put("\x02k", "v"))
		}, shard.ErrStopped.Error()},
		{"undetermined", func(h *testStore, g *fakeGroup) *answer {
			a := h.send(target(7), put("\x02k", "v"))
			g.proposals[0].Done(raftgroup.Result{}, shard.ErrUndetermined)
			return a
		}, shard.ErrUndetermined.Error()},
		{"dropped", func(h *testStore, g *fakeGroup) *answer {
			a := h.send(target(7), put("\x02k", "v"))
			g.proposals[0].Done(raftgroup.Result{}, shard.ErrDropped)
			return a
		}, shard.ErrDropped.Error()},
		{"another replica leads", func(h *testStore, g *fakeGroup) *answer {
			a := h.send(target(7), put("\x02k", "v"))
			g.proposals[0].Done(raftgroup.Result{}, &shard.NotLeaderError{Shard: 7, Leader: shard.LeaderHint{Replica: 2, Node: 22, Term: 9}})
			return a
		}, "not leader 7: replica 2 on node 22 (node22:7400) in term 9"},
		{"refused when applied", func(h *testStore, g *fakeGroup) *answer {
			a := h.send(target(7), put("\x02k", "v"))
			g.proposals[0].Header = []byte{4, 1, 9, 0}
			g.apply(h.t)
			return a
		}, "wrong shard 7 [7]"},
		{"not leader when allocated", func(h *testStore, g *fakeGroup) *answer {
			h.revisions.held = true
			h.send(target(7), put("\x02k", "v"))
			a := h.send(target(7), put("\x02k", "v"))
			g.machine.LeaderChanged(raftgroup.Leadership{Term: 9})
			h.revisions.release(h.t)
			g.apply(h.t)
			return a
		}, "not leader 7: replica 0 on node 0 () in term 0"},
		{"stopped when allocated", func(h *testStore, g *fakeGroup) *answer {
			h.revisions.held = true
			h.send(target(7), put("\x02k", "v"))
			a := h.send(target(7), put("\x02k", "v"))
			g.machine.Stopped(shard.ErrStopped)
			h.revisions.release(h.t)
			g.apply(h.t)
			return a
		}, "not leader 7: replica 0 on node 0 () in term 0"},
	} {
		t.Run(c.name, func(t *testing.T) {
			h, _, g := newTestShard(t)
			a := c.do(h, g)
			if got := describe(a.response(t).Err); got != c.want {
				t.Errorf("%s, want %s", got, c.want)
			}
			h.checkIdle()
		})
	}
}

func TestWritesAreBounded(t *testing.T) {
	h := newTestStore(t, func(c *Config) { c.WritesMax, c.WriteBytesMax = 3, 300 })
	h.revisions.held = true
	_, g := h.addShard(7, "\x02b", "\x02m")
	big := h.send(target(7), put("\x02k", string(make([]byte, 300))))
	if p := big.response(t); !errors.Is(p.Err, shard.ErrBusy) {
		t.Errorf("%+v", p)
	}
	var kept []*answer
	for range 3 {
		kept = append(kept, h.send(target(7), put("\x02k", "v")))
	}
	if p := h.send(target(7), put("\x02k", "v")).response(t); !errors.Is(p.Err, shard.ErrBusy) {
		t.Errorf("%+v", p)
	}
	h.revisions.release(t)
	g.apply(t)
	h.revisions.release(t)
	g.apply(t)
	for _, a := range kept {
		if p := a.response(t); p.Err != nil {
			t.Error(p.Err)
		}
	}
	h.checkIdle()
	if p := h.send(target(7), put("\x02k", "v")); p.times != 0 {
		t.Errorf("there is room again: %+v", p)
	}
}

// With many callers at once each gets one reply, and revisions increase along the log.
func TestConcurrentWrites(t *testing.T) {
	for _, held := range []bool{false, true} {
		t.Run(fmt.Sprintf("held %v", held), func(t *testing.T) {
			h := newTestStore(t)
			h.revisions.held = held
			_, g := h.addShard(7, "\x02b", "\x02m")
			const callers, each = 8, 50
			var answers [callers][each]answer
			var wg sync.WaitGroup
			for i := range callers {
				wg.Go(func() {
					for k := range each {
						q := shard.Request{ID: uint64(i*each + k), Target: target(7)}
						c := put("\x02k", fmt.Sprint(i, k))
						q.Command = shard.AppendCommand(nil, &c)
						h.store.Execute(q, answers[i][k].take)
					}
				})
			}
			answered := make(chan struct{})
			go func() { wg.Wait(); close(answered) }()
			for over, more := false, true; !over || more; {
				select {
				case <-answered:
					over = true
				default:
				}
				h.revisions.mu.Lock()
				out := len(h.revisions.allocations)
				h.revisions.mu.Unlock()
				if out > 1 {
					t.Errorf("%d allocations in flight", out)
				}
				if out > 0 {
					h.revisions.release(t)
				}
				more = g.apply(t) > 0 || out > 0
			}
			var all []shard.Revision
			for i := range callers {
				last := shard.Revision(0)
				for k := range each {
					p := answers[i][k].response(t)
					if p.Err != nil || p.Result.Revision <= last {
						t.Fatalf("caller %d, write %d: %+v after revision %d", i, k, p, last)
					}
					last = p.Result.Revision
					all = append(all, last)
				}
			}
			if len(g.revisions) != callers*each || !slices.IsSorted(g.revisions) {
				t.Errorf("applied %d revisions", len(g.revisions))
			}
			slices.Sort(all)
			if !slices.Equal(slices.Compact(all), g.revisions) {
				t.Error("callers got other revisions than were applied")
			}
			h.checkIdle()
		})
	}
}
