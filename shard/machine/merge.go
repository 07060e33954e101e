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
//	restore             refuses both until it has ended left's, or right's if left has none

import (
	"github.com/kiloraft/kiloraft/internal/planted"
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

// RefuseMergeCommand returns the reason why a state refuses a logged command about a merge, or the descriptor after it.
func RefuseMergeCommand(s *storage.ReplicaState, c *shard.Command) (next shard.Descriptor, refusal error) {
	d := &s.Descriptor
	if next, refusal = d.AfterMergeCommand(c); refusal != nil || next.Epoch == d.Epoch {
		return next, refusal
	}
	var reason string
	switch {
	case (c.Kind == shard.KindBeginMerge || c.Kind == shard.KindFreeze) && s.Restoring():
		reason = "a restore is filling it"
	case c.Kind == shard.KindFreeze && len(s.Parts)+len(s.Decisions) > 0:
		reason = "a transaction over several shards or a large delete has not ended"
	case c.Kind == shard.KindCommitMerge && hasPartBelow(s, c.Merge.Frozen.GCThreshold):
		reason = "a transaction over several shards or a large delete has not ended"
	default:
		return next, nil
	}
	return shard.Descriptor{}, &shard.NotReadyError{Shard: d.ID, Reason: reason}
}

// hasPartBelow reports whether a part may still write at or below a GC threshold.
func hasPartBelow(s *storage.ReplicaState, threshold shard.Revision) bool {
	return len(s.Parts) > 0 && s.LastFinalRevision() < threshold
}

// applyMerge applies a command about a merge. Data in the result is the descriptor after it.
func (m *Machine) applyMerge(c *shard.Command) raftgroup.Result {
	s := &m.state
	next, refusal := RefuseMergeCommand(s, c)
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
		if !planted.On(planted.QuietWatchCompacted) {
			s.LastRevision = max(s.LastRevision, c.Revision)
		}
	case shard.KindCommitMerge:
		m.absorb(&c.Merge.Frozen)
		res.Absorbed = &c.Merge.Right
	}
	return res
}

func (m *Machine) absorb(right *shard.FrozenState) {
	s := &m.state
	if !planted.On(planted.LastNotMax) {
		s.LastRevision = max(s.LastRevision, right.LastRevision)
	}
	s.GCThreshold = max(s.GCThreshold, right.GCThreshold)
	s.Versions, s.Bytes = s.Versions+right.Versions, s.Bytes+right.Bytes
	if right.Fence.Compare(s.Fence) > 0 {
		s.Fence = right.Fence
	}
	if s.Restore.ID == 0 {
		s.Restore = right.Restore
	}
	// Left may have had right's keys before a split. What it remembers of them is out of date.
	if !planted.On(planted.RecentKept) {
		m.clearRecent()
	}
}

// FrozenState returns what the commit of a merge takes over from the state of right.
func FrozenState(s *storage.ReplicaState) shard.FrozenState {
	return shard.FrozenState{LastRevision: s.LastRevision, GCThreshold: s.GCThreshold, Versions: s.Versions, Bytes: s.Bytes, Fence: s.Fence, Restore: s.Restore}
}
