package replica

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/shard"
)

// moment is long enough for whatever does not wait.
const moment = 10 * time.Millisecond

// reserveKey returns the request of a transaction, whose age is also the ID of its reservation.
func reserveKey(age shard.Revision, key string) shard.Command {
	return shard.Command{Kind: shard.KindReserve, Key: []byte("\x02" + key), Age: age,
		Reservation: shard.ReservationID(age)}
}

func cancelled(c shard.Command) shard.Command {
	c.Cancel = true
	return c
}

func withAge(age shard.Revision, c shard.Command) shard.Command {
	c.Age = age
	return c
}

// reservationTest has the newest revision 100, and sends each command to the shard of its key.
type reservationTest struct{ *transactionTest }

func newReservationTest(t *testing.T, adjust ...func(*Config)) reservationTest {
	h := reservationTest{newTransactionTest(t, adjust...)}
	h.revisions.next = 99
	h.passes(put("\x02g", "first"))
	return h
}

func (h reservationTest) start(c shard.Command) *answer {
	a := h.send(target(h.store.replicas.covering(&c).shardID), c)
	h.settleAll(moment)
	return a
}

func (h reservationTest) passes(c shard.Command) shard.Result {
	h.t.Helper()
	return h.succeeded(h.start(c))
}

func (h reservationTest) waits(c shard.Command) *answer {
	h.t.Helper()
	a := h.start(c)
	a.pending(h.t)
	return a
}

func (h reservationTest) succeeded(a *answer) shard.Result {
	h.t.Helper()
	p := a.response(h.t)
	if p.Err != nil {
		h.t.Fatal(p.Err)
	}
	return p.Result
}

func (h reservationTest) reserves(c shard.Command) {
	h.t.Helper()
	if !h.passes(c).Found {
		h.t.Fatal("nothing is reserved")
	}
}

func TestReservationHoldsUpOnlyYoungerWritesOfItsKeys(t *testing.T) {
	h := newReservationTest(t)
	h.reserves(reserveKey(50, "g"))
	waiting := []*answer{
		h.waits(put("\x02g", "plain")),
		h.waits(withAge(51, puts(2, "younger", "g", "h"))),
		h.waits(shard.Command{Kind: shard.KindDeleteRange, Start: []byte("\x02f"), End: []byte("\x02h"), Limit: 9}),
		h.waits(puts(3, "decided here", "g", "x")),
		h.waits(puts(4, "prepared here", "c", "g")),
	}
	comparing := puts(5, "v", "i")
	comparing.Compares = []shard.Compare{{Kind: shard.ComparePresent, Key: []byte("\x02g")}}
	for _, c := range []shard.Command{
		get("\x02g"), scan("\x02f", "\x02m"), comparing, put("\x02g\x00", "v"), puts(6, "keys of waiters", "c", "h", "x"),
		{Kind: shard.KindBatch,
			Then: []shard.BatchOp{{Kind: shard.KindDeleteLeased, Key: []byte("\x02g"), Lease: 7, Revision: 9}}},
		withAge(49, puts(7, "older", "g")), withAge(50, puts(8, "own", "g")), withAge(50, puts(9, "own", "g", "y")),
		withAge(50, puts(10, "own", "d", "g")),
	} {
		h.passes(c)
	}
	h.settleAll(2 * resolveDelay)
	if s := h.store.Stats(); s.Reservations != 1 || s.ReservationWaits != uint64(len(waiting)) {
		t.Errorf("%d reservations, and %d waits", s.Reservations, s.ReservationWaits)
	}
	blocked := h.store.Stats().BlockedWrites
	h.passes(cancelled(reserveKey(49, "g"))) // of another transaction
	if again := h.store.Stats().BlockedWrites - blocked; again > 0 {
		t.Errorf("the end of an unknown reservation has made %d writes try again", again)
	}
	for _, a := range waiting {
		a.pending(t)
	}
	h.passes(cancelled(reserveKey(50, "g")))
	h.settleAll(2 * resolveDelay)
	for _, a := range waiting {
		h.succeeded(a)
	}
	if h.groups[1].replica().blocked.hasReservations.Load() {
		t.Error("writes still look for reservations")
	}
	h.checkIdle()
}

func TestReservationOfARange(t *testing.T) {
	h := newReservationTest(t)
	c := reserveKey(50, "h")
	c.Start, c.End = []byte("\x02c"), []byte("\x02j")
	h.reserves(c)
	h.waits(put("\x02i", "v"))
	h.passes(put("\x02j", "v"))
	h.passes(put("\x02d", "in another shard"))
}

func TestReservationHoldsUpAppendsToItsRange(t *testing.T) {
	h := newReservationTest(t)
	c := reserveKey(50, "h/")
	c.Start, c.End = []byte("\x02h/"), []byte("\x02h0")
	h.reserves(c)
	appendTo := func(prefix string) shard.Command {
		return shard.Command{Kind: shard.KindBatch, Then: []shard.BatchOp{shard.NewAppend([]byte("\x02"+prefix), nil, 0, 100)}}
	}
	waiting := h.waits(appendTo("h/"))
	h.passes(appendTo("i/"))
	own := h.passes(withAge(50, appendTo("h/")))
	h.passes(cancelled(c))
	if later := h.succeeded(waiting); later.Revision <= own.Revision {
		t.Errorf("the append that has waited has revision %d, and the transaction's has %d", later.Revision, own.Revision)
	}
}

