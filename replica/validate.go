package replica

import (
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/internal/env"
	"github.com/kiloraft/kiloraft/raftgroup/rollcall"
	"github.com/kiloraft/kiloraft/shard"
)

// validation reads the shards that the transactions at the end of a batch do not write. It ends the batch.
//
// # The simple case
//
// Each shard of a transaction keeps a part, and so logs a prepare and a resolve (transaction.go).
//
// # What breaks
//
// "Put data if lock is mine" only compares the lock. Still the lock's shard would log two entries for each such write,
// and block the lock meanwhile.
//
// # The rule
//
// A shard in which neither list writes needs no part. The transaction takes effect at its revision R, so it is enough
// to read that share at R-1. That is its validation, as in optimistic concurrency control. A read at a revision stays
// true for ever, whoever leads the shard later (read_at_revision.go).
//
//	coordinator                     shards that are written      shards that are only read
//	KindPrepare               ->    keep a part
//	allocate revision R
//	KindEvaluate at R-1       ------------------------------->   answer or refuse, without a wait
//	KindDecide at R
//
// A transaction that writes only in the anchor's shard has no parts. It is one entry, and leaves no decision.
//
// Invariant: a decision is proposed at R only with answers that were read at R-1. So the validation is a stage of the
// allocator, and is repeated with each new revision. For example, if revision 10 turns out stale and the write gets
// 15, the answers from 9 are void, because the lock may have changed at 12.
//
// # What breaks: writes no longer wait for the transaction
//
// Suppose that "put data if lock is mine" has revision 10, and is not applied yet. Another client takes the lock at
// revision 11, and then reads the data. A part would have held the lock until the data was written. Without one, the
// read could return the old data, and the former holder of the lock would write after it.
//
// Invariant: if a decision takes effect at R, then a read of its keys sees it if the read arrives after a revision
// above R was allocated.
//
//   - In other shards its parts see to that. In the anchor's shard, a read of the latest state waits from the moment
//     at which the leader knows R. It also waits for the writes ahead of the decision, which may read them.
//   - A read must not wait for the meta shard. If it arrives while the batch does, it goes on, and the batch's
//     transactions give up their revisions.
//   - No revision above R may be older than the request for R. A deposed oracle would break that (arrival.go), so the
//     oracle is confirmed beside the validation. In return, such a transaction needs no roll call before it.
//
// # What breaks: the anchor's shard waits for other shards
//
// Revisions enter a log in order, so the anchor's next batch waits for the validation.
//
//   - The transactions take the last revisions of their batch, whose other writes are replicated meanwhile. The next
//     batch then overlaps the decisions. So a write usually waits for a validation or a replication, and not for both.
//   - A validation waits for no write and no part, because such waits would form chains and circles across shards. It
//     is refused if one of its keys may still be written below R (write_pipeline.go).
//   - After a refusal, an error or closed.Tracker.Patience, the transaction gives up R and prepares these shards after
//     all. So it does if resolves make its revision stale twice. A shard that was late, or had a wide range to read, is
//     prepared by all transactions of the node until it has answered again (lateShards). So a shard without a quorum
//     holds up one batch of other writes, and not each.
//   - Between sites nothing is validated, because batches follow each other there within a fraction of a round trip.
type validation struct {
	a *revisionAllocator

	mu        sync.Mutex // guards what follows, and the answers of the transactions until the validation has ended
	missing   int        // answers
	confirmed bool       // the oracle had no successor when it allocated the revisions
	timer     env.Timer  // nil until all questions are sent
	ended     bool
}

// chooseValidated notes the shares that get no part. An attempt after a conflict holds all its keys, so that it cannot
// starve.
func (t *transaction) chooseValidated() {
	s := t.w.r.store
	if t.conflicts > 0 || t.large || t.w.long || s.cfg.RoundTrip.IsLong() || !s.gate.IsActive(clusterversion.V16) {
		return
	}
	for i := range t.others {
		share := &t.others[i]
		if !share.MayWrite() && len(t.validated) < sharesInFlightMax && !s.transactions.late.has(share.Span) {
			t.validated = append(t.validated, i)
		}
	}
}

// isValidated reports whether one of the other shares gets no part.
func (t *transaction) isValidated(share int) bool {
	_, found := slices.BinarySearch(t.validated, share)
	return found
}

