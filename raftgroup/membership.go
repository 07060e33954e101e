package raftgroup

import (
	"fmt"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
)

// A membership change names the epoch that it is for. The epoch is compared when the change is
// proposed and again when it is applied, so the caller needs no memory of earlier changes.
//
// A voter is never removed in one step, because a crash could strand the rest. Take two voters
// of which one is removed. The other may forget in a crash that the removal was committed,
// and then needs the vote of a replica that does not exist any more. So a voter is demoted by a
// joint change first, and removed when it is a learner.

// ProposeMembership proposes a membership change in a term in which this replica leads. done is
// called exactly once, on the group's turn or, if the group has stopped, at once:
//   - nil: the change was applied.
//   - shard.ErrUndetermined: it may still take effect. After any other error it does not.
//   - a shard.InvalidError or shard.WrongShardError: it does not fit the applied descriptor.
//   - a shard.NotReadyError: it would do harm now. Try again later.
//   - shard.ErrDropped: another change is under way, or has replaced it.
//   - a shard.NotLeaderError.
func (g *Group) ProposeMembership(term uint64, m shard.MembershipChange, done func(error)) {
	g.pushRequest(request{run: func() { g.proposeMembership(term, &m, done) }, abandon: done})
}

func (g *Group) proposeMembership(term uint64, m *shard.MembershipChange, done func(error)) {
	current, leads := g.raft.leads()
	if !leads || current != term {
		done(g.notLeader())
		return
	}
	// A change takes effect when it is applied. If it did not fit the configuration of that
	// moment every replica would refuse it, or raft would panic.
	if g.mayHoldChange(term) {
		done(fmt.Errorf("an earlier membership change may be unapplied: %w", shard.ErrDropped))
		return
	}
	if err := g.checkMembership(m); err != nil {
		done(err)
		return
	}
	cc := confChange(m)
	cc.Context = shard.AppendMembershipChange(nil, m)
	data, err := proto.Marshal(cc)
	if err != nil {
		done(err)
		return
	}
	entries := []*raftpb.Entry{{Type: raftpb.EntryConfChangeV2.Enum(), Data: data}}
	q := &g.proposals
	position, err := q.step(entries)
	if err != nil {
		done(fmt.Errorf("%w: %w", shard.ErrDropped, err))
		return
	}
	// raft refuses a change by putting an empty normal entry in its place, in our own slice.
	if entries[0].GetType() != raftpb.EntryConfChangeV2 {
		done(&shard.NotReadyError{Shard: g.shard, Reason: "raft refused the change: another one is unapplied, or the configuration is joint"})
		return
	}
	q.lastChange = position
	q.pending = append(q.pending, pendingEntry{position: q.lastChange, proposedAt: g.clock, membershipDone: done})
}

// mayHoldChange reports whether the log of a leader in term may hold a membership change that is
// not applied. A change that was proposed in an earlier term is not in the log, or is before
// the first entry of this term. Its index does not count: if the change was overwritten, and the
// shard is idle, nothing would ever be applied there, and no other change would be possible.
func (g *Group) mayHoldChange(term uint64) bool {
	last := g.proposals.lastChange
	return g.applied.Term != term || last.Term == term && last.Index > g.applied.Index
}

// checkMembership refuses a change that does not fit the applied descriptor, and one that fits
// but would do harm now.
func (g *Group) checkMembership(m *shard.MembershipChange) error {
	d := g.machine.Descriptor()
	after, err := m.Apply(d)
	if err != nil {
		return err
	}
	refuse := func(format string, args ...any) error {
		return &shard.NotReadyError{Shard: g.shard, Reason: fmt.Sprintf(format, args...)}
	}
	if g.transfer != nil {
		return refuse("leadership is being transferred to replica %d", g.transfer.target)
	}
	joint := false
	f := g.followers()
	for _, c := range m.Changes {
		switch c.Kind {
		case shard.LeaveJoint:
			// The leader would have no vote in its shard, and could not lead it.
			if r, ok := d.Replica(g.replica); ok && r.Role == shard.Outgoing {
				return refuse("the leader, replica %d, ceases to vote when the joint configuration is left; another one has to lead first", g.replica)
			}
		case shard.Promote:
			joint = true
			// No majority could count on a voter that is behind or unreachable.
			if !f.isCaughtUp(c.Replica) {
				return refuse("learner %d is not caught up (it has %d of %d entries) or was not heard from lately", c.Replica, f.progress[c.Replica].Match, f.commit)
			}
		case shard.Demote:
			joint = true
		}
	}
	if joint {
		return g.checkMajority(f, &after)
	}
	return nil
}

// checkMajority refuses a joint change if the live voters after it would be no majority: the
// shard would stop when the joint configuration is left.
func (g *Group) checkMajority(f *followers, after *shard.Descriptor) error {
	voters := 0
	var silent []shard.NodeID
	for _, r := range after.Replicas {
		if !role(r.Role).staysVoter() {
			continue
		}
		voters++
		if !f.isLive(r.ID) {
			silent = append(silent, r.Node)
		}
	}
	if voters-len(silent) > voters/2 {
		return nil
	}
	return &shard.NotReadyError{Shard: g.shard, Reason: fmt.Sprintf(
		"it would lose its majority: of %d voters after the change those on nodes %v were not heard from lately", voters, silent)}
}

// confChange returns raft's form of a membership change. Joint configurations are left
// explicitly, never by raft itself.
func confChange(m *shard.MembershipChange) *raftpb.ConfChangeV2 {
	cc := &raftpb.ConfChangeV2{Transition: raftpb.ConfChangeTransitionAuto.Enum()} // the stored form has every field
	for _, c := range m.Changes {
		one := &raftpb.ConfChangeSingle{NodeId: new(uint64(c.Replica))}
		switch c.Kind {
		case shard.AddLearner:
			one.Type = raftpb.ConfChangeAddLearnerNode.Enum()
		case shard.RemoveLearner:
			one.Type = raftpb.ConfChangeRemoveNode.Enum()
		case shard.Promote:
			one.Type, cc.Transition = raftpb.ConfChangeAddNode.Enum(), raftpb.ConfChangeTransitionJointExplicit.Enum()
		case shard.Demote:
			one.Type, cc.Transition = raftpb.ConfChangeAddLearnerNode.Enum(), raftpb.ConfChangeTransitionJointExplicit.Enum()
		case shard.LeaveJoint:
			continue // raft leaves a joint configuration by a change without changes
		}
		cc.Changes = append(cc.Changes, one)
	}
	return cc
}

// applyMembership lets the machine accept or refuse a change. If it refuses, it does so on every
// replica, and raft is told nothing: it needs no call then, and an empty change in place of the
// refused one would leave a joint configuration. own is this replica's pending entry, or nil.
func (g *Group) applyMembership(b *storage.Batch, w *applyWork, at Position, e *raftpb.Entry, own *pendingEntry) error {
	cc, change, err := openMembership(e.Data)
	if err != nil {
		return err
	}
	accepted, res, err := g.machine.ApplyMembership(b, at, change)
	if err != nil {
		return err
	}
	if accepted {
		w.changes = append(w.changes, cc)
		before := g.replicas.all
		g.loadMembers()
		for _, p := range before {
			if p.role != 0 && g.replicas.find(p.id) == nil {
				w.removed = append(w.removed, Member{ID: p.id, Node: p.node})
			}
		}
	}
	if own != nil {
		w.membershipDone, w.membershipErr = own.membershipDone, res.Err
		if !accepted && w.membershipErr == nil {
			w.membershipErr = &shard.InvalidError{Field: "membership change", Reason: "was refused when it was applied"}
		}
	}
	return nil
}
