package replica

import (
	"bytes"
	"slices"
	"time"

	"github.com/kiloraft/kiloraft/shard"
)

// # The simple case
//
// A client's transaction holds nothing while its function runs, and begins again if a key that it has read has changed.
//
// # What breaks
//
// A function of 100 ms never commits beside 100 puts a second on its key. A lock at the read would come too late,
// because all reads are of one snapshot.
//
// # The rule
//
// Before its next snapshot, the transaction may reserve the keys of its conflicts (shard.KindReserve). A reservation is
// a precedence (blocked.go) that also holds up the writes which leave no part. Only a write that names an age
// passes, if that is not younger: the transaction's own commit does. So do reads, compares and the ends of leases.
//
//	reservationRequested   the request waits like a write: for older reservations of its keys, and for those that drain
//	    v
//	reservationHeld        later writes wait; the request is answered once the earlier ones have their revisions
//	    v
//	reservationDraining    its client has ended it, or its time is up; the writes that it has held up go first
//	    v
//	reservationGone
//
// Invariant: a reservation only delays or refuses a write that is not proposed yet. The compares of the commit decide,
// so a reservation may be lost at any moment, which costs an attempt. A new leader knows none, and after a split only
// the left shard does.
//
// Invariant: a write waits only for the reservations that were held when it first waited for one. So it waits for
// shard.ReservationTimeMax at most, however many transactions take turns, and whether or not their clients are alive.
// Each prepare is a write of its own, so a transaction over several shards may wait again. Its age bounds how often.
//
// # No deadlock
//
// Whoever may hold a part gives way to a reservation, as to any precedence. A write that waits for one has no
// precedence meanwhile. Commits and requests wait only for older reservations, and requests also for writes that have
// waited before. Each of these waits has a time limit.

// keyReservation is the precedence of a client's transaction on a key or a range: usually called a shared lock with a
// timeout. blockedQueue.mu guards state, until and waiters.
type keyReservation struct {
	precedence
	id      shard.ReservationID
	read    shard.Command // a get or a scan of the keys, which meets exactly the writes that have to wait
	span    shard.KeyRange
	state   reservationState
	waiters int // writes that it was the first to hold up, and that are not answered yet
	batches int // that its request has let go first
}

type reservationState uint8

const (
	reservationRequested reservationState = iota
	reservationHeld
	reservationDraining
	reservationGone
)

const (
	// reservationsMax bounds the work for each write of a shard. Further requests reserve nothing.
	reservationsMax = 32
	// Writes wait for reservations only while at most this fraction of the node's write budget is in use, because all
	// tenants share it.
	reservationBudgetDivisor = 4
)

// reserve carries out a shard.KindReserve. The request is a write that is answered before it gets a revision.
func (s *Store) reserve(r *Replica, q *shard.Request, c *shard.Command, reply func(shard.Response)) {
	if c.Cancel {
		r.blocked.cancelReservation(c.Reservation)
		reply(shard.Response{ID: q.ID})
		return
	}
	w := s.acceptWrite(r, q, c, reply)
	if w == nil {
		s.refuse(q.ID, c, shard.ErrBusy, reply)
		return
	}
	w.term, w.reserves = r.leadership.Load().Term, newKeyReservation(c) // routers keep the term right only for writes
	w.enter()
}

func newKeyReservation(c *shard.Command) *keyReservation {
	keys := c.ReservedKeys()
	x := &keyReservation{id: c.Reservation}
	x.span = shard.KeyRange{Start: bytes.Clone(keys.Start), End: bytes.Clone(keys.End)}
	x.read = shard.Command{Kind: shard.KindScan, Start: x.span.Start, End: x.span.End}
	if keys.End == nil {
		x.read = shard.Command{Kind: shard.KindGet, Key: x.span.Start}
	}
	x.age, x.keys = shard.AttemptID{Counter: uint64(c.Age), Incarnation: uint64(x.id)}, x.read.Footprint()
	return x
}

// enterReservation lets a request wait for its turn, and then for the parts that may write its keys.
func (w *write) enterReservation() {
	q, x := &w.r.blocked, w.reserves
	q.mu.Lock()
	if l := w.r.leadership.Load(); !l.Leading || w.term != l.Term {
		q.mu.Unlock()
		w.finish(shard.Response{Err: w.r.notLeader()})
		return
	}
	wait := x.state == reservationRequested && slices.ContainsFunc(q.reservations, x.mustFollow)
	if x.state == reservationRequested && !wait && len(q.reservations) < reservationsMax {
		q.holdLocked(x)
	}
	held := x.state == reservationHeld
	wait = wait || (held && len(w.r.blockingParts(&x.read, shard.AttemptID{})) > 0)
	queued := wait && q.mayWaitLocked(&w.blockedUntil)
	if queued {
		q.pushLocked(w, x.age)
	}
	q.mu.Unlock()
	switch {
	case queued:
		q.proposeResolves()
	case held && !wait:
		w.r.allocator.add(w)
	default:
		w.finish(shard.Response{})
	}
}

