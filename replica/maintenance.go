package replica

import (
	"cmp"
	"math"
	"slices"
	"time"

	"github.com/kiloraft/kiloraft/etcd/autocompact"
	"github.com/kiloraft/kiloraft/meta/crossing"
	"github.com/kiloraft/kiloraft/raftgroup"
	"github.com/kiloraft/kiloraft/replica/internal/maintenance"
	"github.com/kiloraft/kiloraft/replica/usage"
	"github.com/kiloraft/kiloraft/shard"
)

// The results of background work. Package maintenance describes their fields.
type (
	Load            = maintenance.Load            // a replica's recent requests
	SplitSuggestion = maintenance.SplitSuggestion // the key at which a leader suggests to split its shard
	SnapshotSize    = maintenance.SnapshotSize    // the disk space that a snapshot takes
	SnapshotLimit   = maintenance.SnapshotLimit   // how exactly that is needed
	CheckReport     = maintenance.CheckReport     // a replica's part in the last consistency check of its shard
	CheckState      = maintenance.CheckState      // how far that part has come
)

// The values of CheckReport.State, and a value of CheckReport.Reason.
const (
	CheckNone        = maintenance.CheckNone
	CheckComputing   = maintenance.CheckComputing
	CheckWaiting     = maintenance.CheckWaiting
	CheckSame        = maintenance.CheckSame
	CheckDiffers     = maintenance.CheckDiffers
	CheckNotCompared = maintenance.CheckNotCompared
	ReasonOtherIndex = maintenance.ReasonOtherIndex
)

// CompactionGrace is how long a revision stays readable after a client has compacted it on a disk that is low.
const CompactionGrace = maintenance.CompactionGrace

// SetRetention sets how long a revision stays readable after it was allocated. It applies
// at once, to earlier revisions too, but a GC threshold never goes back. A negative d counts as 0.
func (s *Store) SetRetention(d time.Duration) { s.maintenance.SetRetention(d) }

// Retention returns what SetRetention has set.
func (s *Store) Retention() time.Duration { return s.maintenance.Retention() }

// SetCompaction sets when the node advances the compacted revision.
func (s *Store) SetCompaction(rules autocompact.Rules) { s.maintenance.SetCompaction(rules) }

// SetBackupPosition sets the revision up to which the continuous backup has saved the events; 0: there is no backup.
func (s *Store) SetBackupPosition(position shard.Revision) { s.maintenance.SetBackupPosition(position) }

// SetBackupHold sets how long beyond the retention the versions above that position are kept, at most.
func (s *Store) SetBackupHold(d time.Duration) { s.maintenance.SetBackupHold(d) }

// BackupHold returns what SetBackupHold has set.
func (s *Store) BackupHold() time.Duration { return s.maintenance.BackupHold() }

// SetGCRate bounds how many versions of keys GC removes per second on this node, in all replicas together. 0 or less pauses GC.
func (s *Store) SetGCRate(versions int64) { s.maintenance.SetGCRate(versions) }

// RequestsSeen returns a number that grows with the reads of this node and the writes of all nodes.
func (s *Store) RequestsSeen() uint64 {
	a := maintainedStore{s}.Activity()
	return a.Reads + uint64(a.Newest)
}

// RestAfter returns the pause with which a step of background work yields to requests.
func (s *Store) RestAfter(took time.Duration) time.Duration {
	p := s.maintenance.Pacer()
	p.StepKeys(1) // lets it look at the requests
	return p.Rest(took, 0)
}

// SetDiskPressure says how far the disk is from low on space, 0, to full, 100.
func (s *Store) SetDiskPressure(percent int) { s.maintenance.SetDiskPressure(percent) }

// SetSplitSize sets the bytes of keys and values that a shard may have before its leader suggests to split it; 0 or less: unlimited.
func (s *Store) SetSplitSize(bytes int64) { s.maintenance.SetSplitSize(bytes) }

