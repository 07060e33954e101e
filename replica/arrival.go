package replica

import (
	"fmt"
	"sync/atomic"

	"github.com/kiloraft/kiloraft/raftgroup/rollcall"
	"github.com/kiloraft/kiloraft/shard"
)

// arrive notes the arrival of a write that its leader has admitted. The arrival can prove that the oracle still led,
// and so spares the write a round trip.
//
// # The simple case
//
// A batch asks for its revisions, and a roll call confirms the oracle afterwards (package revision). That takes as long
// as the batch's replication, and the next batch waits for both.
//
// But a write must follow only the writes that were acknowledged before it began. So it is enough that the oracle had
// no successor at some moment after that, however long before the allocation. Each write notes what can prove this
// (rollcall.Arrival):
//
//   - A node that passes a write on includes a voucher. For example, nodes A, B and C have the meta shard, and A leads
//     both it and the write's shard. With B's voucher, two of the three follow A, so that needs no message.
//   - Any other write notes the number of the next roll call. Between zones it waits for the answer before it joins a
//     batch, so that it delays no other write. A transaction lets the call overlap with its prepares.
//
// The allocation checks the arrivals, and makes a roll call if they prove nothing. So the waits decide only how long a
// write takes.
//
// # What breaks
//
// The oracle may have been deposed since the arrival. For example, its next revision is 85, and its successor has
// allocated up to 90. To clients that looks like a write that got revision 85 on arrival, and was slow. But a leader
// waits for such a write before it closes its shard up to 90, and it has not waited for this one. A running watch, a
// backup, a standby, the end of a lease and a read at 90 all rely on the closed revision, and would miss the write.
//
// # The rule
//
// Invariant: a write's revision is above every revision up to which a leader has closed its keys.
//
//   - This leader closes its shard only up to revisions that its node knows (assertKnown). So it asks for revisions
//     above the newest of these, the floor: 90 in the example. A deposed oracle has none above a successor's, and then
//     needs the roll call, which fails.
//   - The node may not know how far an earlier leader, or that of a merged neighbour, has closed the keys. So after it
//     has taken them over, it accepts no voucher until it is informed: it has learned the newest revision from a
//     confirmed oracle (knowsClosedRevision).
//   - Nor does it know how far other nodes have closed their shards. So unless informed leaders on this node have all
//     parts of a transaction, that needs a roll call once the parts exist.
//
// In the last two cases the write gets a later arrival. Once the oracle is confirmed for a moment after a revision was
// closed, its next revision is above that one.
//
// The revision is also above all that the write's client has seen, because a retry looks for its first attempt only
// there. A write may still get a revision below the start of a watch that began after it, as a slow write may
// (watch_start.go).
func (w *write) arrive(q *shard.Request, st *Stream) {
	var voucher shard.Voucher
	// A voucher may be older than a revision that an earlier leader has closed.
	if st != nil && st.trusted && w.r.knowsClosedRevision() {
		voucher = shard.Voucher{Node: q.VoucherNode, Epoch: q.VoucherEpoch}
	}
	w.arriveWith(voucher)
}

// arriveWith lets the write arrive now. The voucher may be zero.
func (w *write) arriveWith(voucher shard.Voucher) {
	s := w.r.store
	w.arrival, w.needsCall = s.cfg.Revisions.Arrive(voucher), false
	if w.arrival.IsZero() || !s.cfg.RoundTrip.CrossesZones() {
		return
	}
	meta, here := s.replicas.get(shard.MetaID)
	if !here || !meta.leadership.Load().Leading {
		return
	}
	d := meta.descriptor.Load()
	hasVouched := func(node shard.NodeID) bool {
		return node == s.cfg.Node || (node == voucher.Node && voucher.Epoch != 0)
	}
	switch {
	case rollcall.IsQuorum(d, hasVouched): // the voucher is enough
	case countVoters(d) > vouchingVotersMax && !s.cfg.RoundTrip.IsLong():
		w.arrival = rollcall.Arrival{}
	default:
		w.arrival, w.needsCall = s.cfg.Revisions.Arrive(shard.Voucher{}), true
	}
}

// vouchingVotersMax is the number of voters up to which a voucher makes a quorum. With more, all writes need a call.
// Then they had better share that of their batch, which takes less CPU, unless the round trip is long.
const vouchingVotersMax = 3

