package revision

import (
	"cmp"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/kiloraft/kiloraft/internal/require"
	"github.com/kiloraft/kiloraft/raftgroup/rollcall"
	"github.com/kiloraft/kiloraft/replica"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/shard/role"
)

// Invariants:
//
//   - An answer has only what the stored record covers: its compacted revision, and revisions up to its bound.
//   - A call is answered from the state of one term, whose leader was confirmed after the call was made, or after its
//     writes began. Only a compaction that a write has carried out needs no confirmation.
//   - An arrival confirms a call for revisions only if these are above the call's floor.
//   - One write of a term is in flight at a time. Calls are parked only while one is.

const (
	defaultAdvanceBy = 100
	// oracleWaitingMax bounds the calls that wait. A node has one request in flight, and
	// each client that scans at a new revision has another.
	oracleWaitingMax = 1 << 16
)

// OracleConfig configures a node's Oracle.
type OracleConfig struct {
	// Meta returns this node's replica of the meta shard, if it has one.
	Meta func() (Meta, bool)
	// Now reads a monotonic clock. Only the size of advances depends on it.
	Now func() time.Duration
	// AdvanceBy is the number of revisions by which the upper bound is advanced, unless calls need more.
	// Tests set it. The default is twice what the last second has allocated, at least 100.
	AdvanceBy uint64
	// RoleChanges is raised before a new role that does not serve is answered.
	RoleChanges *atomic.Uint64
}

// Oracle allocates revisions and keeps the compacted revision, on the leader of the meta shard. On other
// nodes it returns a NotLeaderError. It is safe for concurrent use and never blocks.
type Oracle struct {
	cfg OracleConfig

	mu      sync.Mutex // guards what follows
	waiting []call     // for the next round
	inRound bool       // a round is running; round then belongs to it
	demand  demand
	// What follows is of this term.
	term    uint64
	loaded  bool // record and newest are known
	record  Record
	newest  shard.Revision
	writing bool
	parked  []call // until the write has its outcome

	round      []call       // calls that have their answers
	confirming atomic.Int64 // calls of earlier rounds that wait until the leadership is confirmed
	taken      atomic.Uint64

	leaseEnd atomic.Uint64 // the last one (lease_ends.go); stored under mu

	allocated, rounds atomic.Uint64
}

// call is one command.
type call struct {
	kind     shard.Kind
	n        shard.Revision // to allocate
	revision shard.Revision // to compact or advance to
	retry    bool
	done     func(shard.Revisions, error)

	need       rollcall.Need
	floor      shard.Revision // of an allocation that may need no roll call
	inAnyRole  bool
	assignment *role.Assignment

	answer shard.Revisions
	err    error
}

// changesNothing returns the error of a call whose revision was compacted before. With the retry mark
// that may be the effect of its own earlier attempt.
func (c *call) changesNothing() error {
	if c.kind == shard.KindCompact && !c.retry {
		return shard.ErrCompacted
	}
	return nil
}

var _ replica.RevisionOracle = (*Oracle)(nil)

// NewOracle returns a node's oracle.
func NewOracle(cfg OracleConfig) *Oracle {
	require.Fields(cfg)
	return &Oracle{cfg: cfg}
}

// Allocated returns how many revisions were allocated, and in how many rounds.
func (o *Oracle) Allocated() (revisions, rounds uint64) {
	return o.allocated.Load(), o.rounds.Load()
}

// Newest asks for the newest revision. A standby answers too, with its own. done is called as by Serve.
func (o *Oracle) Newest(done func(newest shard.Revision, err error)) {
	answered := func(r shard.Revisions, err error) { done(r.Newest, err) }
	o.add(call{kind: shard.KindAllocate, inAnyRole: true, done: answered})
}

// NewestVouched is Newest for a request with a voucher. It succeeds if this oracle had no successor at some moment
// since the request was sent.
func (o *Oracle) NewestVouched(v shard.Voucher, done func(newest shard.Revision, err error)) {
	o.add(call{kind: shard.KindAllocate, inAnyRole: true, need: rollcall.Need{Arrival: rollcall.Vouched(v)},
		done: func(r shard.Revisions, err error) { done(r.Newest, err) }})
}

// allocate serves the request of a node's Client for n consecutive revisions, at most shard.AllocateMax. If n is 0,
// first is the one after the newest revision. The request may need no roll call. Without one, the revisions are still
// above floor. A standby refuses it, even if n is 0.
func (o *Oracle) allocate(n int, need rollcall.Need, floor shard.Revision, done func(first shard.Revision, err error)) {
	if n < 0 || n > shard.AllocateMax {
		done(0, &shard.InvalidError{Field: "allocation", Reason: fmt.Sprintf("of %d revisions, the limits are 0 and %d", n, shard.AllocateMax)})
		return
	}
	answered := func(r shard.Revisions, err error) {
		if err != nil {
			done(0, err)
			return
		}
		done(r.Newest+1-shard.Revision(n), nil)
	}
	o.add(call{kind: shard.KindAllocate, n: shard.Revision(n), need: need, floor: floor, done: answered})
}

