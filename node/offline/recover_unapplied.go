package offline

import (
	"fmt"
	"slices"

	"github.com/kiloraft/kiloraft/raftgroup"
	"github.com/kiloraft/kiloraft/replica/machine"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
)

// A shard is not recovered from a replica whose log has a split, or the commit of a merge, that is not applied.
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
//
// The first two hold for a commit as well, because the recovery aborts the merge.

// UnappliedSplit is a split in a replica's log that the replica has not applied.
type UnappliedSplit struct {
	shard.Split
	Index uint64 // of its log entry
}

// UnappliedMerge is the commit of a merge in a replica's log that the replica has not applied.
type UnappliedMerge struct {
	Right shard.ID // the shard that is absorbed
	Index uint64   // of its log entry
}

// unappliedChanges follows a descriptor through a log, up to the first split or commit of a merge that would take effect. One for an
// epoch that earlier entries end would be refused anyhow.
type unappliedChanges struct {
	// possible are the descriptors that the entries so far may leave. There are several after a freeze, which the state machine may
	// refuse because of a transaction.
	possible []shard.Descriptor
	split    *UnappliedSplit
	merge    *UnappliedMerge
}

func findUnappliedChanges(log *storage.Log, state *storage.ReplicaState) (*unappliedChanges, error) {
	u := &unappliedChanges{possible: []shard.Descriptor{state.Descriptor}}
	return u, raftgroup.WalkLog(log, state.Applied, u.followOperation, u.followMembership)
}

func (u *unappliedChanges) followOperation(index uint64, op []byte) error {
	var h machine.Header
	var c shard.Command
	if err := machine.DecodeOperation(op, &h, &c); err != nil {
		return err
	}
	for i, d := range u.possible {
		switch {
		case u.split != nil || u.merge != nil || h.EpochVersion != d.Epoch.Version:
		case c.Kind == shard.KindSplit:
			s := machine.SplitOf(d.ID, &h, &c)
			if _, _, refusal := s.Apply(&d); refusal == nil {
				u.split = &UnappliedSplit{s, index}
			}
		case c.Kind.IsAboutMerge() && c.Kind.IsWrite():
			u.followMergeCommand(i, index, &c)
		}
	}
	return nil
}

// followMergeCommand applies the command of an entry to the i-th possible descriptor.
func (u *unappliedChanges) followMergeCommand(i int, index uint64, c *shard.Command) {
	d := u.possible[i]
	switch next, refusal := d.AfterMergeCommand(c); {
	case refusal != nil:
	case c.Kind == shard.KindCommitMerge:
		u.merge = &UnappliedMerge{Right: d.Merge.Right, Index: index}
	case c.Kind != shard.KindFreeze:
		u.possible[i] = next
	case !slices.ContainsFunc(u.possible, func(o shard.Descriptor) bool { return o.Merge == next.Merge }):
		u.possible = append(u.possible, next)
	}
}

func (u *unappliedChanges) followMembership(_ uint64, change []byte) error {
	m, err := shard.DecodeMembershipChange(change)
	if err != nil {
		return err
	}
	for i := range u.possible {
		if next, refusal := m.Apply(&u.possible[i]); refusal == nil {
			u.possible[i] = next
		}
	}
	return nil
}

// Refusal returns why Recover refuses the plan and what to do instead, or nil.
func (p *Recovery) Refusal() error {
	switch s, m := p.UnappliedSplit, p.UnappliedMerge; {
	case s != nil:
		return p.unappliedRefusal(s.Index, "split", fmt.Sprintf("splits it and creates shard %d", s.Child))
	case m != nil:
		return p.unappliedRefusal(m.Index, "merge", fmt.Sprintf("merges shard %d into it", m.Right))
	case p.Restoring:
		return restoringRefusal(p.Before.ID)
	}
	return nil
}

// unappliedRefusal returns the refusal because of an entry. change names it, and effect says what it does to the shard.
func (p *Recovery) unappliedRefusal(index uint64, change, effect string) error {
	instead := fmt.Sprintf("recover it from a store that has applied the %s, where the shard's epoch has version %d or higher", change, p.Before.Epoch.Version+1)
	if index <= p.Committed {
		instead = "the entry is committed: start this node, which applies it without the other nodes, stop it, and try again"
	}
	return fmt.Errorf("shard %d cannot be recovered from this store: entry %d of its log %s, and the %s is not applied here; %s",
		p.Before.ID, index, effect, change, instead)
}
