package replica

import (
	"github.com/kiloraft/kiloraft/replica/internal/keycount"
	"github.com/kiloraft/kiloraft/replica/internal/maintenance"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/shard/role"
	"github.com/kiloraft/kiloraft/storage"
)

// CountConfig configures the indexes that count keys.
type CountConfig = keycount.Config

// countSource is a replica as a keycount.Source.
type countSource struct{ *Replica }

func (r countSource) RunOnTurn(run func(), abandoned func(error)) { r.group.RunOnTurn(run, abandoned) }
func (r countSource) GCThreshold() shard.Revision                 { return r.machine.State().GCThreshold }
func (r countSource) IsLeader() bool                              { return r.leadership.Load().Leader == r.replicaID }
func (r countSource) KeysMax() uint64                             { return r.tracker.KeysMax() }

func (s *Store) newCountBuilder() *keycount.Builder {
	return keycount.NewBuilder(keycount.BuilderConfig{Indexes: &s.cfg.Counts, Env: s.cfg.Env,
		Queue: s.cfg.Env.NewQueue("replica/key counts"), Engine: s.cfg.Engine, Logger: s.cfg.Logger,
		OpenView: func() keycount.View { return s.openView() },
		Resume: func(counts []keycount.Waiter) {
			reads := make([]*read, len(counts))
			for i, w := range counts {
				reads[i] = w.(*read)
			}
			s.reads.addAll(reads)
		}})
}

// indexIfLarge gives the replica an index if enough was written to it. It runs on the group's turn.
func (r *Replica) indexIfLarge() {
	s := r.machine.State()
	if s.Versions >= r.store.cfg.Counts.IndexedKeysMin() || s.Bytes >= maintenance.IndexedBytesMin {
		r.openCountIndex()
	}
}

// openCountIndex gives the replica an index, unless it has one or cannot have one yet. It runs on the group's turn.
//
// The index trusts version numbers. The log of a converted store may end with puts that say version 1 whatever they replace (package
// format1). They precede all entries of the current leader's term, so the index waits for one of those.
func (r *Replica) openCountIndex() {
	if r.counts.Index() != nil || r.shardID == shard.MetaID || !r.machine.Initialized() || r.machine.State().Restoring() {
		return
	}
	s, l := r.machine.State(), r.leadership.Load()
	if _, stable := r.seq.begin(); !stable || l.Leader == 0 || s.AppliedTerm != l.Term || s.Descriptor.Span.Start[0] != shard.UserKeyspace {
		return
	}
	if s.Role.Mode == role.Copying {
		return
	}
	r.counts.Open(s.Descriptor.Span)
}

// recordCounts passes the creates, deletes and sizes of a turn to the index and the metrics. It reads them from the
// batch, so it sees every version whichever command has written it, and none of an entry that was rolled back.
func (m stateMachine) recordCounts() {
	x := m.counts.Index()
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
	if x != nil {
		m.counts.Applied(m.batch, needsBuild)
	}
}

// UnindexedKeys returns about how many keys the replicas have whose counts would wait for a build, as after a snapshot.
func (s *Store) UnindexedKeys() uint64 { return s.countBuilder.UnindexedKeys() }

// trimCountIndexes is a part of the maintenance.
func (s *Store) trimCountIndexes() {
	crowded := s.countBuilder.Budget().Crowded()
	for _, r := range s.replicas.all() {
		r.counts.Trim(shard.Revision(r.gcThreshold.Load()), crowded)
	}
}

func (r maintainedReplica) CheckCounts() (add func(key []byte), end func()) {
	x := r.counts.Index()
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
			case r.counts.Index() != x:
				return
			case r.machine.State().Role.Mode.Replays(): // no error: a copy across a gap lacks creates and deletes
				r.counts.Close()
			default:
				r.counts.Discard(err)
			}
			r.openCountIndex()
		}, func(error) {})
	}
}
