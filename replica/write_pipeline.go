package replica

import (
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/kiloraft/kiloraft/raftgroup"
	"github.com/kiloraft/kiloraft/replica/machine"
	"github.com/kiloraft/kiloraft/shard"
)

// revisionAllocator gives revisions to the writes of one replica, and proposes them. A write goes through a pipeline of
// steps (writeState), and no step waits for the next.
//
// # The simple case
//
// The leader asks the oracle for a revision, proposes the command with it, and answers when the entry is applied.
//
// # What breaks
//
// That costs each write a round trip to the meta shard's leader and an entry, so the writes of a replica share both.
// But an allocation must not serve a write that arrived after it was sent, or revisions would not be in real-time
// order.
//
// For example, the oracle gives revisions 10 and 11 to shard 2. While that answer travels, a client's put in shard 3
// gets revision 12 and is acknowledged. If the client's next put, in shard 2, took revision 11, it would precede the
// put that it follows.
//
// # The rule
//
// A replica has one batch of writes at a time, which takes all that wait unless the node is overloaded (backlog.go).
// The next batch begins when all earlier writes have their outcome. One step at a time owns the batch, so writes enter
// the log in the order of their revisions. The batch goes through the stages of advance. From the allocation of its
// revisions until every write has an outcome, it is a flight.
//
// Reads at a revision wait here for the writes whose revision may not be above it (read_at_revision.go). For example,
// while a flight has revisions 10 to 14, a read at 9 goes on, and a scan at 12 waits. A get at 12 waits only if the
// flight may write its key (writtenKeys).
//
// # Several batches in flight
//
// Between distant nodes a write would wait half a round trip for the batch before it. So if the round trip is long, the
// next batch may begin when the last one is proposed: an eighth of the round trip after that one began, and with at
// most eight in flight. With a round trip of 80 ms, batches are at least 10 ms apart. On a fast network the next batch
// waits, because large batches cost less CPU, unless only validated decisions are left (validate.go). Still one batch
// at a time allocates and proposes. Two arguments need care:
//
//   - What the leader reads of a key may be overwritten by a batch in flight: it reads version 3, and the flight writes
//     version 4. So a batch that overlaps another has no Header.Previous, and its guarded writes enter the log whole.
//   - Reads at a revision wait for all batches in flight: lowest is that of the oldest.
type revisionAllocator struct {
	r           *Replica
	onAllocated func(first shard.Revision, err error) // allocated, bound once

	mu      sync.Mutex
	state   allocatorState
	waiting []*write
	backlog *writeBacklog  // nil unless a batch has left writes behind (backlog.go)
	spare   []*write       // the other buffer, empty
	flights []flight       // oldest first
	beganAt time.Duration  // of the last batch; only noted if the round trip is long
	pacing  bool           // a timer will call paced
	asking  shard.Revision // not above the revisions of the allocation in flight; noWrites if there is none
	// lowest is not above the revision of any write that is on its way; noWrites if there is none. An
	// allocation in flight gets revisions above all that were known when it was sent.
	lowest shard.Revision
	reads  []*read // at a revision that is not below lowest

	// watchStart is nil unless a subscription has begun after a write that is on its way. It is loaded without mu.
	watchStart atomic.Pointer[watchStart]
	// stuckAt is when the oldest batch on its way is stuck (watch_start.go), or 0. It is loaded without mu.
	stuckAt  atomic.Int64
	watchdog allocationWatchdog
	// hasValidations is set while a batch on its way has writes that need a validation. It is loaded without mu.
	hasValidations atomic.Bool

	flightTime time.Duration // of recent flights; only noted if the round trip is long

	// Owned by the step that runs the current stage:
	batch     []*write
	counted   countedBatch // until the flight of batch takes it over
	stage     batchStage
	overlaps  bool           // batch began while another one was in flight
	first     shard.Revision // of batch[0], after stageAllocate
	leasesErr error          // of stageCheckLeases, if a write has leases
	overtaken bool           // by a read during stageCheckLeases, so that no write may use its revision
	calledAt  time.Duration  // of the last allocation that has left out an old arrival
	// unconfirmedTerm is that of this node's oracle, if the validation of batch has to confirm it. Otherwise it is 0.
	unconfirmedTerm uint64
	previousRead
}

