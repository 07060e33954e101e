package replica

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/shard"
)

// sweepTest has the keys f, g, h, i and j in shard 8, at revisions 1 to 5. A step deletes two keys.
type sweepTest struct {
	*transactionTest
	r *Replica
	g *fakeGroup
}

const sweptLease = 5

func sweepInSmallSteps(c *Config) { c.Sweeps.StepKeys, c.Leases = 2, everyLeaseAlive{} }

// newSweepTest puts the keys in leased with sweptLease.
func newSweepTest(t *testing.T, leased string, adjust ...func(*Config)) *sweepTest {
	h := &sweepTest{transactionTest: newTransactionTest(t, append(adjust, sweepInSmallSteps)...)}
	h.g = h.groups[1]
	h.r = h.g.machine.(stateMachine).Replica
	for _, name := range strings.Split("fghij", "") {
		c := put("\x02"+name, "1")
		if strings.Contains(leased, name) {
			c.Lease = sweptLease
		}
		h.do(h.g, c)
	}
	return h
}

func deleteAllOf(start, end string) shard.BatchOp {
	return shard.BatchOp{Kind: shard.KindDeleteAll, Key: []byte("\x02" + start), End: []byte("\x02" + end)}
}

// endOfLease deletes the keys of sweptLease in shard 8.
func (h *sweepTest) endOfLease() shard.BatchOp {
	o := deleteAllOf("f", "m")
	o.Lease, o.Revision = sweptLease, h.revisions.next
	return o
}

// prepareOf returns the prepare of a dead attempt. Shard 7 has its anchor, and no decision.
func prepareOf(counter uint64, ops ...shard.BatchOp) shard.Command {
	a := deadAttempt(counter)
	return shard.Command{Kind: shard.KindPrepare, Then: ops, Transaction: &shard.Transaction{Attempt: a, Age: a, Anchor: []byte("\x02c"), Op: shard.OpID{Session: 9, Sequence: counter}}}
}

// beginSweep leaves a sweep at the next revision, whose decision is forgotten. Its first step is proposed if the node has room.
func (h *sweepTest) beginSweep(g *fakeGroup, counter uint64, o shard.BatchOp) {
	h.t.Helper()
	h.do(g, prepareOf(counter, o))
	h.revisions.next++
	h.do(g, resolvePart(counter, string(o.Key[1:]), h.revisions.next))
	h.env.Drain()
}

// step applies what shard 8 has proposed.
func (h *sweepTest) step() {
	h.t.Helper()
	h.g.apply(h.t)
	h.env.Drain()
}

// begin sends a command to shard 8, and lets it get as far as it can without an entry.
func (h *sweepTest) begin(c shard.Command) *answer {
	a := h.send(target(8), c)
	h.g.confirm(nil)
	h.env.Drain()
	return a
}

func (h *sweepTest) expectRows(a *answer, want string) {
	h.t.Helper()
	if got := rows(a.response(h.t)); got != want {
		h.t.Errorf("%q, want %q", got, want)
	}
}

// Keys become free as the cursor passes them, and not when they are listed. Older revisions are read all the time.
func TestOldReadDuringSweep(t *testing.T) {
	h := newSweepTest(t, "")
	h.begin(get("\x02g")) // into the row cache
	h.beginSweep(h.g, 50, deleteAllOf("f", "k"))
	first, last := h.begin(get("\x02g")), h.begin(get("\x02j"))
	all, allAtRevision := h.begin(scan("\x02f", "\x02m")), h.begin(at(6, scan("\x02f", "\x02m")))
	first.pending(t)
	h.step()
	h.expectRows(first, "at 0:")
	h.expectRows(h.begin(scan("\x02f", "\x02h")), "at 6:")
	h.expectRows(h.begin(at(5, scan("\x02f", "\x02m"))), "at 5: f=1@1 g=1@2 h=1@3 i=1@4 j=1@5")
	h.step()
	for _, a := range []*answer{last, all, allAtRevision} {
		a.pending(t)
	}
	h.step()
	h.expectRows(last, "at 0:")
	h.expectRows(all, "at 6:")
	h.expectRows(allAtRevision, "at 6:")
	if s := h.store.Stats(); s.KeysSwept != 5 || s.Sweeps != 0 {
		t.Errorf("%d keys swept, %d sweeps", s.KeysSwept, s.Sweeps)
	}
	h.checkIdle()
}

