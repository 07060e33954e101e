package sim

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/kiloraft/kiloraft/raftgroup"
	"github.com/kiloraft/kiloraft/replica/machine"
	"github.com/kiloraft/kiloraft/replica/revision"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/shard/role"
)

// writeLog is what the logs say about every write to a user key. Clients see only a part of that:
// a write that took effect although it was refused, or that took effect twice, may be overwritten
// before a client reads it.
type writeLog struct {
	model   *model
	byOp    map[shard.OpID]*loggedWrite
	byValue map[keyValue]*loggedWrite   // puts
	deletes map[string][]shard.Revision // by key, in the order in which they were first applied
	// multiOps has the batches and delete-ranges that wrote something, by multiOpName. For those
	// that wrote nothing, noOps has the result of every attempt.
	multiOps map[string]*loggedWrite
	noOps    map[string][]*loggedResult
	guarded  map[string]*shard.Command // that clients have sent, by multiOpName

	lastApplied  map[shard.ID]opPosition         // newest position of each log that any replica has applied
	lastRevision map[shard.ID]shard.Revision     // of each log
	byRevision   map[shard.Revision]*loggedWrite // every write
	answers      map[loggedOpPosition]string     // result on the first replica, where results could differ
	transactions loggedTransactions
	leases       leaseLog
	sweeps       sweepLog
	restored     []shard.Span // in which a restore has ended
}

func newWriteLog() writeLog {
	return writeLog{model: newModel(), byOp: make(map[shard.OpID]*loggedWrite), byValue: make(map[keyValue]*loggedWrite), deletes: make(map[string][]shard.Revision),
		guarded: make(map[string]*shard.Command), multiOps: make(map[string]*loggedWrite), noOps: make(map[string][]*loggedResult), lastApplied: make(map[shard.ID]opPosition), lastRevision: make(map[shard.ID]shard.Revision),
		byRevision: make(map[shard.Revision]*loggedWrite), answers: make(map[loggedOpPosition]string), transactions: newLoggedTransactions(), leases: newLeaseLog(), sweeps: newSweepLog()}
}

// opPosition is the position of an operation in a log. An entry holds several operations.
type opPosition struct {
	index uint64
	op    int
}

type loggedOpPosition struct {
	shard shard.ID
	opPosition
}

// loggedWrite is a write as it was first applied.
type loggedWrite struct {
	shard    shard.ID
	index    uint64
	op       shard.OpID
	revision shard.Revision
	kind     shard.Kind
	result   *loggedResult // of a batch or a delete-range
	removed  []string      // keys that a delete-range removed
	changes  map[string]version
}

// loggedResult is the result of a batch or a delete-range in a log.
type loggedResult struct {
	shard.Result
	end []byte // of the requested range, within the shard
}

func (e *loggedWrite) String() string {
	return fmt.Sprintf("operation %x.%d of kind %d at index %d of shard %d with revision %d", e.op.Session, e.op.Sequence, e.kind, e.index, e.shard, e.revision)
}

// multiOpName returns a name for a batch or a delete-range that no other operation has: a value
// that it writes or adds, the key of its last compare, or the start of its range. The workload makes all
// of them unique in a run.
func multiOpName(c *shard.Command) string {
	if c.Kind == shard.KindDeleteRange {
		return "range " + string(c.Start)
	}
	if names := putNames(c); len(names) > 0 {
		return names[0]
	}
	if len(c.Compares) == 0 && c.DeletesAll() && !c.DeletesLeased() {
		return "range " + string(c.RoutingKey())
	}
	if len(c.Compares) == 0 {
		return ""
	}
	return "marker " + string(c.Compares[len(c.Compares)-1].Key)
}