// writeState says where a write is. Only the step that holds the write changes it, before it passes the write on.
//
//	Store.write
//	    v                               the screen (screen.go) and claims (contention.go) have no states
//	writeArrived ----> writePreparing   a transaction over several shards (transaction.go)
//	    v                  |
//	write.enter <----------+
//	    |       <----> writeBlocked     a part of a transaction, or a precedence, has one of its keys (blocked.go)
//	    |       <----> writeConfirming  the oracle is on this node, and no voucher confirms it (arrival.go)
//	    v
//	writeWaiting <---> writePostponed   it is guarded, and an earlier write without an outcome has its key (screen.go)
//	    |        ----> writeReading     a compare fails; back to write.enter if it holds after all
//	    v
//	writeAllocating                     revisions, then leases (put_leases.go), then keys (previous.go)
//	    |        ----> writeWaiting     its user was checked under an older policy than the node has heard of (policy.go)
//	    v
//	writeValidating -> writePreparing   only a decision, if a shard that it only reads refuses (validate.go)
//	    v
//	writeProposed
//	    v
//	writeApplied ----> writeWaiting     its revision is stale: the shard has applied a larger one before it
//	    |        ----> write.enter      a part has overtaken it in the log
//	    v
//	write.finish                        also from every other state, with an error or the result of the read
//
// Writes to the system keyspace, those of a restore, and those that begin or end a part, take no revision. They skip
// writeWaiting and writeAllocating. The request for a reservation of keys is answered in writeWaiting
// (key_reservation.go).
type writeState uint8

const (
	writeArrived    writeState = iota // is being checked: room, the width of its ranges, perhaps its leases; a resolve waits here for company
	writePreparing                    // waits for the other shards of its transaction
	writeBlocked                      // waits for the end of a transaction's part
	writeConfirming                   // waits for a roll call of the oracle
	writeWaiting                      // waits for the next batch, or is in one that has not asked for revisions yet
	writePostponed                    // leaves its batch for the next one, because an earlier write has its key
	writeReading                      // has left its batch, because a compare fails; it is answered as a read
	writeAllocating                   // its batch has asked for revisions
	writeValidating                   // has its revision, and waits for the shards that its transaction only reads
	writeProposed                     // belongs to the raft group
	writeApplied                      // the state machine has carried it out or refused it
	writeStates
)

// batchStage says what is being done for the batch of a revisionAllocator. A batch takes the stages in this order. It ends
// at stageAllocate if no write is left, or if the allocation fails.
type batchStage uint8

const (
	stageTaken        batchStage = iota
	stageReadGuarded             // read the keys, if a write is guarded (screen.go)
	stageScreen                  // take out the guarded writes that would fail
	stageAllocate                // wait for the revisions
	stageCheckLeases             // find out which leases of puts are dead (put_leases.go)
	stageReadPrevious            // read what the writes replace (previous.go)
	stagePropose                 // hand the writes to the group, unless they need a validation
	stageValidate                // read the other shards of those, and hand them to the group (validate.go)
)

// allocatorState says which step begins the next batch. If all stages end before advance returns, the loop of
// revisionAllocator.run does: a call from the last stage would let the stack grow with each batch.
type allocatorState uint8

const (
	allocatorIdle     allocatorState = iota // the step that adds a write, ends a flight, or ends the pause between two batches
	allocatorRunning                        // the one that is between two batches
	allocatorCalling                        // the one in run, if the batch ends before advance returns to it
	allocatorInFlight                       // the one that ends the batch
)

// noWrites is above every revision that a read may have.
const noWrites = shard.MaxRevision + 1

// spareMax is the number of writes up to which an idle replica keeps its buffers.
const spareMax = 256

func (a *revisionAllocator) init(r *Replica) {
	a.r = r
	a.onAllocated = a.allocated
	a.lowest, a.asking = noWrites, noWrites
}

// add lets w wait for the next allocation. leaderChanged refuses the writes that wait when their
// term ends. A write that arrives later is refused here.
func (a *revisionAllocator) add(w *write) {
	a.mu.Lock()
	if l := a.r.leadership.Load(); !l.Leading || w.term != l.Term {
		a.mu.Unlock()
		w.finish(shard.Response{Err: a.r.notLeader()})
		return
	}
	w.state = writeWaiting
	a.waiting = append(a.waiting, w)
	start := a.startLocked()
	a.mu.Unlock()
	if start {
		a.run()
	}
}

// startLocked reports whether the caller must call run.
func (a *revisionAllocator) startLocked() bool {
	if a.state != allocatorIdle || !a.mayBeginLocked() {
		return false
	}
	a.state = allocatorRunning
	return true
}

