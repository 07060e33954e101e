package replica

// A write goes through a pipeline of steps, and no step waits for the next.
//
// # The simple case
//
// The leader asks the oracle for a revision, proposes the command with it, and answers when the entry is applied.
//
// # What breaks
//
// That costs each write a round trip to the meta shard's leader and an entry, so the writes of a replica share both. But an
// allocation must not serve a write that arrived after it was sent. In the meantime a write on another node may have got
// a larger revision and been acknowledged, and revisions would not be in real-time order.
//
// # The rule
//
// A replica has one batch of writes at a time, which takes all that wait unless the node is overloaded
// (backlog_write.go). The next batch begins when all earlier writes have
// their outcome. One step at a time owns the batch, so writes enter the log in the order of their revisions. The batch
// goes through the stages of revisionAllocator.advance.
//
//	Store.write
//	    v                               the screen (screen.go) and claims (claims.go) have no states
//	writeArrived ----> writePreparing   a transaction over several shards (transaction.go)
//	    v                  |
//	write.enter <----------+
//	    |       <----> writeBlocked     a part of a transaction, or a precedence, has one of its keys (blocked.go)
//	    |       <----> writeConfirming  the oracle is on this node, and no voucher confirms it (arrival.go)
//	    v
//	writeWaiting <---> writePostponed   it is guarded, and an earlier write without an outcome has its key (guard.go)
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
// Writes to the system keyspace, those of a restore, and those that begin or end a part, take no revision. They skip writeWaiting
// and writeAllocating. The request for a reservation of keys is answered in writeWaiting (key_reservation.go).
//
// # Several batches in flight
//
// Between distant nodes a write would wait half a round trip for the batch before it. So if the round trip is long, the next
// batch may begin when the last one is proposed: an eighth of the round trip after that one began, and with at most eight in
// flight (flights.go). On a fast network it waits, because large batches cost less CPU, unless only validated decisions
// are left. Still one batch at a time allocates and proposes. Two arguments need care:
//
//   - What the leader reads of a key may be overwritten by a batch in flight. So a batch that overlaps another has no
//     Header.Previous, and its guarded writes enter the log whole.
//   - Reads at a revision wait for all batches in flight: lowest is that of the oldest.

// writeState says where a write is. Only the step that holds the write changes it, before it passes the write on.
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
	stageReadGuarded             // read the keys, if a write is guarded (guard.go)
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