// A put behind the cursor stays, and creates its key anew. One ahead of the cursor waits for that.
func TestPutBehindTheCursor(t *testing.T) {
	h := newSweepTest(t, "")
	h.beginSweep(h.g, 50, deleteAllOf("f", "k"))
	ahead := h.begin(put("\x02j", "2"))
	h.step()
	behind := h.begin(put("\x02f", "2"))
	h.step()
	h.expectRows(behind, "at 7:")
	ahead.pending(t)
	h.settleAll(time.Second)
	h.expectContent("f=2 j=2 ")
	for _, key := range []string{"\x02f", "\x02j"} {
		if res := h.read(h.g, get(key)).Result; res.Version != 1 || res.CreateRevision != res.Revision {
			t.Errorf("%q: %+v", key, res)
		}
	}
}

// A sweep takes longer than a part may wait for its outcome. The question would be answered with "never".
func TestLateNeverMeetsSweep(t *testing.T) {
	h := newSweepTest(t, "")
	h.beginSweep(h.g, 50, deleteAllOf("f", "k"))
	h.step()
	h.settle(OldPartAge+time.Second, h.groups[0])
	if old, sweeps, s := h.r.OldParts(), h.r.Sweeps(), h.store.Stats(); old.Count != 0 || len(sweeps) != 1 || sweeps[0].Age < OldPartAge || s.Sweeps != 1 || s.PartsHeld != 0 {
		t.Errorf("old parts %+v, sweeps %+v, %+v", old, sweeps, s)
	}
	h.g.addToLog(t, 0, resolvePart(50, "f", 0))
	h.settleAll(time.Second)
	h.expectContent("")
	if n := h.store.Stats().PartsRecovered; n != 0 {
		t.Errorf("the leader has asked for %d outcomes", n)
	}
}

// A step that is dropped is listed again. A follower makes no step, and goes on from the cursor when it leads.
func TestSweepGoesOnAfterFailedSteps(t *testing.T) {
	h := newSweepTest(t, "")
	h.beginSweep(h.g, 50, deleteAllOf("f", "k"))
	h.g.refusal = shard.ErrDropped
	h.step()
	h.g.refusal = nil
	h.env.Advance(sweepRetryDelay)
	if len(h.g.proposals) != 1 {
		t.Fatalf("%d steps are proposed", len(h.g.proposals))
	}
	h.g.follow()
	h.settleAll(time.Second)
	if got := rows(h.read(h.g, anywhere(at(6, get("\x02h"))))); !strings.HasPrefix(got, "shard 8 is led by node 2") {
		t.Errorf("a follower reads an unswept key: %s", got)
	}
	h.expectRows(h.begin(anywhere(at(6, get("\x02g")))), "at 0:")
	h.g.lead(h.g.term + 1)
	h.settleAll(time.Second)
	h.expectContent("")
}

func TestSnapshotCarriesCursor(t *testing.T) {
	h := newSweepTest(t, "")
	h.beginSweep(h.g, 50, deleteAllOf("f", "k"))
	h.step()
	h.begin(put("\x02g", "2"))
	h.step()
	other := withLocalShards(newTestStore(t, sweepInSmallSteps))
	_, g := other.addReplica(8, nil)
	received, state := other.receive(h.testStore, 8)
	defer received.Close()
	g.machine.InstallBegin()
	if err := received.Install(shard.Span{}); err != nil {
		t.Fatal(err)
	}
	g.machine.InstallEnd(&state)
	g.index = state.Applied
	g.lead(term)
	other.env.Drain()
	g.apply(t)
	if got := rows(other.read(g, scan("\x02f", "\x02m"))); got != "at 7: g=2@7" {
		t.Error(got)
	}
}

// A younger transaction waits for a sweep, although it holds other parts. Sweeps of one shard take turns.
func TestOverlappingDeletes(t *testing.T) {
	h := newSweepTest(t, "")
	h.beginSweep(h.g, 50, deleteAllOf("f", "j"))
	overlapping := h.begin(prepareOf(51, deleteAllOf("h", "k")))
	h.step()
	overlapping.pending(t)
	h.step()
	h.step()
	if err := overlapping.response(t).Err; err != nil {
		t.Fatal(err)
	}
	h.beginSweep(h.g, 52, deleteAllOf("f", "g"))
	h.revisions.next++
	h.do(h.g, resolvePart(51, "h", h.revisions.next))
	h.settleAll(time.Second)
	h.expectContent("")
	h.expectRows(h.begin(at(7, scan("\x02f", "\x02m"))), "at 7: j=1@5")
}

