package machine

import (
	"bytes"
	"slices"

	"github.com/kiloraft/kiloraft/raftgroup"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
)

// A walk is a read whose cost depends on what the store holds: one of a range, or of a key's history. An operation that
// may walk is slow, and so is a long one, which reads many single keys. The machine is deterministic, so the outcome of
// such an operation can be found earlier and elsewhere. A dry run applies the operations to a copy of the machine, and
// records the outcome of each slow one: its writes, its result and the state after it. The turn copies these, and
// neither decodes the operation nor reads a key for it.
//
// Invariant: a turn takes a recorded outcome only if it began at the same applied position, and for the same operation
// in the same place. So a dry run changes no outcome, and replicas need not agree on whether they make one. Garbage
// collection in between does no harm, for the same reason that it may differ between replicas.
//
// A snapshot may be installed during a dry run. The copy then reads data that is newer than its entries, and Adopt
// refuses the outcomes. So data that contradicts the state must end an operation with an error, never with a panic.

const (
	// dryRunBytes ends a dry run after the entry with which its outcomes and writes have grown this large.
	dryRunBytes = 4 << 20
	// recordedBytesMax bounds the outcomes within that entry. Later ones are not recorded, and the turn executes their
	// operations again. Their walks still teach the engine their runs of deleted keys.
	recordedBytesMax = 32 << 20
	// shortElementsMax is the number of compares and operations that a turn executes in about a millisecond. It is far
	// below the limit of a batch, because one round may apply the shares of a transaction in dozens of shards.
	shortElementsMax = 256
)

// Estimates of the memory of an outcome, a shard.Result and a shard.Row, without keys and values.
const (
	outcomeBytes = 512
	resultBytes  = 256
	rowBytes     = 96
)

// IsLong reports whether a command has too many compares and operations to execute them on a group's turn.
func IsLong(c *shard.Command) bool { return c.Elements() > shortElementsMax }

// Effort says whether an operation that is applied next may take a walk, or is long.
func (m *Machine) Effort(op []byte) raftgroup.Effort {
	command := commandOf(op)
	if len(command) == 0 {
		return raftgroup.Quick
	}
	var walks, long bool
	switch shard.Kind(command[0]) {
	case shard.KindPut, shard.KindDelete:
		walks = shard.IsRetry(command)
	case shard.KindDeleteRange:
		walks = true
	case shard.KindBatch, shard.KindPrepare, shard.KindDecide, shard.KindResolve:
		var c shard.Command
		if err := shard.DecodeCommand(command, &c); err == nil {
			walks, long = m.examine(&c)
		}
	}
	switch {
	case walks:
		return raftgroup.Walking
	case long:
		return raftgroup.Long
	}
	return raftgroup.Quick
}

// examine reports whether a batch or a command of a transaction may take a walk, and whether it is long.
func (m *Machine) examine(c *shard.Command) (walks, long bool) {
	switch c.Kind {
	case shard.KindResolve:
		p := m.state.Part(c.Transaction.Attempt)
		if p == nil {
			return false, false
		}
		deletesRange := func(o shard.BatchOp) bool { return o.Kind == shard.KindDeleteRange }
		walks = slices.ContainsFunc(p.Prepare.Then, deletesRange) || slices.ContainsFunc(p.Prepare.Else, deletesRange)
		return walks, IsLong(&p.Prepare)
	case shard.KindPrepare:
		return c.Transaction.Retry || c.HasRanges(), IsLong(c)
	}
	batch := shard.Command{Kind: shard.KindBatch, Compares: c.Compares, Then: c.Then, Else: c.Else}
	return c.Retry || batch.HasRanges(), IsLong(c)
}

// DryRun implements raftgroup.DryRun.
type DryRun struct {
	original *Machine
	from     raftgroup.Position
	scratch  Machine
	halted   bool

	outcomes []dryOutcome
	bytes    int
}

