package raftgroup

import (
	"fmt"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
)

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

// proposeMembership is ProposeMembership on the group's turn. Voters change by Raft's joint consensus, which
// CockroachDB calls an atomic replication change.
//
// # The simple case
//
// Replicas 1, 2 and 3 vote, and replica 4 is to replace 3. That takes four entries:
//
//	add 4 as a learner        it catches up, and has no vote
//	promote 4 and demote 3    the configuration is joint: a quorum is a majority of 1, 2, 3 and one of 1, 2, 4
//	leave the joint one       1, 2 and 4 vote, and 3 is a learner
//	remove learner 3          it is erased (removal.go)
//
// Each change names the epoch of the descriptor that it is for. The epoch is compared when the change is proposed and
// again when it is applied, so the caller needs no memory of earlier changes.
//
// A voter is never removed in one step, because a crash could strand the rest. Take voters 1 and 2, of which 2 is
// removed and erased. Replica 1 may forget in a crash that the removal was committed, and then needs the vote of a
// replica that does not exist any more. As a learner, replica 2 is still there to give it.
//
// # A joint configuration must not last
//
// It needs two majorities. The node that asked for it is expected to leave it, but may have failed. So after an
// election timeout the shard's leader leaves it by itself (Group.leaveJoint). If replica 3 leads, it must not do that,
// because it would lead a shard in which it has no vote. It hands leadership over first, and without delay, to a
// replica that stays a voter.
//
// # Votes tell what is committed
//
// A replica uses a new configuration when it knows that the change is committed. So for a moment some replicas use the
// old one and some the new one. If the leader dies then, the two may block each other for ever. Say that leader 1 dies
// just after the joint configuration was left:
//
//	replica   last entry             knows that the leave is committed
//	2 and 4   the leave              no: each needs a majority of 1, 2, 3 too, so the vote of 3
//	3         one after the leave    yes: it is a learner, never stands, and refuses shorter logs
//
// A promoted learner with the longest log blocks the others likewise, if it does not know yet that it may stand.
//
// Invariant: a candidate and those whom it asks for their votes tell each other up to where the log is committed
// (Group.tellCommitted). That an entry is committed stays true for ever, whoever says it. So replica 2 learns of the
// commit from the refusal of 3, stands again, and needs only the vote of 4. In general, if one of the living replicas
// knows that the change is committed, the one with the longest log learns it, and needs no vote of a replica that has
// left. If none knows, all use the old configuration, and the one with the longest log wins there. TiKV's raft-rs does
// the same (maybe_commit_by_vote).
//
// The rejected alternative: the leader sends replica 3 no entry after the leave until a majority of the new voters has
// one. That is not enough if leaders change. A new leader that does not know that the leave is committed needs the
// acknowledgements of replica 3, and so has to send it entries.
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

// jointConfiguration is a leader's way out of a joint configuration.
type jointConfiguration struct {
	active        bool   // the applied configuration is joint
	leavableSince uint64 // the group's clock since which this leader could have left it
	handover      handover
}

// update notes whether the applied configuration is joint.
func (j *jointConfiguration) update(joint bool, clock uint64) {
	if joint && !j.active {
		j.leavableSince, j.handover = clock, handover{}
	}
	j.active = joint
}

// leaveJoint is called with every tick.
func (g *Group) leaveJoint() {
	if !g.joint.active {
		return
	}
	term, leads := g.raft.leads()
	if !leads || g.mayHoldChange(term) || g.transfer != nil {
		g.joint.leavableSince = g.clock
		return
	}
	timeout := uint64(g.host.cfg.ElectionTicks)
	if p := g.replicas.find(g.replica); p == nil || p.role == role(shard.Outgoing) {
		if target := g.transferTarget(); target != 0 && g.clock >= g.joint.handover.nextAt {
			g.joint.handover.tried(target, g.clock, timeout)
			g.startTransfer(target, func(error) {}) // if it fails another target is tried
		}
		return
	}
	if g.clock-g.joint.leavableSince < timeout {
		return
	}
	g.joint.leavableSince = g.clock
	d := g.machine.Descriptor()
	m := &shard.MembershipChange{Shard: g.shard, Epoch: d.Epoch, Changes: []shard.Change{{Kind: shard.LeaveJoint}}}
	g.proposeMembership(term, m, func(err error) {
		if err != nil {
			g.host.log.Info("cannot leave the joint configuration yet", "shard", uint64(g.shard), "error", err)
		}
	})
}