// validates reports whether the write is a decision that needs a validation.
func (w *write) validates() bool { return w.transaction != nil && len(w.transaction.validated) > 0 }

// putValidatingLast orders batch, and returns the number of its writes that need a validation.
func (a *revisionAllocator) putValidatingLast() int {
	if !slices.ContainsFunc(a.batch, (*write).validates) {
		return 0
	}
	others, validating := divide(a.batch, (*write).validates)
	a.batch = append(append(a.batch[:0], others...), validating...)
	return len(validating)
}

// onlyDecisionsLeftLocked reports whether the next batch may overlap the one in flight, because that has no more writes
// left than it had decisions.
func (a *revisionAllocator) onlyDecisionsLeftLocked() bool {
	return len(a.flights) == 1 && a.flights[0].left <= a.flights[0].age.validating
}

// validate reads the shares without parts of the writes that are left in batch.
func (a *revisionAllocator) validate() {
	if len(a.batch) == 0 {
		a.endBatch()
		return
	}
	s, v := a.r.store, &validation{a: a}
	if a.wasPassedByRead() {
		v.end()
		return
	}
	now := s.slow.now()
	v.missing = 1
	for _, w := range a.batch {
		w.moveTo(writeValidating, now)
		v.missing += len(w.transaction.validated)
	}
	var vouched []shard.NodeID
	for _, w := range a.batch {
		t, bytes := w.transaction, new(atomic.Int64)
		bytes.Store(t.answerBytes.Load())
		for _, i := range t.validated {
			share := &t.others[i]
			t.answers[i] = shareAnswer{}
			c := shard.Command{Kind: shard.KindEvaluate, Compares: share.Compares, Then: share.Then, Else: share.Else,
				Revision: w.revision - 1, Validation: true}
			s.sendValidation(&c, &vouched, func(res shard.Result, err error) {
				v.answered(func() { t.answers[i].take(*share, res, err, bytes) })
			})
		}
	}
	a.confirmOracle(func(confirmed bool) { v.answered(func() { v.confirmed = confirmed }) })
	v.update(func() {
		v.timer = s.cfg.Env.AfterFunc(s.closed.Patience(), s.timerQueue, func() { v.update(func() { v.missing = 0 }) })
	})
}

// sendValidation keeps none of the command's slices, because the answer may follow the end of the transaction. A leader
// on another node gets a voucher, which spares it a roll call. vouched has the nodes that have one.
func (s *Store) sendValidation(c *shard.Command, vouched *[]shard.NodeID, done func(shard.Result, error)) {
	if r := s.replicas.covering(c); r != nil {
		switch l := r.leadership.Load(); {
		case l.Leading:
			r.executeOwn(c, func(p shard.Response) { done(p.Result.Clone(), p.Err) })
			return
		case l.Node != 0 && l.Node != s.cfg.Node && !slices.Contains(*vouched, l.Node):
			*vouched = append(*vouched, l.Node)
			s.cfg.Vouch(l.Node)
		}
	}
	s.cfg.Shards.Do(*c, 2*s.closed.Patience(), done)
}

// confirmOracle finds out whether the oracle had no successor when it allocated the revisions of batch.
func (a *revisionAllocator) confirmOracle(done func(confirmed bool)) {
	term := a.unconfirmedTerm
	if term == 0 {
		done(true)
		return
	}
	need := rollcall.Need{Revision: a.batch[len(a.batch)-1].revision}
	answered := func(confirmed uint64, err error) { done(err == nil && confirmed == term) }
	if meta, here := a.r.store.replicas.get(shard.MetaID); !here || meta.ConfirmLeadershipFor(need, answered) != nil {
		done(false)
	}
}

func (v *validation) answered(note func()) {
	v.update(func() {
		note()
		v.missing--
	})
}

// update makes a change unless the validation has ended, and ends it if nothing is left to wait for.
func (v *validation) update(change func()) {
	v.mu.Lock()
	if v.ended {
		v.mu.Unlock()
		return
	}
	change()
	ended := v.missing == 0 && v.timer != nil
	v.ended = ended
	v.mu.Unlock()
	if ended {
		v.timer.Stop()
		v.noteLateShards()
		v.end()
	}
}

