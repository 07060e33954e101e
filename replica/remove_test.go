package replica

import (
	"errors"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/raftgroup"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
)

// remove does what a group does when its replica is removed.
func (g *fakeGroup) remove(t testing.TB) {
	t.Helper()
	g.refusal = &shard.WrongShardError{Shard: g.id}
	g.machine.Stopped(raftgroup.ErrRemoved)
	b := g.s.engine.NewBatch()
	if err := g.s.engine.StageRemoval(b, g.id, 9); err != nil {
		t.Fatal(err)
	}
	if err := g.s.engine.Commit(b); err != nil {
		t.Fatal(err)
	}
	g.machine.Removed()
}

// Reads during the removal of their replica are refused, and never answered from what is left of
// the data. That holds for a read whose view is open already, for one that opens it later, and
// for one that waits.
func TestReadsDuringARemoval(t *testing.T) {
	for _, kind := range []shard.Command{get("\x02k"), scan("\x02b", "\x02m")} {
		for _, when := range []string{"before the view", "with the view open", "while waiting"} {
			h, _, g := newTestShard(t)
			h.write(g, "\x02k", "v")
			if when == "with the view open" {
				h.onOpenView(func(n int) {
					if n == 1 {
						g.remove(t)
					}
				})
			}
			if when == "while waiting" {
				g.machine.InstallBegin()
			}
			a := h.send(target(7), kind)
			g.confirm(nil)
			if when == "while waiting" {
				h.env.Drain()
				a.pending(t)
			}
			if when != "with the view open" {
				g.remove(t)
			}
			h.env.Drain()
			if p := a.response(t); !errors.Is(p.Err, shard.ErrUnavailable) {
				t.Errorf("%v, %s: %+v", kind.Kind, when, p)
			}
			h.checkIdle()
		}
	}
}

// A removed replica is not found any more, and its span is free. A later replica of the same
// shard is not confused with it.
func TestRemovedReplicaIsForgotten(t *testing.T) {
	h, old, g := newTestShard(t)
	h.write(g, "\x02k", "v")
	neighbour := &storage.ReplicaState{Descriptor: shard.Descriptor{ID: 8, Span: shard.Span{Start: []byte("\x02b"), End: []byte("\x02c")}}}
	if _, err := h.store.ReserveSpan(neighbour); !errors.Is(err, shard.ErrBusy) {
		t.Fatalf("a span that is taken: %v", err)
	}
	g.machine.Stopped(raftgroup.ErrRemoved)
	if _, err := h.store.ReserveSpan(neighbour); !errors.Is(err, shard.ErrBusy) {
		t.Errorf("a span whose data is still there: %v", err)
	}
	if _, here := h.store.Replica(7); !here {
		t.Error("forgotten before its data is gone")
	}
	g.remove(t)
	release, err := h.store.ReserveSpan(neighbour)
	if err != nil {
		t.Fatal(err)
	}
	release()
	if r, here := h.store.Replica(7); here || len(h.store.Replicas()) != 0 {
		t.Errorf("replica %v is still there", r)
	}
	for _, c := range []shard.Command{get("\x02k"), put("\x02k", "w"), scan("\x02b", "\x02m")} {
		if got := describe(h.send(target(7), c).response(t).Err); got != "wrong shard 7 []" {
			t.Errorf("%v: %s", c.Kind, got)
		}
	}
	if _, err := h.store.InspectKey([]byte("\x02k")); !errors.As(err, new(*shard.WrongShardError)) {
		t.Errorf("inspected: %v", err)
	}

	next, _ := h.addReplica(7, nil)
	stateMachine{old}.Removed()
	if r, here := h.store.Replica(7); !here || r != next {
		t.Error("the end of the old replica was the end of the new one")
	}
	h.checkIdle()
}

// A GC run ends with its replica, and other replicas are collected.
func TestGCDuringARemoval(t *testing.T) {
	h, _, g := newTestShard(t, withRetention(time.Second))
	for range 200 {
		h.write(g, "\x02k", "v")
	}
	h.env.Advance(2 * time.Second)
	g.apply(t) // the GC threshold
	h.env.Advance(time.Second)
	if len(g.turnRequests) == 0 {
		t.Fatal("no part of a GC run waits for a turn")
	}
	controls := g.turnRequests
	g.turnRequests = nil
	g.remove(t)
	for _, c := range controls {
		c.abandoned(g.refusal)
	}
	h.env.Advance(2 * time.Second)
	_, other := h.addShard(8, "\x02b", "\x02m")
	for range 200 {
		h.write(other, "\x02k", "v")
	}
	h.env.Advance(2 * time.Second)
	other.apply(t)
	h.env.Advance(time.Second)
	if other.runTurns() == 0 {
		t.Error("no other replica is collected")
	}
}
