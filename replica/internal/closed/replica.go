package closed

import (
	"sync/atomic"
	"time"

	"github.com/kiloraft/kiloraft/raftgroup"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
)

// Revision is a closed revision: the entries up to Position write all versions up to UpTo of the shard's span in
// EpochVersion. It is never modified. The zero value is a leader's refusal.
type Revision struct {
	UpTo         shard.Revision
	EpochVersion uint64
	Position     raftgroup.Position
}

// Source is the replica that a [Replica] follows. Its methods are safe for concurrent use, and do not block.
type Source interface {
	Descriptor() *shard.Descriptor // nil while the replica is not initialized
	Leadership() raftgroup.Leadership

	// A replica publishes a state in the order of these four methods. So a caller that has seen a last revision or an
	// applied index then finds the parts that may still write below it.
	State() (s storage.ReplicaState, initialized bool)
	Parts() []*shard.Part
	LastRevision() shard.Revision
	Applied() uint64

	// ServesReads reports whether a read would neither be refused nor wait for a snapshot.
	ServesReads(*shard.Descriptor) bool
	// ApplyUpTo lets a follower apply the entries up to a committed position as soon as it has them.
	ApplyUpTo(raftgroup.Position)
	// CloseUpTo calls done once, with a refusal unless the replica leads. The revision must have been allocated. The
	// answer may name a higher one, or because of parts a lower one.
	CloseUpTo(revision shard.Revision, done func(Revision))
}

// Replica knows how far one replica is closed. Its exported methods take no lock, and are safe for concurrent use.
type Replica struct {
	source    Source
	shardID   shard.ID
	replicaID shard.ReplicaID

	byLeader    atomic.Pointer[Revision] // nil if no leader has closed it yet
	exceptParts atomic.Pointer[Revision] // like byLeader, but only for the keys that no part of the replica holds
	awaitsApply atomic.Bool              // asking has answers whose entries are not applied yet
	closedAhead atomic.Uint64            // the revision for which it was last closed ahead; 0 once a read has gained by that
	excusedUpTo atomic.Uint64            // a revision up to which the leader would not close it; see Tracker.keep

	// Owned by the tracker's queue:
	asking       *openQuestion  // nil unless it has asked its leader
	lastClosed   shard.Revision // by the leader's last answer
	lastClosedAt time.Duration  // of the first answer with that revision
}

// Init is called before any other method.
func (r *Replica) Init(source Source, id shard.ID, replicaID shard.ReplicaID) {
	r.source, r.shardID, r.replicaID = source, id, replicaID
}

// Keep raises the replica's closed revision. The replica has applied the entries of next. Calls must not overlap.
func (r *Replica) Keep(next Revision) {
	if next.UpTo > r.ByLeader(next.EpochVersion) {
		r.byLeader.Store(&next)
	}
}

// ByLeader returns the revision up to which a leader has closed the replica in a version of the epoch, or 0.
func (r *Replica) ByLeader(epochVersion uint64) shard.Revision {
	if c := r.byLeader.Load(); c != nil && c.EpochVersion == epochVersion {
		return c.UpTo
	}
	return 0
}

// KnownUpTo returns the newest revision up to which the replica has all versions, except those that its parts may still
// write. The caller loads the parts afterwards.
func (r *Replica) KnownUpTo(epochVersion uint64) shard.Revision {
	known := max(r.source.LastRevision(), r.ByLeader(epochVersion))
	if c := r.exceptParts.Load(); c != nil && c.EpochVersion == epochVersion {
		return max(known, c.UpTo)
	}
	return known
}

// WasClosed reports whether a leader has told the replica more than its log does.
func (r *Replica) WasClosed(d *shard.Descriptor) bool {
	return r.ByLeader(d.Epoch.Version) > shard.InitialRevision
}

// UpTo returns the newest revision at which the replica serves any key of a descriptor without asking or waiting.
func (r *Replica) UpTo(d *shard.Descriptor) shard.Revision {
	final := r.source.LastRevision() // before the parts; see Source
	for _, p := range r.source.Parts() {
		final = min(final, p.Last)
	}
	return max(final, r.ByLeader(d.Epoch.Version), shard.InitialRevision)
}

// Lags reports whether the replica does not meet a requirement, and can be expected to.
func (r *Replica) Lags(d *shard.Descriptor, required Requirement) bool {
	reached := max(r.UpTo(d), shard.Revision(r.excusedUpTo.Load()))
	return reached < required.Revision && (required.Rejoining || r.source.Leadership().Node != 0)
}