// checkOperation checks how a replica applied an operation. The first replica that applies it
// decides what the log says; the results of all others are compared with that. No replica applies
// an entry before some replica has applied the entries before it, so first results arrive in log
// order.
func (ck *Checker) checkOperation(o *observedMachine, position raftgroup.Position, h *machine.Header, c *shard.Command, res *raftgroup.Result) {
	if res.Found && bytes.Equal(c.Key, revision.RecordKey()) {
		ck.checkRevisionRecord(position.Index, c.Value)
	}
	if o.shard == shard.MetaID && len(c.Key) > 0 {
		ck.checkVersionWrite(opPosition{position.Index, o.currentOps}, c, res)
	}
	if !inUserKeyspace(c) && leaseOfRecord(c.Key) == 0 && c.Kind != role.KindWriteIf {
		return
	}
	here := loggedOpPosition{o.shard, opPosition{position.Index, o.currentOps}}
	if next := ck.writes.lastApplied[o.shard]; here.index < next.index || here.index == next.index && here.op <= next.op {
		if first, known := ck.writes.answers[here]; known && first != formatAnswer(c, res) {
			ck.Fail("%s shard %d: operation %d of entry %d has result %s, and %s on another replica", o.node, o.shard, here.op, here.index, formatAnswer(c, res), first)
		}
		return
	}
	ck.writes.lastApplied[o.shard] = here.opPosition
	if c.Retry || res.Err != nil || res.Detail != nil {
		ck.writes.answers[here] = formatAnswer(c, res)
	}
	if res.Err != nil {
		marked := c.Retry || c.Kind == shard.KindPrepare && c.Transaction.Retry
		if errors.Is(res.Err, shard.ErrUndetermined) && !marked {
			ck.Fail("the first attempt of operation %x.%d was undetermined when it was applied", c.Op.Session, c.Op.Sequence)
		}
		return
	}
	if c.Kind == shard.KindSweep {
		ck.check(ck.writes.sweeps.applyStep(o.Machine.Descriptor(), c))
		return
	}
	if d := o.Machine.Descriptor(); h.EpochVersion != d.Epoch.Version || !c.Within(d.Span) {
		ck.Fail("shard %d: at index %d an operation for version %d is applied to version %d, which covers %v: %+v", o.shard, position.Index, h.EpochVersion, d.Epoch.Version, d.Span, *c)
		return
	}
	if c.Kind == role.KindAssign || c.Kind == role.KindReplay || c.Kind == role.KindWriteIf {
		ck.applyStandby(c, res)
		return
	}
	if c.Kind.IsAboutRestore() {
		ck.check(ck.writes.applyRestore(here, c, o.Machine.Descriptor().Span))
		return
	}
	if c.System() {
		inherited := ck.lastTerms[o.shard] > position.Term
		ck.writes.leases.term = position.Term
		ck.check(ck.writes.leases.applyRecord(c, ck.writes.model, ck.loop.fastestNow(), inherited))
		return
	}
	ck.check(ck.writes.apply(here, h, c, res))
}

// inUserKeyspace reports whether a command is about user keys. A leader's maintenance commands
// and those of merges are about no key.
func inUserKeyspace(c *shard.Command) bool {
	if c.Kind == shard.KindSweep {
		return true
	}
	if c.Kind.IsInternal() || c.Kind.IsAboutMerge() {
		return false
	}
	anchor := c.RoutingKey()
	return len(anchor) > 0 && anchor[0] == shard.UserKeyspace
}

// formatAnswer returns what all replicas must agree on. A compare of a range may name any key that was written in it.
func formatAnswer(c *shard.Command, res *raftgroup.Result) string {
	var d shard.Result
	if detail, ok := res.Detail.(*shard.Result); ok {
		d = *detail
	}
	if slices.ContainsFunc(c.Compares, func(x shard.Compare) bool { return x.End != nil }) {
		d.FailedKey = nil
	}
	return fmt.Sprintf("revision %d, error %v, result %x", res.Revision, res.Err, shard.AppendResponse(nil, &shard.Response{Result: d}))
}

// apply compares the result of an operation with the result that the model expects, and applies
// its writes to the model.
func (l *writeLog) apply(position loggedOpPosition, h *machine.Header, c *shard.Command, res *raftgroup.Result) error {
	if c.Transaction != nil {
		return l.applyTransaction(position, h, c, res)
	}
	got := &shard.Result{Revision: res.Revision}
	if sent := l.guardedOf(c); sent != nil {
		c, got.Found, got.Results = sent, true, []shard.Result{{Revision: res.Revision}}
	} else if c.Kind == shard.KindBatch || c.Kind == shard.KindDeleteRange {
		d, _ := res.Detail.(*shard.Result)
		if d == nil {
			return fmt.Errorf("a command of kind %d was applied and has no result: %+v", c.Kind, res)
		}
		own := d.Clone()
		got = &own
	}
	said := &loggedResult{*got, bytes.Clone(c.End)}
	write := &loggedWrite{shard: position.shard, index: position.index, op: c.Op, revision: got.Revision, kind: c.Kind}
	if first := l.byOp[c.Op]; first != nil {
		return l.checkRetry(first, write, c, got)
	}
	want := l.evaluate(h.Revision, c)
	if why := want.differs(c.Kind, got); why != "" {
		return fmt.Errorf("%v, retry mark: %v, has an unexpected result: %s", write, c.Retry, why)
	}
	if c.Kind == shard.KindBatch || c.Kind == shard.KindDeleteRange {
		write.result = said
		if len(want.changes) == 0 {
			l.noOps[multiOpName(c)] = append(l.noOps[multiOpName(c)], said)
			return l.addNoOp(write, h.Revision, c)
		}
		l.multiOps[multiOpName(c)] = write
	}
	return l.add(write, c, want.changes)
}

// guardedOf returns the guarded write that a leader has proposed as a plain put, or nil. The model then evaluates its compares
// at the put's place in the log.
func (l *writeLog) guardedOf(put *shard.Command) *shard.Command {
	if put.Kind != shard.KindPut {
		return nil
	}
	sent := l.guarded["value "+string(put.Value)]
	if sent == nil {
		return nil
	}
	batch := *sent
	batch.Op, batch.Retry = put.Op, put.Retry
	return &batch
}