// Taken returns the newest revision of the last round, which need not be confirmed. Every later call of this oracle or
// of a successor gets larger ones.
func (o *Oracle) Taken() shard.Revision { return shard.Revision(o.taken.Load()) }

// Serve implements replica.RevisionOracle.
func (o *Oracle) Serve(c shard.Command, done func(shard.Revisions, error)) {
	next := call{kind: c.Kind, n: shard.Revision(c.Limit), revision: c.Revision, retry: c.Retry, done: done,
		inAnyRole: c.InAnyRole}
	if c.Kind == role.KindAssignOracle {
		a, _ := role.DecodeAssignment(c.Value) // the command was checked
		next.assignment = &a
	}
	next.need.AcceptsLease = c.Poll && c.Limit == 0
	o.add(next)
}

func (o *Oracle) add(next call) {
	o.mu.Lock()
	if len(o.waiting)+len(o.parked)+int(o.confirming.Load()) >= oracleWaitingMax {
		o.mu.Unlock()
		next.done(shard.Revisions{}, shard.ErrBusy)
		return
	}
	o.waiting = append(o.waiting, next)
	o.unlockAndBeginRound()
}

// unlockAndBeginRound runs rounds while calls wait, unless another step does.
func (o *Oracle) unlockAndBeginRound() {
	if o.inRound {
		o.mu.Unlock()
		return
	}
	for len(o.waiting) > 0 {
		o.inRound = true
		o.mu.Unlock()
		o.runRound()
		o.round = removeFirst(o.round, len(o.round))
		o.mu.Lock()
	}
	o.inRound = false
	o.mu.Unlock()
}

// runRound takes the answers of all calls that wait now. Each is sent when it is confirmed that this replica leads.
// That may take a round trip, so the next round does not wait for it.
func (o *Oracle) runRound() {
	meta, term := o.leadingTerm()
	o.enterTerm(term)
	o.mu.Lock()
	if term == 0 {
		o.round, o.waiting = o.waiting, o.round
		o.mu.Unlock()
		for i := range o.round {
			o.round[i].done(shard.Revisions{}, &shard.NotLeaderError{Shard: shard.MetaID})
		}
		return
	}
	before, known := o.newest, o.record
	o.takeRound()
	o.taken.Store(uint64(o.newest))
	next, write := o.nextRecord(o.newest - before)
	o.writing = o.writing || write
	o.mu.Unlock()
	if write {
		o.write(meta, term, known, next)
	}
	if len(o.round) > 0 {
		o.rounds.Add(1)
	}
	for _, c := range o.round {
		o.replyIfLeading(meta, term, c)
	}
}

// leadingTerm returns this node's replica and the term in which it believes to lead, or 0.
func (o *Oracle) leadingTerm() (Meta, uint64) {
	if meta, here := o.cfg.Meta(); here {
		if l := meta.Leadership(); l.Leading {
			return meta, l.Term
		}
	}
	return nil, 0
}

// enterTerm forgets what was known in an earlier term: another leader may have changed the record since.
func (o *Oracle) enterTerm(term uint64) {
	var parked []call
	o.mu.Lock()
	if term != 0 && term != o.term {
		parked = o.parked
		o.term, o.loaded, o.writing, o.parked = term, false, false, nil
	}
	o.mu.Unlock()
	for _, c := range parked {
		if c.kind.Compacts() {
			c.done(shard.Revisions{}, shard.ErrUndetermined)
		} else {
			c.done(shard.Revisions{}, &shard.NotLeaderError{Shard: shard.MetaID})
		}
	}
}

// takeRound moves the waiting calls to round, or parks those that need a write of the record. So
// a write delays no other call. mu is held.
func (o *Oracle) takeRound() {
	for _, c := range o.waiting {
		if o.loaded && o.decide(&c) {
			o.round = append(o.round, c)
		} else {
			o.parked = append(o.parked, c)
		}
	}
	o.waiting = removeFirst(o.waiting, len(o.waiting))
}

// decide gives a call its answer, and reports whether the stored record was enough for that. mu is held.
func (o *Oracle) decide(c *call) bool {
	switch {
	case o.record.refuses(c):
		c.n, c.err = 0, shard.ErrStandby
	case c.assignment != nil:
		if o.record.assigned(*c.assignment) != o.record {
			return false
		}
	case c.kind == shard.KindAllocate:
		if o.newest+c.n > o.record.Bound {
			return false
		}
		if o.newest < c.floor { // the floor is a successor's
			c.need = rollcall.Need{}
		}
		o.newest += c.n
	case c.revision <= o.record.Compacted:
		c.err = c.changesNothing()
	case c.kind == shard.KindCompact && c.revision > o.newest:
		c.err = shard.ErrFutureRevision
	default:
		return false
	}
	c.answer = shard.Revisions{Newest: o.newest, Compacted: o.record.Compacted}
	return true
}

