package catalog

import (
	"errors"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/router"
	"github.com/kiloraft/kiloraft/shard"
)

func TestRegisterNode(t *testing.T) {
	ours := router.NodeRecord{ID: 2, Address: "b:1", Incarnation: 5, StartNonce: 55, Version: "v"}
	older, same, copied, newer := ours, ours, ours, ours
	older.Incarnation, older.StartNonce = 4, 44
	copied.StartNonce = 66
	newer.Incarnation, newer.StartNonce = 6, 77
	for _, c := range []struct {
		name   string
		record *router.NodeRecord
		refuse bool
	}{
		{"first start", nil, false},
		{"restart", &older, false},
		{"own attempt whose answer was lost", &same, false},
		{"a copy of the store started", &copied, true},
		{"a copy of the store has started more often", &newer, true},
	} {
		t.Run(c.name, func(t *testing.T) {
			h := newFixture(t)
			if c.record != nil {
				h.kv.Put(router.NodeKey(2), router.AppendNodeRecord(nil, c.record))
			}
			err := h.register(ours)
			if errors.Is(err, ErrStoreInUse) != c.refuse || err != nil && !c.refuse {
				t.Fatalf("%v", err)
			}
			want := ours
			if c.refuse {
				want = *c.record
			}
			if got, err := router.DecodeNodeRecord(h.kv.Get(router.NodeKey(2))); got != want || err != nil {
				t.Fatalf("record %+v, %v", got, err)
			}
		})
	}
}

func TestRegisterNodeIsIdempotentWhenAnswersAreLost(t *testing.T) {
	h := newFixture(t)
	lost := 0
	h.kv.Fault = func(cmd *shard.Command) (error, bool) {
		if cmd.Kind == shard.KindCompareAndPut && lost < 3 {
			lost++
			return shard.ErrUndetermined, true
		}
		return nil, true
	}
	n := router.NodeRecord{ID: 2, Incarnation: 1, StartNonce: 9}
	if err := h.register(n); err != nil {
		t.Fatal(err)
	}
	if lost != 1 {
		t.Fatalf("%d writes, although the first one took effect", lost)
	}
	if err := h.register(n); err != nil {
		t.Fatal(err)
	}
}

// SameStoreStartedTwiceRefused: of two processes that start with copies of one store at the same
// time, exactly one registers, however their reads and writes interleave.
func TestSameStoreStartedTwiceRefused(t *testing.T) {
	for _, copyWritesFirst := range []bool{false, true} {
		h := newFixture(t)
		a := router.NodeRecord{ID: 2, Incarnation: 3, StartNonce: 1}
		b := a
		b.StartNonce = 2
		if copyWritesFirst {
			// b's write lands between a's read and a's write.
			h.kv.BeforeApply = func(cmd *shard.Command) {
				if cmd.Kind == shard.KindCompareAndPut && !h.kv.Has(router.NodeKey(2)) {
					h.kv.Put(router.NodeKey(2), router.AppendNodeRecord(nil, &b))
				}
			}
			if err := h.register(a); !errors.Is(err, ErrStoreInUse) {
				t.Fatalf("%v", err)
			}
			continue
		}
		var errs [2]error
		pending := 2
		h.RegisterNode(a, func(err error) { errs[0] = err; pending-- })
		h.RegisterNode(b, func(err error) { errs[1] = err; pending-- })
		h.env.Run(time.Hour, func() bool { return pending == 0 })
		if (errs[0] == nil) == (errs[1] == nil) {
			t.Fatalf("%v", errs)
		}
	}
}

func TestRegisterNodeNeedsAnIdentity(t *testing.T) {
	h := newFixture(t)
	var invalid *shard.InvalidError
	for _, n := range []router.NodeRecord{{Incarnation: 1}, {ID: 1}} {
		if err := h.register(n); !errors.As(err, &invalid) || h.kv.Commands != 0 {
			t.Fatalf("%+v: %v", n, err)
		}
	}
}

func TestShrinkLastsAsLongAsItsDecommission(t *testing.T) {
	h := newFixture(t)
	self := router.NodeRecord{ID: 2, Address: "b:1", Incarnation: 1}
	set := func(state shard.NodeState) router.NodeRecord {
		t.Helper()
		n, err := await(h, func(done func(router.NodeRecord, error)) { h.SetNodeState(2, state, 1, done) })
		if err != nil {
			t.Fatal(err)
		}
		return n
	}
	if err := h.register(self); err != nil {
		t.Fatal(err)
	}
	began := set(shard.Decommissioning)
	n, err := await(h, func(done func(router.NodeRecord, error)) { h.Shrink(2, 2, done) })
	if err != nil || began.Shrink || !n.Shrink || n.Operation != began.Operation {
		t.Fatalf("%+v after %+v: %v", n, began, err)
	}
	self.Incarnation++
	if err := h.register(self); err != nil {
		t.Fatal(err)
	}
	if n = set(shard.Decommissioning); !n.Shrink || n.Operation != began.Operation {
		t.Errorf("after a restart and another request: %+v", n)
	}
	set(shard.Serving)
	if n = set(shard.Decommissioning); n.Shrink {
		t.Errorf("a later decommission: %+v", n)
	}
}
