package replica

import (
	"errors"
	"testing"

	"github.com/kiloraft/kiloraft/shard"
)

// A shard with a replica on a full disk refuses what stores a value, and nothing else.
func TestFullDiskRefusesValues(t *testing.T) {
	h, _, g := newTestShard(t)
	_, system := h.addShard(1, "\x01", "\x02")
	h.write(g, "\x02k", "before")
	batch := func(op shard.BatchOp) shard.Command {
		return shard.Command{Kind: shard.KindBatch, Compares: []shard.Compare{{Kind: shard.CompareAbsent, Key: []byte("\x02k")}}, Else: []shard.BatchOp{op}}
	}
	refused := []shard.Command{put("\x02k", "v"), batch(shard.BatchOp{Kind: shard.KindPut, Key: []byte("\x02k")})}

	if h.store.SetFullNodes([]shard.NodeID{9, 1}); !(maintainedStore{h.store}).AnyDiskFull() {
		t.Error("garbage collection does not learn of the full disk")
	}
	for _, c := range refused {
		var full *shard.DiskFullError
		if a := h.send(target(7), c); !errors.As(a.Err, &full) || full.Node != 1 {
			t.Errorf("kind %d: %v", c.Kind, a.Err)
		}
	}
	if p := h.read(g, get("\x02k")); p.Err != nil || string(p.Result.Value) != "before" {
		t.Errorf("a read: %+v", p)
	}
	for _, c := range []shard.Command{{Kind: shard.KindDelete, Key: []byte("\x02k")}, batch(shard.BatchOp{Kind: shard.KindDelete, Key: []byte("\x02k")}),
		{Kind: shard.KindDeleteRange, Start: []byte("\x02b"), End: []byte("\x02m"), Limit: 10}} {
		a := h.send(target(7), c)
		h.env.Drain()
		g.apply(t)
		if p := a.response(t); p.Err != nil {
			t.Errorf("kind %d: %v", c.Kind, p.Err)
		}
	}
	a := h.send(target(1), put("\x01k", "a record of the cluster"))
	system.apply(t)
	if p := a.response(t); p.Err != nil {
		t.Errorf("the system keyspace: %v", p.Err)
	}

	for _, others := range [][]shard.NodeID{{9}, nil} {
		h.store.SetFullNodes(others)
		if p := h.write(g, "\x02k", "after"); p.Err != nil {
			t.Errorf("while the disks of %v are full: %v", others, p.Err)
		}
	}
	h.checkIdle()
}