// run takes one batch after the other. It stops when a stage has to wait, or when no batch may begin.
func (a *revisionAllocator) run() {
	for a.takeWaiting() {
		if !a.runBatch() {
			return
		}
	}
}

// takeWaiting moves waiting writes to batch, usually all of them.
func (a *revisionAllocator) takeWaiting() bool {
	a.mu.Lock()
	if !a.mayBeginLocked() {
		a.state = allocatorIdle
		a.mu.Unlock()
		return false
	}
	if cfg := &a.r.store.cfg; cfg.RoundTrip.IsLong() {
		a.beganAt = cfg.Env.Now()
	}
	a.overlaps = len(a.flights) > 0
	abandoned := a.fillBatchLocked()
	a.fitAllocationLocked()
	a.mu.Unlock()
	a.counted = a.r.store.flightLimit.begin(costOfWrites(a.batch))
	for _, w := range abandoned {
		w.finish(shard.Response{Err: shard.ErrBusy})
	}
	return true
}

// fitAllocationLocked leaves those writes for the next batch whose revisions one allocation cannot have.
func (a *revisionAllocator) fitAllocationLocked() {
	revisions := 0
	for i, w := range a.batch {
		if revisions += w.revisions(); revisions > shard.AllocateMax {
			a.waiting = append(a.waiting, a.batch[i:]...)
			a.batch = slices.Delete(a.batch, i, len(a.batch))
			return
		}
	}
}

// revisions returns how many consecutive revisions the write takes.
func (w *write) revisions() int { return 1 + int(w.lastOffset) }

func revisionsOf(writes []*write) (revisions int) {
	for _, w := range writes {
		revisions += w.revisions()
	}
	return revisions
}

// runBatch begins the stages. It reports whether the batch has ended before it returned.
func (a *revisionAllocator) runBatch() bool {
	// Each write is proposed in the term in which its allocation was sent, or never. All entries
	// of earlier leaders of the shard are applied here by now, so their revisions are smaller than
	// the ones allocated from now on.
	l := a.r.leadership.Load()
	kept := a.batch[:0]
	for _, w := range a.batch {
		if !l.Leading || w.term != l.Term {
			w.finish(shard.Response{Err: a.r.notLeader()})
			continue
		}
		kept = append(kept, w)
	}
	clear(a.batch[len(kept):])
	a.batch, a.stage = kept, stageTaken
	a.answerReservations()
	a.mu.Lock()
	a.state = allocatorCalling
	a.mu.Unlock()
	a.advance()
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.state == allocatorCalling {
		a.state = allocatorInFlight
		return false
	}
	return true
}

// advance runs the next stage. Each stage ends with one call of advance or endBatch, perhaps from another step.
func (a *revisionAllocator) advance() {
	a.stage++
	switch a.stage {
	case stageReadGuarded:
		a.readGuarded()
	case stageScreen:
		a.screen()
	case stageAllocate:
		a.allocate()
	case stageCheckLeases:
		a.checkLeases()
	case stageReadPrevious:
		if a.overlaps { // an earlier batch may still write the keys
			a.previousRead.reset()
			a.advance()
			return
		}
		a.readPrevious()
	case stagePropose:
		a.proposeBatch()
	case stageValidate:
		a.validate()
	default:
		panic(fmt.Sprintf("shard %d: a batch of writes is in stage %d", a.r.shardID, a.stage))
	}
}

// allocate asks for the revisions of batch.
func (a *revisionAllocator) allocate() {
	if len(a.batch) == 0 {
		a.endBatch()
		return
	}
	now := a.r.store.slow.now()
	for _, w := range a.batch {
		w.allocations++
		w.moveTo(writeAllocating, now)
		clear(w.enteredAt[writeValidating:]) // of an earlier revision
	}
	validating := a.putValidatingLast()
	written := keysOfBatch(a.batch)
	a.mu.Lock()
	known := a.r.store.NewestRevision()
	a.asking = known + 1
	a.beginAllocationLocked(now, written, validating)
	a.lowest = a.lowestLocked()
	a.mu.Unlock()
	s, floor := a.r.store, max(known, a.newestSeen())
	if arrival := a.chooseArrival(now, validating); arrival.IsZero() {
		s.cfg.Revisions.Allocate(revisionsOf(a.batch), a.onAllocated)
	} else {
		s.cfg.Revisions.AllocateArrived(revisionsOf(a.batch), floor, arrival, a.onAllocated)
	}
}

