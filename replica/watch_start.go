package replica

import (
	"bytes"
	"cmp"
	"slices"
	"time"

	"github.com/kiloraft/kiloraft/raftgroup/rollcall"
	"github.com/kiloraft/kiloraft/shard"
)

// confirmLatest confirms a read of the latest state, after the writes that a watch of its keys may leave out, and those
// that no part holds up (validate.go).
//
// # The simple case
//
// A read of the latest state ignores the writes that are on their way. They are not acknowledged, so they may follow
// it.
//
// # What breaks
//
// A put has revision 88, and is not applied yet. A client opens a watch after revision 90, and then reads the key. It
// would get the put from neither.
//
// # The rule
//
// The Go client and the etcd API wait for such writes before they confirm a watch (router/watch_start.go). A leader has
// two rules for when they cannot.
//
// First, while a write is on its way that a new subscription leaves out, reads of the subscription's keys wait for it
// (watchStart). This serves those who read before the watch is confirmed, such as a script that has started
// `kiloraft watch` in the background.
//
// Second, a watch from now may open without having reached this leader, if its start is router.WatchStartWaitMax old. A
// write that is still on its way may be below that start, so that only reads can show it.
//
// Invariant: no read of the latest state overtakes a write of its keys whose revision may have been allocated
// router.WatchStartWaitMax before the read arrived.
//
// A batch is stuck from stuckAfter after it has asked for its revisions. For example, if it has asked at 12:00:00, a
// read of its keys at 12:00:01 passes it. One at 12:00:02 or later finds it in one of two states:
//
//   - It may be in the log. The read waits for the outcome.
//   - It waits for the oracle, which may have allocated its revisions, or for the lessor. Reads must not depend on the
//     meta shard, so the read goes on, and the batch gives up these revisions. If the batch just before it had to do
//     that too, the read is refused instead, so that a slow meta shard does not starve the writes.
//
// A new leader serves no read before the writes of earlier terms have their outcome. The parts of a transaction block
// reads from before its revision is allocated.
func (rd *read) confirmLatest() {
	a := &rd.r.allocator
	awaited, err := a.meetStuckWrites(rd)
	awaited = max(awaited, a.meetValidations(rd))
	if start := a.watchStart.Load(); start != nil && mayRead(&rd.command, start.span) {
		awaited = max(awaited, start.after)
	}
	switch {
	case err != nil:
		rd.fail(err)
	case awaited != 0:
		rd.watchedAfter = awaited
		a.awaitWrites(rd)
	default:
		rd.confirm()
	}
}

// watchStart covers the subscriptions that have begun after writes without an outcome. It is never modified.
type watchStart struct {
	span  shard.Span     // from the first of their keys to the last
	after shard.Revision // the highest revision after which one has begun; it was allocated
}

// noteWatchStart is called for each new subscription.
func (a *revisionAllocator) noteWatchStart(span shard.Span, after shard.Revision) {
	a.mu.Lock()
	defer a.mu.Unlock()
	after = min(after, a.r.store.NewestRevision()) // a watch from the future must not delay reads until then
	if after < a.lowest {
		return
	}
	if other := a.watchStart.Load(); other != nil {
		span.Start, span.End = shard.MinKey(span.Start, other.span.Start), shard.MaxKey(span.End, other.span.End)
		after = max(after, other.after)
	}
	a.watchStart.Store(&watchStart{shard.Span{Start: bytes.Clone(span.Start), End: bytes.Clone(span.End)}, after})
}

// endWatchStartLocked is called when lowest has changed.
func (a *revisionAllocator) endWatchStartLocked() {
	if start := a.watchStart.Load(); start != nil && start.after < a.lowest {
		a.watchStart.Store(nil)
	}
}

// awaitedRevision returns the revision up to which the read waits for the leader's writes.
func (rd *read) awaitedRevision() shard.Revision { return max(rd.command.Revision, rd.watchedAfter) }

// mayRead reports whether a client's read may return a key of a span.
func mayRead(c *shard.Command, span shard.Span) bool {
	switch c.Kind {
	case shard.KindGet:
		return span.Contains(c.Key)
	case shard.KindScan:
		return span.Overlaps(shard.Span{Start: c.Start, End: c.End})
	}
	return c.Kind == shard.KindBatch
}

// Together these leave a sixth of router.WatchStartWaitMax for clocks that run 8% fast and slow.
const (
	stuckAfter = 2 * time.Second
	// arrivalAgeMax bounds by how much a revision from a deposed oracle may predate its request (arrival.go).
	arrivalAgeMax = 500 * time.Millisecond
)

