package maintenance

import (
	"bytes"
	"sync/atomic"
	"time"

	"github.com/kiloraft/kiloraft/etcd/autocompact"
	"github.com/kiloraft/kiloraft/raftgroup"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
)

// revisionHistory records samples of a replica's last revision with their times, to propose the GC
// threshold.
//
// Every revision that is allocated after a sample was taken is larger than the sample's. The
// threshold is the newest sample that is older than the retention. So all revisions that were
// allocated within the retention stay readable. Times are of this node's monotonic clock: wall
// clocks jump, and other nodes' clocks drift. The threshold also stays below the compacted revision
// (compaction.go).
//
// Followers take samples too, of what they have applied, which is never newer than the leader's
// revision. So a new leader can advance the threshold at once. Otherwise a shard whose leader
// changes more often than once per retention would keep all versions.
//
// A standby writes versions before its last revision reaches them. So it keeps the first counts that it took for a
// revision, and even those may be too high.
//
// The maintenance queue owns the fields, except the atomic ones.
type revisionHistory struct {
	samples   []revisionSample // oldest first; times and revisions strictly increase
	reached   revisionSample   // the newest sample that is not above the GC threshold
	written   uint64           // versions, at the last tick
	bytes     uint64           // likewise
	version   uint64           // of the epoch, likewise
	inherited uint64           // inheritedBytes, likewise
	end       []byte           // of the span, likewise

	replayedUpTo shard.Revision // the last revision at the last tick as a standby, or 0

	proposing      atomic.Bool   // a threshold is in flight
	goneBytes      atomic.Uint64 // written, and not in the tables when the replica was loaded or replaced
	inheritedBytes atomic.Uint64 // of the total, which another replica may count too (historyBound)
}

type revisionSample struct {
	takenAt         time.Duration
	revision        shard.Revision
	versions, bytes uint64 // written until then
}

// revisionSamplesMax bounds the samples of a replica. They are at least a twentieth of the
// retention apart. So the bound is reached only if the retention was shorter before, or if the GC
// threshold does not advance. Then the sample that is closest to its neighbours is dropped.
const revisionSamplesMax = 32

// record takes a sample if the replica's last revision is newer than that of the last sample,
// and drops the samples that the threshold has reached.
func (h *revisionHistory) record(s *storage.ReplicaState, now, retention time.Duration) {
	h.skipMerged(s)
	if s.LastRevision <= shard.InitialRevision {
		return
	}
	h.forget(s.GCThreshold)
	if s.Role.Mode.Replays() {
		h.replayedUpTo = s.LastRevision
		if h.newestRevision() == s.LastRevision {
			return
		}
	}
	if s.GCThreshold == s.LastRevision {
		// All versions are at or below the threshold. If this replica was down while the last of
		// them were written, it has no sample of that time, and gcNeed would not count them.
		h.reached = revisionSample{takenAt: now, revision: s.GCThreshold, versions: s.Versions, bytes: s.Bytes}
		return
	}
	last := revisionSample{takenAt: -1 << 62, revision: s.GCThreshold}
	if n := len(h.samples); n > 0 {
		if newest := &h.samples[n-1]; newest.revision == s.LastRevision {
			newest.versions, newest.bytes = s.Versions, s.Bytes // a sweep and a merge add versions without a new revision
		}
		last = h.samples[n-1]
	}
	if s.LastRevision > last.revision && now-last.takenAt >= retention/20 {
		if len(h.samples) == revisionSamplesMax {
			h.thin()
		}
		h.samples = append(h.samples, revisionSample{takenAt: now, revision: s.LastRevision, versions: s.Versions, bytes: s.Bytes})
	}
}

func (h *revisionHistory) newestRevision() shard.Revision {
	if n := len(h.samples); n > 0 {
		return h.samples[n-1].revision
	}
	return h.reached.revision
}

// skipMerged moves all that a merge has added to the replica's bytes below the threshold. It is the total of the other
// shard's life, and would count as recent history. The span does not show a merge that a split has followed.
func (h *revisionHistory) skipMerged(s *storage.ReplicaState) {
	end, version, inherited := s.Descriptor.Span.End, s.Descriptor.Epoch.Version, h.inheritedBytes.Load()
	merged := bytes.Compare(end, h.end) > 0 || (version != h.version && inherited != h.inherited)
	h.version, h.inherited = version, inherited
	if h.end != nil && merged && s.Bytes > h.bytes {
		h.reached.bytes += s.Bytes - h.bytes
		for i := range h.samples {
			h.samples[i].bytes += s.Bytes - h.bytes
		}
	}
	h.end, h.bytes = end, s.Bytes
}

