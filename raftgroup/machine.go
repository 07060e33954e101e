package raftgroup

import (
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
)

// Position is an entry's place in a log.
type Position struct {
	Index uint64
	Term  uint64
}

// Result is the outcome of one applied operation. On the node that proposed the operation,
// Proposal.Done receives it. The group itself uses only Child and Absorbed.
type Result struct {
	Revision shard.Revision
	Found    bool
	Data     []byte
	Detail   any   // anything else for the proposer
	Err      error // a deterministic refusal, the same on every replica

	// Child is the first state of a shard that the operation splits off; nil if it is not a split.
	// The descriptor of this shard ends where the child's span begins.
	Child *storage.ReplicaState
	// Absorbed is the last descriptor of a shard that the operation merges into this one; nil if it is not the commit of a merge.
	// That descriptor is frozen, and the span of this shard ends where its span ends.
	Absorbed *shard.Descriptor
}

// Member is a replica that a descriptor lists.
type Member = shard.Replica

// Machine is the replicated state machine of one replica.
//
// The group calls it on its own turn only, never concurrently. A method must not block, and must
// not call methods of Group but those that say that they may be called on the turn.
//
// The calls of a turn that applies entries:
//
//	Apply, ApplyMembership …   one for each operation and change; stage writes in the batch
//	EndApply                   stages the replicated state in the same batch
//	Published                  the batch is visible
//	LeaderChanged, Confirmed   if there is anything to report
type Machine interface {
	// Descriptor returns the applied descriptor, with the changes of this turn; nil for a
	// replica without a state. The group neither modifies nor keeps it.
	Descriptor() *shard.Descriptor

	// Applied returns the position of the last applied entry; zero for a replica without a state.
	Applied() Position

	// Apply applies one operation and stages its writes in b. op aliases the entry, which is not
	// modified, and may be kept until Published. An error means corruption, and stops the replica.
	Apply(b *storage.Batch, at Position, op []byte) (Result, error)

	// MayWait reports whether a follower may apply an operation some time after it is committed,
	// together with later ones.
	MayWait(op []byte) bool

	// Effort says how long it may take to apply an operation next. Unless it is Quick, the group makes a dry run of
	// its entry first (apply.go).
	Effort(op []byte) Effort

	// NewDryRun returns a dry run that begins with the published state.
	NewDryRun() DryRun

	// ApplyMembership applies an encoded shard.MembershipChange. It returns accepted if the
	// descriptor has changed. An error means corruption, and stops the replica.
	ApplyMembership(b *storage.Batch, at Position, change []byte) (accepted bool, res Result, err error)

	// EndApply stages the replicated state, applied position included, after the last entry that
	// the turn applies. at also counts entries without operations.
	EndApply(b *storage.Batch, at Position)

	// Published is called when the batch of EndApply is committed and visible.
	Published()

	// InstallBegin and InstallEnd enclose the installation of a state: from a snapshot, or from a
	// split for a replica that had none. state is nil if the installation was abandoned. A read of
	// the engine that overlaps an installation has to be repeated.
	InstallBegin()
	InstallEnd(state *storage.ReplicaState)

	// Confirmed hands back reads of Group.Read and Group.Confirm. If err is nil the applied state
	// is at least as new as when each of them was submitted. Otherwise err, a
	// shard.NotLeaderError or shard.ErrUnavailable, is the same for all. The machine owns the
	// slice. It must not read the disk in this call, but serves the reads elsewhere.
	Confirmed(reads []ReadRequest, err error)

	// LeaderChanged reports every change of what this replica knows of its group's leadership.
	LeaderChanged(l Leadership)

	// Stopped reports that the replica has stopped, and why. If err is ErrRemoved its data is
	// about to be deleted, and the machine must not answer reads from what is left of it.
	Stopped(err error)

	// Removed is called after Stopped when nothing of the replica is left in the store. It is the
	// last call.
	Removed()
}

// Leadership is what a replica knows of its group's leader.
type Leadership struct {
	Term    uint64
	Leader  shard.ReplicaID // 0: unknown
	Node    shard.NodeID    // the leader's node; 0: unknown
	Leading bool            // this replica leads in Term and has applied an entry of Term
}