// SetSplitLoad sets the requests per second that a shard may have before its leader suggests to split it; 0 or less: unlimited.
func (s *Store) SetSplitLoad(requestsPerSecond int64) { s.maintenance.SetSplitLoad(requestsPerSecond) }

// SetCheckInterval sets how often each shard that this node leads is checked; 0: never.
func (s *Store) SetCheckInterval(d time.Duration) { s.maintenance.SetCheckInterval(d) }

// Load returns the replica's load. HotKeys is shared: do not modify it.
func (r *Replica) Load() Load { return r.tracker.Load() }

// Estimate returns about how many keys the replica holds, and how many bytes of keys and newest values.
func (r *Replica) Estimate() (keys, bytes uint64) { return r.tracker.Estimate() }

// Count replaces the estimate by a count if the shard is small and was written since the last one. It reports whether it has read the disk.
func (r *Replica) Count() bool { return r.tracker.Count() }

// KnownKeys returns how many keys of users the replica holds, if it knows that without reading them.
func (r *Replica) KnownKeys() (keys uint64, ok bool) { return r.tracker.KnownKeys() }

// CountKeys is KnownKeys, but reads a small replica.
func (r *Replica) CountKeys() (keys uint64, ok bool) { return r.tracker.CountKeys() }

// SplitSuggestion returns the replica's suggestion, or the zero value if it does not lead. byLoad allows one by load:
// processors are the bottleneck of what the replica serves. Key is shared: do not modify it.
func (r *Replica) SplitSuggestion(byLoad bool) SplitSuggestion {
	return r.tracker.SplitSuggestion(byLoad)
}

// SnapshotSize returns the disk space that a snapshot would take, or the zero value if the replica does not lead.
func (r *Replica) SnapshotSize(limit SnapshotLimit) SnapshotSize {
	return r.tracker.SnapshotSize(limit)
}

// Crossings returns what the replica knows of transactions that cross its boundaries or the key of its suggestion.
// suggestion is the result of SplitSuggestion, and byLoad its argument.
func (r *Replica) Crossings(suggestion SplitSuggestion, byLoad bool) crossing.Report {
	return r.tracker.Crossings(suggestion, byLoad)
}

// LastCheck returns the replica's part in the last consistency check.
func (r *Replica) LastCheck() CheckReport { return r.tracker.LastCheck() }

// Differs reports whether the last comparison of this replica with its leader found a difference.
func (r *Replica) Differs() bool { return r.tracker.Differs() }

// CheckConsistency begins a check of a shard that this node leads. done is called once. index
// identifies the check in the replicas' reports, which become ready later.
func (s *Store) CheckConsistency(id shard.ID, done func(index uint64, err error)) {
	r, ok := s.replicas.get(id)
	if !ok {
		done(0, &shard.WrongShardError{Shard: id})
		return
	}
	l, d := r.leadership.Load(), r.descriptor.Load()
	if d == nil {
		done(0, r.notLeader())
		return
	}
	r.proposeInternal(l.Term, d.Epoch.Version, &shard.Command{Kind: shard.KindComputeDigest}, func(res raftgroup.Result, err error) {
		if err = cmp.Or(err, res.Err); err != nil {
			done(0, r.withAddress(err))
			return
		}
		index, _ := res.Detail.(uint64)
		done(index, nil)
	})
}

// stageMaintenance shows the batch to the tracker. Only the turn writes the published state, and needs no lock.
func (m stateMachine) stageMaintenance() {
	if m.batch == nil {
		return
	}
	a := maintenance.ApplyBatch{Batch: m.batch, Start: m.batchStart, State: m.machine.State(), Merged: m.merged != nil}
	for _, child := range m.children {
		if _, ok := child.Descriptor.ReplicaOn(m.store.cfg.Node); ok {
			a.Children = append(a.Children, child)
		}
	}
	m.tracker.StageApplied(&m.published, a)
}

// maintainedReplica is a replica as a maintenance.Replica.
type maintainedReplica struct{ *Replica }

