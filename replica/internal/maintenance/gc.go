package maintenance

import (
	"bytes"
	"cmp"
	"sync/atomic"
	"time"

	"github.com/kiloraft/kiloraft/internal/env"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
)

// collector removes the versions of keys that cannot be read any more: those that a newer version
// at or below the GC threshold shadows. The threshold is replicated. Each replica removes the
// versions in its own time.
//
// # How
//
// A run goes through one replica of the node, in parts. The simple way is to find the garbage in a
// view and to remove it in a batch. But a snapshot may be installed in between, from a replica
// that has removed less. Suppose that a key was deleted, that its old value was removed here long
// ago, and that its tombstone is garbage now. The snapshot brings the old value back. The batch
// would remove the tombstone alone, and the old value would be read again. So the garbage is found
// on the pool and removed on the group's turn, during which no snapshot is installed. It is
// removed only if the replica's seqlock has not changed since before the view was opened.
//
// Invariant: no version is removed before the GC threshold that allows it is published. A frozen replica
// removes nothing, because its data may be its left neighbour's already.
//
// # When
//
// A run costs as much as the replica has versions. So it begins only when enough was written up
// to the threshold since the last run. Then each removal pays for looking at a few versions, and
// at most a third of what is stored is garbage. It is less on a disk that is low on space.
//
// A large delete writes all its tombstones at one revision, which the threshold passes in one step. A run
// before that step finds no garbage, but counts the deleted keys. If they are many, the next run begins
// when the threshold has passed them.
//
// If a shard is not written any more, a smaller amount of garbage would stay forever. A final run
// removes it, once no version of a key is above the threshold. It is the only one until the shard
// is written again, so a shard without garbage is not read again and again. All final runs
// together take a small share of the rate.
//
// The replica's gcRecord spares most of that. A replica that has had only creates gets no run. If few keys were
// written, the run is sparse: it reads only those. Large replicas without a record are read after the busy ones.
//
// The maintenance queue owns the fields.
type collector struct {
	m           *Manager
	after       [gcNeeds]shard.ID // the shard that was collected last for each need
	run         *gcRun            // nil while none is under way
	partPending bool              // a part is under way, or the timer is armed
	timer       env.Timer

	worthwhileCost float64 // removals that worthwhile runs have taken since an unknown replica could go first

	finalNotBefore time.Duration // earliest start of the next final run
	finalTimer     env.Timer
}

// A part is small enough to keep its step and its batch short. At a low rate, it is what the
// rate allows in partInterval.
const (
	partRemovalsMax = 1024
	partVisitsMax   = 2048
	partInterval    = 100 * time.Millisecond
	// visitsPerRemoval is the number of versions that may be looked at in the time of one
	// removal.
	visitsPerRemoval = 4
	// finalRunSpacing is the pause after a final run, as a multiple of the time that the rate
	// allows for the run.
	finalRunSpacing = 20
	// worthwhileCostMax keeps busy replicas from starving those with an unknown amount of garbage. It is in removals: a
	// minute at the default rate.
	worthwhileCostMax = 3_000_000
	// A run is sparse if the replica has this many keys for each written version. A seek costs about as many steps.
	sparseKeysPerVersion = 16
)

// gcRun is one pass over a replica. While a part is under way it belongs to that part.
type gcRun struct {
	t         *Tracker
	threshold shard.Revision
	reached   revisionSample       // of the history, for the threshold
	state     storage.ReplicaState // when it began
	next      []byte               // where the next part starts

	record          *gcRecord      // when it began
	writtenFrom     shard.Revision // a sparse run reads only the keys that were written from here on; else 0
	leavesGarbage   bool           // for a higher threshold
	missedOverwrite shard.Revision // the lowest one since it began; the group's turn owns it

	need      gcNeed
	removals  float64 // taken from the rate so far
	collected uint64  // versions removed so far

	versions, keys, bytes uint64 // that stay in the store
	deleted               storage.DeletedKeys

	// The current part:
	garbage  storage.Garbage
	sequence uint64 // of the replica's seqlock
	began    time.Duration
	removed  int
	outcome  partOutcome
}