// batchAge says which reads of the latest state have to heed a batch. The zero value is that of no batch.
type batchAge struct {
	stuckAt   time.Duration
	written   *writtenKeys
	protected bool // no read overtakes it, because the batch just before it had to give up its revisions

	validating int  // its last writes, which need a validation (validate.go)
	passed     bool // a read of the batch's keys has not waited for it
}

func (b batchAge) holdsUp(rd *read) bool {
	return b.stuckAt != 0 && rd.arrivedAt >= b.stuckAt && b.written.meet(&rd.command)
}

// allocationWatchdog follows the batch of a revisionAllocator while it waits for the meta shard. The allocator's lock
// guards it.
type allocationWatchdog struct {
	batchAge
	overtaken    bool          // by a read, while the batch was stuck
	protectUntil time.Duration // the next batch is protected if it begins earlier
}

// beginAllocationLocked is called before batch asks for its revisions.
func (a *revisionAllocator) beginAllocationLocked(now time.Duration, written *writtenKeys, validating int) {
	a.watchdog = allocationWatchdog{batchAge: batchAge{stuckAt: now + stuckAfter, written: written,
		protected: now < a.watchdog.protectUntil, validating: validating}}
	a.publishBatchesLocked()
}

// endWatchdogLocked is called when the meta shard has answered, or has failed to.
func (a *revisionAllocator) endWatchdogLocked() (_ batchAge, overtaken bool) {
	dog := a.watchdog
	a.watchdog = allocationWatchdog{}
	return dog.batchAge, dog.overtaken
}

// giveUpLocked notes that a batch does not use the revisions that it has got.
func (a *revisionAllocator) giveUpLocked() {
	a.watchdog.protectUntil = a.r.store.slow.now() + stuckAfter
}

// beginLeaseCheck hands batch, which is the last flight, back to the watchdog until the lessor has answered.
func (a *revisionAllocator) beginLeaseCheck() {
	a.mu.Lock()
	defer a.mu.Unlock()
	f := &a.flights[len(a.flights)-1]
	a.watchdog.batchAge, f.age = f.age, batchAge{}
}

// endLeaseCheck reports whether a read has overtaken batch since beginLeaseCheck.
func (a *revisionAllocator) endLeaseCheck() (overtaken bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.flights[len(a.flights)-1].age, overtaken = a.endWatchdogLocked(); overtaken {
		a.giveUpLocked()
	}
	return overtaken
}

// publishBatchesLocked is called when a batch has begun or ended.
func (a *revisionAllocator) publishBatchesLocked() {
	oldest := a.watchdog.stuckAt
	if len(a.flights) > 0 {
		oldest = cmp.Or(a.flights[0].age.stuckAt, oldest)
	}
	a.stuckAt.Store(int64(oldest))
	a.hasValidations.Store(a.watchdog.validating > 0 ||
		slices.ContainsFunc(a.flights, func(f flight) bool { return f.age.validating > 0 }))
}

// meetStuckWrites returns the revision up to which a read of the latest state has to wait for writes, or 0. It may
// void the allocation in flight. The error is ErrBusy.
func (a *revisionAllocator) meetStuckWrites(rd *read) (awaited shard.Revision, err error) {
	stuckAt := time.Duration(a.stuckAt.Load())
	if stuckAt == 0 || rd.arrivedAt < stuckAt || !mayRead(&rd.command, shard.UserSpan()) {
		return 0, nil
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	if dog := &a.watchdog; dog.holdsUp(rd) {
		if dog.protected {
			return 0, shard.ErrBusy
		}
		dog.overtaken = true
	}
	for i := range a.flights {
		if f := &a.flights[i]; f.age.holdsUp(rd) {
			awaited = f.end - 1
		}
	}
	return awaited, nil
}

// chooseArrival returns the arrival on which the allocation of batch relies, or the zero value if it needs a roll call.
// An old arrival could get a revision from an oracle that was deposed long ago. It counts only after a recent roll
// call, whose revision is below the floor.
func (a *revisionAllocator) chooseArrival(now time.Duration, validating int) rollcall.Arrival {
	a.unconfirmedTerm = 0
	for _, w := range a.batch {
		if now-max(w.enteredAt[writeArrived], a.calledAt) > arrivalAgeMax {
			a.calledAt = now
			return rollcall.Arrival{}
		}
	}
	return a.arrival(validating)
}