// replyIfLeading replies to a call whose answer was taken in a term. The answer may be used if the replica is confirmed
// as the leader of that very term.
func (o *Oracle) replyIfLeading(meta Meta, term uint64, c call) {
	o.confirming.Add(1)
	confirmed := func(confirmedTerm uint64, err error) {
		o.confirming.Add(-1)
		if err == nil && confirmedTerm != term {
			err = &shard.NotLeaderError{Shard: shard.MetaID}
		}
		if err != nil {
			c.done(shard.Revisions{}, err)
			return
		}
		o.allocated.Add(uint64(c.n))
		c.done(c.answer, c.err)
	}
	if err := meta.ConfirmLeadershipFor(c.need, confirmed); err != nil {
		confirmed(0, err)
	}
}

// nextRecord returns the record to write after a round that has taken some revisions. It serves all
// parked calls. The bound is also advanced when half of the reserve is used up, so that no call
// waits for that. mu is held.
func (o *Oracle) nextRecord(taken shard.Revision) (next Record, write bool) {
	recent := o.demand.add(o.cfg.Now(), taken)
	if o.writing || !o.loaded {
		return o.record, !o.writing
	}
	next = o.record
	var needed shard.Revision
	for i := range o.parked {
		if a := o.parked[i].assignment; a != nil {
			next = next.assigned(*a)
		}
		needed += o.parked[i].n
		next.Compacted = max(next.Compacted, o.parked[i].revision)
	}
	next.Bound = max(next.Bound, next.Compacted)
	reserve := max(2*(recent+needed), defaultAdvanceBy)
	if o.cfg.AdvanceBy != 0 {
		reserve = shard.Revision(o.cfg.AdvanceBy)
	}
	if needed > 0 || taken > 0 && o.record.Bound-o.newest <= reserve/2 {
		next.Bound += max(reserve, needed)
	}
	return next, next != o.record
}

// write replaces the record. The first write of a term changes nothing, and shows what is stored.
func (o *Oracle) write(meta Meta, term uint64, known, next Record) {
	if next.Bound >= shard.MaxRevision {
		o.written(term, next, Record{}, &shard.InternalError{Reason: "the revisions have run out"})
		return
	}
	meta.SwapRecord(term, known, next, func(stored Record, err error) { o.written(term, next, stored, err) })
}

// written takes the outcome of a write: the record that was stored right after it.
func (o *Oracle) written(term uint64, proposed, stored Record, err error) {
	var answered []call
	o.mu.Lock()
	if term != o.term {
		o.mu.Unlock()
		return
	}
	parked := o.parked
	o.writing, o.parked = false, nil
	switch {
	case err != nil:
		answered = parked
	case o.loaded && stored == proposed:
		answered = o.adopt(stored, parked)
	default:
		// Any revision up to the bound may have been allocated.
		o.newest = stored.Bound
		o.noteLeaseEndLocked()
		o.setRecord(stored)
		o.loaded, o.waiting = true, append(parked, o.waiting...)
	}
	o.unlockAndBeginRound()
	for _, c := range answered {
		c.done(c.answer, cmp.Or(err, c.err))
	}
}

// adopt takes over a record that this oracle has written, and returns the parked calls that it has carried
// out. They take effect one after the other, so only one of two equal compactions succeeds. The
// other calls are first in the next round. mu is held.
func (o *Oracle) adopt(stored Record, parked []call) (answered []call) {
	compacted := o.record.Compacted
	o.setRecord(stored)
	o.newest = max(o.newest, stored.Compacted)
	rest := parked[:0]
	for _, c := range parked {
		if !c.kind.Compacts() || c.revision > stored.Compacted {
			rest = append(rest, c)
			continue
		}
		if c.revision <= compacted {
			c.err = c.changesNothing()
		}
		compacted = max(compacted, c.revision)
		c.answer = shard.Revisions{Newest: o.newest, Compacted: stored.Compacted}
		answered = append(answered, c)
	}
	o.waiting = append(rest, o.waiting...)
	return answered
}

// demand estimates the revisions that were allocated within the last second.
type demand struct {
	second            time.Duration // of current
	current, previous shard.Revision
}

// add counts n revisions, and returns the estimate. The running second counts at once, so the
// advances grow geometrically in a burst.
func (d *demand) add(now time.Duration, n shard.Revision) shard.Revision {
	switch second := now.Truncate(time.Second); second - d.second {
	case 0:
	case time.Second:
		*d = demand{second: second, previous: d.current}
	default:
		*d = demand{second: second}
	}
	d.current += n
	return max(d.current, d.previous)
}
