package replica

import (
	"errors"
	"time"

	"github.com/kiloraft/kiloraft/internal/planted"
	"github.com/kiloraft/kiloraft/raftgroup"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/shard/machine"
)

// allocationsMax bounds the revisions that are allocated for one write because the earlier
// ones were stale when they were applied. After that its caller gets ErrDropped.
const allocationsMax = 8

// plainHeadBytes is room for the plain write of a guarded one without its value, if the key has a usual length.
const plainHeadBytes = 128

// write is one write between Execute and its reply. The memory is reused after that, so no pointer
// to it may be kept.
type write struct {
	r            *Replica
	id           uint64
	reply        func(shard.Response)
	command      []byte
	key          []byte // of a put, a delete or a guarded write, in command; nil for other writes
	previous     previousValue
	guard        guard
	leaving      bool       // its allocation; see removeFailing
	leases       *putLeases // nil if no put names a lease
	op           shard.OpID
	bytes        int    // taken from the budget
	budgeted     bool   // false in the system keyspace
	epochVersion uint64 // of the epoch that the attempt is meant for
	term         uint64 // that the attempt is meant for
	allocations  int    // of revisions, so far; always 0 in the system keyspace
	hasRevision  bool   // has a revision and no outcome yet
	revision     shard.Revision
	transaction  *transaction  // nil for a write within one shard
	blockedUntil time.Duration // see blockedQueue; with age
	age          shard.AttemptID

	// When the write came to each stage, for slowRequests.
	arrivedAt, waitedAt, preparingAt, allocatingAt, proposedAt, appliedAt time.Duration

	stream     *Stream // nil if the request belongs to no stream
	prev, next *write  // on the stream; under its lock

	header      machine.Header // for the next proposal
	headerBytes [machine.HeaderBytesMax + plainHeadBytes]byte
	proposal    raftgroup.Proposal
}

// newWrite returns a write for the pool. The method value is bound once for all uses.
func newWrite() any {
	w := new(write)
	w.proposal.Done = w.done
	return w
}

func (s *Store) write(r *Replica, q *shard.Request, c *shard.Command, st *Stream, reply func(shard.Response)) {
	bytes := writeBytes(q, c)
	// Writes to the system keyspace are accepted even if the budget is used up. The writes that
	// use it up may be waiting for revisions, and so for a write to the system keyspace: the one
	// that advances the upper bound of revisions.
	// Nor does what ends the parts of transactions depend on it: the writes may be waiting for that.
	budgeted := !c.System() && c.Kind != shard.KindResolve && c.Kind != shard.KindFence
	if budgeted && !s.writeBudget.take(bytes) {
		s.fail(q.ID, shard.ErrBusy, reply)
		return
	}
	s.stats.write(c)
	r.tracker.CountWrite(c, len(q.Command))
	w := s.writePool.Get().(*write)
	w.r, w.id, w.reply, w.command = r, q.ID, reply, q.Command
	w.bytes, w.budgeted, w.epochVersion, w.term, w.allocations = bytes, budgeted, q.Target.EpochVersion, q.Target.Term, 0
	w.op, w.transaction, w.leases = c.Op, nil, newPutLeases(c)
	w.blockedUntil = 0
	if c.Kind == shard.KindPut || c.Kind == shard.KindDelete {
		w.key = c.Key
	}
	w.setGuard(c)
	w.arrivedAt, w.waitedAt, w.preparingAt, w.allocatingAt, w.proposedAt, w.appliedAt = s.slow.now(), 0, 0, 0, 0, 0
	w.proposal.Cancelled.Store(false)
	if st != nil && !st.add(w, c.Retry) {
		w.finish(shard.Response{Err: shard.ErrDropped})
		return
	}
	if c.System() {
		w.proposedAt = w.arrivedAt
		w.propose(0)
		return
	}
	switch {
	case c.Kind == shard.KindBatch && !c.Within(r.descriptor.Load().Span):
		s.beginTransaction(w, c)
	case c.Kind == shard.KindPrepare && r.splitting.Load() && !r.hasPart(c.Transaction.Attempt):
		w.finish(shard.Response{Err: shard.ErrConflict}) // it ends its other parts, for which another split may wait
	case c.Kind == shard.KindPrepare && !r.admitsPart(len(q.Command)), c.Kind == shard.KindFence && s.transactions.coordinates(c.Transaction.Attempt):
		w.finish(shard.Response{Err: shard.ErrBusy})
	case c.Kind == shard.KindResolve && c.Revision != 0 && r.blocked.deferResolve(w, c.Transaction.Attempt):
	case c.HasRanges():
		w.checkWidth(c)
	case w.leases != nil && isUnconditional(c) && r.allocator.isIdle():
		w.checkLeasesEarly()
	default:
		w.enter()
	}
}

