package replica

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/raftgroup"
	"github.com/kiloraft/kiloraft/shard"
)

// Round trips within a zone, between zones and between regions.
const (
	inOneZone      = 100 * time.Microsecond
	betweenZones   = 2 * time.Millisecond
	betweenRegions = 80 * time.Millisecond
)

// arrivalTest is a store that leads three shards and the meta shard, with a stream from node 2 and one from a client.
type arrivalTest struct {
	*transactionTest
	meta         *fakeGroup
	peer, client *Stream
	asked        []string // the allocations so far
}

func newArrivalTest(t *testing.T, roundTrip time.Duration, metaVoters int) *arrivalTest {
	h := &arrivalTest{transactionTest: newTransactionTest(t)}
	h.store.cfg.RoundTrip.Set(roundTrip)
	meta, group := h.addShard(shard.MetaID, "\x01", "\x02")
	d := *meta.descriptor.Load()
	d.Replicas = []shard.Replica{{ID: 9, Node: 9, Role: shard.Learner}}
	for i := 1; i <= metaVoters; i++ {
		d.Replicas = append(d.Replicas, shard.Replica{ID: shard.ReplicaID(i), Node: shard.NodeID(i), Role: shard.Voter})
	}
	meta.descriptor.Store(&d)
	var err error
	if h.peer, err = h.store.OpenStream(2, 1, true); err != nil {
		t.Fatal(err)
	}
	h.meta, h.client, h.revisions.next = group, h.stream(1), 100
	h.revisions.observe = func(a allocation) { h.asked = append(h.asked, describeAllocation(a)) }
	return h
}

func describeAllocation(a allocation) string {
	if a.n == 0 {
		return "roll call"
	}
	text := fmt.Sprint(a.n)
	for _, v := range a.arrival.Vouchers {
		if v.Epoch != 0 {
			text += fmt.Sprintf(", voucher of %d", v.Node)
		}
	}
	if a.arrival.Call != 0 {
		text += fmt.Sprintf(", call %d", a.arrival.Call)
	}
	return text
}

// sendVouched sends a command to shard 7 with the voucher of a node, or with none if that is 0.
func (h *arrivalTest) sendVouched(st *Stream, node shard.NodeID, c shard.Command) *answer {
	a, q := new(answer), request(target(7), c)
	q.Target.Term = h.groups[0].term
	if node != 0 {
		q.VoucherNode, q.VoucherEpoch = node, 7
	}
	st.Execute(q, a.to(h.t, q.ID))
	return a
}

// expect lets the writes succeed, and compares the allocations since the last call.
func (h *arrivalTest) expect(writes []*answer, want ...string) {
	h.t.Helper()
	h.settle(100*time.Millisecond, h.groups...)
	for i, a := range writes {
		if err := a.response(h.t).Err; err != nil {
			h.t.Errorf("write %d: %v", i, err)
		}
	}
	if !slices.Equal(h.asked, want) {
		h.t.Errorf("asked for %q, want %q", h.asked, want)
	}
	h.asked = nil
}

// answerHeld answers the held allocation with an index, ahead of those before it.
func (h *arrivalTest) answerHeld(i int) {
	a := h.revisions.allocations[i]
	h.revisions.allocations = slices.Delete(h.revisions.allocations, i, i+1)
	h.revisions.answer(a)
}

func TestWhatConfirmsTheOracleForAWrite(t *testing.T) {
	vouched, called := []string{"1, voucher of 2"}, []string{"roll call", "1, call 1"}
	for name, x := range map[string]struct {
		roundTrip time.Duration
		voters    int
		voucher   shard.NodeID
		byClient  bool
		prepare   func(*arrivalTest)
		want      []string
	}{
		"voucher in one zone":      {roundTrip: inOneZone, voters: 3, voucher: 2, want: vouched},
		"no voucher in one zone":   {roundTrip: inOneZone, voters: 3, want: []string{"1, call 1"}},
		"voucher between zones":    {roundTrip: betweenZones, voters: 3, voucher: 2, want: vouched},
		"no voucher between zones": {roundTrip: betweenZones, voters: 3, want: called},
		"voucher of a learner":     {roundTrip: betweenZones, voters: 3, voucher: 9, want: called},
		"voucher of a client":      {roundTrip: betweenZones, voters: 3, voucher: 2, byClient: true, want: called},
		"single voter":             {roundTrip: betweenZones, voters: 1, want: []string{"1, call 1"}},
		"five voters in a region":  {roundTrip: betweenZones, voters: 5, voucher: 2, want: []string{"1"}},
		"five distant voters":      {roundTrip: betweenRegions, voters: 5, voucher: 2, want: called},
		"new leader": {roundTrip: betweenZones, voters: 3, voucher: 2, want: called,
			prepare: func(h *arrivalTest) { h.groups[0].lead(term + 1) }},
		"oracle on another node": {roundTrip: betweenZones, voters: 3, want: []string{"1, call 1"},
			prepare: func(h *arrivalTest) {
				h.meta.machine.LeaderChanged(raftgroup.Leadership{Term: term + 1, Leader: 2, Node: 2})
			}},
		"lease": {roundTrip: betweenRegions, voters: 3, want: []string{"1"},
			prepare: func(h *arrivalTest) { h.revisions.usesLease = true }},
	} {
		t.Run(name, func(t *testing.T) {
			h := newArrivalTest(t, x.roundTrip, x.voters)
			if x.prepare != nil {
				x.prepare(h)
			}
			st := h.peer
			if x.byClient {
				st = h.client
			}
			h.expect([]*answer{h.sendVouched(st, x.voucher, put("\x02c", "v"))}, x.want...)
		})
	}
}

