package maintenance

import (
	"fmt"

	"github.com/kiloraft/kiloraft/internal/codec"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
)

// gcRecord says where a replica may have garbage. It is stored, so that a start or a split costs no run.
//
// The create of a key makes no garbage. All other versions are called overwrites here: updates, tombstones and markers.
//
// Invariant: the garbage of all overwrites below firstOverwrite has been removed.
//
//   - The batch that has a lower overwrite lowers it. That is about one batch between two runs.
//   - A run raises it, after its last removal.
//   - Both sides of a split keep it.
//   - It is unknown after a snapshot, a merge, a restore or a recovery, and in a store of an early release. The store
//     has no record then, and a run reads the whole replica.
//
// The other fields only decide when work is done. A published record is immutable, and is replaced on the group's turn.
type gcRecord struct {
	firstOverwrite  shard.Revision
	versions, bytes uint64 // the replica's counters before that overwrite, or lower
	keys, liveBytes uint64 // about its size then
	removed         uint64 // gcState.removed after the last run or compaction
	guessed         bool   // a split has divided the size, and no run has counted it since
}

// Special values of gcRecord.firstOverwrite.
const (
	overwritesUnknown shard.Revision = 0
	noOverwrite                      = shard.MaxRevision
)

// writtenSince returns at least the number and the bytes of the overwrites.
func (r *gcRecord) writtenSince(s *storage.ReplicaState) (versions, bytes uint64) {
	return s.Versions - min(s.Versions, r.versions), s.Bytes - min(s.Bytes, r.bytes)
}

// needsCount reports whether only a run will correct the replica's size: it may be too small for an index of counts.
func (r *gcRecord) needsCount(s *storage.ReplicaState) bool {
	return r.guessed && s.Bytes < IndexedBytesMin
}

// splitOff returns the record of a child, which may have all of the parent's overwrites.
func (r gcRecord) splitOff(parent, child *storage.ReplicaState) *gcRecord {
	versions, bytes := r.writtenSince(parent)
	if r.firstOverwrite == noOverwrite {
		versions, bytes = 0, 0
	}
	r.versions, r.bytes = child.Versions-min(child.Versions, versions), child.Bytes-min(child.Bytes, bytes)
	r.keys, r.liveBytes, r.guessed = child.Versions, child.Bytes, true
	return &r
}

// ApplyBatch is what a replica has applied in one turn.
type ApplyBatch struct {
	Batch    *storage.Batch
	Start    storage.Savepoint       // before the replica's first write
	State    *storage.ReplicaState   // after its last one
	Children []*storage.ReplicaState // that were split off, and have a replica on this node
	Merged   bool
}

// firstOverwrite returns the lowest revision of the batch's overwrites. A standby may have missed the delete before a
// create, so all of its versions count.
func (a *ApplyBatch) firstOverwrite(before *storage.ReplicaState) shard.Revision {
	first, standby := noOverwrite, a.State.Role.Mode.Replays() || a.State.Role != before.Role
	a.Batch.VersionsSince(a.Start, func(_ []byte, revision shard.Revision, h storage.VersionHeader, _ []byte) {
		if h.Version != 1 || h.Tombstone || h.Marker || standby {
			first = min(first, revision)
		}
	})
	return first
}

// StageApplied adds the records that must change with a batch. It runs on the group's turn. before is the published
// state, and Published follows the commit.
func (t *Tracker) StageApplied(before *storage.ReplicaState, a ApplyBatch) {
	if t.shardID == shard.MetaID {
		return
	}
	t.stageCheckRecords(&a)
	old, first := t.gc.record.Load(), a.firstOverwrite(before)
	r := *old
	t.gc.stagedOverwrite = min(t.gc.stagedOverwrite, first)
	switch {
	case a.Merged || before.Restoring() || a.State.Restore != before.Restore:
		r = t.newGCRecord(overwritesUnknown, a.State)
		t.gc.record.Store(new(r)) // first, or a run that begins now could trust the old one
		t.gc.running.Store(nil)
	case r.firstOverwrite == overwritesUnknown && isUnwritten(before):
		r = gcRecord{firstOverwrite: first}
	case r.firstOverwrite == noOverwrite && first != noOverwrite:
		r = t.newGCRecord(first, before)
	default:
		r.firstOverwrite = min(r.firstOverwrite, first)
	}
	if r.firstOverwrite != overwritesUnknown {
		for _, child := range a.Children {
			a.Batch.PutGCRecord(child.Descriptor.ID, r.splitOff(a.State, child).encode())
			r.keys, r.liveBytes = r.keys-min(r.keys, child.Versions), r.liveBytes-min(r.liveBytes, child.Bytes)
			r.guessed = true
		}
	}
	if r == *old {
		return
	}
	t.gc.record.Store(new(r))
	if r.firstOverwrite != overwritesUnknown {
		a.Batch.PutGCRecord(t.shardID, r.encode())
	} else if old.firstOverwrite != overwritesUnknown {
		a.Batch.PutGCRecord(t.shardID, nil)
	}
}

