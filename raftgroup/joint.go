package raftgroup

import "github.com/kiloraft/kiloraft/shard"

// A joint configuration needs two majorities, so it must not last. The node that asked
// for it is expected to leave it, but may have failed. So after an election timeout the
// shard's leader leaves it by itself.
//
// A leader that ceases to vote when the joint configuration is left must not do that: it would
// lead a shard in which it has no vote. It hands leadership over first, and without delay, to a
// replica that stays a voter.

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