type partOutcome int

const (
	partDone      partOutcome = iota
	partDiscarded             // descriptor or data have changed: try the part again
	partFailed                // the replica is frozen, or it or the disk has stopped
)

// gcState is what is kept of a replica's last run.
type gcState struct {
	ran                     bool
	reached                 revisionSample
	versionsLeft, bytesLeft uint64              // after the run; bytes are estimated
	bytesKept               uint64              // likewise, with the versions above the threshold that a run skips
	deleted                 storage.DeletedKeys // that the run had to leave
	removed                 uint64              // versions, by all runs since the tables were compacted
	emptied                 bool                // a run has removed most versions, and the replica was not compacted with its neighbours since
	reclaim                 bool                // reclaimer is to look at the replica

	// countsStale: a snapshot was installed or the shard was split or merged since the run. There may be any
	// amount of garbage. It is set on the group's turn.
	countsStale atomic.Bool
	estimate    atomic.Pointer[sizeEstimate]

	record          atomic.Pointer[gcRecord] // never nil
	running         atomic.Pointer[gcRun]    // the run that may replace the record, or nil
	stagedOverwrite shard.Revision           // the lowest one of the uncommitted batch; the group's turn owns it
}

// SnapshotInstalled drops the estimate of the replaced data, and makes the next GC run count the replica's garbage
// anew. It runs on the group's turn, after the snapshot's state is published.
func (t *Tracker) SnapshotInstalled() {
	t.EstimateFromTables()
	t.loadCheckRecord()
	t.loadGCRecord() // only the child of a split has one
	t.gc.countsStale.Store(true)
}

// schedule starts a run, or continues one that was paused.
func (w *collector) schedule() {
	if w.partPending || w.m.closed.Load() || w.m.gcRate.Load() == 0 {
		return
	}
	if w.run == nil {
		t, need := w.pickReplica()
		if need == gcNotNeeded || (need == gcFinal && w.m.cfg.Env.Now() < w.finalNotBefore) {
			return
		}
		w.begin(t, need)
	}
	w.submit()
}

// pickReplica returns the next replica with the most urgent need. Replicas with the same need follow each other in
// order of shard ID. When thousands are worth a run, most choices look at a few of them.
func (w *collector) pickReplica() (*Tracker, gcNeed) {
	order := [...]gcNeed{gcWorthwhile, gcUnknown, gcFinal}
	if w.worthwhileCost >= worthwhileCostMax {
		w.worthwhileCost, order[0], order[1] = 0, gcUnknown, gcWorthwhile
	}
	var seen [gcNeeds]bool
	for i, wanted := range order {
		if i > 0 && !seen[wanted] {
			continue
		}
		for t := range takeTurns(w.m.cfg.Store.Trackers(), w.after[wanted]) {
			need := t.gcNeed()
			if need == wanted {
				return t, need
			}
			seen[need] = true
		}
	}
	return nil, gcNotNeeded
}

type gcNeed int

const (
	gcNotNeeded  gcNeed = iota // too little garbage, if any
	gcWorthwhile               // enough garbage, or an unknown amount in a small replica
	gcUnknown                  // an unknown amount in a large replica, which was hardly written since
	gcFinal                    // perhaps some garbage, and no other run may come
	gcNeeds                    // their number
)

// needByRecord is gcNeed for a replica whose last run, if any, says nothing about its data.
func (t *Tracker) needByRecord(r *gcRecord) gcNeed {
	state, _ := t.replica.State()
	versions, bytes := r.writtenSince(&state)
	switch {
	case r.needsCount(&state):
		return gcWorthwhile
	case r.firstOverwrite > state.GCThreshold+1: // a large delete just above the threshold must be counted
		return gcNotNeeded
	case versions >= t.m.toleratedGarbage(r.keys)/2 || bytes >= t.m.toleratedGarbage(r.liveBytes)/2:
		return gcWorthwhile
	case r.firstOverwrite != overwritesUnknown:
		return gcFinal
	case r.liveBytes < IndexedBytesMin:
		return gcWorthwhile
	}
	return gcUnknown
}