// enter lets the write wait until no transaction blocks it, and proposes it then.
func (w *write) enter() {
	if t := w.transaction; t != nil && !t.deciding {
		t.begin() // it has waited in its own shard, before it held anything
		return
	}
	if w.r.parts.Load() != nil && w.blockable() && w.r.blocked.addWrite(w) {
		return
	}
	switch shard.Kind(w.command[0]) {
	case shard.KindPrepare, shard.KindResolve, shard.KindFence:
		if w.proposedAt = w.arrivedAt; w.waitedAt != 0 {
			w.proposedAt = w.r.store.slow.now()
		}
		w.propose(0)
	default:
		w.r.allocator.add(w)
	}
}

// blockable reports whether a part of a transaction may block the write. What ends parts waits for none.
func (w *write) blockable() bool {
	kind := shard.Kind(w.command[0])
	return kind != shard.KindResolve && kind != shard.KindFence
}

// giveWay refuses a transaction that an older one blocks.
func (w *write) giveWay() {
	if w.transaction != nil {
		w.transaction.again()
		return
	}
	w.finish(shard.Response{Err: shard.ErrConflict})
}

// partBytesMax bounds the parts of one shard, which are in memory.
const partBytesMax = 16 << 20

// admitsPart reports whether a part of n bytes may be added.
func (r *Replica) admitsPart(n int) bool {
	if parts := r.parts.Load(); parts != nil {
		for _, p := range *parts {
			n += p.Bytes()
		}
	}
	return n <= partBytesMax
}

// hasPart reports whether an attempt has left a part here: its coordinator has lost the answer.
func (r *Replica) hasPart(a shard.AttemptID) bool {
	s, _ := r.State()
	return s.Part(a) != nil
}

// tombstoneBytes is the most that the tombstone of one key of a delete-range takes in the storage
// batch. Without this charge, delete-ranges over the longest keys could share an entry whose batch
// is too large for any replica to commit.
const tombstoneBytes = shard.KeyBytesMax + 64

// writeBytes returns what a write takes from the budget: the bytes of its command, and for a
// delete-range those of the tombstones that it becomes.
func writeBytes(q *shard.Request, c *shard.Command) int {
	n := len(q.Command)
	if c.Kind == shard.KindDeleteRange {
		n += int(c.Limit) * tombstoneBytes
	}
	return n
}

// propose hands the write to its group, in the term that the attempt is meant for and in no
// other. Otherwise a delayed attempt could enter the log after a later attempt of the same
// operation, and take effect twice (package router).
func (w *write) propose(rev shard.Revision) {
	if w.proposal.Cancelled.Load() {
		w.finish(shard.Response{Err: shard.ErrDropped})
		return
	}
	w.revision = rev
	w.header.Revision, w.header.EpochVersion = rev, w.epochVersion
	w.proposal.Header = w.r.store.appendHeader(w.headerBytes[:0], w.header)
	w.proposal.Body = w.command
	if w.guard.plain = w.isGuarded() && w.header.HasPrevious; w.guard.plain {
		w.proposal.Header, w.proposal.Body = w.appendPlain(w.proposal.Header)
	}
	w.header = machine.Header{} // what the leader has found out holds for this revision only
	w.proposal.Term = w.term
	if planted.On(planted.ProposedInLaterTerm) {
		w.proposal.Term = w.r.Leadership().Term
	}
	if err := w.r.group.Propose(&w.proposal); err != nil {
		w.finish(shard.Response{Err: w.r.withAddress(err)})
		return
	}
	if planted.On(planted.AckBeforeQuorum) && shard.Kind(w.command[0]) == shard.KindPut {
		w.reply(shard.Response{ID: w.id, Result: shard.Result{Revision: rev}})
		w.reply = func(shard.Response) {}
	}
}

