package maintenance

import (
	"cmp"
	"math"
	"sort"
	"time"

	"github.com/kiloraft/kiloraft/etcd/autocompact"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
)

// compactionSchedule is etcd's two compactors. It advances in steps, because each one wakes the idle shards that have
// history. Like etcd's it begins anew with the process.
type compactionSchedule struct {
	policy    autocompact.Policy
	steppedAt time.Duration
	pending   []revisionSample // the newest revision at each step of the last period
	due       shard.Revision
}

const (
	stepsPerPeriod   = 10
	revisionModeStep = 5 * time.Minute
)

// advance returns the revision to which a policy compacts by now, or 0.
func (s *compactionSchedule) advance(p autocompact.Policy, now time.Duration, newest shard.Revision) shard.Revision {
	if p != s.policy {
		*s = compactionSchedule{policy: p, steppedAt: now}
	}
	switch elapsed := now - s.steppedAt; {
	case p.Revisions > 0 && elapsed >= revisionModeStep:
		s.steppedAt, s.due = now, newest-min(newest, shard.Revision(p.Revisions))
	case p.Period > 0 && (elapsed >= p.Period/stepsPerPeriod || len(s.pending) == 0):
		s.steppedAt, s.pending = now, append(s.pending, revisionSample{takenAt: now, revision: newest})
	}
	for len(s.pending) > 0 && now-s.pending[0].takenAt >= p.Period {
		s.due, s.pending = s.pending[0].revision, s.pending[1:]
	}
	return s.due
}

// historyBound drops the oldest history where etcd would refuse all writes: at its quota, and on a disk that fills.
//
// The size of the history is that of the keys and values which the node's replicas got since the compacted revision.
// etcd's database would have all of these. The size of the tables would not do: it falls long after a compaction.
//
// The replicas' totals overlap: a parent keeps the bytes of its children, wherever these move. So the quota leaves out
// what a replica has inherited, and counts no byte twice. A disk that fills takes a fraction of the history. There all
// bytes count, or a node that was just rebuilt would drop all history for the first percent.
type historyBound struct {
	relaxedBytes uint64 // the largest size since all disks last had space
	quietUntil   time.Duration
}

const dropLogInterval = time.Minute

// target returns the revision in [compacted, due] to which the node must compact for space.
func (b *historyBound) target(r *autocompact.Rules, trackers []*Tracker, compacted, due shard.Revision) shard.Revision {
	sizesAbove := func(revision shard.Revision) (all, own uint64) {
		for _, t := range trackers {
			if s, _ := t.replica.State(); s.LastRevision > max(revision, shard.InitialRevision) {
				bytes := s.Bytes - min(s.Bytes, t.history.writtenUpTo(&s, revision).bytes)
				all += bytes
				own += min(bytes, s.Bytes-min(s.Bytes, t.history.inheritedBytes.Load()))
			}
		}
		return all, own
	}
	all, own := sizesAbove(compacted)
	room, quota := uint64(math.MaxUint64), uint64(math.MaxUint64)
	if r.Pressure == 0 {
		b.relaxedBytes = all
	} else {
		b.relaxedBytes = max(b.relaxedBytes, all)
		room = b.relaxedBytes * uint64(100-r.Pressure) / 100
	}
	if r.QuotaBytes > 0 {
		quota = uint64(r.QuotaBytes)
	}
	switch {
	case (all < room && own < quota) || due <= compacted:
		return compacted
	case room == 0:
		return due
	}
	fits := func(n int) bool {
		all, own := sizesAbove(compacted + shard.Revision(n))
		return all <= room-room/10 && own <= quota-quota/10 // so drops are rare
	}
	return compacted + shard.Revision(sort.Search(int(due-compacted), fits))
}

// Inherit records bytes of a replica's total that it has not applied itself: a snapshot or a merge has brought them. It
// is called before that total is published.
func (t *Tracker) Inherit(bytes uint64) { t.history.inheritedBytes.Add(bytes) }

// Created begins the estimates of a replica that was loaded or split off. A loaded total has the bytes of all earlier
// children, so only what the tables confirm is the replica's own.
func (t *Tracker) Created() {
	s, _ := t.replica.State()
	if !s.IsInitial() { // a new child has its parent's estimate
		t.EstimateFromTables()
	}
	t.Inherit(s.Bytes - cmp.Or(t.gc.estimate.Load(), new(sizeEstimate)).bytes)
	t.loadCheckRecord()
	t.loadGCRecord()
	t.resumeReclaim(&s)
}

// report counts and logs a compaction for space.
func (b *historyBound) report(m *Manager, r *autocompact.Rules, compacted shard.Revision) {
	m.historyDrops.Add(1)
	if now := m.cfg.Env.Now(); now >= b.quietUntil {
		b.quietUntil = now + dropLogInterval
		cause := "the history has reached etcd.history_size (--quota-backend-bytes); compact sooner, or raise the limit"
		if r.Pressure > 0 {
			cause = "a disk in the cluster is under pressure; run `kiloraft doctor` to find it, and free up space"
		}
		m.cfg.Logger.Warn("dropped the oldest history", "cause", cause, "compacted_revision", uint64(compacted))
	}
}

// writtenUpTo estimates what a replica had written at a revision, by interpolation between two samples.
func (h *revisionHistory) writtenUpTo(s *storage.ReplicaState, revision shard.Revision) revisionSample {
	low, high := h.reached, revisionSample{revision: s.LastRevision, versions: s.Versions, bytes: s.Bytes}
	for _, sample := range h.samples {
		if sample.revision > revision {
			high = sample
			break
		}
		low = sample
	}
	low.revision = max(low.revision, s.Restore.Threshold) // revisions have leapt to there
	if revision <= low.revision || high.revision <= low.revision {
		return low
	}
	fraction := float64(revision-low.revision) / float64(high.revision-low.revision)
	between := func(low, high uint64) uint64 { return low + uint64(fraction*float64(max(high, low)-low)) }
	return revisionSample{takenAt: low.takenAt, revision: revision,
		versions: between(low.versions, high.versions), bytes: between(low.bytes, high.bytes)}
}

// estimateReached estimates what was written up to a threshold that has followed a compaction. That lies between two
// samples, which may be days apart.
func (h *revisionHistory) estimateReached(s *storage.ReplicaState) {
	gone := h.goneBytes.Swap(0)
	if s.GCThreshold == 0 || s.GCThreshold >= s.LastRevision {
		return
	}
	h.reached = h.writtenUpTo(s, s.GCThreshold)
	if len(h.samples) == 0 || gone <= h.samples[0].bytes {
		h.reached.bytes = max(h.reached.bytes, gone)
	}
}
