package machine

import (
	"bytes"
	"errors"
	"fmt"
	"slices"

	"github.com/kiloraft/kiloraft/raftgroup"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
)

// Large deletes are explained in package replica. This file is their part of the state machine.
//
// Invariant: from the prepare on, no key that the part deletes is written until a step has moved the cursor past it. So the keys
// that a leader has listed still have their values when the step is applied, and the step reads nothing.

// ErrStaleStep refuses a step that does not begin at the cursor of a sweep. It is a repetition, and keys behind the cursor may
// have new values.
var ErrStaleStep = errors.New("the sweep has passed the step")

var errNotATransaction = shard.InputBatch.Invalidf("has a large delete, which only a transaction carries out")

// beginSweep keeps a sweep if a list that was carried out at a revision has large deletes. The attempt has no other part.
func (m *Machine) beginSweep(b *storage.Batch, t *shard.Transaction, list []shard.BatchOp, revision shard.Revision) {
	if p := shard.NewSweep(t, list, revision); p != nil {
		m.addPart(b, p)
	}
}

// sweep carries out one step of a sweep. Count in the result is the number of keys that it has deleted.
func (m *Machine) sweep(b *storage.Batch, c *shard.Command) (raftgroup.Result, error) {
	p := m.state.Part(c.Transaction.Attempt)
	if p == nil || !p.IsSweep() {
		return raftgroup.Result{Err: ErrStaleStep}, nil
	}
	if !bytes.Equal(c.Start, p.Cursor) {
		return raftgroup.Result{Err: ErrStaleStep}, nil
	}
	spans := p.Unswept()
	end, last := spans[len(spans)-1].End, len(c.End) == 0
	if !last {
		if bytes.Compare(c.End, c.Start) <= 0 || bytes.Compare(c.End, end) >= 0 {
			return raftgroup.Result{}, fmt.Errorf("%w: a step moves the cursor to a wrong place", shard.ErrMalformed)
		}
		end = c.End
	}
	deleted, err := m.writeTombstones(b, p, shard.SweptKeys(c.Value), spans, end)
	if err != nil {
		return raftgroup.Result{}, err
	}
	if last {
		m.removePart(b, p.Attempt())
	} else {
		m.state.Parts = m.state.WithoutPart(p.Attempt())
		m.addPart(b, p.WithCursor(end))
	}
	return raftgroup.Result{Detail: &shard.Result{Count: deleted}}, nil
}

// writeTombstones deletes the keys of a step, which lie in spans and below end.
//
// It clears Recent instead of noting each key there. That would cost as much as the tombstone, and would displace the keys of all
// other replicas.
func (m *Machine) writeTombstones(b *storage.Batch, p *shard.Part, keys shard.SweptKeys, spans []shard.Span, end []byte) (deleted uint64, err error) {
	if len(keys) > 0 {
		m.clearRecent()
	}
	h := storage.VersionHeader{Op: p.Prepare.Transaction.Op, Tombstone: true, KeyMeta: shard.KeyMeta{Version: 1}}
	var bound []byte // of the span of the key before; the keys ascend
	err = keys.Each(func(key []byte) error {
		if bytes.Compare(bound, key) <= 0 {
			i := slices.IndexFunc(spans, func(s shard.Span) bool { return s.Contains(key) })
			if i < 0 || bytes.Compare(end, key) <= 0 {
				return fmt.Errorf("%w: a step deletes a key that it does not pass", shard.ErrMalformed)
			}
			spans, bound = spans[i:], shard.MinKey(spans[i].End, end)
		}
		m.writeVersion(b, p.SweepRevision(), key, h, nil)
		deleted++
		return nil
	})
	return deleted, err
}