// allocated takes the revisions for batch. It is called once, before Allocate returns or later.
func (a *revisionAllocator) allocated(first shard.Revision, err error) {
	a.mu.Lock()
	a.asking = noWrites
	age, overtaken := a.endWatchdogLocked()
	if overtaken && err == nil {
		a.giveUpLocked()
		err = shard.ErrNoRevision
	}
	if err == nil {
		a.flights = append(a.flights, a.newFlight(first, age))
		a.counted = countedBatch{}
	} else {
		age.written.release()
	}
	reads := a.advanceLowest(a.lowestLocked())
	a.mu.Unlock()
	confirmAll(reads)
	a.first, a.overtaken = first, false
	if err != nil {
		refuse(a.batch, nil, err)
		a.endBatch()
		return
	}
	a.advance()
}

// proposeBatch proposes the writes of batch, in the order of their revisions. It leaves those in batch that need a
// validation first.
func (a *revisionAllocator) proposeBatch() {
	a.setPrevious()
	now, next := a.r.store.slow.now(), a.first
	left := a.batch[:0]
	for _, w := range a.batch {
		w.revision, next = next, next+shard.Revision(w.revisions())
		switch {
		case a.overtaken || (w.leases != nil && a.leasesErr != nil):
			w.finish(shard.Response{Err: shard.ErrNoRevision})
		case w.validates():
			left = append(left, w)
		default:
			w.propose(now)
		}
	}
	clear(a.batch[len(left):])
	a.batch = left
	a.advance()
}

// endBatch is called when all writes of batch are proposed or refused.
func (a *revisionAllocator) endBatch() {
	a.r.proposeDeferred() // last, or a resolve could make the batch's revisions stale
	a.r.store.flightLimit.end(a.counted, false)
	clear(a.batch)
	a.previousRead.reset()
	a.recycle()
	a.mu.Lock()
	inFlight := a.state == allocatorInFlight
	a.state = allocatorRunning
	a.mu.Unlock()
	if inFlight { // else run goes on
		a.run()
	}
}

// recycle keeps the buffer of batch, whose writes were handed on, unless it is large.
func (a *revisionAllocator) recycle() {
	buffer := a.batch[:0]
	a.batch = nil
	if cap(buffer) > spareMax {
		return
	}
	a.mu.Lock()
	if a.spare == nil {
		a.spare = buffer
	}
	a.mu.Unlock()
}

// outcomeKnown is called for each write that had a revision.
func (a *revisionAllocator) outcomeKnown(revision shard.Revision) {
	a.mu.Lock()
	if landed := a.landLocked(revision); !landed && !a.onlyDecisionsLeftLocked() {
		a.mu.Unlock()
		return
	}
	reads := a.advanceLowest(a.lowestLocked())
	start := a.startLocked()
	a.mu.Unlock()
	confirmAll(reads)
	if start {
		a.run()
	}
}

// isIdle reports whether no write is on its way.
func (a *revisionAllocator) isIdle() bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.state == allocatorIdle && len(a.flights) == 0
}

// leaderChanged refuses the waiting writes that are not meant for the term of l, and all waiting
// reads. Otherwise they would wait for the outcome of writes that were proposed in an earlier term,
// which may take long.
func (a *revisionAllocator) leaderChanged(l *raftgroup.Leadership) {
	a.mu.Lock()
	for i := range a.flights {
		a.releaseLocked(&a.flights[i])
	}
	a.dissolveBacklogLocked()
	kept, refused := divide(a.waiting, func(w *write) bool { return !l.Leading || w.term != l.Term })
	reads := a.reads
	a.waiting, a.reads = kept, nil
	a.mu.Unlock()
	for _, w := range refused {
		w.finish(shard.Response{Err: a.r.notLeader()})
	}
	for _, rd := range reads {
		rd.fail(a.r.notLeader())
	}
}

// awaitWrites confirms rd once the writes of this leader with a revision up to that of rd have their
// outcome. The revision must have been allocated. So a write whose allocation is sent later need not
// be waited for. The wait ends with the term, because this leader's writes say nothing about those of
// the next one.
//
// A read of some keys at a revision passes the writes of other keys. A validation is refused instead of waiting.
func (a *revisionAllocator) awaitWrites(rd *read) {
	a.r.assertKnown(rd.awaitedRevision())
	a.mu.Lock()
	leading := a.r.leadership.Load().Leading
	wait := leading && a.lowest <= rd.awaitedRevision()
	if wait && rd.namesKeysAtRevision() {
		wait = a.mayWriteLocked(&rd.command)
	}
	refused := wait && rd.command.Validation
	if wait && !refused {
		a.reads = append(a.reads, rd)
	}
	a.mu.Unlock()
	switch {
	case !leading:
		rd.fail(a.r.notLeader())
	case refused:
		rd.fail(shard.ErrConflict)
	case !wait:
		rd.confirm()
	}
}