func (t *Tracker) gcNeed() gcNeed {
	s, status := &t.gc, t.replica.Status()
	threshold, last := status.GCThreshold, status.LastRevision
	if d := status.Descriptor; d == nil || threshold == 0 || d.Span.Start[0] == shard.SystemKeyspace || !status.Stable || d.IsFrozen() {
		return gcNotNeeded
	}
	r := s.record.Load()
	if r.firstOverwrite == noOverwrite && s.running.Load() == nil {
		s.ran = false // the creates that follow the run must not count as garbage
	}
	// A snapshot, a merge or a restore has dropped the record, perhaps since the last run.
	unrecorded := r.firstOverwrite == overwritesUnknown && s.running.Load() == nil
	if !s.ran || s.countsStale.Load() || unrecorded {
		return t.needByRecord(r)
	}
	reached, m := &t.history.reached, t.m
	written := reached.versions > s.reached.versions
	// The last run may have counted a standby's versions that were still above its threshold.
	replayed := t.history.replayedUpTo != 0 && s.reached.revision <= t.history.replayedUpTo &&
		reached.revision > s.reached.revision
	switch {
	case s.deleted.Keys > m.toleratedGarbage(s.versionsLeft)/4 && threshold >= s.deleted.UpTo: // each has two versions
		return gcWorthwhile
	case s.deleted.Bytes > max(m.toleratedGarbage(s.bytesLeft)/2, tableBytesMin) && threshold >= s.deleted.UpTo:
		return gcWorthwhile
	case !written && !replayed:
		return gcNotNeeded
	case written && (reached.versions-s.reached.versions >= m.toleratedGarbage(s.versionsLeft)/2 ||
		reached.bytes-s.reached.bytes >= m.toleratedGarbage(s.bytesLeft)/2):
		return gcWorthwhile
	case threshold >= last:
		return gcFinal
	case threshold+1 == last && last == m.compaction.released:
		return gcFinal
	case threshold+1 == last && t.history.revisionAt(m.cfg.Env.Now()-m.Retention()-m.interval(), last) == last:
		return gcFinal // the last write is overdue: the compacted revision holds it back
	}
	return gcNotNeeded
}

func (w *collector) begin(t *Tracker, need gcNeed) {
	stale := t.gc.countsStale.Swap(false)
	t.gc.ran = t.gc.ran && !stale // the run may fail
	threshold := t.replica.Status().GCThreshold
	t.history.forget(threshold)
	state, _ := t.replica.State()
	run := &gcRun{t: t, state: state, threshold: threshold, reached: t.history.reached, need: need,
		missedOverwrite: noOverwrite}
	t.gc.running.Store(run) // before the record is loaded: whatever outdates that record must find the run
	w.run, run.record = run, t.gc.record.Load()
	// A sparse run cannot count the keys, so it is for replicas that are large enough for an index of counts.
	versions, _ := run.record.writtenSince(&state)
	if state.Bytes >= IndexedBytesMin && versions < run.record.keys/sparseKeysPerVersion {
		run.writtenFrom = min(run.record.firstOverwrite, threshold+1)
	}
}

func (w *collector) submit() {
	w.partPending = true
	w.run.began = w.m.cfg.Env.Now()
	w.m.cfg.DiskPool.Submit(w.findGarbage)
}

