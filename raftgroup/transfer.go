package raftgroup

import (
	"fmt"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"

	"github.com/kiloraft/kiloraft/shard"
)

// transfer is a transfer of leadership that raft was asked for.
type transfer struct {
	target    shard.ReplicaID
	term      uint64
	startedAt uint64 // the group's clock
	done      func(error)
}

// TransferLeader asks this leader to hand leadership over to target. done is called exactly
// once: with nil when this replica does not lead any more, or with an error, at the latest after
// an election timeout. The transfer is refused while membership changes are unapplied, because
// the target could not campaign. A shard.NotReadyError says that the target lags or is silent.
func (g *Group) TransferLeader(target shard.ReplicaID, done func(error)) {
	g.pushRequest(request{run: func() { g.startTransfer(target, done) }, abandon: done})
}

func (g *Group) startTransfer(target shard.ReplicaID, done func(error)) {
	term, leads := g.raft.leads()
	p := g.replicas.find(target)
	switch {
	case !leads:
		done(g.notLeader())
	case target == g.replica:
		done(&shard.InvalidError{Field: "transfer", Reason: "is to the replica that leads already"})
	case p == nil || !p.role.staysVoter():
		done(&shard.InvalidError{Field: "transfer", Reason: fmt.Sprintf("is to replica %d, which is not a voter, or will not be one after the joint configuration", target)})
	case g.transfer != nil:
		done(fmt.Errorf("a transfer to replica %d is under way: %w", g.transfer.target, shard.ErrDropped))
	case g.mayHoldChange(term):
		done(fmt.Errorf("a membership change may be unapplied: %w", shard.ErrDropped))
	case !g.followers().mayLead(target) || g.wouldStall(p) || g.host.support.hasStoppedAsking(p.node):
		// Writes would wait an election timeout for it in vain.
		done(g.cannotLead(target))
	default:
		g.wakeUp()
		g.transfer = &transfer{target: target, term: term, startedAt: g.clock, done: done}
		g.terms.transferTerm = term // before the order leaves
		g.status.stale = true
		g.raft.TransferLeader(uint64(target))
	}
}

func (g *Group) cannotLead(target shard.ReplicaID) error {
	reason := fmt.Sprintf("replica %d is not caught up or was not heard from lately; it cannot lead now", target)
	return &shard.NotReadyError{Shard: g.shard, Reason: reason}
}

// wouldStall reports whether writes would wait in vain for a transfer: the target lags, or its node refuses connections
// or is missed (failover.go).
func (g *Group) wouldStall(target *knownReplica) bool {
	return g.lags(target) || g.host.support.suspects(target.node)
}

// abortStalledTransfer lets writes go on if the target turns out to lag, or to be gone, after the transfer has begun.
//
// If the target lacks an entry, the term keeps its lease, because no order to take over has left. raft sends that when
// the target has the last entry, and the log does not grow while raft waits. Otherwise the order may still arrive, so
// the leader needs a new term.
func (g *Group) abortStalledTransfer() {
	t := g.transfer
	if t == nil || g.raft.BasicStatus().LeadTransferee != uint64(t.target) {
		return
	}
	if target := g.replicas.find(t.target); target == nil || !g.wouldStall(target) {
		return
	}
	if g.lacksCommitted(t.target) {
		g.raft.TransferLeader(uint64(g.replica)) // this is how raft aborts one
		g.terms.transferTerm = 0
	} else {
		g.leaveTerm()
	}
	g.transfer, g.status.stale = nil, true
	t.done(g.cannotLead(t.target))
}

// abortTransferBetweenTicks is called when the support for a node may have ended. Routers expect all new leaders now,
// so a leader that steps down campaigns in its next turn. The call follows the turn's ticks, because the leader must
// not release its followers in this turn (leaveTerm).
func (g *Group) abortTransferBetweenTicks() {
	if g.transfer == nil {
		return
	}
	g.abortStalledTransfer()
	if _, leads := g.raft.leads(); !leads {
		g.pushTick()
	}
}

// lagTicks is the time within which a follower acknowledges what is committed, unless it lags.
const lagTicks = 5

// noteLags is called after ticks of a leader. A transfer stops all writes until its target has acknowledged the last
// entry. A follower with a slow disk takes seconds for that, however few entries it lacks.
func (g *Group) noteLags() {
	if g.clock < g.lagsNotedAt+lagTicks {
		return
	}
	term, _ := g.raft.leads()
	established := g.lagsNotedIn == term // a new leader has not heard any follower yet
	g.lagsNotedAt, g.lagsNotedIn = g.clock, term
	g.raft.WithProgress(func(id uint64, _ raft.ProgressType, pr tracker.Progress) {
		r := g.replicas.find(shard.ReplicaID(id))
		if r != nil && (pr.Match > 0 || established) && pr.Match < g.earlierCommit {
			r.laggedAt = g.clock
		}
	})
	g.earlierCommit = g.raft.BasicStatus().Commit
}

// lags reports whether a follower lacks committed entries, and has lagged within the last election timeout.
func (g *Group) lags(r *knownReplica) bool {
	lately := r.laggedAt != 0 && g.clock-r.laggedAt <= uint64(g.host.cfg.ElectionTicks)
	return lately && g.lacksCommitted(r.id)
}

func (g *Group) lacksCommitted(id shard.ReplicaID) bool {
	return g.raft.progress(id).Match < g.raft.BasicStatus().Commit
}

// keepTakeOver is called after a message was stepped. raft ignores the order to take over while a committed membership change
// is unapplied, and the leader does not repeat it. Writes would wait for an election timeout. So the order is stepped again
// later, which is as safe as a duplicate from the network.
func (g *Group) keepTakeOver(m *raftpb.Message) {
	if m.GetType() != raftpb.MsgTimeoutNow {
		return
	}
	if st := g.raft.BasicStatus(); st.Term == m.GetTerm() && st.Applied < st.Commit {
		g.takeOver = m
	}
}

func (g *Group) takeOverIsDue() bool {
	if g.takeOver == nil {
		return false
	}
	st := g.raft.BasicStatus()
	return st.Applied >= st.Commit
}

func (g *Group) repeatTakeOver() {
	if !g.takeOverIsDue() {
		return
	}
	m := g.takeOver
	g.takeOver = nil
	if m.GetTerm() == g.raft.BasicStatus().Term && g.mayAnswer(m) {
		_ = g.raft.Step(m) // an error means that the sender is not a member any more
	}
}

// finishTransfer reports a transfer as done when this replica does not lead any more.
func (g *Group) finishTransfer() {
	t := g.transfer
	if t == nil {
		return
	}
	if term, leads := g.raft.leads(); !leads || term != t.term {
		g.transfer = nil
		t.done(nil)
	}
}

// expireTransfer reports a transfer as failed after an election timeout. raft gives up after the
// same time.
func (g *Group) expireTransfer() {
	t := g.transfer
	if t == nil || g.clock-t.startedAt <= uint64(g.host.cfg.ElectionTicks) {
		return
	}
	if term, leads := g.raft.leads(); leads && term == t.term {
		g.transfer = nil
		t.done(fmt.Errorf("replica %d did not take over within an election timeout: %w", t.target, shard.ErrDropped))
		g.leaveTerm()
	}
}