// checkRetry checks a further attempt of an operation that took effect. It must return the first
// result and change nothing. Only attempts with a retry mark may be applied at all.
func (l *writeLog) checkRetry(first, write *loggedWrite, c *shard.Command, got *shard.Result) error {
	if write.revision != first.revision && first.revision == 0 {
		return fmt.Errorf("a write took effect as %v after a marked attempt changed nothing: %v", write, first)
	}
	if write.revision != first.revision {
		return fmt.Errorf("a write took effect twice: %v, and %v, retry mark: %v", first, write, c.Retry)
	}
	if first.result == nil {
		return nil
	}
	if f := first.result; !sameResult(got, &f.Result) {
		return fmt.Errorf("a retry got another result than the first attempt, %v: %v and %v", first, formatResult(&f.Result), formatResult(got))
	}
	return nil
}

func (l *writeLog) evaluate(rev shard.Revision, c *shard.Command) modelResult {
	switch c.Kind {
	case shard.KindBatch:
		return l.model.batch(c, rev)
	case shard.KindDeleteRange:
		return l.model.deleteRange(c, rev)
	}
	return modelResult{result: shard.Result{Revision: rev},
		changes: map[string]version{string(c.Key): {revision: rev, found: c.Kind == shard.KindPut, value: string(c.Value), meta: shard.KeyMeta{Lease: c.Lease}}}}
}

// recordRevision records that an operation wrote at a revision. The revision must be unique, and
// larger than all earlier ones of its log.
func (l *writeLog) recordRevision(write *loggedWrite, rev shard.Revision) error {
	if other := l.byRevision[rev]; other != nil {
		return fmt.Errorf("two writes have one revision: %v and %v", other, write)
	}
	if before := l.lastRevision[write.shard]; rev <= before {
		return fmt.Errorf("%v comes after revision %d in its log", write, before)
	}
	l.byRevision[rev] = write
	l.lastRevision[write.shard] = rev
	l.byOp[write.op] = write
	return nil
}

// addNoOp records an operation that changed nothing. If it has a retry mark, it writes a marker to
// its anchor, so later attempts get the same result.
func (l *writeLog) addNoOp(write *loggedWrite, rev shard.Revision, c *shard.Command) error {
	where := c.Start
	for _, ops := range [...][]shard.BatchOp{c.Else, c.Then} {
		for i := len(ops) - 1; i >= 0; i-- {
			if ops[i].IsWrite() {
				where = ops[i].Key
			}
		}
		for _, kind := range [...]shard.Kind{shard.KindAppend, shard.KindAdd} {
			if i := slices.IndexFunc(ops, func(o shard.BatchOp) bool { return o.Kind == kind }); i >= 0 {
				where = ops[i].Key
			}
		}
	}
	if !c.Retry || where == nil {
		return nil
	}
	if err := l.recordRevision(write, rev); err != nil {
		return err
	}
	l.model.writeMarker(string(where), rev)
	return nil
}

// add applies a write to the model.
func (l *writeLog) add(write *loggedWrite, c *shard.Command, changes map[string]version) error {
	for offset := range c.LastOffset() + 1 {
		if err := l.recordRevision(write, write.revision+offset); err != nil {
			return err
		}
	}
	write.changes = changes
	switch c.Kind {
	case shard.KindDelete:
		l.deletes[string(c.Key)] = append(l.deletes[string(c.Key)], write.revision)
	case shard.KindDeleteRange:
		for _, key := range l.model.keys {
			if _, gone := changes[key]; gone {
				write.removed = append(write.removed, key)
			}
		}
	}
	for _, key := range slices.Sorted(maps.Keys(changes)) {
		v := changes[key]
		if err := l.leases.checkWrite(key, l.model.get(key, shard.MaxRevision), v, c.DeletesLeased()); err != nil {
			return err
		}
		if v.found {
			l.byValue[keyValue{key, v.value}] = write
		}
		l.model.write(key, v)
	}
	return nil
}

// sameResult reports whether two results of a batch or a delete-range are equal. Which of the failed compares they name
// depends on the shards and on the cluster version, and does not count.
func sameResult(a, b *shard.Result) bool {
	encode := func(res shard.Result) []byte {
		res.FailedKey = nil
		return shard.AppendResponse(nil, &shard.Response{Result: res})
	}
	return bytes.Equal(encode(*a), encode(*b))
}

func formatResult(r *shard.Result) string {
	s := fmt.Sprintf("revision %d, held %v, %d removed, resume %q", r.Revision, r.Found, r.Count, r.Resume)
	for i := range r.Results {
		s += fmt.Sprintf(", %q@%d", trimPadding(string(r.Results[i].Value)), r.Results[i].Revision)
	}
	return s
}