// mustFollow reports whether the request of x has to wait for another reservation.
func (x *keyReservation) mustFollow(other *keyReservation) bool {
	return x.span.Overlaps(other.span) && (other.state == reservationDraining || other.age.Compare(x.age) < 0)
}

// answerReservations takes the requests out of a batch that has just been taken. All earlier batches have their
// revisions, so the next snapshot includes them. If this batch may write a request's keys, the request waits for the
// next one, which also has the guarded writes that this one postpones.
func (a *revisionAllocator) answerReservations() {
	isRequest := func(w *write) bool { return w.reserves != nil }
	if !slices.ContainsFunc(a.batch, isRequest) {
		return
	}
	var requests []*write
	a.batch, requests = divide(a.batch, isRequest)
	written := keysOfBatch(a.batch)
	defer written.release()
	for _, w := range requests {
		if x := w.reserves; x.batches <= postponementsMax && written.meet(&x.read) {
			x.batches++
			a.add(w)
			continue
		}
		w.finish(shard.Response{Result: shard.Result{Found: true}})
	}
}

func (q *blockedQueue) holdLocked(x *keyReservation) {
	s := q.r.store
	addTo(&s.stats.Reservations, 1)
	x.state, x.until = reservationHeld, s.cfg.Env.Now()+shard.ReservationTimeMax
	q.reservations = append(q.reservations, x)
	q.hasReservations.Store(true)
	s.cfg.Env.AfterFunc(shard.ReservationTimeMax, s.timerQueue, func() {
		q.changeReservations(func() bool { return q.endLocked(x) })
	})
}

// endLocked ends a reservation that is held. A waiter may need an unavailable shard, so the drain has a limit.
func (q *blockedQueue) endLocked(x *keyReservation) (wasHeld bool) {
	if x.state != reservationHeld {
		return false
	}
	if x.waiters == 0 {
		x.state = reservationGone
		return true
	}
	x.state = reservationDraining
	s := q.r.store
	s.cfg.Env.AfterFunc(s.drainTimeMax(), s.timerQueue, func() { q.drop(x) })
	return true
}

// cancelReservation ends the reservations with an ID, also those whose requests still wait.
func (q *blockedQueue) cancelReservation(id shard.ReservationID) {
	q.changeReservations(func() (changed bool) {
		for _, x := range q.reservations {
			if x.id == id {
				changed = q.endLocked(x) || changed
			}
		}
		for _, w := range q.writes {
			if x := w.reserves; x != nil && x.id == id && x.state == reservationRequested {
				x.state, changed = reservationGone, true
			}
		}
		return changed
	})
}

// drop ends the drain of a reservation.
func (q *blockedQueue) drop(x *keyReservation) {
	q.changeReservations(func() (changed bool) {
		changed, x.state = x.state != reservationGone, reservationGone
		return changed
	})
}

// changeReservations calls change under the lock. If that has changed one, all that wait look again.
func (q *blockedQueue) changeReservations(change func() (changed bool)) {
	q.mu.Lock()
	if !change() {
		q.mu.Unlock()
		return
	}
	q.reservations = slices.DeleteFunc(q.reservations, func(x *keyReservation) bool { return x.state == reservationGone })
	q.hasReservations.Store(len(q.reservations) > 0)
	q.mu.Unlock()
	q.release()
}

// reservationAgainstLocked returns a reservation that holds a write up, or nil. A repeated prepare has its part.
func (q *blockedQueue) reservationAgainstLocked(w *write, c *shard.Command) *keyReservation {
	if len(q.reservations) == 0 || c.DeletesLeased() || !q.r.store.writeBudget.isBelow(reservationBudgetDivisor) {
		return nil
	}
	if w.leavesPart() && q.r.hasPart(c.Transaction.Attempt) {
		return nil
	}
	age := uint64(c.Age)
	if c.Transaction != nil {
		age = c.Transaction.Age.Counter
	}
	for _, x := range q.reservations {
		isYounger := age == 0 || age > x.age.Counter
		wasThere := w.heldBy == nil || x.until <= w.heldUntil
		if x.state == reservationHeld && isYounger && wasThere && x.keys.Meets(c) {
			return x
		}
	}
	return nil
}

// noteHeldLocked is called when a write waits for a reservation.
func (w *write) noteHeldLocked(x *keyReservation, now time.Duration) {
	if w.heldBy == nil {
		addTo(&w.r.store.stats.ReservationWaits, 1)
		w.heldBy, w.heldUntil = x, now+shard.ReservationTimeMax
		x.waiters++
	}
}

// leaveReservation is called when a write that has waited for a reservation is answered.
func (w *write) leaveReservation() {
	q, x := &w.r.blocked, w.heldBy
	q.mu.Lock()
	x.waiters--
	drained := x.waiters == 0 && x.state == reservationDraining
	q.mu.Unlock()
	if drained {
		q.drop(x)
	}
}
