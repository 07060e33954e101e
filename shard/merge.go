package shard

// A merge removes the border between two shards. Left absorbs its neighbour right, and keeps its own ID, start key and
// replicas. Package replica explains the protocol. This file has what it does to the descriptors:
//
//	left:   none --KindBeginMerge--> open --KindCommitMerge--> none, with right's span
//	                                  +---KindAbortMerge--> aborted --KindEndMerge--> none
//	right:  none --KindFreeze--> frozen --KindThaw--> none
//
// Each step raises ConfVersion. So a command that names an epoch takes effect at most once, however late it arrives.

import (
	"bytes"
	"fmt"
	"slices"
)

// MergePhase is a shard's state in a merge.
type MergePhase uint8

const (
	NoMerge      MergePhase = 0
	MergeOpen    MergePhase = 1 // left may still commit
	MergeAborted MergePhase = 2 // left never commits, and right may still be frozen
	MergeFrozen  MergePhase = 3 // right serves nothing
)

func (p MergePhase) String() string {
	switch p {
	case NoMerge:
		return "none"
	case MergeOpen:
		return "open"
	case MergeAborted:
		return "aborted"
	case MergeFrozen:
		return "frozen"
	}
	return fmt.Sprintf("phase(%d)", uint8(p))
}

// MergeID identifies a merge: left, and its ConfVersion before the merge began.
type MergeID struct {
	Left        ID
	ConfVersion uint64
}

func (id MergeID) String() string { return fmt.Sprintf("%d/%d", id.Left, id.ConfVersion) }

// Merge is the merge in which a shard takes part. Both shards have the same one, except for the phase. It is zero in other shards.
type Merge struct {
	Phase      MergePhase
	ID         MergeID
	Right      ID
	RightEpoch Epoch // before the freeze
}

// Is reports whether m is the given merge in the given phase.
func (m Merge) Is(phase MergePhase, id MergeID) bool { return m.Phase == phase && m.ID == id }

// IsFrozen reports whether the shard waits to be absorbed. Its keys may belong to its left neighbour already.
func (d *Descriptor) IsFrozen() bool { return d.Merge.Phase == MergeFrozen }

// Absorbed reports whether d proves that another shard has ended in a merge. The proof holds forever, because start keys never move.
//
// The spans alone prove nothing: a late descriptor of a parent covers the start keys of its children. But its Version is lower than theirs.
func (d *Descriptor) Absorbed(other *Descriptor) bool {
	later := d.Epoch.Version > other.Epoch.Version && d.Epoch.ConfVersion > other.Epoch.ConfVersion
	return d.ID != other.ID && d.Span.Contains(other.Span.Start) && later
}

// CheckMerge returns the reason why d cannot absorb right now, or nil. It is an InvalidError if the two are no neighbours in the
// user keyspace, and a NotReadyError otherwise. CheckMerge does not look at Mergeable.
func (d *Descriptor) CheckMerge(right *Descriptor) error {
	if !UserSpan().Covers(d.Span) || !bytes.Equal(d.Span.End, right.Span.Start) || d.ID == right.ID {
		return &InvalidError{Field: "merge", Reason: fmt.Sprintf("is of %s and %s, which have no common border", d.ID.name(), right.ID.name())}
	}
	for _, x := range [...]*Descriptor{d, right} {
		if x.Merge.Phase != NoMerge {
			return x.merging()
		}
		if slices.ContainsFunc(x.Replicas, func(r Replica) bool { return r.Role != Voter }) {
			return &NotReadyError{Shard: x.ID, Reason: "one of its replicas is moving"}
		}
	}
	elsewhere := func(r Replica) bool {
		_, ok := d.ReplicaOn(r.Node)
		return !ok
	}
	if len(d.Replicas) != len(right.Replicas) || slices.ContainsFunc(right.Replicas, elsewhere) {
		return &NotReadyError{Shard: d.ID, Reason: fmt.Sprintf("its replicas are on other nodes than those of shard %d", right.ID)}
	}
	return nil
}

// merging returns the refusal of a change while the shard takes part in a merge.
func (d *Descriptor) merging() error {
	return &NotReadyError{Shard: d.ID, Reason: fmt.Sprintf("the merge of shards %d and %d has not ended", d.Merge.ID.Left, d.Merge.Right)}
}

