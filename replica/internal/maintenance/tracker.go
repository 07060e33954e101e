package maintenance

import (
	"iter"
	"sort"
	"sync/atomic"

	"github.com/kiloraft/kiloraft/raftgroup"
	"github.com/kiloraft/kiloraft/replica/usage"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
)

// Replica is what background work needs of a replica. Its methods are safe for concurrent use.
type Replica interface {
	// Status takes no lock.
	Status() Status
	// State returns the last published state; ok is false while the replica is not initialized.
	State() (s storage.ReplicaState, ok bool)
	// IndexedSize returns the keys and about the bytes by the index of counts; ok is false unless that is complete.
	IndexedSize() (keys, bytes uint64, ok bool)
	// IndexedOutline returns the segments of that index, or nil unless it is complete.
	IndexedOutline() []usage.Piece
	// CheckCounts begins to compare the index of counts with a view that is opened on the same turn. add, which may be
	// nil, takes the keys with a value, in order. end follows the last one, and has a wrong index built anew.
	CheckCounts() (add func(key []byte), end func())
	// Propose proposes a command of the leader itself, for one term and one version of the epoch. It reports whether
	// the group has taken the proposal. done is called exactly once, on the group's turn or before the call returns.
	Propose(term, version uint64, c *shard.Command, done func(raftgroup.Result, error)) bool
	// RunOnTurn calls run on the group's turn, or abandoned if the group stops first.
	RunOnTurn(run func(), abandoned func(error))
}

// Status is what requests see of a replica. Its fields are loaded one after the other, Sequence first.
type Status struct {
	// Sequence is that of the replica's seqlock. If it is stable before a view is opened, and the same after the view
	// was read, then what was read belongs to Descriptor.
	Sequence uint64
	Stable   bool // neither the descriptor nor the data is being replaced
	Stopped  bool // for good; the replica's data may be removed

	Descriptor                *shard.Descriptor // nil while the replica is not initialized
	Leading                   bool
	Barred                    bool // it would lead but for a quarantine
	Term                      uint64
	GCThreshold, LastRevision shard.Revision
	NeededByWatches           shard.Revision // the highest GC threshold that ends no watch
}

// Store is what background work needs of the set of a node's replicas. Its methods are safe for concurrent use.
type Store interface {
	// Trackers returns those of all replicas, in order of shard ID. The slice is shared.
	Trackers() []*Tracker
	// Activity takes no lock of a replica.
	Activity() Activity
	// RequestedCompaction returns the newest compacted revision that somebody is known to have asked for, or 0.
	RequestedCompaction() shard.Revision
	// AnyDiskFull reports whether the disk of a node of the cluster is full.
	AnyDiskFull() bool
	// ReportOrphans gets the keys that a sweep has found with a lease. The lease may have lost its record.
	ReportOrphans(keys []shard.LeasedKey)
	// Tick does the store's own periodic work, on the maintenance queue.
	Tick()
}

// Revisions reaches the revision oracle; see replica.RevisionClient.
type Revisions interface {
	Allocate(n int, done func(first shard.Revision, err error))
	IsAllocated(r shard.Revision, done func(allocated bool, err error))
	Compact(r shard.Revision, done func(compacted shard.Revision, err error))
}

// Tracker is what background work keeps of one replica. Its methods are safe for concurrent use.
type Tracker struct {
	m         *Manager
	replica   Replica
	shardID   shard.ID
	replicaID shard.ReplicaID

	history  revisionHistory
	gc       gcState
	check    checkState
	checked  checkTimes
	load     loadCounters
	measured atomic.Pointer[measuredSize] // nil until the first measurement
	pieces   []*piece                     // in order of key; guarded by quotaCounter.mu

	crossings crossings
	sizing    snapshotSizing
}

// NewTracker returns the tracker of a new replica. Work on it begins once Store.Trackers has it.
func (m *Manager) NewTracker(r Replica, id shard.ID, replicaID shard.ReplicaID) *Tracker {
	t := &Tracker{m: m, replica: r, shardID: id, replicaID: replicaID}
	t.gc.record.Store(new(gcRecord))
	t.gc.stagedOverwrite = noOverwrite
	return t
}

// changed reports whether the descriptor or the data may have been replaced since Status returned a sequence.
func (t *Tracker) changed(sequence uint64) bool { return t.replica.Status().Sequence != sequence }

// takeTurns yields all trackers, beginning with the one that follows the shard after. They are in order of shard ID.
func takeTurns(all []*Tracker, after shard.ID) iter.Seq[*Tracker] {
	return func(yield func(*Tracker) bool) {
		first := sort.Search(len(all), func(i int) bool { return all[i].shardID > after })
		for i := range all {
			if !yield(all[(first+i)%len(all)]) {
				return
			}
		}
	}
}