func TestSplitDuringSweep(t *testing.T) {
	h := newSweepTest(t, "")
	h.beginSweep(h.g, 50, deleteAllOf("f", "k"))
	var notReady *shard.NotReadyError
	if _, err := h.splitAt(h.r, h.g, -1, "\x02l"); !errors.As(err, &notReady) || !strings.Contains(notReady.Reason, "large delete") {
		t.Fatal(err)
	}
	h.settleAll(time.Second)
	if _, err := h.splitAt(h.r, h.g, -1, "\x02l"); err != nil {
		t.Error(err)
	}
}

// The node has one step in flight here. A shard that keeps other keys goes before one that is deleted whole.
func TestStepsOfANodeAreBounded(t *testing.T) {
	h := newSweepTest(t, "", func(c *Config) { c.Sweeps.StepsMax = 1 })
	h.beginSweep(h.g, 50, deleteAllOf("f", "m"))
	h.beginSweep(h.groups[0], 50, deleteAllOf("b", "f"))
	h.beginSweep(h.groups[2], 50, deleteAllOf("m", "n"))
	var order []shard.ID
	for range 5 {
		proposing := slices.DeleteFunc(slices.Clone(h.groups), func(g *fakeGroup) bool { return len(g.proposals) == 0 })
		if len(proposing) != 1 {
			t.Fatalf("%d steps are in flight after %v", len(proposing), order)
		}
		order = append(order, proposing[0].id)
		proposing[0].apply(t)
		h.env.Drain()
	}
	if got := fmt.Sprint(order); got != "[8 9 7 8 8]" {
		t.Error(got)
	}
	h.expectContent("")
}

// Shard 8 commits nothing, and has the node's only step in flight.
func TestSweepGivesWayToWrites(t *testing.T) {
	h := newSweepTest(t, "", func(c *Config) { c.Sweeps.StepsMax, c.Sweeps.RestFactor = 1, 2 })
	const sweepQuietTime = 50 * time.Millisecond
	h.beginSweep(h.g, 50, deleteAllOf("f", "k"))
	expect := func(after time.Duration, swept uint64, proposed int) {
		t.Helper()
		h.env.Advance(after)
		h.env.Drain()
		if got := h.store.Stats().KeysSwept; got != swept || len(h.g.proposals) != proposed {
			t.Fatalf("%d keys are swept and %d steps proposed, want %d and %d", got, len(h.g.proposals), swept, proposed)
		}
	}
	expect(sweepQuietTime/2, 0, 1)
	h.step()
	expect(sweepQuietTime-time.Millisecond, 1, 0)
	expect(time.Millisecond, 1, 1) // there was no write meanwhile
	expect(sweepQuietTime/2, 1, 1)
	h.step()
	expect(0, 3, 1)
}

func TestStuckSweepDelaysNoOther(t *testing.T) {
	h := newSweepTest(t, "", func(c *Config) { c.Sweeps.StepsMax = 1 })
	h.beginSweep(h.g, 50, deleteAllOf("f", "k"))
	h.beginSweep(h.groups[2], 50, deleteAllOf("m", "n"))
	h.settle(2*sweepStepOverdue, h.groups[2])
	if n := h.store.Stats().Sweeps; n != 1 || len(h.g.proposals) != 1 {
		t.Errorf("%d sweeps, and %d steps of the shard that is stuck", n, len(h.g.proposals))
	}
	h.settleAll(time.Second)
	h.expectContent("")
	if n := h.store.sweeper.inFlight; n != 0 {
		t.Errorf("%d steps count as in flight", n)
	}
}

// Only the keys of the lease wait for its end: before the decision, and after it.
func TestNeighbourOfLeasedKey(t *testing.T) {
	h := newSweepTest(t, "fhj")
	h.expectRows(h.begin(get("\x02j")), "at 5: 1") // into the row cache
	h.do(h.g, prepareOf(50, h.endOfLease()))
	h.revisions.next++ // the decision
	read, write := h.begin(get("\x02j")), h.begin(put("\x02j", "2"))
	reads := h.begin(shard.Command{Kind: shard.KindBatch, Then: []shard.BatchOp{{Kind: shard.KindGet, Key: []byte("\x02h")}}})
	h.expectRows(h.begin(get("\x02g")), "at 2: 1")
	h.step()
	h.do(h.g, put("\x02i", "2"))
	h.do(h.g, resolvePart(50, "f", 6))
	h.env.Drain()
	reads.pending(t)
	h.step()
	if res := reads.response(t).Result; res.Results[0].Found {
		t.Errorf("%+v", res)
	}
	h.expectRows(h.begin(get("\x02i")), "at 8: 2")
	read.pending(t)
	write.pending(t)
	if len(h.g.proposals) != 1 {
		t.Errorf("%d proposals: the put is refused again and again", len(h.g.proposals))
	}
	h.settleAll(time.Second)
	h.expectRows(read, "at 0:")
	h.expectContent("g=1 i=2 j=2 ")
	h.expectRows(h.begin(at(6, scan("\x02f", "\x02m"))), "at 6: g=1@2 i=1@4")
}