// AfterMergeCommand returns the descriptor after a logged command about a merge, or the command's refusal. A command may succeed
// without effect; the epoch then stays the same. The result shares memory with d and c.
//
// It is deterministic. The state machine has further reasons to refuse, which lie outside the descriptor.
func (d *Descriptor) AfterMergeCommand(c *Command) (Descriptor, error) {
	switch c.Kind {
	case KindBeginMerge:
		return d.afterBegin(c.Merge, c.EvenIfKept)
	case KindFreeze:
		return d.afterFreeze(c.Merge)
	case KindCommitMerge:
		return d.afterCommit(c.Merge)
	case KindAbortMerge:
		return d.afterPhase(c.Merge.ID, MergeOpen, Merge{MergeAborted, d.Merge.ID, d.Merge.Right, d.Merge.RightEpoch})
	case KindThaw:
		return d.afterThaw(c.Merge), nil
	case KindEndMerge:
		return d.afterPhase(c.Merge.ID, MergeAborted, Merge{})
	case KindKeep:
		return d.afterKeep(c)
	}
	panic(fmt.Sprintf("shard: a command of kind %d is no step of a merge", c.Kind))
}

// with returns the next descriptor, which has another merge.
func (d *Descriptor) with(m Merge) Descriptor {
	next := *d
	next.Merge = m
	next.Epoch.ConfVersion++
	return next
}

func (d *Descriptor) changed() error {
	return &NotReadyError{Shard: d.ID, Reason: fmt.Sprintf("it has changed in the meantime, and is at epoch %v", d.Epoch)}
}

func (d *Descriptor) afterBegin(m *MergeCommand, evenIfKept bool) (Descriptor, error) {
	switch {
	case d.Merge.Phase != NoMerge:
		return Descriptor{}, d.merging()
	case m.ID != MergeID{d.ID, d.Epoch.ConfVersion} || !bytes.Equal(d.Span.End, m.Right.Span.Start):
		return Descriptor{}, d.changed()
	case !m.Right.Mergeable && !evenIfKept:
		return Descriptor{}, &NotReadyError{Shard: m.Right.ID, Reason: "an operator chose its start key"}
	}
	if err := d.CheckMerge(&m.Right); err != nil {
		return Descriptor{}, err
	}
	return d.with(m.in(MergeOpen)), nil
}

func (d *Descriptor) afterFreeze(m *MergeCommand) (Descriptor, error) {
	switch {
	case d.Merge.Is(MergeFrozen, m.ID):
		return *d, nil
	case d.Merge.Phase != NoMerge:
		return Descriptor{}, d.merging()
	case !m.names(d):
		return Descriptor{}, d.changed()
	}
	return d.with(m.in(MergeFrozen)), nil
}

// afterCommit gives the merged shard an epoch above those of both shards. Routes and the directory compare versions. And an old
// descriptor of a recovered right must not pass GaveUp against the later children of left.
func (d *Descriptor) afterCommit(m *MergeCommand) (Descriptor, error) {
	right := &m.Right
	if !d.Merge.Is(MergeOpen, m.ID) {
		return Descriptor{}, d.changed()
	}
	frozen := right.Merge.Is(MergeFrozen, m.ID)
	if !frozen || right.ID != d.Merge.Right || !bytes.Equal(d.Span.End, right.Span.Start) {
		return Descriptor{}, &InvalidError{Field: "merge", Reason: fmt.Sprintf("is committed with a descriptor of shard %d that is not frozen for it", right.ID)}
	}
	next := *d
	next.Merge, next.Span.End = Merge{}, right.Span.End
	next.Epoch = Epoch{Version: max(d.Epoch.Version, right.Epoch.Version) + 1, ConfVersion: max(d.Epoch.ConfVersion, right.Epoch.ConfVersion) + 1}
	return next, nil
}

func (d *Descriptor) afterPhase(id MergeID, phase MergePhase, next Merge) (Descriptor, error) {
	if !d.Merge.Is(phase, id) {
		return Descriptor{}, d.changed()
	}
	return d.with(next), nil
}

// afterThaw never refuses: afterwards the shard is not frozen for this merge, and never will be. A thaw that overtakes the freeze
// ends the epoch which the freeze names.
func (d *Descriptor) afterThaw(m *MergeCommand) Descriptor {
	frozen := d.Merge.Is(MergeFrozen, m.ID)
	early := d.Merge.Phase == NoMerge && m.names(d)
	if frozen || early {
		return d.with(Merge{})
	}
	return *d
}

func (d *Descriptor) afterKeep(c *Command) (Descriptor, error) {
	switch {
	case d.IsFrozen():
		return Descriptor{}, d.merging()
	case !bytes.Equal(c.Key, d.Span.Start):
		return Descriptor{}, d.changed()
	case d.Mergeable == c.Mergeable:
		return *d, nil
	case c.ConfVersion != d.Epoch.ConfVersion:
		return Descriptor{}, d.changed()
	}
	next := d.with(d.Merge)
	next.Mergeable = c.Mergeable
	return next, nil
}
