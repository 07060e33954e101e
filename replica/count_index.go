package replica

import (
	"sync/atomic"
	"time"

	"github.com/kiloraft/kiloraft/replica/internal/keycount"
	"github.com/kiloraft/kiloraft/replica/internal/maintenance"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/shard/role"
	"github.com/kiloraft/kiloraft/storage"
)

// CountConfig configures the indexes that count keys (package keycount). Fields that are 0 take their defaults.
type CountConfig struct {
	Bytes       int64 // of all indexes of the node; default 16 MiB
	SegmentKeys int   // default 2,048
	// Mismatch is for tests. If it is not nil, every count is repeated by a walk, and Mismatch is called if the two differ.
	// It is also called when an index is discarded as wrong.
	Mismatch func(error)
}

func (c *CountConfig) setDefaults() {
	if c.Bytes == 0 {
		c.Bytes = 16 << 20
	}
	if c.SegmentKeys == 0 {
		c.SegmentKeys = 2048
	}
}

// indexedKeysMin is the size from which a replica has an index. Fewer keys are walked in about the time of a request.
func (c *CountConfig) indexedKeysMin() uint64 { return uint64(c.SegmentKeys / 8) }

// buildVisitsMax bounds one build, by default to some 20 ms.
func (c *CountConfig) buildVisitsMax() int { return 32 * c.SegmentKeys }

// countState is a replica's index of counts. Followers keep one, too, so that a new leader has it.
//
// The child of a split begins without segments, like a replica after a snapshot or a merge. A build sees all retained versions,
// so nothing is lost but the time of one walk.
type countState struct {
	index atomic.Pointer[keycount.Index] // nil if there is none; stored on the group's turn
	whole atomic.Pointer[wholeCount]     // nil if there is none (local_read.go)

	// Guarded by countBuilder.mu:
	priority     buildPriority
	waiting      []*read       // for the end of the next build
	waitingSince time.Duration // of the first of them
}

// indexIfLarge gives the replica an index if enough was written to it. It runs on the group's turn.
func (r *Replica) indexIfLarge() {
	s := r.machine.State()
	if s.Versions >= r.store.cfg.Counts.indexedKeysMin() || s.Bytes >= maintenance.IndexedBytesMin {
		r.openCountIndex()
	}
}

// completeCountIndex asks for the builds that the index needs, as after a split, or a start that has interrupted them.
func (r *Replica) completeCountIndex() {
	if x := r.counts.index.Load(); x != nil && x.NeedsBuild() {
		r.store.countBuilder.request(r)
	}
}

// openCountIndex gives the replica an index, unless it has one or cannot have one yet. It runs on the group's turn.
//
// The index trusts version numbers. The log of a converted store may end with puts that say version 1 whatever they replace (package
// format1). They precede all entries of the current leader's term, so the index waits for one of those.
func (r *Replica) openCountIndex() {
	if r.counts.index.Load() != nil || r.shardID == shard.MetaID || !r.machine.Initialized() || r.machine.State().Restoring() {
		return
	}
	s, l := r.machine.State(), r.leadership.Load()
	if _, stable := r.seq.begin(); !stable || l.Leader == 0 || s.AppliedTerm != l.Term || s.Descriptor.Span.Start[0] != shard.UserKeyspace {
		return
	}
	if s.Role.Mode == role.Copying {
		return
	}
	builder := &r.store.countBuilder
	r.counts.index.Store(keycount.New(s.Descriptor.Span, r.store.cfg.Counts.SegmentKeys, builder.budget))
	builder.request(r)
}

// closeCountIndex is called on the group's turn, before the replica's data is replaced. It deletes the records.
func (r *Replica) closeCountIndex() {
	if r.counts.index.Load() != nil {
		_ = r.store.cfg.Engine.DropCountRecords(r.shardID) // a failure stops the engine
		r.releaseCountIndex()
	}
}

// releaseCountIndex gives the memory back, and leaves the records.
func (r *Replica) releaseCountIndex() {
	if x := r.counts.index.Swap(nil); x != nil {
		x.Close()
	}
}

// narrowCountIndex follows a change of the descriptor, within the write of the seqlock.
func (r *Replica) narrowCountIndex() {
	if x := r.counts.index.Load(); x != nil {
		x.Narrow(r.machine.State().Descriptor.Span.End)
		r.completeCountIndex() // the size is only a guess until then
	}
}

// recordCounts passes the creates, deletes and sizes of a turn to the index and the metrics. It reads them from the
// batch, so it sees every version whichever command has written it, and none of an entry that was rolled back.
func (m stateMachine) recordCounts() {
	x := m.counts.index.Load()
	if m.batch == nil {
		return
	}
	var puts, deletes uint64
	needsBuild := false
	m.batch.VersionsSince(m.batchStart, func(key []byte, rev shard.Revision, h storage.VersionHeader, value []byte) {
		size := 0
		switch {
		case !h.Changes():
			return
		case h.Tombstone:
			deletes++
		default:
			puts++
			size = len(key) - 1 + len(value)
		}
		if x == nil {
			return
		}
		// Version 1 is a key's first value, or a tombstone that deletes a value.
		if h.Version == 1 && x.Record(key, rev, !h.Tombstone) {
			needsBuild = true
		}
		x.RecordSize(key, size)
	})
	addTo(&m.store.stats.KeysPut, puts)
	addTo(&m.store.stats.KeysDeleted, deletes)
	if x == nil {
		return
	}
	m.stageCountIndex(m.batch)
	if needsBuild {
		m.store.countBuilder.request(m.Replica)
	}
}

// UnindexedKeys returns about how many keys the replicas have whose counts would wait for a build, as after a snapshot.
func (s *Store) UnindexedKeys() (keys uint64) {
	for _, r := range s.countBuilder.unfinished() {
		if x := r.counts.index.Load(); x != nil && x.Incomplete() {
			keys += r.tracker.KeysMax()
		}
	}
	return keys
}

// trimCountIndexes is a part of the maintenance.
func (s *Store) trimCountIndexes() {
	crowded := s.countBuilder.budget.Crowded()
	for _, r := range s.replicas.all() {
		if x := r.counts.index.Load(); x != nil {
			x.Trim(shard.Revision(r.gcThreshold.Load()), crowded)
			r.completeCountIndex()
			r.saveCountIndex()
		}
	}
}