// isUnwritten reports whether neither a shard nor its ancestors have ever had a version.
func isUnwritten(s *storage.ReplicaState) bool {
	return s.Versions == 0 && s.LastRevision <= shard.InitialRevision && s.Restore.ID == 0 && s.Role.Number == 0
}

// Published tells a run of the committed overwrites, whose keys it may have passed. A run that begins later reads them.
// It runs on the group's turn.
func (t *Tracker) Published() {
	if run := t.gc.running.Load(); run != nil {
		run.missedOverwrite = min(run.missedOverwrite, t.gc.stagedOverwrite)
	}
	t.gc.stagedOverwrite = noOverwrite
}

// commit writes a small batch, without a sync.
func (m *Manager) commit(stage func(*storage.Batch)) {
	b := m.cfg.Engine.NewBatch()
	stage(b)
	_ = m.cfg.Engine.Commit(b) // a failure stops the engine
}

func (t *Tracker) newGCRecord(firstOverwrite shard.Revision, s *storage.ReplicaState) gcRecord {
	r := *t.gc.record.Load()
	r.firstOverwrite, r.versions, r.bytes = firstOverwrite, s.Versions, s.Bytes
	r.keys, r.liveBytes = t.Estimate()
	return r
}

// saveRun records what a finished run has left, unless the replica has got other data since the run began.
func (t *Tracker) saveRun(run *gcRun) {
	r := gcRecord{firstOverwrite: noOverwrite, versions: run.state.Versions, bytes: run.state.Bytes,
		keys: run.keys, liveBytes: run.bytes, removed: t.gc.removed}
	if run.leavesGarbage {
		r.firstOverwrite = run.threshold + 1
		r.versions = max(run.reached.versions, run.record.versions)
		r.bytes = max(run.reached.bytes, run.record.bytes)
	}
	t.replica.RunOnTurn(func() {
		if t.gc.running.Load() != run || !t.replica.Status().Stable {
			return
		}
		r.firstOverwrite, r.guessed = min(r.firstOverwrite, run.missedOverwrite), t.gc.countsStale.Load()
		t.gc.record.Store(&r)
		t.gc.running.CompareAndSwap(run, nil)
		t.m.commit(func(b *storage.Batch) { b.PutGCRecord(t.shardID, r.encode()) })
	}, func(error) {})
}

// saveRemoved records what a compaction has left to do, so that a start does not repeat it.
func (t *Tracker) saveRemoved(removed uint64) {
	t.replica.RunOnTurn(func() {
		r := *t.gc.record.Load()
		if r.firstOverwrite == overwritesUnknown || r.removed == removed || !t.replica.Status().Stable {
			return
		}
		r.removed = removed
		t.gc.record.Store(&r)
		t.m.commit(func(b *storage.Batch) { b.PutGCRecord(t.shardID, r.encode()) })
	}, func(error) {})
}

// loadGCRecord is called before a replica applies anything to data that was loaded, split off or installed.
func (t *Tracker) loadGCRecord() {
	s, _ := t.replica.State()
	r, err := t.readGCRecord(&s)
	if err != nil {
		t.m.cfg.Logger.Warn("discarding an unusable garbage collection record; the replica will be scanned once",
			"shard", uint64(t.shardID), "error", err)
		t.m.commit(func(b *storage.Batch) { b.PutGCRecord(t.shardID, nil) })
	}
	switch {
	case err != nil || r.firstOverwrite == overwritesUnknown:
		r = t.newGCRecord(overwritesUnknown, &s)
	case s.Bytes < IndexedBytesMin && !r.guessed:
		t.gc.estimate.Store(&sizeEstimate{keys: r.keys, bytes: r.liveBytes, versions: r.versions, bytesWritten: r.bytes,
			source: fromEstimates})
	}
	t.gc.record.Store(&r)
	t.gc.running.Store(nil)
}

func (t *Tracker) readGCRecord(s *storage.ReplicaState) (gcRecord, error) {
	stored, err := t.m.cfg.Engine.GCRecord(t.shardID)
	if stored == nil {
		return gcRecord{}, err
	}
	r, err := decodeGCRecord(stored)
	if err == nil && r.versions > s.Versions {
		err = fmt.Errorf("it counts %d versions, and the replica has written %d", r.versions, s.Versions)
	}
	return r, err
}

const recordFormat = 1

func (r *gcRecord) encode() []byte {
	b := []byte{recordFormat, 0}
	if r.guessed {
		b[1] = 1
	}
	return codec.AppendUvarints(b, uint64(r.firstOverwrite), r.versions, r.bytes, r.keys, r.liveBytes, r.removed)
}

func decodeGCRecord(b []byte) (gcRecord, error) {
	in := codec.NewReader(b)
	in.Format(recordFormat)
	flags, first := in.Byte(), in.Uvarint()
	if flags > 1 || first == 0 || first > uint64(noOverwrite) {
		in.Fail("flags %#x, revision %d", flags, first)
	}
	r := gcRecord{firstOverwrite: shard.Revision(first), guessed: flags == 1, versions: in.Uvarint(),
		bytes: in.Uvarint(), keys: in.Uvarint(), liveBytes: in.Uvarint(), removed: in.Uvarint()}
	return r, in.Done()
}