func (v *validation) noteLateShards() {
	s := v.a.r.store
	for _, w := range v.a.batch {
		for _, i := range w.transaction.validated {
			if t := w.transaction; !t.answers[i].known || errors.Is(t.answers[i].err, shard.ErrRangeTooWide) {
				s.transactions.late.add(t.others[i].Span, s.cfg.Env.Now())
			}
		}
	}
}

// end proposes each decision, or gives up its revision.
func (v *validation) end() {
	s := v.a.r.store
	now := s.slow.now()
	for _, w := range v.a.batch {
		t := w.transaction
		lacksAnswer := func(i int) bool { return !t.answers[i].known || t.answers[i].err != nil }
		switch lost := t.lostShare(); {
		case v.confirmed && lost != nil:
			w.repeat(func() { t.lose(lost) })
		case !v.confirmed || slices.ContainsFunc(t.validated, lacksAnswer):
			w.repeat(t.prepareValidated)
		default:
			addTo(&s.stats.Validations, 1)
			t.encodeDecision()
			w.propose(now)
		}
	}
	v.a.endBatch()
}

// prepareValidated lets the attempt go on with a part in each shard.
func (t *transaction) prepareValidated() {
	addTo(&t.w.r.store.stats.ValidationsRefused, 1)
	shares := t.validated
	for _, i := range shares {
		t.answers[i] = shareAnswer{}
	}
	t.validated, t.deciding, t.w.state = nil, false, writePreparing
	t.w.endPrecedence()
	t.w.startCall()
	t.ask(false, t.decide, shares...)
}

// meetValidations returns the revision up to which a read of the latest state has to wait for writes, or 0. It may
// void the validations of a batch that waits for the meta shard.
func (a *revisionAllocator) meetValidations(rd *read) (awaited shard.Revision) {
	c := &rd.command
	if !a.hasValidations.Load() || !mayRead(c, shard.UserSpan()) {
		return 0
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	if dog := &a.watchdog; dog.validating > 0 && dog.written.meet(c) {
		dog.passed = true
	}
	for i := range a.flights {
		if f := &a.flights[i]; f.age.written != nil && f.written.meet(c) { // else the watchdog has it
			awaited = f.end - 1
		}
	}
	return awaited
}

// wasPassedByRead reports whether a read has voided the validations of batch, which is the last flight.
func (a *revisionAllocator) wasPassedByRead() bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.flights[len(a.flights)-1].age.passed
}

// validatedKeysMax bounds the keys in the ranges of a validation, which then takes a few milliseconds. It is below the
// bound of a prepare, so only that decides whether a transaction is refused.
const validatedKeysMax = 10_000

// validate serves a validation.
func (rd *read) validate() {
	if !rd.command.HasRanges() {
		rd.readAtRevision()
		return
	}
	k := &widthCheck{r: rd.r, left: validatedKeysMax}
	k.start(&rd.command, func() {
		if k.err != nil || k.left < 0 {
			rd.fail(shard.ErrRangeTooWide)
			return
		}
		rd.readAtRevision()
	})
}

// lateShards has the shards that have let a validation wait. It is only advice.
type lateShards struct {
	count atomic.Int32 // is loaded without mu

	mu    sync.Mutex
	since map[string]time.Duration // by the start of the span
}

const (
	lateShardsMax = 4096        // bounds what splits and merges leave behind
	lateTimeMin   = time.Second // bounds how often a slow shard holds up a batch
)

func (l *lateShards) add(span shard.Span, now time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.since == nil || len(l.since) == lateShardsMax {
		l.since = make(map[string]time.Duration)
	}
	l.since[string(span.Start)] = now
	l.count.Store(int32(len(l.since)))
}

func (l *lateShards) has(span shard.Span) bool {
	if l.count.Load() == 0 {
		return false
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	_, late := l.since[string(span.Start)]
	return late
}

// prepared is called when a shard has answered a prepare.
func (l *lateShards) prepared(span shard.Span, e env.Env) {
	if l.count.Load() == 0 {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if since, late := l.since[string(span.Start)]; late && e.Now()-since >= lateTimeMin {
		delete(l.since, string(span.Start))
		l.count.Store(int32(len(l.since)))
	}
}