// newestWithoutWait returns the newest allocated revision for which awaitWrites would not wait now.
func (a *revisionAllocator) newestWithoutWait() shard.Revision {
	a.mu.Lock()
	defer a.mu.Unlock()
	return min(a.r.store.NewestRevision(), a.lowest-1)
}

// advanceLowest sets lowest, and returns the reads that need not wait any longer. mu is held.
func (a *revisionAllocator) advanceLowest(lowest shard.Revision) (ready []*read) {
	a.lowest = lowest
	a.endWatchStartLocked()
	a.publishBatchesLocked()
	if len(a.reads) == 0 {
		return nil
	}
	kept := a.reads[:0]
	for _, rd := range a.reads {
		if rd.awaitedRevision() < lowest {
			ready = append(ready, rd)
		} else {
			kept = append(kept, rd)
		}
	}
	clear(a.reads[len(kept):])
	a.reads = kept
	return ready
}

// flight is a batch that has its revisions, until all its writes have an outcome.
type flight struct {
	first, end shard.Revision // end is the one after its last
	left       int            // writes without an outcome
	counted    countedBatch
	beganAt    time.Duration // 0 on a fast network
	age        batchAge      // zero while the watchdog has it
	written    *writtenKeys

	keys   map[string]struct{} // of its writes of single keys; nil on a fast network
	behind []*write            // guarded writes of these keys, which wait for the outcomes
}

const (
	flightsMax = 8
	paceMin    = 2 * time.Millisecond // between the begins of two batches that overlap
)

// mayBeginLocked reports whether a batch of the waiting writes may begin now. If only the pace forbids it, a timer
// comes back.
func (a *revisionAllocator) mayBeginLocked() bool {
	cfg := &a.r.store.cfg
	switch {
	case len(a.waiting) == 0 && a.backlog == nil:
		return false
	case len(a.flights) == 0 || a.onlyDecisionsLeftLocked():
		return true
	case len(a.flights) >= flightsMax || !cfg.RoundTrip.IsLong():
		return false
	}
	// A flight may take several round trips, and the round trip is that of an idle network. If the pace followed
	// only that, all flights could leave in a bunch, and the next writes would wait until the first one has landed.
	pace := max(paceMin, max(cfg.RoundTrip.Times(1), a.flightTime)/flightsMax)
	wait := a.beganAt + pace - cfg.Env.Now()
	if wait > 0 && !a.pacing {
		a.pacing = true
		cfg.Env.AfterFunc(wait, a.r.store.timerQueue, a.paced)
	}
	return wait <= 0
}

func (a *revisionAllocator) paced() {
	a.mu.Lock()
	a.pacing = false
	start := a.startLocked()
	a.mu.Unlock()
	if start {
		a.run()
	}
}

// newFlight returns the flight of batch.
func (a *revisionAllocator) newFlight(first shard.Revision, age batchAge) flight {
	f := flight{first: first, end: first + shard.Revision(revisionsOf(a.batch)), left: len(a.batch), counted: a.counted,
		age: age, written: age.written}
	if a.r.store.cfg.RoundTrip.IsLong() {
		f.beganAt = a.r.store.cfg.Env.Now()
		f.keys = make(map[string]struct{}, len(a.batch))
		for _, w := range a.batch {
			f.keys[string(w.key)] = struct{}{}
		}
	}
	return f
}

// postponeBehindFlights takes the guarded writes out of batch whose keys are in flight. They would most likely lose
// the race, and take a revision for it. This precedes the read of the keys, which so sees each flight that it misses.
func (a *revisionAllocator) postponeBehindFlights() {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.batch = slices.DeleteFunc(a.batch, func(w *write) bool {
		if !w.isGuarded() || w.guard.postponed >= postponementsMax {
			return false
		}
		for i := len(a.flights) - 1; i >= 0; i-- {
			f := &a.flights[i]
			if _, inFlight := f.keys[string(w.key)]; inFlight {
				w.guard.postponed++
				w.state, f.behind = writePostponed, append(f.behind, w)
				return true
			}
		}
		return false
	})
}