// handover is a leader's attempts to hand over leadership before it leaves a joint
// configuration. A target that only this leader can hear looks as good as any other, and wins
// no election. This leader would win the next one, and must choose another target then.
type handover struct {
	lastTarget shard.ReplicaID // 0: none was tried
	nextAt     uint64          // the group's clock at which the next target may be tried
	backoff    uint64          // ticks
}

// handoverBackoffTimeouts is the longest pause between two attempts, in election timeouts. An
// attempt that fails costs the shard an election.
const handoverBackoffTimeouts = 16

func (h *handover) tried(target shard.ReplicaID, clock, timeout uint64) {
	h.lastTarget = target
	h.backoff = min(max(2*h.backoff, timeout), handoverBackoffTimeouts*timeout)
	h.nextAt = clock + h.backoff
}

// transferTarget returns a voter that stays a voter and is caught up, or 0 if there is none.
//
// The first target is one that was a voter before, if there is any. A learner that has not
// applied the joint configuration yet does not know that it may campaign, and how far it has
// applied is not known here. Among equals the one with the longest log is first. If it fails
// the others take turns in order of ID.
func (g *Group) transferTarget() (best shard.ReplicaID) {
	f := g.followers()
	last := g.joint.handover.lastTarget
	for _, p := range g.replicas.all {
		if p.id == g.replica || !p.role.staysVoter() || !f.isCaughtUp(p.id) {
			continue
		}
		switch {
		case best == 0,
			last == 0 && f.isBetterTarget(&p, g.replicas.find(best)),
			last != 0 && p.id-last-1 < best-last-1: // wraps: IDs above last come first
			best = p.id
		}
	}
	return best
}

// isBetterTarget reports whether a is a better first target than b.
func (f *followers) isBetterTarget(a, b *knownReplica) bool {
	if aVoted, bVoted := a.role == role(shard.Voter), b.role == role(shard.Voter); aVoted != bVoted {
		return aVoted
	}
	return f.progress[a.id].Match > f.progress[b.id].Match
}

// tellCommitted adds the applied position to a vote message. raft uses neither field there.
func (g *Group) tellCommitted(m *raftpb.Message) {
	if isVote(m.GetType()) {
		m.Commit, m.RejectHint = new(g.applied.Index), new(g.applied.Term)
	}
}

func isVote(t raftpb.MessageType) bool {
	switch t {
	case raftpb.MsgVote, raftpb.MsgPreVote, raftpb.MsgVoteResp, raftpb.MsgPreVoteResp:
		return true
	}
	return false
}

// learnCommitted follows the processing of a vote message. Only a replica whose configuration may
// hinder an election uses what it is told: one in a joint configuration, or a learner. Others go
// on as usual: a candidate often knows less than its voters, and wins nevertheless.
func (g *Group) learnCommitted(m *raftpb.Message) {
	st := g.raft.BasicStatus()
	if !isVote(m.GetType()) || m.GetCommit() <= st.Commit || st.RaftState == raft.StateLeader {
		return
	}
	own := g.replicas.find(g.replica)
	if own == nil || !g.joint.active && own.role != role(shard.Learner) {
		return
	}
	if term, err := g.log.Term(m.GetCommit()); err != nil || term != m.GetRejectHint() {
		return // the entry is not in this log, so others will win
	}
	// An append without entries is how raft learns of a commit. The sender does not lead, so raft
	// has to forget it as the leader. If there is a leader, raft knows it again after a heartbeat.
	_ = g.raft.Step(newMessage(messageFields{kind: raftpb.MsgApp, from: m.GetFrom(), to: m.GetTo(), term: st.Term,
		index: m.GetCommit(), logTerm: m.GetRejectHint(), commit: m.GetCommit()}))
	_ = g.raft.ForgetLeader()
	if st.RaftState != raft.StateFollower {
		g.Campaign() // again, when the change is applied
	}
}