func TestReservationOfADeadClientLapses(t *testing.T) {
	h := newReservationTest(t)
	h.reserves(reserveKey(50, "g"))
	waiting := h.waits(put("\x02g", "v"))
	h.settleAll(shard.ReservationTimeMax - 3*moment)
	waiting.pending(t)
	h.settleAll(2 * moment)
	h.succeeded(waiting)
}

// An older request does not wait, so reservations can overlap without a gap.
func TestWriteWaitsForNoLaterReservation(t *testing.T) {
	h := newReservationTest(t)
	h.reserves(reserveKey(50, "g"))
	waiting := h.waits(put("\x02g", "v"))
	h.settleAll(shard.ReservationTimeMax / 2)
	h.reserves(reserveKey(49, "g"))
	later := h.waits(put("\x02g", "v"))
	h.settleAll(shard.ReservationTimeMax / 2)
	h.succeeded(waiting)
	later.pending(t)
}

func TestWaitersGoBetweenTwoReservations(t *testing.T) {
	h := newReservationTest(t)
	h.reserves(reserveKey(50, "g"))
	third, second := h.waits(reserveKey(52, "g")), h.waits(reserveKey(51, "g"))
	h.reserves(reserveKey(53, "h"))
	transaction := h.waits(puts(2, "v", "g", "x"))
	h.send(target(8), cancelled(reserveKey(50, "g")))
	h.settle(moment, h.groups[1]) // the other shard of the transaction is slow
	second.pending(t)
	h.settleAll(moment)
	h.succeeded(transaction)
	if !h.succeeded(second).Found {
		t.Error("the older request does not go first")
	}
	third.pending(t)
	if h.passes(cancelled(reserveKey(52, "g"))); h.succeeded(third).Found {
		t.Error("a request that was given up reserves")
	}
}

func TestStuckWaiterDelaysTheNextReservationOnlyOnce(t *testing.T) {
	h := newReservationTest(t)
	h.reserves(reserveKey(50, "g"))
	h.waits(puts(2, "v", "g", "x"))
	h.send(target(8), cancelled(reserveKey(50, "g")))
	next := h.send(target(8), reserveKey(51, "g"))
	h.settle(drainWaitMax+2*moment, h.groups[1])
	if !h.succeeded(next).Found {
		t.Error("nothing is reserved")
	}
}

func TestReservationFollowsEarlierWrites(t *testing.T) {
	h := newReservationTest(t)
	g := h.groups[1]
	h.send(target(8), put("\x02h", "in flight"))
	earlier, request := h.send(target(8), put("\x02g", "waits for a revision")), h.send(target(8), reserveKey(50, "g"))
	g.apply(t)
	request.pending(t)
	h.settleAll(moment)
	if newest := h.succeeded(earlier).Revision; !h.succeeded(request).Found || h.store.NewestRevision() != newest {
		t.Errorf("the request has failed, or has taken a revision: %+v", request.Response)
	}

	h.do(g, preparePuts(60, false, "i"))
	request = h.waits(reserveKey(50, "i"))
	h.passes(preparePuts(60, false, "i")) // it is repeated
	h.passes(resolvePart(60, "i", 0))
	if !h.succeeded(request).Found {
		t.Error("nothing is reserved")
	}
}

// Otherwise the waiter's precedence would hold up transactions on its other keys, and perhaps the reservation's commit.
func TestWaiterOfAReservationHasNoPrecedence(t *testing.T) {
	base, g, wide := behindStuckPart(t, puts(1, "wide", "g", "h", "i"))
	h := reservationTest{base}
	h.send(target(8), reserveKey(50, "h"))
	h.do(g, resolvePart(60, "g", 0))
	h.settle(moment, g)
	wide.pending(t)
	h.do(g, preparePuts(1000, false, "i"))
}

func TestReservationsAreBounded(t *testing.T) {
	const writesMax = 40
	h := newReservationTest(t, func(c *Config) { c.WritesMax = writesMax })
	for i := range reservationsMax {
		h.send(target(8), reserveKey(50, "g"+strings.Repeat("x", i)))
	}
	if h.passes(reserveKey(49, "h")).Found {
		t.Error("one more is reserved")
	}
	for range writesMax / reservationBudgetDivisor {
		h.waits(put("\x02g", "v"))
	}
	h.passes(put("\x02g", "v"))
	h.passes(cancelled(reserveKey(50, "g")))
	h.reserves(reserveKey(49, "h"))
}

func TestReservationNeedsItsLeaderAndVersion(t *testing.T) {
	h := newReservationTest(t)
	h.reserves(reserveKey(50, "g"))
	waiting := []*answer{h.waits(put("\x02g", "v")), h.waits(reserveKey(51, "g"))}
	h.groups[1].follow()
	for _, a := range append(waiting, h.start(reserveKey(52, "h"))) {
		if err := a.response(t).Err; !errors.As(err, new(*shard.NotLeaderError)) {
			t.Errorf("at a follower: %v", err)
		}
	}
	old := newTransactionTestAt(t, clusterversion.V15)
	if err := old.send(target(8), reserveKey(50, "g")).response(t).Err; !errors.As(err, new(*shard.InvalidError)) {
		t.Errorf("at version 15: %v", err)
	}
}
