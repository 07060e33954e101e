package machine

import (
	"slices"

	"github.com/kiloraft/kiloraft/raftgroup"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
)

// A walk is a read whose cost depends on what the store holds: one of a range, or of a key's history. All walks of a
// turn read the state before the turn, to which the machine adds the turn's own writes. So their results can be found
// earlier and elsewhere. A dry run applies the operations to a copy of the machine, and records each walk. The machine
// is deterministic, so the turn asks for the same walks in the same order.
//
// Invariant: a turn takes a recorded result only for the same arguments and the same applied position. So a dry run
// changes no outcome, and replicas need not agree on whether they make one. Garbage collection in between does no harm,
// for the same reason that it may differ between replicas.
//
// A snapshot may be installed during a dry run. The copy then reads data that is newer than its entries, and Adopt
// refuses the results. So data that contradicts the state must end an operation with an error, never with a panic.

const (
	// dryRunBytes ends a dry run after the entry with which its results and writes have grown this large.
	dryRunBytes = 4 << 20
	// recordedBytesMax bounds the results within that entry. Later walks are not recorded, and the turn repeats them.
	// They still teach the engine their runs of deleted keys.
	recordedBytesMax = 32 << 20
)

// Estimates of the memory of a walkResult and of a shard.Row, without keys and values.
const (
	walkResultBytes = 256
	rowBytes        = 96
)

// Walks reports whether applying an operation next may take a walk.
func (m *Machine) Walks(op []byte) bool {
	command := commandOf(op)
	if len(command) == 0 {
		return false
	}
	switch shard.Kind(command[0]) {
	case shard.KindPut, shard.KindDelete:
		return shard.IsRetry(command)
	case shard.KindDeleteRange:
		return true
	case shard.KindBatch, shard.KindPrepare, shard.KindDecide, shard.KindResolve:
		var c shard.Command
		return shard.DecodeCommand(command, &c) == nil && m.commandWalks(&c)
	}
	return false
}

func (m *Machine) commandWalks(c *shard.Command) bool {
	switch c.Kind {
	case shard.KindResolve:
		p := m.state.Part(c.Transaction.Attempt)
		deletesRange := func(o shard.BatchOp) bool { return o.Kind == shard.KindDeleteRange }
		return p != nil &&
			(slices.ContainsFunc(p.Prepare.Then, deletesRange) || slices.ContainsFunc(p.Prepare.Else, deletesRange))
	case shard.KindPrepare:
		return c.Transaction.Retry || c.HasRanges()
	}
	batch := shard.Command{Kind: shard.KindBatch, Compares: c.Compares, Then: c.Then, Else: c.Else}
	return c.Retry || batch.HasRanges()
}

// DryRun implements raftgroup.DryRun.
type DryRun struct {
	original *Machine
	from     raftgroup.Position
	scratch  Machine
	halted   bool

	results []walkResult
	bytes   int
}

// NewDryRun copies the machine's state. It is called between turns: after Published, and before the next Apply.
func (m *Machine) NewDryRun() *DryRun {
	d := &DryRun{original: m, from: m.Applied()}
	d.scratch.openView, d.scratch.dryRun = m.openView, d
	d.scratch.Reset(&m.state)
	return d
}

// Apply applies an operation to the copy. It halts at an error, and before a restore or a merge: these change what the
// shard has in the store by other means than the batch.
func (d *DryRun) Apply(b *storage.Batch, position raftgroup.Position, op []byte) (more bool) {
	if kind := KindOf(op); d.halted || kind.IsAboutRestore() || kind.IsAboutMerge() {
		d.halted = true
		return false
	}
	_, err := d.scratch.Apply(b, position, op)
	d.halted = err != nil
	return !d.halted && d.bytes+b.Bytes() < dryRunBytes
}

// Close releases all but the results.
func (d *DryRun) Close() { d.scratch.Reset(nil) }

// Adopt lets the machine's next turn use the results, unless the machine has another state by now.
func (d *DryRun) Adopt() bool {
	if d.original.Applied() != d.from {
		return false
	}
	d.original.turn.recorded = d.results
	return true
}

// record makes a walk of the copy. A range is read from a new view: only that jumps over the deleted keys which
// earlier walks have passed.
func (d *DryRun) record(q walkQuery) (walkResult, error) {
	if q.method != methodFindOp {
		d.scratch.turn.closeView()
	}
	r, err := q.run(d.scratch.committed())
	if err != nil || d.bytes >= recordedBytesMax {
		return r, err
	}
	r.query = q // its keys belong to an entry, a part or an earlier result, and none of these changes
	d.results = append(d.results, r)
	d.bytes += walkResultBytes
	for i := range r.rows {
		d.bytes += rowBytes + len(r.rows[i].Key) + len(r.rows[i].Value)
	}
	return r, nil
}
