package replica

import (
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/replica/machine"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
)

func (h *testStore) expectKeyMeta(key string, want shard.KeyMeta) {
	h.t.Helper()
	v := h.engine.NewView()
	defer v.Close()
	if got, err := v.KeyMeta([]byte("\x02" + key)); err != nil || got != want {
		h.t.Errorf("%s has %+v, %v; want %+v", key, got, err, want)
	}
}

// The leaders of many shards read from one view, and no state machine reads.
func TestUsualWritesAreReadOnce(t *testing.T) {
	h := newTransactionTest(t)
	h.write(h.groups[0], "\x02c", "1")
	h.write(h.groups[1], "\x02g", "1")
	for _, r := range h.store.Replicas() {
		r.machine = machine.New(r.machine.State(), func() machine.Reader { return brokenView{} })
	}
	views := 0
	h.onOpenView(func(n int) { views = n })
	h.store.previous.pool = h.env
	h.send(target(7), put("\x02c", "2"))
	h.send(target(8), shard.Command{Kind: shard.KindDelete, Key: []byte("\x02g")})
	h.send(target(9), put("\x02n", "1"))
	h.settleAll(time.Millisecond)
	if views != 1 {
		t.Errorf("%d views", views)
	}
	h.expectKeyMeta("c", shard.KeyMeta{CreateRevision: 1, Version: 2})
	h.expectKeyMeta("g", shard.KeyMeta{})
	h.expectKeyMeta("n", shard.KeyMeta{CreateRevision: 5, Version: 1})
	h.checkIdle()
}

// What does not fit one step is read by the next.
func TestPreviousOfManyWrites(t *testing.T) {
	h := newTransactionTest(t)
	h.sendTogether(h.groups[0], func() {
		h.store.previous.pool = h.env
		for range getsPerView {
			h.send(target(7), put("\x02c", "v"))
		}
	})
	h.send(target(8), put("\x02g", "v"))
	h.settleAll(time.Millisecond)
	h.expectKeyMeta("c", shard.KeyMeta{CreateRevision: 2, Version: getsPerView})
	h.checkIdle()
}

func TestPreviousWrittenByTheSameAllocation(t *testing.T) {
	h := newTransactionTest(t)
	h.sendTogether(h.groups[0], func() {
		for _, c := range []shard.Command{put("\x02d", "1"), put("\x02c", "1"), put("\x02d", "2"), puts(2, "1", "e"), put("\x02e", "2")} {
			h.send(target(7), c)
		}
	})
	h.settleAll(time.Millisecond)
	h.expectKeyMeta("d", shard.KeyMeta{CreateRevision: 2, Version: 2})
	h.expectKeyMeta("e", shard.KeyMeta{CreateRevision: 5, Version: 2})
}

// A part appears while a put waits for its revision. It writes the key after the put has looked, and precedes it in the log.
func TestPreviousWrittenByAPart(t *testing.T) {
	h := newTransactionTest(t)
	g := h.groups[1]
	h.revisions.held, h.revisions.next = true, 4
	h.send(target(8), put("\x02g", "2"))
	h.leavePart(g, 50, "c", "g")
	g.addToLog(t, 0, resolvePart(50, "g", 4))
	h.revisions.release(t)
	g.apply(t)
	h.expectKeyMeta("g", shard.KeyMeta{CreateRevision: 4, Version: 2})
}

// A transaction overtakes a put whose key was read. The put reads again, and if it cannot the machine does.
func TestPreviousOfAnOvertakenWrite(t *testing.T) {
	h := newTransactionTest(t)
	g := h.groups[1]
	h.onOpenView(func(int) {
		h.store.openView = func() view { return brokenView{} }
		h.leavePart(g, 50, "c", "g")
		h.revisions.next++
		h.do(g, resolvePart(50, "g", h.revisions.next))
	})
	h.send(target(8), put("\x02g", "2"))
	h.settleAll(time.Millisecond)
	h.expectKeyMeta("g", shard.KeyMeta{CreateRevision: 2, Version: 2})
}

func TestPreviousBelowAMarker(t *testing.T) {
	h := newTransactionTest(t)
	g := h.groups[0]
	h.write(g, "\x02c", "1")
	c := puts(2, "never", "c")
	c.Retry, c.Compares = true, []shard.Compare{{Kind: shard.CompareAbsent, Key: []byte("\x02c")}}
	h.do(g, c)
	h.write(g, "\x02c", "2")
	h.expectKeyMeta("c", shard.KeyMeta{CreateRevision: 1, Version: 2})
}

// A leader reads a key once. It reads it again after a snapshot.
func TestRecentKeysEndWithASnapshot(t *testing.T) {
	h := newTransactionTest(t)
	g, views := h.groups[1], 0
	h.onOpenView(func(int) { views++ })
	for _, c := range []shard.Command{put("\x02g", "1"), del("\x02g"), put("\x02g", "3"), put("\x02g", "4")} {
		h.do(g, c)
	}
	if views != 1 {
		t.Errorf("%d views were opened", views)
	}
	g.follow()
	h.revisions.next++
	g.machine.InstallBegin()
	b := h.engine.NewBatch()
	b.PutVersion([]byte("\x02g"), h.revisions.next, storage.VersionHeader{KeyMeta: shard.KeyMeta{CreateRevision: 3, Version: 3}}, nil)
	if err := h.engine.Commit(b); err != nil {
		t.Fatal(err)
	}
	g.machine.InstallEnd(new(*g.machine.(stateMachine).machine.State()))
	g.lead(g.term + 1)
	to := target(8)
	to.Term = g.term
	h.send(to, put("\x02g", "6"))
	g.apply(t)
	h.expectKeyMeta("g", shard.KeyMeta{CreateRevision: 3, Version: 4})
}
