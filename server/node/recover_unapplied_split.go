package node

import (
	"fmt"

	"github.com/kiloraft/kiloraft/raftgroup"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/shard/machine"
	"github.com/kiloraft/kiloraft/storage"
)

// A shard is not recovered from a replica whose log has a split that is not applied.
//
// A recovered shard needs a later descriptor than any that may be known, and what waits in
// its log must take effect. Neither would hold:
//
//   - The split names a confVersion, which the recovery changes. It would be refused when it
//     is applied, and with it all later entries that were accepted for the epoch after it.
//   - The shard would stay at the version before the split. The directory and clients may
//     know the version after it, and would never accept the recovered descriptor.
//   - If the split were let through, the child's replicas would get IDs after the jump. That
//     would prove the removal of the child's replicas on other nodes, which may be alive.

// UnappliedSplit is a split in a replica's log that the replica has not applied.
type UnappliedSplit struct {
	shard.Split
	Index uint64 // of its log entry
}

// findUnappliedSplit returns the first split after the applied index that would take effect,
// or nil. A split for an epoch that earlier entries end would be refused anyhow.
func findUnappliedSplit(log *storage.Log, applied uint64, d shard.Descriptor) (found *UnappliedSplit, err error) {
	err = raftgroup.WalkLog(log, applied, func(index uint64, op []byte) error {
		var h machine.Header
		var c shard.Command
		if err := machine.DecodeOperation(op, &h, &c); err != nil || c.Kind != shard.KindSplit || found != nil {
			return err
		}
		s := machine.SplitOf(d.ID, &h, &c)
		if _, _, refusal := s.Apply(&d); refusal == nil {
			found = &UnappliedSplit{s, index}
		}
		return nil
	}, func(_ uint64, change []byte) error {
		m, err := shard.DecodeMembershipChange(change)
		if err != nil {
			return err
		}
		if next, refusal := m.Apply(&d); refusal == nil {
			d = next
		}
		return nil
	})
	return found, err
}

// Refusal returns why Recover refuses the plan and what to do instead, or nil.
func (p *Recovery) Refusal() error {
	s := p.UnappliedSplit
	switch {
	case s == nil && p.Restoring:
		return restoringRefusal(p.Before.ID)
	case s == nil:
		return nil
	}
	instead := fmt.Sprintf("recover it from a store that has applied the split, where the shard's epoch has version %d or higher", s.Epoch.Version+1)
	if s.Index <= p.Committed {
		instead = "the entry is committed: start this node, which applies it without the other nodes, stop it, and try again"
	}
	return fmt.Errorf("shard %d cannot be recovered from this store: entry %d of its log splits it at %s and creates shard %d, and the split is not applied here; %s",
		s.Shard, s.Index, shard.FormatKey(s.Key), s.Child, instead)
}