func (r maintainedReplica) Status() maintenance.Status {
	sequence, stable := r.seq.begin()
	l := r.leadership.Load()
	s := maintenance.Status{Sequence: sequence, Stable: stable, Stopped: r.seq.stopped.Load(), Descriptor: r.descriptor.Load(), Leading: l.Leading, Term: l.Term,
		GCThreshold: shard.Revision(r.gcThreshold.Load()), LastRevision: shard.Revision(r.lastRevision.Load()), NeededByWatches: shard.MaxRevision}
	s.Barred = r.barred.Load()
	if x := r.source.Load(); x != nil {
		s.NeededByWatches = x.feed.Needed()
	}
	s.NeededByWatches = min(s.NeededByWatches, r.omittedHistory.ThresholdMax(r.store.slow.now()))
	return s
}

func (r maintainedReplica) IndexedSize() (keys, bytes uint64, ok bool) {
	if x := r.counts.Index(); x != nil {
		keys, bytes, ok = x.Total()
	}
	return keys, bytes + keys, ok // the index leaves out the first byte of a key, which is its keyspace
}

func (r maintainedReplica) IndexedOutline() []usage.Piece {
	x := r.counts.Index()
	if x == nil || x.Incomplete() {
		return nil
	}
	segments, gap := x.Outline(nil, r.descriptor.Load().Span, shard.MaxRevision, math.MaxInt)
	if gap != nil {
		return nil
	}
	return segments
}

func (r maintainedReplica) Propose(term, version uint64, c *shard.Command, done func(raftgroup.Result, error)) bool {
	return r.proposeInternal(term, version, c, done)
}

func (r maintainedReplica) RunOnTurn(run func(), abandoned func(error)) {
	r.group.RunOnTurn(run, abandoned)
}

// maintainedStore is a store as a maintenance.Store.
type maintainedStore struct{ *Store }

func (s maintainedStore) Trackers() []*maintenance.Tracker { return s.replicas.inOrder().trackers }
func (s maintainedStore) AnyDiskFull() bool                { return s.disks.AnyFull() }

func (s maintainedStore) Activity() maintenance.Activity {
	reads, _ := s.traffic.Reads.Total()
	writes, delay := s.traffic.Writes.Total()
	return maintenance.Activity{Newest: s.NewestRevision(), Reads: reads, Writes: writes, WriteDelay: delay}
}

func (s maintainedStore) RequestedCompaction() shard.Revision {
	cutoffs, known := s.cfg.Cutoffs()
	if !known || cutoffs.Requested == shard.MaxRevision || cutoffs.Requested == cutoffs.Restored {
		return 0 // no record says so, or an import has asked
	}
	return cutoffs.Requested
}

func (s maintainedStore) Tick() {
	s.trimCountIndexes()
	s.NotifyStreams()
	s.feeds.Tick()
	s.caches.tick(s.cfg.Env.Now())
}

const endOrphansTimeout = 5 * time.Second

// ReportOrphans names to the lessor the leases of those keys that this node leads and a recovery may have
// concerned. If that fails, the next pass over the index repeats it. A restore grants its leases after their keys.
func (s maintainedStore) ReportOrphans(keys []shard.LeasedKey) {
	if len(keys) == 0 {
		return
	}
	var ids []shard.LeaseID
	metaRecovered := s.cfg.MetaRecovered()
	for _, k := range keys {
		r := s.replicas.covering(&shard.Command{Kind: shard.KindGet, Key: k.Key})
		if r != nil && r.leadership.Load().Leading && !r.restoring.Load() && (metaRecovered || r.descriptor.Load().WasRecovered()) {
			ids = append(ids, k.Lease)
		}
	}
	if len(ids) > 0 {
		s.cfg.Shards.Do(shard.Command{Kind: shard.KindEndOrphans, Leases: &shard.LeaseRequest{IDs: slices.Compact(ids)}}, endOrphansTimeout, func(shard.Result, error) {})
	}
}