// done is the proposal's Done. It runs on the group's turn.
func (w *write) done(res raftgroup.Result, err error) {
	if err == nil {
		w.appliedAt = w.r.applyBegan
	}
	switch {
	case err != nil:
		w.finish(shard.Response{Err: w.r.withAddress(err)})
	case errors.Is(res.Err, machine.ErrStaleRevision):
		w.reallocate()
	case errors.Is(res.Err, machine.ErrBlocked):
		w.allocations = 0
		w.repeat(w.enter)
	case w.transaction != nil:
		w.transaction.decided(&res)
	case res.Err != nil:
		w.finish(shard.Response{Err: w.redirect(res.Err)})
	case w.guard.plain:
		w.finish(shard.Response{Result: heldResult(res.Revision)})
	default:
		w.finish(shard.Response{Result: resultOf(&res)})
	}
}

// resultOf returns a write's outcome for its caller. The machine returns that of a batch and
// of a delete-range as a whole.
func resultOf(res *raftgroup.Result) shard.Result {
	if detail, ok := res.Detail.(*shard.Result); ok {
		return *detail
	}
	return shard.Result{Revision: res.Revision, Found: res.Found, Value: res.Data}
}

// redirect completes the WrongShardError of a write that a split has overtaken in the log. It adds
// the shard that has the key now. The caller gets the descriptors and leaders of parent and
// child in one answer, and does not have to ask the directory.
func (w *write) redirect(err error) error {
	var wrong *shard.WrongShardError
	var c shard.Command
	if !errors.As(err, &wrong) || shard.DecodeCommand(w.command, &c) != nil {
		return err
	}
	return w.r.store.wrongShard(w.r.shardID, w.r, &c)
}

// reallocate lets the write wait for another revision.
func (w *write) reallocate() {
	if w.allocations >= allocationsMax {
		w.finish(shard.Response{Err: shard.ErrDropped})
		return
	}
	w.r.store.stats.reallocations.Add(1)
	w.repeat(func() { w.r.allocator.add(w) })
}

// repeat goes on with a write that was refused when it was applied. That takes a step of its own: on the
// group's turn the allocation would be sent before the other writes of the entry have their
// outcome.
func (w *write) repeat(step func()) {
	r, hadRevision := w.r, w.hasRevision
	w.hasRevision = false
	r.store.cfg.DiskPool.Submit(step)
	if hadRevision {
		r.allocator.outcomeKnown()
	}
}

// releaseRevision is called when the outcome of a write's revision is known, and the write goes on without it.
func (w *write) releaseRevision() {
	if w.hasRevision {
		w.hasRevision = false
		w.r.allocator.outcomeKnown()
	}
}

// finish replies. w must not be used afterwards.
func (w *write) finish(p shard.Response) {
	r, s, hadRevision, kind := w.r, w.r.store, w.hasRevision, shard.Kind(w.command[0])
	if t := w.transaction; t != nil {
		t.ended(p.Err)
		w.transaction, kind = nil, shard.KindDecide // also if it did not come to that
	}
	if w.stream != nil {
		w.stream.remove(w)
	}
	p.ID = w.id
	if p.Err != nil {
		s.stats.failed(p.Err)
	}
	s.slow.finished(r, kind, p.Err,
		stage{"queue", w.arrivedAt}, stage{"blocked", w.waitedAt}, stage{"prepare", w.preparingAt}, stage{"revision", w.allocatingAt}, stage{"quorum", w.proposedAt}, stage{"apply", w.appliedAt})
	w.reply(p)
	if w.budgeted {
		s.writeBudget.release(w.bytes)
	}
	w.r, w.reply, w.command, w.hasRevision = nil, nil, nil, false
	w.key, w.leases, w.header = nil, nil, machine.Header{}
	w.previous, w.guard = previousValue{}, guard{}
	w.proposal.Header, w.proposal.Body = nil, nil
	s.writePool.Put(w)
	if hadRevision {
		r.allocator.outcomeKnown()
	}
}