// Between the search and the prepare a key may be put without the lease, or with a new lease of the same ID.
func TestKeyLeavesLeaseBeforePrepare(t *testing.T) {
	h := newSweepTest(t, "fghij")
	end, renewed := h.endOfLease(), put("\x02i", "2")
	renewed.Lease = sweptLease
	h.do(h.g, put("\x02g", "2"))
	h.do(h.g, renewed)
	h.beginSweep(h.g, 50, end)
	h.settleAll(time.Second)
	h.expectContent("g=2 i=2 ")
}

// A read notes an undecided part, and its view has the tombstone already. It must not return the value below that.
func TestLeasedKeyIsSweptBeforeTheViewIsOpened(t *testing.T) {
	h := newSweepTest(t, "f")
	end := h.endOfLease()
	h.do(h.g, prepareOf(50, end))
	open := h.store.openView
	h.store.openView = func() view {
		h.store.openView = open
		h.g.addToLog(t, 0, resolvePart(50, "f", 6))
		h.g.addToLog(t, 0, shard.NewSweep(prepareOf(50).Transaction, []shard.BatchOp{end}, 6).Step(shard.SweptKeys(nil).Append(nil, []byte("\x02f")), nil))
		h.g.apply(t)
		return open()
	}
	a := h.begin(shard.Command{Kind: shard.KindBatch, Then: []shard.BatchOp{{Kind: shard.KindGet, Key: []byte("\x02f")}}})
	if p := a.response(t); p.Err != nil || p.Result.Results[0].Found {
		t.Errorf("%+v", p)
	}
}

// A search for the keys of a lease does not wait for a sweep, and does not see half of it.
func TestSearchLeavesOutUnsweptKeys(t *testing.T) {
	h := newSweepTest(t, "fghij")
	h.beginSweep(h.g, 50, deleteAllOf("f", "j"))
	h.step()
	a := h.send(shard.Target{}, shard.Command{Kind: shard.KindFindLeased, Leases: &shard.LeaseRequest{IDs: []shard.LeaseID{sweptLease}, Closed: 6}})
	h.settle(searchWaitMax/2, h.groups[0], h.groups[2])
	res, err := shard.DecodeLeaseResult(a.response(t).Result.Value)
	if err != nil || len(res.Spans) != 3 || len(res.Keys) != 1 || string(res.Keys[0].Key) != "\x02j" {
		t.Errorf("%+v, %v", res, err)
	}
}

func TestSmallSweepsOfALeaseOverlap(t *testing.T) {
	h := newSweepTest(t, "f", func(c *Config) { c.Sweeps.StepsMax = 1 })
	end, next := h.endOfLease(), deleteAllOf("m", "n")
	next.Lease, next.Revision = end.Lease, end.Revision
	h.beginSweep(h.g, 50, end)
	h.beginSweep(h.groups[2], 50, next)
	if n := len(h.g.proposals) + len(h.groups[2].proposals); n != 2 {
		t.Errorf("%d steps are in flight", n)
	}
	if h.settleAll(time.Second); h.store.sweeper.inFlight != 0 {
		t.Errorf("a weight of %d is left", h.store.sweeper.inFlight)
	}
}

func TestSearchDoesNotWaitForTheEndOfAnotherLease(t *testing.T) {
	for id, shards := range map[shard.LeaseID]int{sweptLease: 2, sweptLease + 1: 3} {
		h := newSweepTest(t, "f")
		h.store.transactions.coordinate(deadAttempt(50))
		h.do(h.g, prepareOf(50, h.endOfLease()))
		h.revisions.next++
		q := &shard.LeaseRequest{IDs: []shard.LeaseID{id}, Closed: h.revisions.next}
		a := h.send(shard.Target{}, shard.Command{Kind: shard.KindFindLeased, Leases: q})
		h.settleAll(2 * searchWaitMax)
		if res, err := shard.DecodeLeaseResult(a.response(t).Result.Value); err != nil || len(res.Spans) != shards {
			t.Errorf("lease %v: %+v, %v", id, res, err)
		}
	}
}
