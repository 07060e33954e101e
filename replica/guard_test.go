package replica

import (
	"errors"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/replica/machine"
	"github.com/kiloraft/kiloraft/shard"
)

// guarded returns a guarded write that puts a value if the key was last written at a revision, and else gets the key.
func guarded(sequence uint64, key, value string, revision shard.Revision) shard.Command {
	c := puts(sequence, value, key)
	c.Compares = []shard.Compare{{Kind: shard.CompareRevision, Key: c.Then[0].Key, Revision: revision}}
	c.Else = []shard.BatchOp{{Kind: shard.KindGet, Key: c.Then[0].Key}}
	return c
}

func newGuardTest(t *testing.T) *transactionTest {
	h := newTransactionTest(t)
	h.write(h.groups[1], "\x02g", "1")
	return h
}

func (h *transactionTest) outcome(c shard.Command) shard.Result {
	h.t.Helper()
	a := h.send(target(8), c)
	h.settleAll(time.Millisecond)
	p := a.response(h.t)
	if p.Err != nil {
		h.t.Fatal(p.Err)
	}
	return p.Result
}

// No state machine reads, and the leader reads a key that it does not know once.
func TestGuardedWriteIsEvaluatedOnce(t *testing.T) {
	h := newGuardTest(t)
	r := h.groups[1].machine.(stateMachine).Replica
	r.machine = machine.New(r.machine.State(), func() machine.Reader { return brokenView{} })
	r.machine.Recent = &r.recent
	r.recent.Clear()
	views := 0
	h.onOpenView(func(int) { views++ })

	remove := guarded(3, "g", "", 3)
	remove.Then[0].Kind = shard.KindDelete
	create := guarded(4, "g", "4", 0)
	create.Compares[0].Kind = shard.CompareAbsent
	for i, c := range []shard.Command{guarded(1, "g", "2", 1), guarded(2, "g", "3", 2), remove, create} {
		want := shard.Revision(i + 2)
		if res := h.outcome(c); !res.Found || res.Revision != want || len(res.Results) != 1 || res.Results[0].Revision != want {
			t.Errorf("write %d: %+v", i, res)
		}
	}
	if views != 1 {
		t.Errorf("%d views were opened", views)
	}
	h.expectKeyMeta("g", shard.KeyMeta{CreateRevision: 5, Version: 1})
	h.checkIdle()
}

func TestFailedGuardTakesNoEntryAndNoRevision(t *testing.T) {
	h := newGuardTest(t)
	h.write(h.groups[0], "\x02c", "elsewhere")
	byValue := guarded(2, "g", "never", 0)
	byValue.Compares[0] = shard.Compare{Kind: shard.CompareValue, Key: []byte("\x02g"), Value: []byte("other")}
	index := h.groups[1].index
	for _, c := range []shard.Command{guarded(1, "g", "never", 7), byValue} {
		res := h.outcome(c)
		if res.Found || res.Revision != 0 || res.ReadAt != 2 || string(res.Results[0].Value) != "1" || res.Results[0].Revision != 1 {
			t.Errorf("%+v", res)
		}
	}
	if h.groups[1].index != index || h.revisions.next != 2 {
		t.Errorf("%d entries, and the newest revision is %d", h.groups[1].index-index, h.revisions.next)
	}
	h.checkIdle()
}

// Of updates that race for one key, one takes a revision. A batch of several keys before them changes nothing about that.
func TestGuardedWritesThatRace(t *testing.T) {
	h := newGuardTest(t)
	var sent []*answer
	h.sendTogether(h.groups[1], func() {
		h.send(target(8), puts(9, "1", "h", "i"))
		for i := range uint64(5) {
			sent = append(sent, h.send(target(8), guarded(i, "g", "2", 1)))
		}
	})
	h.settleAll(time.Millisecond)
	for i, a := range sent {
		if p := a.response(t); p.Err != nil || p.Result.Found != (i == 0) || i > 0 && p.Result.Results[0].Revision != 3 {
			t.Errorf("update %d: %+v", i, p)
		}
	}
	if h.revisions.next != 4 {
		t.Errorf("the newest revision is %d", h.revisions.next)
	}
	h.checkIdle()
}

// Writes whose compares keep holding are not made to wait for each other without an end.
func TestGuardedWritesThatAllHold(t *testing.T) {
	h := newGuardTest(t)
	const writes = 20
	h.sendTogether(h.groups[1], func() {
		for i := range uint64(writes) {
			c := guarded(i, "g", "2", 0)
			c.Compares[0].Kind = shard.ComparePresent
			h.send(target(8), c)
		}
	})
	index := h.groups[1].index
	h.settleAll(time.Millisecond)
	if entries := h.groups[1].index - index; entries > postponementsMax+1 {
		t.Errorf("%d entries", entries)
	}
	h.expectKeyMeta("g", shard.KeyMeta{CreateRevision: 1, Version: 1 + writes})
	h.checkIdle()
}

// The key gets the expected revision after the first evaluation has failed.
func TestGuardThatHoldsAtItsRead(t *testing.T) {
	h := newGuardTest(t)
	h.revisions.held = true
	a := h.send(target(8), guarded(1, "g", "3", 2))
	h.revisions.held = false
	h.write(h.groups[1], "\x02g", "2")
	h.revisions.release(t)
	h.settleAll(time.Millisecond)
	if p := a.response(t); !p.Result.Found || p.Result.Revision != 3 {
		t.Errorf("%+v", p)
	}
	h.checkIdle()
}

// A transaction writes the key between the first evaluation and the allocation.
func TestGuardOvertakenByATransaction(t *testing.T) {
	h := newGuardTest(t)
	g := h.groups[1]
	h.revisions.held = true
	a := h.send(target(8), guarded(1, "g", "lost", 1))
	h.revisions.held = false
	h.leavePart(g, 50, "c", "g")
	h.revisions.next++
	h.do(g, resolvePart(50, "g", h.revisions.next))
	h.revisions.release(t)
	h.settleAll(time.Millisecond)
	if p := a.response(t); p.Err != nil || p.Result.Found || string(p.Result.Results[0].Value) != "g" {
		t.Errorf("%+v", p)
	}
	h.checkIdle()
}

// The retry finds the plain write, although its compare fails by then.
func TestRetryOfAGuardedWrite(t *testing.T) {
	h := newGuardTest(t)
	c := guarded(1, "g", "2", 1)
	h.outcome(c)
	c.Retry, c.StartRevision = true, 1
	if res := h.outcome(c); !res.Found || res.Revision != 2 {
		t.Errorf("%+v", res)
	}
	h.expectKeyMeta("g", shard.KeyMeta{CreateRevision: 1, Version: 2})
}

func TestGuardedWriteWithADeadLease(t *testing.T) {
	h := newGuardTest(t)
	c := guarded(1, "g", "2", 1)
	c.Then[0].Lease = 9
	a := h.send(target(8), c)
	h.settleAll(time.Millisecond)
	if p := a.response(t); !errors.Is(p.Err, shard.ErrLeaseNotFound) {
		t.Errorf("%+v", p)
	}
	c.Compares[0].Revision = 7
	if res := h.outcome(c); res.Found {
		t.Errorf("%+v", res)
	}
	h.expectKeyMeta("g", shard.KeyMeta{CreateRevision: 1, Version: 1})
}
