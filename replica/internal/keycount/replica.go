package keycount

import (
	"fmt"
	"sync/atomic"
	"time"

	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
)

// Config configures the indexes of a node. Fields that are 0 take their defaults.
type Config struct {
	Bytes       int64 // of all indexes of the node; default 16 MiB
	SegmentKeys int   // default 2,048
	// Mismatch is for tests. If it is not nil, every count is repeated by a walk, and Mismatch is called if the two differ.
	// It is also called when an index is discarded as wrong.
	Mismatch func(error)
}

// SetDefaults fills in the fields that are 0.
func (c *Config) SetDefaults() {
	if c.Bytes == 0 {
		c.Bytes = 16 << 20
	}
	if c.SegmentKeys == 0 {
		c.SegmentKeys = 2048
	}
}

// IndexedKeysMin is the size from which a replica has an index. Fewer keys are walked in about the time of a request.
func (c *Config) IndexedKeysMin() uint64 { return uint64(c.SegmentKeys / 8) }

// buildVisitsMax bounds one build, by default to some 20 ms.
func (c *Config) buildVisitsMax() int { return 32 * c.SegmentKeys }

// Source is the replica whose keys a [Replica] counts. Its methods do not block.
type Source interface {
	// RunOnTurn calls run between two batches of the replica's writes, or abandoned if the replica has stopped.
	RunOnTurn(run func(), abandoned func(error))
	// GCThreshold is called on the turn.
	GCThreshold() shard.Revision
	IsLeader() bool
	// KeysMax estimates the replica's keys from above.
	KeysMax() uint64
}

// Replica keeps the index of one replica and its records in the store. Followers keep one, too, so that a new leader
// has it. The child of a split begins without segments, like a replica after a snapshot or a merge. A build sees all
// retained versions, so nothing is lost but the time of one walk.
//
// Invariant: the records describe the data in the store, after any crash. For example, if the batch that creates the
// 101st key is lost, so is the record that says 101.
//
//   - The batch that creates or deletes keys has the records that count them (Applied).
//   - A replica with records loads them before it applies its first entry (Load).
//   - The records are deleted before the data changes in a way that the index does not see (Close).
//
// A wrong index would outlast every restart, so the consistency check compares it with the keys (Index.BeginCheck).
//
// Index, Complete, Trim and Await are safe for concurrent use. The other methods run on the replica's turn.
type Replica struct {
	builder *Builder
	source  Source
	shardID shard.ID
	index   atomic.Pointer[Index] // nil if there is none

	// Guarded by Builder.mu:
	priority     buildPriority
	waiting      []Waiter      // for the end of the next build
	waitingSince time.Duration // of the first of them
}

// Init is called before any other method.
func (r *Replica) Init(b *Builder, source Source, id shard.ID) {
	r.builder, r.source, r.shardID = b, source, id
}

// Index returns the replica's index, or nil if it has none.
func (r *Replica) Index() *Index { return r.index.Load() }

// Open gives a replica without an index a new one, and asks for its first build.
func (r *Replica) Open(span shard.Span) {
	r.index.Store(r.builder.newIndex(span))
	r.builder.request(r)
}

// Load gives a replica the index that it had before the start. Its group does not run yet.
func (r *Replica) Load(span shard.Span) {
	x := r.builder.newIndex(span)
	r.index.Store(x)
	found, err := x.Load(func(each func(name, value []byte) error) error {
		return r.builder.cfg.Engine.CountRecords(r.shardID, each)
	})
	switch {
	case err != nil:
		r.Discard(err)
	case !found:
		r.Release()
	}
}

// Close deletes the index and its records. It is called before the replica's data is replaced.
func (r *Replica) Close() {
	if r.Index() != nil {
		_ = r.builder.cfg.Engine.DropCountRecords(r.shardID) // a failure stops the engine
		r.Release()
	}
}

// Release gives the memory back, and leaves the records.
func (r *Replica) Release() {
	if x := r.index.Swap(nil); x != nil {
		x.Close()
	}
}

// Discard closes an index that is damaged or wrong.
func (r *Replica) Discard(cause error) {
	cfg := &r.builder.cfg
	cfg.Logger.Error("a replica's key count index is wrong; rebuilding it", "shard", uint64(r.shardID), "error", cause)
	if mismatch := cfg.Indexes.Mismatch; mismatch != nil {
		mismatch(fmt.Errorf("shard %d: %w", r.shardID, cause))
	}
	r.Close()
}

// Complete asks for the builds that the index needs, as after a split, or a start that has interrupted them.
func (r *Replica) Complete() {
	if x := r.Index(); x != nil && x.NeedsBuild() {
		r.builder.request(r)
	}
}

// Narrow follows a change of the descriptor, whose span now has this end.
func (r *Replica) Narrow(end []byte) {
	if x := r.Index(); x != nil {
		x.Narrow(end)
		r.Complete() // the size is only a guess until then
	}
}

// Trim is the periodic upkeep of the index; see Index.Trim.
func (r *Replica) Trim(gcThreshold shard.Revision, shed bool) {
	if x := r.Index(); x != nil {
		x.Trim(gcThreshold, shed)
		r.Complete()
		r.save()
	}
}

// Applied is called when the index has recorded the writes of a batch, before that is committed. needsBuild says that
// Index.Record has asked for a build.
func (r *Replica) Applied(batch *storage.Batch, needsBuild bool) {
	r.stage(batch)
	if needsBuild {
		r.builder.request(r)
	}
}

// stage adds what has changed in the index to a batch.
func (r *Replica) stage(b *storage.Batch) {
	if x := r.Index(); x != nil {
		x.Save(func(name, value []byte) { b.PutCountRecord(r.shardID, name, value) })
	}
}

// save saves what a build or a trim has changed, because the shard may never be written again.
func (r *Replica) save() {
	if x := r.Index(); x == nil || !x.Unsaved() {
		return
	}
	r.source.RunOnTurn(func() {
		engine := r.builder.cfg.Engine
		b := engine.NewBatch()
		r.stage(b)
		_ = engine.Commit(b) // a failure stops the engine
	}, func(error) {})
}
