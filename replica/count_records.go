package replica

// Invariant: the records of a replica's index of counts describe the data in its store, after any crash.
//
//   - The batch that creates or deletes keys has the records that count them (stageCountIndex).
//   - A replica with records loads them before it applies its first entry (loadCountIndex).
//   - The records are deleted before the data changes in a way that the index does not see (closeCountIndex).
//
// A wrong index would outlast every restart, so the consistency check compares it with the keys (CheckCounts).

import (
	"fmt"

	"github.com/kiloraft/kiloraft/replica/internal/keycount"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
)

// loadCountIndex gives a replica the index that it had before the start. Its group does not run yet.
func (r *Replica) loadCountIndex(span shard.Span) {
	s := r.store
	x := keycount.New(span, s.cfg.Counts.SegmentKeys, s.countBuilder.budget)
	r.counts.index.Store(x)
	found, err := x.Load(func(each func(name, value []byte) error) error {
		return s.cfg.Engine.CountRecords(r.shardID, each)
	})
	switch {
	case err != nil:
		r.discardCountIndex(err)
	case !found:
		r.releaseCountIndex()
	}
}

// stageCountIndex adds what has changed in the index to a batch. It runs on the group's turn.
func (r *Replica) stageCountIndex(b *storage.Batch) {
	if x := r.counts.index.Load(); x != nil {
		x.Save(func(name, value []byte) { b.PutCountRecord(r.shardID, name, value) })
	}
}

// saveCountIndex saves what a build or a trim has changed, because the shard may never be written again.
func (r *Replica) saveCountIndex() {
	if x := r.counts.index.Load(); x == nil || !x.Unsaved() {
		return
	}
	r.group.RunOnTurn(func() {
		b := r.store.cfg.Engine.NewBatch()
		r.stageCountIndex(b)
		_ = r.store.cfg.Engine.Commit(b) // a failure stops the engine
	}, func(error) {})
}

// discardCountIndex closes an index that is damaged or wrong. It runs on the group's turn.
func (r *Replica) discardCountIndex(cause error) {
	cfg := &r.store.cfg
	cfg.Logger.Error("a replica's key count index is wrong; rebuilding it", "shard", uint64(r.shardID), "error", cause)
	if cfg.Counts.Mismatch != nil {
		cfg.Counts.Mismatch(fmt.Errorf("shard %d: %w", r.shardID, cause))
	}
	r.closeCountIndex()
}

func (r maintainedReplica) CheckCounts() (add func(key []byte), end func()) {
	x := r.counts.index.Load()
	if x == nil || r.descriptorChanging { // after a split the index is narrowed later in this turn
		return nil, func() {}
	}
	add, compare := x.BeginCheck()
	return add, func() {
		err := compare()
		if err == nil {
			return
		}
		r.group.RunOnTurn(func() {
			switch {
			case r.counts.index.Load() != x:
				return
			case r.machine.State().Role.Mode.Replays(): // no error: a copy across a gap lacks creates and deletes
				r.closeCountIndex()
			default:
				r.discardCountIndex(err)
			}
			r.openCountIndex()
		}, func(error) {})
	}
}
