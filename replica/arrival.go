package replica

import (
	"github.com/kiloraft/kiloraft/raftgroup/rollcall"
	"github.com/kiloraft/kiloraft/shard"
)

// # The simple case
//
// A batch asks for its revisions, and a roll call confirms the oracle afterwards (package revision). That takes as long
// as the batch's replication, and the next batch waits for both.
//
// # The rule
//
// A write must follow only the writes that were acknowledged before it began. So it is enough that the oracle had no
// successor at some moment after that, however long before the allocation. Each write notes what can prove this
// (rollcall.Arrival):
//
//   - A node that passes a write on includes a voucher. Two nodes are a quorum of three, so that needs no message.
//   - Any other write notes the number of the next roll call. Between zones it waits for the answer before it joins a
//     batch, so that it delays no other write. A transaction lets the call overlap with its prepares.
//
// The allocation checks the arrivals, and makes a roll call if they prove nothing. So the waits decide only how long a
// write takes.
//
// # What breaks
//
// The oracle may have been deposed since the arrival, and its successor has allocated larger revisions. To clients that
// looks like a write that got its revision on arrival, and was slow. But a leader waits for such a write before it
// closes its shard, and it has not waited for this one. So the revision must be above all closed revisions (revision_floor.go).
// Where the node does not know them, the write needs a later arrival: once the oracle is confirmed for a moment after a
// revision was closed, its next revision is above that one.
//
// A write may still get a revision below the start of a watch that began after it, as a slow write may.

// arrive notes the arrival of a write that its leader has admitted.
func (w *write) arrive(q *shard.Request, st *Stream) {
	var voucher shard.Voucher
	// A voucher may be older than a revision that an earlier leader has closed.
	if st != nil && st.trusted && w.r.isInformed() {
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
