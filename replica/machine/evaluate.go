package machine

import (
	"bytes"

	"github.com/kiloraft/kiloraft/raftgroup"
	"github.com/kiloraft/kiloraft/shard"
)

// effect is what a command would do to a state. It depends on the command and the state
// alone. A command is evaluated on the latest state to be executed, and on an older one to
// give a later attempt the result of an earlier one.
type effect struct {
	kind   shard.Kind
	writes []shard.BatchOp // puts, sums and deletes of different keys, at one revision

	found     bool           // all compares of a batch hold
	failedKey []byte         // where one does not
	results   []shard.Result // one for each operation of the list that is executed

	count  uint64 // keys that a delete-range deletes
	resume []byte

	refusal error
}

// evaluate returns a command's effect on the state at a revision, MaxRevision for the
// latest state. own is the revision of its writes.
func (m *Machine) evaluate(c *shard.Command, at, own shard.Revision) (e effect, err error) {
	e.kind = c.Kind
	switch c.Kind {
	case shard.KindPut, shard.KindDelete:
		e.writes = []shard.BatchOp{{Kind: c.Kind, Key: c.Key, Value: c.Value, Lease: c.Lease}}
	case shard.KindBatch:
		err = m.evaluateBatch(&e, c, at, own)
	case shard.KindDeleteRange:
		err = m.evaluateDeleteRange(&e, c, at)
	}
	return e, err
}

// evaluateBatch chooses a list by the compares, which see the state before the batch, and carries it
// out.
func (m *Machine) evaluateBatch(e *effect, c *shard.Command, at, own shard.Revision) (err error) {
	if e.failedKey, e.refusal, err = m.compare(c.Compares, at); err != nil || e.refusal != nil {
		return err
	}
	e.found = e.failedKey == nil
	ops := c.Then
	if !e.found {
		ops = c.Else
	}
	l := batchList{m: m, at: at, revision: own}
	if err := l.run(ops); err != nil {
		return err
	}
	e.writes, e.results, e.refusal = l.writes, l.results, l.refusal
	if failed := shard.KeepOnlyFailedAdd(e.results); failed {
		e.writes = nil
	}
	return nil
}

// compare returns the key at which the first compare fails, or nil if all hold.
func (m *Machine) compare(compares []shard.Compare, at shard.Revision) (failedKey []byte, refusal, err error) {
	for i := range compares {
		x := &compares[i]
		switch {
		case x.Kind == shard.CompareUnchanged && x.Revision < m.state.GCThreshold:
			return nil, shard.ErrCompacted, nil // tombstones above the revision may be gone
		case failedKey != nil: // the loop goes on: the refusal of a later compare must not depend on this one
		case x.Kind == shard.CompareUnchanged:
			failedKey, err = m.writtenBetween(shard.Span{Start: x.Key, End: x.End}, x.Revision, at)
		default:
			var holds bool
			if holds, err = m.holds(x, at); !holds {
				failedKey = bytes.Clone(x.Key)
			}
		}
		if err != nil {
			return nil, nil, err
		}
	}
	return failedKey, nil, nil
}

// holds evaluates the compare of one key.
func (m *Machine) holds(x *shard.Compare, at shard.Revision) (bool, error) {
	if m.Recent != nil && at == shard.MaxRevision && !x.NeedsValue() {
		if revision, meta, known := m.Recent.Get(x.Key); known {
			return x.Holds(shard.Row{Revision: revision, KeyMeta: meta}), nil
		}
	}
	v, err := m.valueVersionAt(x.Key, at)
	if err != nil {
		return false, err
	}
	return x.Holds(v.row()), nil
}

// evaluateDeleteRange finds the first Limit keys of the range that have a value. Unlike a
// page of a scan it passes any number of tombstones: their number differs between replicas,
// and all must find the same keys. The leader bounds the width of the range before it
// proposes.
func (m *Machine) evaluateDeleteRange(e *effect, c *shard.Command, at shard.Revision) error {
	span := shard.Span{Start: c.Start, End: c.End}
	keys := m.rows(rowOptions{span: span, at: at, keysOnly: true, expected: c.Limit})
	for uint64(len(e.writes)) < c.Limit {
		row, err := keys.next()
		if err != nil {
			return err
		}
		if row == nil {
			return nil
		}
		e.writes = append(e.writes, deleteValue(row.Key, row.Revision))
		e.count++
	}
	if e.count == 0 {
		return nil
	}
	last := e.writes[e.count-1].Key
	if next := append(bytes.Clone(last), 0); bytes.Compare(next, span.End) < 0 {
		e.resume = next
	}
	return nil
}

// result returns the caller's answer if the effect's writes are at rev.
func (e *effect) result(rev shard.Revision) raftgroup.Result {
	if len(e.writes) == 0 {
		rev = 0
	}
	if e.kind == shard.KindPut || e.kind == shard.KindDelete {
		return raftgroup.Result{Revision: rev}
	}
	detail := &shard.Result{Revision: rev, Found: e.found, Results: e.results, Count: e.count, Resume: e.resume,
		FailedKey: e.failedKey}
	detail.SetOwnRevision(rev)
	return raftgroup.Result{Revision: rev, Found: e.found, Detail: detail}
}
