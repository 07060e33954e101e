package replica

import (
	"errors"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/router"
	"github.com/kiloraft/kiloraft/shard"
)

// readLatest sends a read, and confirms the leader for it.
func (h *transactionTest) readLatest(c shard.Command) *answer {
	a := h.send(target(7), c)
	h.groups[0].confirm(nil)
	h.env.Drain()
	return a
}

// No subscription tells the leader of a watch.
func TestReadsWaitForAStuckWrite(t *testing.T) {
	for _, c := range []struct {
		name        string
		write, read shard.Command
		age         time.Duration
		waits       bool
	}{
		{"get", put("\x02c", "v"), get("\x02c"), router.WatchStartWaitMax, true},
		{"scan", put("\x02c", "v"), scan("\x02b", "\x02f"), router.WatchStartWaitMax, true},
		{"a batch is stuck", puts(1, "v", "c", "d"), get("\x02d"), router.WatchStartWaitMax, true},
		{"another key", put("\x02c", "v"), get("\x02e"), router.WatchStartWaitMax, false},
		{"a slow write", put("\x02c", "v"), get("\x02c"), time.Second, false},
	} {
		h := newTransactionTest(t)
		h.send(target(7), c.write) // gets revision 1, and is not applied
		h.env.Advance(c.age)
		a := h.readLatest(c.read)
		if waits := a.times == 0; waits != c.waits {
			t.Fatalf("%s: waits is %v", c.name, waits)
		}
		h.groups[0].apply(t)
		h.groups[0].confirm(nil)
		h.env.Drain()
		if p := a.response(t); p.Err != nil || (p.Result.Found || len(p.Result.Rows) > 0) != c.waits {
			t.Errorf("%s: %+v", c.name, p)
		}
	}
}

func TestALateRevisionIsNotUsedAfterARead(t *testing.T) {
	h := newTransactionTest(t)
	for _, c := range []struct {
		read              string
		readErr, writeErr error
	}{
		{"\x02e", nil, nil},
		{"\x02c", nil, shard.ErrNoRevision},
		{"\x02c", shard.ErrBusy, nil}, // the writes must not starve
		{"\x02c", nil, shard.ErrNoRevision},
	} {
		h.revisions.held = true
		write := h.send(target(7), put("\x02c", "v"))
		h.env.Advance(router.WatchStartWaitMax)
		readErr := h.readLatest(get(c.read)).response(t).Err
		h.revisions.release(t)
		h.settleAll(time.Millisecond)
		if writeErr := write.response(t).Err; !errors.Is(readErr, c.readErr) || !errors.Is(writeErr, c.writeErr) {
			t.Errorf("%+v: the read returns %v, and the write %v", c, readErr, writeErr)
		}
	}
	h.checkIdle()
}

func TestAReadDoesNotWaitForTheLessor(t *testing.T) {
	h := newPutLeasesTest(t)
	h.revisions.held = true
	write := h.send(target(7), writesWithLease()["c"])
	h.settleAll(time.Millisecond)
	h.delay, h.revisions.held = 2*router.WatchStartWaitMax, false
	h.revisions.release(t)
	h.env.Advance(router.WatchStartWaitMax)
	if p := h.readLatest(get("\x02c")).response(t); p.Err != nil || p.Result.Found {
		t.Fatalf("the read returns %+v", p)
	}
	h.settleAll(h.delay)
	if err := write.response(t).Err; !errors.Is(err, shard.ErrNoRevision) {
		t.Errorf("the overtaken write returns %v", err)
	}
	h.expectContent("")
	h.checkIdle()
}

func TestOnlyTheNextBatchIsProtectedFromReads(t *testing.T) {
	h := newTransactionTest(t)
	for range 2 {
		h.revisions.held = true
		h.send(target(7), put("\x02c", "v"))
		h.env.Advance(router.WatchStartWaitMax)
		if err := h.readLatest(get("\x02c")).response(t).Err; err != nil {
			t.Fatal(err)
		}
		h.revisions.release(t)
		h.settleAll(time.Minute)
	}
}

// The oracle may have been deposed since such a write arrived.
func TestAnOldArrivalNeedsARollCall(t *testing.T) {
	h := newArrivalTest(t, inOneZone, 3)
	first := h.sendVouched(h.client, 0, put("\x02c", "v"))
	h.env.Drain()
	second := h.sendVouched(h.client, 0, put("\x02d", "v"))
	h.env.Advance(time.Second)
	h.expect([]*answer{first, second}, "1, call 1", "1")
}
