package machine

// The commands of a merge change the descriptor as shard.Descriptor.AfterMergeCommand says. This file has what they mean
// for the rest of the replicated state. The commit brings right's state with it, so the machine reads no other shard.
//
//	                    begin, freeze                   commit
//	last revision       raised to the command's         the larger one
//	GC threshold        stays, and freezes              the larger one
//	fence               stays, and freezes              the larger one
//	counters            stay, and freeze                added
//	parts, decisions    refuse the freeze               left's stay
//	sweeps              refuse both                     left's stay
//	restore             refuses both until its end      left's, or right's if left has none

import (
	"slices"

	"github.com/kiloraft/kiloraft/raftgroup"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
)

// RefusalWhileFrozen returns the error with which a frozen shard refuses commands of a kind. It is nil for those about merges, which
// know the phase.
func RefusalWhileFrozen(kind shard.Kind) error {
	switch {
	case kind.IsAboutMerge():
		return nil
	case kind == shard.KindPrepare:
		return shard.ErrConflict // its transaction ends its other parts, for which the merge may wait
	}
	return shard.ErrBusy
}

// Reasons of a NotReadyError for a split or a merge.
const (
	ReasonTransaction = "a transaction over several shards has not ended"
	reasonSweep       = "a large delete is removing its keys; try again when that has ended"
	reasonRestore     = "a restore is filling it"
)

// CheckNoTransactions returns a NotReadyError if a state has a part or a decision.
func CheckNoTransactions(s *storage.ReplicaState) error {
	switch {
	case isSweeping(s):
		return &shard.NotReadyError{Shard: s.Descriptor.ID, Reason: reasonSweep}
	case len(s.Parts)+len(s.Decisions) > 0:
		return &shard.NotReadyError{Shard: s.Descriptor.ID, Reason: ReasonTransaction}
	}
	return nil
}

func isSweeping(s *storage.ReplicaState) bool {
	return slices.ContainsFunc(s.Parts, (*shard.Part).IsSweep)
}

// refuseMergeStep returns the reason why a command that fits the descriptor must not change it, or nil.
func (m *Machine) refuseMergeStep(c *shard.Command) error {
	s := &m.state
	var reason string
	switch {
	case (c.Kind == shard.KindBeginMerge || c.Kind == shard.KindFreeze) && s.Restoring():
		reason = reasonRestore // a higher last revision would end it
	case (c.Kind == shard.KindBeginMerge || c.Kind == shard.KindFreeze) && s.Role.Mode.Replays():
		reason = "the cluster is a standby" // the commit could pass on a role that is over
	case c.Kind == shard.KindBeginMerge && isSweeping(s):
		reason = reasonSweep // it may hold the commit back for long
	case c.Kind == shard.KindFreeze:
		return CheckNoTransactions(s)
	case c.Kind == shard.KindCommitMerge && len(s.Parts) > 0 && s.LastFinalRevision() < c.Merge.Frozen.GCThreshold:
		reason = ReasonTransaction // it could write below the GC threshold
	default:
		return nil
	}
	return &shard.NotReadyError{Shard: s.Descriptor.ID, Reason: reason}
}

// applyMerge applies a command about a merge. Data in the result is the descriptor after it.
func (m *Machine) applyMerge(c *shard.Command) raftgroup.Result {
	s := &m.state
	next, refusal := s.Descriptor.AfterMergeCommand(c)
	if refusal == nil && next.Epoch != s.Descriptor.Epoch {
		refusal = m.refuseMergeStep(c)
	}
	if refusal != nil {
		return raftgroup.Result{Err: refusal}
	}
	res := raftgroup.Result{Data: shard.AppendReplicatedDescriptor(nil, &next)}
	if next.Epoch == s.Descriptor.Epoch {
		return res
	}
	s.Descriptor = next
	switch c.Kind {
	case shard.KindBeginMerge, shard.KindFreeze:
		// The watches of a shard without writes are closed only up to its last revision. They would resume below the other
		// shard's GC threshold.
		s.LastRevision = max(s.LastRevision, c.Revision)
	case shard.KindCommitMerge:
		m.absorb(&c.Merge.Frozen)
		res.Absorbed = &c.Merge.Right
	}
	return res
}

func (m *Machine) absorb(right *shard.FrozenState) {
	s := &m.state
	s.LastRevision = max(s.LastRevision, right.LastRevision)
	s.GCThreshold = max(s.GCThreshold, right.GCThreshold)
	s.Versions, s.Bytes = s.Versions+right.Versions, s.Bytes+right.Bytes
	if right.Fence.Compare(s.Fence) > 0 {
		s.Fence = right.Fence
	}
	if s.Restore.ID == 0 {
		s.Restore = right.Restore
	}
	// Left may have had right's keys before a split. What it remembers of them is out of date.
	m.clearRecent()
}

// FrozenState returns what the commit of a merge takes over from the state of right.
func FrozenState(s *storage.ReplicaState) shard.FrozenState {
	return shard.FrozenState{LastRevision: s.LastRevision, GCThreshold: s.GCThreshold, Versions: s.Versions, Bytes: s.Bytes, Fence: s.Fence, Restore: s.Restore}
}
