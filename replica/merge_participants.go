package replica

import (
	"cmp"

	"github.com/kiloraft/kiloraft/raftgroup"
	"github.com/kiloraft/kiloraft/replica/machine"
	"github.com/kiloraft/kiloraft/shard"
)

// This file has what the others do for the leader of a merge (merge.go): right's leader, each node, and each replica of left.

// serveFreeze proposes a KindFreeze once the shard's transactions have ended.
func (r *Replica) serveFreeze(q *shard.Request, c *shard.Command, reply func(shard.Response)) {
	id, target, freeze := q.ID, q.Target, *c
	if !r.changeInFlight.CompareAndSwap(false, true) {
		r.store.fail(id, shard.ErrBusy, reply)
		return
	}
	r.withoutTransactions(func(ended func(error)) {
		freeze.Revision = r.store.NewestRevision()
		r.proposeInternal(target.Term, target.EpochVersion, &freeze, func(res raftgroup.Result, err error) { ended(cmp.Or(err, res.Err)) })
	}, func(err error) {
		r.changeInFlight.Store(false)
		reply(shard.Response{ID: id, Err: r.withAddress(err)})
	})
}

// checkFrozen refuses a command that a frozen shard does not serve. It saves the command the way to where that is decided.
func checkFrozen(d *shard.Descriptor, c *shard.Command) error {
	if !d.IsFrozen() {
		return nil
	}
	return machine.RefusalWhileFrozen(c.Kind)
}

// serveMergeReady answers a KindMergeReady. Applied entries are not synced, so without the sync a crash could take the freeze back.
func (s *Store) serveMergeReady(id uint64, c *shard.MergeCommand, reply func(shard.Response)) {
	_, ready := s.readyToMerge(c.ID, c.Right.ID)
	answer := func() { reply(shard.Response{ID: id, Result: shard.Result{Found: ready}}) }
	if !ready {
		answer()
		return
	}
	s.cfg.DiskPool.Submit(func() {
		if err := s.cfg.Engine.CommitSync(s.cfg.Engine.NewBatch(), 0, answer); err != nil {
			s.fail(id, shard.ErrUnavailable, reply)
		}
	})
}

// mergedSize is the estimate of a shard after the commit of a merge.
type mergedSize struct{ keys, bytes uint64 }

// mergeCommitted is called after the operation that has absorbed right, before its batch is committed.
func (m stateMachine) mergeCommitted(right *shard.Descriptor) {
	if m.merged == nil {
		m.merged = new(mergedSize)
		m.merged.keys, m.merged.bytes = m.Estimate()
	}
	m.counts.Close() // it has left's former span
	if r, ok := m.store.replicas.get(right.ID); ok {
		m.tracker.Absorb(r.tracker)
		keys, bytes := r.Estimate()
		m.merged.keys, m.merged.bytes = m.merged.keys+keys, m.merged.bytes+bytes
	}
}

// mergePublished is called after a batch that has changed the descriptor, during the write of the seqlock.
func (m stateMachine) mergePublished() {
	if m.merged != nil {
		m.tracker.SpanChanged(m.merged.keys, m.merged.bytes)
		m.merged = nil
	}
}