func TestBatchNeedsTheArrivalsOfAllItsWrites(t *testing.T) {
	h := newArrivalTest(t, inOneZone, 3)
	var writes []*answer
	for _, node := range []shard.NodeID{2, 2, 3, 0} { // the first has a batch of its own
		writes = append(writes, h.sendVouched(h.peer, node, put("\x02c", "v")))
	}
	h.expect(writes, "1, voucher of 2", "3, voucher of 2, voucher of 3, call 1")
}

func TestFloorOfAWriteWithAnArrival(t *testing.T) {
	h := newArrivalTest(t, inOneZone, 3)
	var floors []shard.Revision
	h.revisions.observe = func(a allocation) { floors = append(floors, a.floor) }
	h.store.learnRevision(50)
	c := put("\x02c", "v")
	h.expect([]*answer{h.sendVouched(h.peer, 2, c)})
	h.revisions.next, c.StartRevision = 200, 150
	h.expect([]*answer{h.sendVouched(h.peer, 2, c)})
	if want := []shard.Revision{50, 150}; !slices.Equal(floors, want) {
		t.Errorf("the floors are %v, want the node's newest revision and then the client's, %v", floors, want)
	}
}

func TestNewLeaderIsInformedBeforeItAcceptsAVoucher(t *testing.T) {
	h := newArrivalTest(t, inOneZone, 3)
	var vouched bool
	h.revisions.observe = func(a allocation) { vouched = vouched || a.arrival.Vouchers[0].Epoch != 0 }
	expect := func(what string, want bool) {
		t.Helper()
		vouched = false
		if h.expect([]*answer{h.sendVouched(h.peer, 2, put("\x02c", "v"))}); vouched != want {
			t.Errorf("%s: the voucher counts: %v", what, vouched)
		}
	}
	h.groups[0].lead(term + 1)
	expect("in a new term", false)
	h.store.takeOvers.inform(h.store.takeOvers.last.Load())
	expect("when it is informed", true)

	r, _ := h.store.Replica(7)
	r.publishDescriptor()
	expect("with another descriptor", false)
}

func TestWriteThatWaitsForARollCallDelaysNoOther(t *testing.T) {
	h := newArrivalTest(t, betweenZones, 3)
	h.revisions.held = true
	waiting := h.sendVouched(h.peer, 0, put("\x02c", "v"))
	h.revisions.held = false
	h.expect([]*answer{h.sendVouched(h.peer, 2, put("\x02d", "v"))}, "roll call", "1, voucher of 2")
	h.answerHeld(0)
	h.expect([]*answer{waiting}, "1, call 1")
	h.checkIdle()
}

func TestFailedRollCallEndsOnlyItsOwnWrite(t *testing.T) {
	h := newArrivalTest(t, betweenZones, 3)
	h.revisions.held = true
	first, second := h.send(target(7), put("\x02c", "1")), h.send(target(7), put("\x02c", "2"))
	h.revisions.held = false
	h.answerHeld(1)
	h.revisions.allocations[0].done(0, shard.ErrNoRevision)
	h.expect([]*answer{second}, "roll call", "roll call", "1, call 2")
	if err := first.response(t).Err; !errors.Is(err, shard.ErrNoRevision) {
		t.Errorf("the write whose call has failed got %v", err)
	}
	h.checkIdle()
}

func putInTwoShards() shard.Command {
	return shard.Command{Kind: shard.KindBatch, Op: put("", "").Op, Then: []shard.BatchOp{
		{Kind: shard.KindPut, Key: []byte("\x02c")}, {Kind: shard.KindPut, Key: []byte("\x02g")},
	}}
}

func TestRollCallOfATransactionOverlapsItsPrepares(t *testing.T) {
	h := newArrivalTest(t, betweenZones, 3)
	a := h.sendVouched(h.client, 0, putInTwoShards())
	h.env.Drain()
	if len(h.groups[1].proposals) != 1 || !slices.Equal(h.asked, []string{"roll call"}) {
		t.Errorf("%d prepares are proposed beside %q", len(h.groups[1].proposals), h.asked)
	}
	h.expect([]*answer{a}, "roll call", "1, call 1")
}

func TestTransactionArrivesAgainUnlessItsPartsAreLedHere(t *testing.T) {
	h, c := newArrivalTest(t, betweenZones, 3), putInTwoShards()
	h.expect([]*answer{h.sendVouched(h.peer, 2, c)}, "1, voucher of 2")

	h.groups[1].lead(term + 1) // the node does not know how far the earlier leader has closed that shard
	c.Op.Sequence++
	h.expect([]*answer{h.sendVouched(h.peer, 2, c)}, "roll call", "1, call 1")
}