// dryOutcome is all that a slow operation has done in a dry run.
type dryOutcome struct {
	place  int    // among the operations of the turn, from 1
	op     []byte // belongs to an entry, so it does not change
	writes storage.Writes
	result raftgroup.Result
	after  savedState
}

// NewDryRun copies the machine's state. It is called between turns: after Published, and before the next Apply.
func (m *Machine) NewDryRun() *DryRun {
	d := &DryRun{original: m, from: m.Applied()}
	d.scratch.openView, d.scratch.isDryRun = m.openView, true
	d.scratch.Reset(&m.state)
	if m.Recent != nil {
		d.scratch.Recent = &publishedKeys{cache: m.Recent, written: &d.scratch.turn.versions}
	}
	return d
}

// Apply applies an operation to the copy. It halts at an error, and before a restore or a merge: these change what the
// shard has in the store by other means than the batch.
func (d *DryRun) Apply(b *storage.Batch, position raftgroup.Position, op []byte) (more bool) {
	if kind := KindOf(op); d.halted || kind.IsAboutRestore() || kind.IsAboutMerge() {
		d.halted = true
		return false
	}
	slow, before := d.scratch.Effort(op) != raftgroup.Quick, b.Savepoint()
	res, err := d.scratch.Apply(b, position, op)
	d.halted = err != nil
	if slow && !d.halted && d.bytes < recordedBytesMax {
		o := dryOutcome{place: d.scratch.turn.operations, op: op, writes: b.WritesSince(before), result: res,
			after: d.scratch.save()}
		d.outcomes, d.bytes = append(d.outcomes, o), d.bytes+o.bytes()
	}
	return !d.halted && d.bytes+b.Bytes() < dryRunBytes
}

// Close releases all but the outcomes.
func (d *DryRun) Close() { d.scratch.Reset(nil) }

// Adopt lets the machine's next turn use the outcomes, unless the machine has another state by now.
func (d *DryRun) Adopt() bool {
	if d.original.Applied() != d.from {
		return false
	}
	d.original.turn.recorded = d.outcomes
	return true
}

// bytes estimates the memory of the outcome.
func (o *dryOutcome) bytes() int {
	n := outcomeBytes + o.writes.Bytes()
	if detail, ok := o.result.Detail.(*shard.Result); ok {
		n += detail.Bytes()
		for i := range detail.Results {
			n += resultBytes + rowBytes*len(detail.Results[i].Rows)
		}
	}
	return n
}

// takeRecorded returns the outcome of the operation that the turn has just counted, or nil if none is recorded.
func (t *turn) takeRecorded(op []byte) *dryOutcome {
	if len(t.recorded) == 0 || t.recorded[0].place != t.operations || !bytes.Equal(t.recorded[0].op, op) {
		return nil
	}
	o := &t.recorded[0]
	t.recorded = t.recorded[1:]
	return o
}

// replayOutcome does what the operation of an outcome would do.
func (m *Machine) replayOutcome(b *storage.Batch, o *dryOutcome) raftgroup.Result {
	before := b.Savepoint()
	b.Append(o.writes)
	b.VersionsSince(before, func(key []byte, rev shard.Revision, h storage.VersionHeader, _ []byte) {
		m.setRecent(key, rev, &h)
	})
	m.load(&o.after)
	return o.result
}

// publishedKeys is the KeyCache of a dry run. It never changes the replica's cache, and uses it only for the keys that
// the dry run has not written.
type publishedKeys struct {
	cache   KeyCache
	written *batchIndex
}

func (p *publishedKeys) Get(key []byte) (revision shard.Revision, meta shard.KeyMeta, known bool) {
	if p.written.versionAt(key, shard.MaxRevision) != nil {
		return 0, shard.KeyMeta{}, false
	}
	return p.cache.Get(key)
}

func (*publishedKeys) Set([]byte, shard.Revision, shard.KeyMeta) {}
func (*publishedKeys) Clear()                                    {}