// findGarbage is the first half of a part. It runs on the pool.
func (w *collector) findGarbage() {
	run := w.run
	t, status := run.t, run.t.replica.Status()
	run.removed, run.garbage, run.sequence = 0, storage.Garbage{}, status.Sequence
	if w.m.closed.Load() || status.Stopped {
		w.partEnded(partFailed)
		return
	}
	if !status.Stable {
		w.partEnded(partDiscarded)
		return
	}
	if status.Descriptor.IsFrozen() {
		t.gc.countsStale.Store(true) // the run begins again if the merge is aborted
		w.partEnded(partFailed)
		return
	}
	span := shard.Span{Start: shard.MaxKey(run.next, status.Descriptor.Span.Start), End: status.Descriptor.Span.End}
	if bytes.Compare(span.Start, span.End) >= 0 {
		w.partEnded(partDone) // a split has narrowed the span
		return
	}
	v := t.m.openView()
	g, err := v.Garbage(w.partOptions(run, span))
	err = cmp.Or(err, v.Close())
	switch {
	case t.changed(run.sequence):
		w.partEnded(partDiscarded)
	case err != nil:
		t.m.cfg.Logger.Error("failed to scan for old versions", "shard", uint64(t.shardID), "error", err)
		w.partEnded(partFailed)
	case g.Deletes() == 0:
		run.garbage = g
		w.partEnded(partDone)
	default:
		run.garbage = g
		t.replica.RunOnTurn(w.removeGarbage, func(error) { w.partEnded(partFailed) })
	}
}

func (w *collector) partOptions(run *gcRun, span shard.Span) storage.GarbageOptions {
	perPart := int64(float64(max(w.m.gcRate.Load(), 1)) * partInterval.Seconds())
	removals := min(max(perPart, 1), partRemovalsMax)
	// DeletesMax does not yield: it decides whether a key's many versions are deleted as a range.
	return storage.GarbageOptions{Span: span, GCThreshold: run.threshold, DeletesMax: int(removals),
		VisitsMax:   w.m.pacer.StepKeys(int(min(removals*visitsPerRemoval, partVisitsMax))),
		WrittenFrom: run.writtenFrom}
}

// removeGarbage is the second half of a part. It runs on the group's turn.
func (w *collector) removeGarbage() {
	run := w.run
	if run.t.changed(run.sequence) {
		w.partEnded(partDiscarded)
		return
	}
	b := w.m.cfg.Engine.NewBatch()
	b.DeleteGarbage(&run.garbage)
	run.t.stageCollected(b, &run.garbage)
	if err := w.m.cfg.Engine.Commit(b); err != nil {
		w.partEnded(partFailed)
		return
	}
	run.removed = run.garbage.Deletes()
	w.m.stats.versionsCollected.Add(uint64(run.removed))
	w.partEnded(partDone)
}

func (w *collector) partEnded(outcome partOutcome) {
	w.run.outcome = outcome
	w.m.cfg.Queue.Submit(w.continueRun)
}

// continueRun begins the next part, or the next run, when the rate and the pacer allow it.
func (w *collector) continueRun() {
	run := w.run
	pause := time.Duration(0)
	switch run.outcome {
	case partFailed: // the next tick schedules a run, because it may fail again at once
		run.t.gc.running.Store(nil)
		w.end()
		w.partPending = false
		return
	case partDiscarded:
		pause = partInterval
	case partDone:
		run.versions += uint64(run.garbage.Kept)
		run.keys += run.garbage.Keys
		run.bytes += run.garbage.Bytes
		run.deleted.Add(run.garbage.Deleted)
		run.leavesGarbage = run.leavesGarbage || run.garbage.MoreLater
		run.removals += run.partCost()
		run.collected += uint64(run.removed)
		took := w.m.cfg.Env.Now() - run.began
		pause = w.m.pacer.Rest(took, run.partCost())
		if run.garbage.Resume == nil {
			w.finish()
			break
		}
		run.next = run.garbage.Resume
		pause = max(pause, w.timeFor(run.partCost())-took)
	}
	if pause <= 0 {
		w.resume()
		return
	}
	w.timer = w.m.cfg.Env.AfterFunc(pause, w.m.cfg.Queue, w.resume)
}

