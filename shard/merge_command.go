package shard

import (
	"fmt"

	"github.com/kiloraft/kiloraft/internal/codec"
)

// Kinds of a merge (merge.go). All but KindKeep have a MergeCommand.
const (
	// KindMerge asks the leader of left, which starts at Key, for a merge. It is answered when the merge is committed, or cannot be
	// any more. With EvenIfKept a kept border is removed, too. See NewMerge.
	KindMerge Kind = 50
	// KindBeginMerge opens a merge in left. It raises the last revision to Revision. EvenIfKept is the KindMerge's.
	KindBeginMerge Kind = 51
	// KindFreeze freezes right, which starts at Key. It raises the last revision to Revision.
	KindFreeze      Kind = 52
	KindCommitMerge Kind = 53
	KindAbortMerge  Kind = 54
	KindThaw        Kind = 55 // Key is where right starts
	KindEndMerge    Kind = 56
	// KindKeep makes the border at Key a kept one, or with Mergeable a mergeable one. ConfVersion is that of the shard
	// which starts there. See NewKeep.
	KindKeep Kind = 57
	// KindMergeReady asks a node whether left may commit. Found in the result says so.
	KindMergeReady Kind = 58
)

// MergeCommand is what the commands of a merge have in common. It shares no memory with the bytes that it was decoded from.
type MergeCommand struct {
	ID MergeID
	// Right is a whole descriptor in KindMerge, KindBeginMerge and KindCommitMerge. The others have only its ID, and its epoch before the freeze.
	Right  Descriptor
	Frozen FrozenState // of KindCommitMerge
}

// FrozenState is the replicated state of a frozen shard, besides its descriptor.
type FrozenState struct {
	LastRevision, GCThreshold Revision
	Versions, Bytes           uint64
	Fence                     AttemptID
	Restore                   Restore
}

// NewMerge returns the command that asks left to absorb right. A node's router carries it out, and may repeat it. Value in the
// result is the descriptor of the merged shard, for DecodeReplicatedDescriptor.
//
// A NotReadyError or an InvalidError says why the merge was refused or aborted. It is refused if one of the shards has changed
// since these descriptors, or if right is not Mergeable and the caller has not set EvenIfKept. After other errors
// the merge may still be committed.
func NewMerge(left, right *Descriptor) Command {
	return Command{Kind: KindMerge, Key: left.Span.Start, Merge: &MergeCommand{ID: MergeID{left.ID, left.Epoch.ConfVersion}, Right: *right}}
}

// NewKeep returns the command that makes the start key of d a kept border. With Mergeable it does the opposite.
// A node's router carries it out. It succeeds without effect if the border is as asked for. It gets a NotReadyError if the
// shard is frozen or has changed since d. Value in the result is the shard's descriptor, for DecodeReplicatedDescriptor.
func NewKeep(d *Descriptor) Command {
	return Command{Kind: KindKeep, Key: d.Span.Start, ConfVersion: d.Epoch.ConfVersion}
}

// MergeStep returns a command about the merge of left's descriptor: KindFreeze, KindMergeReady, KindAbortMerge, KindThaw or KindEndMerge.
func (d *Descriptor) MergeStep(kind Kind) Command {
	return Command{Kind: kind, Key: d.Span.End, Merge: &MergeCommand{ID: d.Merge.ID, Right: Descriptor{ID: d.Merge.Right, Epoch: d.Merge.RightEpoch}}}
}

// in returns what a descriptor records about the merge.
func (m *MergeCommand) in(phase MergePhase) Merge {
	return Merge{Phase: phase, ID: m.ID, Right: m.Right.ID, RightEpoch: m.Right.Epoch}
}

// names reports whether d is right as it was when the merge began.
func (m *MergeCommand) names(d *Descriptor) bool {
	return d.ID == m.Right.ID && d.Epoch == m.Right.Epoch
}

func (c *Command) checkMerge() error {
	switch {
	case !UserSpan().Contains(c.Key) || len(c.Key) > StartKeyBytesMax:
		return &InvalidError{Field: "key", Reason: "is no start key in the user keyspace, which this command is for"}
	case c.Kind == KindKeep:
	case c.Merge == nil || c.Merge.ID.Left == 0 || c.Merge.Right.ID == 0:
		return &InvalidError{Field: "merge", Reason: "lacks one of its shards"}
	case c.Merge.ID.Left == c.Merge.Right.ID:
		return &InvalidError{Field: "merge", Reason: fmt.Sprintf("names shard %d twice", c.Merge.ID.Left)}
	}
	return nil
}

func hasRightDescriptor(kind Kind) bool {
	return kind == KindMerge || kind == KindBeginMerge || kind == KindCommitMerge
}

func appendMergeCommand(b []byte, c *Command) []byte {
	if c.Kind == KindKeep {
		return append(codec.AppendUvarints(b, c.ConfVersion), c.Key...)
	}
	m := c.Merge
	b = codec.AppendUvarints(b, uint64(m.ID.Left), m.ID.ConfVersion, uint64(c.Revision))
	if hasRightDescriptor(c.Kind) {
		b = AppendReplicatedDescriptor(b, &m.Right)
	} else {
		b = codec.AppendUvarints(b, uint64(m.Right.ID), m.Right.Epoch.Version, m.Right.Epoch.ConfVersion)
	}
	if f := &m.Frozen; c.Kind == KindCommitMerge {
		b = codec.AppendUvarints(b, uint64(f.LastRevision), uint64(f.GCThreshold), f.Versions, f.Bytes, uint64(f.Restore.ID), uint64(f.Restore.Threshold))
		b = AppendAttemptID(b, f.Fence)
	}
	return append(b, c.Key...)
}

func (r *reader) mergeCommand(c *Command) {
	if c.Kind == KindKeep {
		c.ConfVersion = r.Uvarint()
		c.Key = r.Rest()
		return
	}
	m := &MergeCommand{ID: MergeID{Left: ID(r.Uvarint()), ConfVersion: r.Uvarint()}}
	c.Merge, c.Revision = m, r.revision()
	if hasRightDescriptor(c.Kind) {
		m.Right = r.replicatedDescriptor()
	} else {
		m.Right = Descriptor{ID: ID(r.Uvarint()), Epoch: Epoch{Version: r.Uvarint(), ConfVersion: r.Uvarint()}}
	}
	if c.Kind == KindCommitMerge {
		m.Frozen = FrozenState{LastRevision: r.revision(), GCThreshold: r.revision(), Versions: r.Uvarint(), Bytes: r.Uvarint(),
			Restore: Restore{ID: RestoreID(r.Uvarint()), Threshold: r.revision()}, Fence: ReadAttemptID(&r.Reader)}
	}
	c.Key = r.Rest()
}