// newVersions returns how many versions the replica has written since the last call.
func (h *revisionHistory) newVersions(s *storage.ReplicaState) (n uint64) {
	if h.written > 0 && s.Versions > h.written {
		n = s.Versions - h.written
	}
	h.written = s.Versions
	return n
}

// thin drops the sample whose absence leaves the shortest gap. The oldest sample stays, because it
// is the next GC threshold.
func (h *revisionHistory) thin() {
	drop := 1
	for i := 2; i+1 < len(h.samples); i++ {
		if h.samples[i+1].takenAt-h.samples[i-1].takenAt < h.samples[drop+1].takenAt-h.samples[drop-1].takenAt {
			drop = i
		}
	}
	h.samples = append(h.samples[:drop], h.samples[drop+1:]...)
}

// forget drops the samples up to the GC threshold, and keeps the newest of them as reached. That
// one shows how much was written up to the threshold.
func (h *revisionHistory) forget(threshold shard.Revision) {
	n := 0
	for n < len(h.samples) && h.samples[n].revision <= threshold {
		n++
	}
	if n > 0 {
		h.reached = h.samples[n-1]
		h.samples = h.samples[:copy(h.samples, h.samples[n:])]
	}
	// The compacted revision may keep the threshold just below a sample for long. All but the last write count
	// then. One version is left over, so that gcNeed notices when the threshold reaches the sample.
	if len(h.samples) > 0 && h.samples[0].revision == threshold+1 {
		h.reached = h.samples[0]
		h.reached.revision, h.reached.versions = threshold, max(h.reached.versions, 1)-1
	}
}

// revisionAt returns the revision of the newest sample that was taken at or before a time and is
// not above limit, or 0.
func (h *revisionHistory) revisionAt(at time.Duration, limit shard.Revision) (revision shard.Revision) {
	for i := 0; i < len(h.samples) && h.samples[i].takenAt <= at && h.samples[i].revision <= limit; i++ {
		revision = h.samples[i].revision
	}
	return revision
}

// watchHoldMax is how long versions outlive the retention for watches that are behind. A bound for each subscription
// would be none: its client could subscribe again.
const watchHoldMax = time.Minute

// allowedByBackup returns the highest threshold that the continuous backup allows. Its watch does not say that: no shard has one
// while the process restarts or a standby takes over. A backup that stays away must not fill the disks, so the hold is bounded,
// and the backup begins a new chain if it returns later.
func (t *Tracker) allowedByBackup(until time.Duration, limit shard.Revision) shard.Revision {
	position := shard.Revision(t.m.backupPosition.Load())
	if position == 0 {
		return shard.MaxRevision
	}
	return max(position, t.history.revisionAt(until-t.m.BackupHold(), limit))
}

// proposeThreshold proposes as the GC threshold the newest sample that was taken at or before
// until, or released if that is newer, if this replica leads and the threshold is lower. It stays below compacted.
func (t *Tracker) proposeThreshold(rules *autocompact.Rules, until time.Duration, released, compacted shard.Revision) {
	h, status := &t.history, t.replica.Status()
	limit := compacted
	if !rules.FollowsRetention() {
		limit = shard.MaxRevision // the next compaction may never come, so the threshold does not wait at a sample
	}
	due := h.revisionAt(until, limit)
	if status.LastRevision > shard.InitialRevision { // else the shard has no versions, like the meta shard
		due = max(due, min(released, status.LastRevision))
	}
	threshold := max(min(due, status.NeededByWatches), h.revisionAt(until-watchHoldMax, limit))
	// The backup's hold begins after the retention or the period, whichever is longer.
	until -= max(rules.Period/100*time.Duration(100-rules.Pressure)-t.m.Retention(), 0)
	threshold = min(threshold, t.allowedByBackup(until, limit), max(compacted, 1)-1)
	if !status.Leading || status.Descriptor == nil || status.Descriptor.IsFrozen() || threshold <= status.GCThreshold || !h.proposing.CompareAndSwap(false, true) {
		return
	}
	// The replicated state shows the outcome. If the proposal is lost, the next tick repeats it.
	c := &shard.Command{Kind: shard.KindSetGCThreshold, Revision: threshold}
	if t.replica.Propose(status.Term, status.Descriptor.Epoch.Version, c, func(raftgroup.Result, error) { h.proposing.Store(false) }) {
		t.m.stats.gcThresholdsProposed.Add(1)
	}
}