// partCost returns what the last part takes from the rate, in removals.
func (run *gcRun) partCost() float64 {
	return max(float64(run.removed), float64(run.garbage.Visited)/visitsPerRemoval)
}

// timeFor returns the time that the rate requires for so many removals.
func (w *collector) timeFor(removals float64) time.Duration {
	const secondsMax = 1e8 // finalRunSpacing times as much fits a time.Duration
	return time.Duration(min(removals/float64(max(w.m.gcRate.Load(), 1)), secondsMax) * float64(time.Second))
}

func (w *collector) resume() {
	w.partPending = false
	w.schedule()
}

// finish ends a run that has reached the end of the replica.
func (w *collector) finish() {
	run := w.run
	s, sparse := &run.t.gc, run.writtenFrom != 0
	if sparse {
		run.keys, run.bytes = run.t.Estimate()
		run.versions = max(run.versions, run.keys)
	}
	s.ran, s.reached, s.versionsLeft, s.deleted = true, run.reached, run.versions, run.deleted
	s.bytesLeft = run.bytes / max(run.keys, 1) * run.versions
	s.bytesKept = s.bytesLeft
	if run.leavesGarbage { // else it has skipped no version, and no later run would correct the guess
		s.bytesKept = max(s.bytesLeft, run.state.Bytes-min(run.reached.bytes, run.state.Bytes))
	}
	if sparse {
		s.bytesKept += keyOverheadBytes * run.versions
	} else if e := s.estimate.Load(); !s.countsStale.Load() { // else the run has counted parts of other data
		s.estimate.CompareAndSwap(e, newSizeEstimate(run.keys, run.bytes, fromCount, &run.state))
	}
	s.removed += run.collected
	s.reclaim = true
	if s.running.Load() == run {
		run.t.saveRun(run)
	}
	w.m.stats.gcRuns.Add(1)
	w.m.reclaimer.noteRun(run)
	w.m.reclaimer.startAny()
	w.end()
}

// end ends a run.
func (w *collector) end() {
	w.after[w.run.need] = w.run.t.shardID
	switch w.run.need {
	case gcWorthwhile:
		w.worthwhileCost += w.run.removals
	case gcFinal:
		w.delayFinalRuns(w.run)
	}
	w.run = nil
}

// delayFinalRuns sets when the next final run may begin. Runs that are worthwhile do not wait.
func (w *collector) delayFinalRuns(run *gcRun) {
	e := w.m.cfg.Env
	d := max(finalRunSpacing*w.timeFor(run.removals), partInterval)
	w.finalNotBefore = e.Now() + d
	w.finalTimer = e.AfterFunc(d, w.m.cfg.Queue, w.schedule)
}

// ThresholdRose gives the replica a summary of collected tombstones when its GC threshold has risen from before, and nothing
// above that is collected yet. It runs on the group's turn. A replica that gets none only serves fewer watches.
func (t *Tracker) ThresholdRose(before shard.Revision) {
	engine := t.m.cfg.Engine
	if !t.replica.Status().Stable {
		return
	}
	if c, err := engine.Collected(t.shardID); c == nil && err == nil {
		b := engine.NewBatch()
		b.PutCollected(t.shardID, &storage.Collected{UnknownUpTo: before})
		_ = engine.Commit(b) // a failure stops the engine
	}
}

// stageCollected adds the tombstones of garbage to the replica's summary, if it has one. It runs on the group's turn.
func (t *Tracker) stageCollected(b *storage.Batch, g *storage.Garbage) {
	if !g.HasTombstones() {
		return
	}
	switch c, err := t.m.cfg.Engine.Collected(t.shardID); {
	case err != nil:
		t.m.cfg.Logger.Error("cannot read the summary of collected tombstones; discarding it", "shard", uint64(t.shardID), "error", err)
		b.PutCollected(t.shardID, nil)
	case c != nil:
		c.Narrow(t.replica.Status().Descriptor.Span)
		c.Add(g)
		b.PutCollected(t.shardID, c)
	}
}