// releaseLocked lets the writes behind a flight wait for the next batch.
func (a *revisionAllocator) releaseLocked(f *flight) {
	for _, w := range f.behind {
		w.state = writeWaiting
	}
	a.waiting, f.behind = append(a.waiting, f.behind...), nil
}

// landLocked notes the outcome of a revision. It reports whether that has ended a flight.
func (a *revisionAllocator) landLocked(revision shard.Revision) bool {
	for i := range a.flights {
		f := &a.flights[i]
		if revision < f.first || revision >= f.end {
			continue
		}
		f.left--
		if f.left > 0 {
			return false
		}
		a.noteFlightTimeLocked(f)
		a.releaseLocked(f)
		a.r.store.flightLimit.end(f.counted, true)
		f.written.release()
		a.flights = slices.Delete(a.flights, i, i+1)
		return true
	}
	panic(fmt.Sprintf("shard %d: revision %d has an outcome, and is not in flight", a.r.shardID, revision))
}

// noteFlightTimeLocked adjusts flightTime to a flight that has landed. It falls at once, but rises slowly, because one
// stall must not delay the next flights.
func (a *revisionAllocator) noteFlightTimeLocked(f *flight) {
	if f.beganAt != 0 {
		a.flightTime = min(a.r.store.cfg.Env.Now()-f.beganAt, a.flightTime+a.flightTime/8+paceMin)
	}
}

// lowestLocked returns what lowest has to be.
func (a *revisionAllocator) lowestLocked() shard.Revision {
	lowest := a.asking
	for i := range a.flights {
		lowest = min(lowest, a.flights[i].first)
	}
	return lowest
}

// writtenKeys has the keys that a batch may write, from its request for revisions until all its writes have an outcome.
// They let a read pass the writes of other keys. They are copies, because the memory of a write is reused after its
// reply. The allocator's lock guards them.
type writtenKeys struct {
	all    bool // they are too many, or not known
	ranges []shard.KeyRange
	memory []byte
}

var writtenKeysPool = sync.Pool{New: func() any { return new(writtenKeys) }}

// keysOfBatch returns the keys of some writes. The caller releases them.
func keysOfBatch(writes []*write) *writtenKeys {
	k := writtenKeysPool.Get().(*writtenKeys)
	for _, w := range writes {
		k.add(w)
	}
	return k
}

// writtenKeysMax bounds the time for which a read holds the allocator's lock.
const writtenKeysMax = 1024

func (k *writtenKeys) add(w *write) {
	if k.all = k.all || w.long || len(k.ranges) >= writtenKeysMax; k.all {
		return
	}
	if w.key != nil {
		k.ranges = append(k.ranges, shard.KeyRange{Start: k.copy(w.key)})
		return
	}
	var c shard.Command
	mustDecode(w.command, &c)
	written := c.WrittenKeys()
	k.all = len(written) == 0
	for _, r := range written {
		k.ranges = append(k.ranges, shard.KeyRange{Start: k.copy(r.Start), End: k.copy(r.End)})
	}
}

func (k *writtenKeys) copy(key []byte) []byte {
	if key == nil {
		return nil
	}
	k.memory = append(k.memory, key...)
	return k.memory[len(k.memory)-len(key):]
}

func (k *writtenKeys) release() {
	clear(k.ranges)
	*k = writtenKeys{ranges: k.ranges[:0], memory: k.memory[:0]}
	writtenKeysPool.Put(k)
}

// meet returns false only if a get, a scan or a batch that writes nothing names none of the keys.
func (k *writtenKeys) meet(read *shard.Command) bool {
	switch {
	case k.all || len(k.ranges) == 0:
		return k.all
	case read.Kind == shard.KindGet:
		return slices.ContainsFunc(k.ranges, shard.KeyRange{Start: read.Key}.Overlaps)
	case machine.IsLong(read):
		return true
	}
	named := read.Footprint()
	return slices.ContainsFunc(k.ranges, named.Names)
}

// mayWriteLocked reports whether a write on its way may change what a read returns at its revision.
func (a *revisionAllocator) mayWriteLocked(read *shard.Command) bool {
	for i := range a.flights {
		if f := &a.flights[i]; f.first <= read.Revision && f.written.meet(read) {
			return true
		}
	}
	return a.asking <= read.Revision && a.watchdog.written.meet(read)
}