func countVoters(d *shard.Descriptor) (n int) {
	for _, r := range d.Replicas {
		if r.Role != shard.Learner {
			n++
		}
	}
	return n
}

// joinBatch hands the write to the allocator, after its roll call if it needs one. Later writes may overtake it.
func (w *write) joinBatch() {
	if !w.needsCall || w.validates() {
		w.r.allocator.add(w)
		return
	}
	w.state, w.needsCall = writeConfirming, false
	w.r.store.cfg.Revisions.Confirm(func(err error) {
		if err != nil {
			w.finish(shard.Response{Err: err})
			return
		}
		w.state, w.confirmedAt = writeArrived, w.r.store.slow.now()
		w.enter() // a part may have come to block it meanwhile
	})
}

// startCall spares a write the wait in joinBatch, because it waits a round trip for something else anyway.
func (w *write) startCall() {
	if w.needsCall {
		w.needsCall = false
		w.r.store.cfg.Revisions.Confirm(func(error) {})
	}
}

// arrival returns that of all writes of the batch. Any arrival will do for the last ones, whose validation confirms
// this node's oracle afterwards (validate.go).
func (a *revisionAllocator) arrival(validating int) rollcall.Arrival {
	all := a.batch[0].arrival
	for _, w := range a.batch[1:max(len(a.batch)-validating, 1)] {
		all = all.Join(w.arrival)
	}
	if validating == 0 || all.IsZero() {
		return all
	}
	if a.unconfirmedTerm = a.r.store.oracleTerm(); a.unconfirmedTerm == 0 {
		return rollcall.Arrival{}
	}
	return all
}

// oracleTerm returns the term in which this node leads the meta shard, or 0.
func (s *Store) oracleTerm() uint64 {
	if meta, here := s.replicas.get(shard.MetaID); here {
		if l := meta.leadership.Load(); l.Leading {
			return l.Term
		}
	}
	return 0
}

// assertKnown panics unless the node knows a revision up to which this leader closes its shard. It is called where a
// closed revision is published, and before the leader waits for its writes: those that it does not wait for rely on the
// floor. No write has InitialRevision, so nobody needs to know that.
func (r *Replica) assertKnown(closed shard.Revision) {
	if known := r.store.NewestRevision(); closed > max(known, shard.InitialRevision) {
		panic(fmt.Sprintf("shard %d is closed up to revision %d, and its node knows only %d", r.shardID, closed, known))
	}
}

// takeOvers numbers the moments at which a leader on this node has begun a term, or has got another descriptor.
type takeOvers struct {
	last atomic.Uint64
	// informed is the last one after which a confirmed oracle has told the node the newest revision.
	informed atomic.Uint64
}

// inform is called on the queue of the closed.Tracker, when the node knows a revision that was the newest after a
// takeover.
func (t *takeOvers) inform(takeOver uint64) { t.informed.Store(max(t.informed.Load(), takeOver)) }

// noteTakeOver is called before the leader admits writes in its new term or span.
func (r *Replica) noteTakeOver() { r.takeOver.Store(r.store.takeOvers.last.Add(1)) }

// knowsClosedRevision reports whether the node has asked the oracle since this replica became the leader of its present
// span. For example, the old leader has told a watch that revision 90 is complete, and this node knows only 80. A
// deposed oracle could still give a write revision 85, which the watch would miss.
func (r *Replica) knowsClosedRevision() bool {
	return r.takeOver.Load() <= r.store.takeOvers.informed.Load()
}

// leadsPart reports whether an informed leader on this node has the part of a transaction in the shard of a key.
func (s *Store) leadsPart(key []byte, attempt shard.AttemptID) bool {
	r := s.replicas.covering(&shard.Command{Kind: shard.KindGet, Key: key})
	if r == nil {
		return false
	}
	state, _ := r.State()
	l := r.leadership.Load()
	return state.Part(attempt) != nil && l.Leading && l.Term == state.AppliedTerm && r.knowsClosedRevision()
}

// newestSeen returns the newest revision that the clients of the batch have seen.
func (a *revisionAllocator) newestSeen() (newest shard.Revision) {
	for _, w := range a.batch {
		newest = max(newest, w.seen)
	}
	return newest
}
