package raftgroup

import (
	"time"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/kiloraft/kiloraft/raftgroup/rollcall"
	"github.com/kiloraft/kiloraft/shard"
)

// promise is what a replica has promised to the leader that it follows: to vote for nobody else, and not to campaign,
// while this node supports the leader's node in one epoch (support.go). The promises of a majority give the leader a
// lease. CockroachDB calls this fortifying the leader, and the result a leader lease.
//
// # The simple case
//
// raft has a similar rule of its own: a follower refuses votes for an election timeout after it has heard a leader. But
// that needs heartbeats and ticks. A promise needs neither. Say that node n2 supports n1 in epoch 7, and its replica
// gets an append or a heartbeat from the leader on n1. It promises on that turn, and its answer names epoch 7. If the
// replica on n3 asks for its vote an hour later, and epoch 7 still lasts, it does not answer (Group.mayAnswer).
//
// Learners and replicas without a state promise too, because to the leader they may be voters. A replica with a promise
// gives raft no ticks, so raft's own timeout never runs out. The end of a promise therefore makes raft forget the
// leader. A promise ends
//
//   - when its epoch ends (failover.go),
//   - when the replica follows a later leader,
//   - when the leader releases it, because it does not lead any more (step_down.go),
//   - or when a request for a vote proves that the leader's time is over: the leader has ordered the candidate to take
//     over, or the candidate has an entry of a later term.
//
// # The lease
//
// A leader has a lease while, by its node's clock, no other replica can be elected. A read relies on the lease only if
// it may trust that clock (read.go). A leader has one if all of this holds on its turn (Group.hasLease):
//
//   - raft says that it leads, and it has applied an entry of its term.
//   - A majority has promised in this term, itself included, and the nodes of that majority guarantee their support
//     now, in the epochs of these promises. If n2's replica has promised in epoch 7 and n2 supports n1 in epoch 8, the
//     promise does not count: the replica was free in between.
//   - It has not ordered another replica to take over in this term. The order may arrive at any time, and that
//     replica's requests for votes override all promises.
//
// The majority is looked for anew each time, in the configuration that is applied now, and in both of its halves while
// it is joint. For example, n1 and n2 are a majority of n1, n2 and n3. While n4 and n5 replace n2 and n3, the leader
// also needs the promise of n4 or n5.
type promise struct {
	term   uint64 // 0: there is none
	leader shard.ReplicaID
	node   shard.NodeID
	epoch  uint64

	preVote *raftpb.Message // a request that waits for the end of the promise (failover.go); may be nil
}

// promiseTo is called after a message was stepped. A message of the leader renews the promise. epoch is
// the one in which this node supported the sender's node when the message arrived; 0 if it did not.
func (g *Group) promiseTo(m *raftpb.Message, node shard.NodeID, epoch uint64) {
	switch m.GetType() {
	case raftpb.MsgApp, raftpb.MsgHeartbeat, raftpb.MsgSnap:
	default:
		return
	}
	st := g.raft.BasicStatus()
	if st.RaftState != raft.StateFollower || st.Term != m.GetTerm() || st.Lead != m.GetFrom() {
		return
	}
	g.standAt = 0
	switch {
	case g.promise.term == m.GetTerm() && epoch < g.promise.epoch:
		// The message has waited on a replaced connection. The leader counts on the newer epoch, so the promise stays.
	case epoch != 0:
		g.promise = promise{term: m.GetTerm(), leader: shard.ReplicaID(m.GetFrom()), node: node, epoch: epoch}
	case g.promise.term < m.GetTerm():
		g.promise = promise{}
	}
}

// promisedIn returns the epoch that an answer to the leader carries; 0 if the replica has promised
// nothing to the receiver. It is determined on the group's turn, and not when the answer leaves after a
// sync: in the meantime the replica may have voted for another.
func (p *promise) promisedIn(m *raftpb.Message) uint64 {
	if (m.GetType() == raftpb.MsgAppResp || m.GetType() == raftpb.MsgHeartbeatResp) && p.term == m.GetTerm() && uint64(p.leader) == m.GetTo() {
		return p.epoch
	}
	return 0
}

// bound reports whether the replica's promise is in force.
func (g *Group) bound() bool {
	return g.promise.term != 0 && g.host.support.epochOf(g.promise.node) == g.promise.epoch
}

// mayAnswer is called before a message is stepped. It returns false for a vote request that this replica
// must not answer, or a pre-vote that it must not count. Votes that raft refuses need no protection.
func (g *Group) mayAnswer(m *raftpb.Message) bool {
	p := g.promise
	switch m.GetType() {
	case raftpb.MsgTimeoutNow:
		if p.term != 0 && m.GetTerm() >= p.term {
			g.endPromise()
		}
		return !g.host.support.resigned.Load() // it would step down at once
	case raftpb.MsgPreVoteResp: // a campaign from before the resignation would depose the successor
		g.standAgainIfOutdated(m)
		return !g.host.support.resigned.Load()
	case raftpb.MsgVote, raftpb.MsgPreVote:
	default:
		return true
	}
	if g.host.support.silent() && !isForced(m) {
		return false
	}
	if _, leads := g.raft.leads(); leads || p.term == 0 {
		g.heardCandidate(m)
		return true
	}
	over := m.GetTerm() > p.term && (isForced(m) || m.GetLogTerm() > p.term)
	if !over && g.bound() {
		// The promise is about to end if the leader is missed, or if its own request has overtaken its release.
		if m.GetType() == raftpb.MsgPreVote && (g.host.support.isMissed(p.node) || shard.ReplicaID(m.GetFrom()) == p.leader) {
			g.promise.preVote = m
		}
		return false
	}
	g.replaceSuspectedLeader()
	g.heardCandidate(m)
	g.endPromise()
	return true
}

// transferContext marks the vote requests of a replica that its leader has ordered to take over. raft
// does not export it.
const transferContext = "CampaignTransfer"

func isForced(m *raftpb.Message) bool { return string(m.Context) == transferContext }

// mayCampaign reports whether the replica has promised nothing that forbids an election.
func (g *Group) mayCampaign() bool { return !g.host.support.silent() && !g.bound() }

// campaign makes the replica stand for election, if it may.
func (g *Group) campaign() error {
	if !g.mayCampaign() || g.host.support.resigned.Load() {
		return nil
	}
	return g.raft.Campaign()
}

// endPromise frees the replica to vote and to campaign.
func (g *Group) endPromise() {
	g.promise = promise{}
	g.wakeUp()
	g.unsteady()
	_ = g.raft.ForgetLeader() // an error is returned by leaders alone
}

// leadershipTerms is what a replica knows of its own time as a leader.
type leadershipTerms struct {
	led          uint64 // the last term in which this replica has sent something as a leader
	leaderless   uint64 // ticks since this replica has known a leader
	unsupported  uint64 // ticks for which this leader's node has lacked the support of a majority
	unanswered   int    // ticks since a quorum has last counted as active in raft (step_down.go)
	released     uint64 // the last term that was released
	transferTerm uint64 // the last term in which a transfer began
}

// heardPromise notes the epoch in which the sender of an answer has promised not to vote for another. round is
// the result of takeRound.
func (g *Group) heardPromise(m *raftpb.Message, epoch uint64, round []byte) {
	if m.GetType() != raftpb.MsgHeartbeatResp && m.GetType() != raftpb.MsgAppResp || epoch == 0 {
		return
	}
	term, leads := g.raft.leads()
	r := g.replicas.find(shard.ReplicaID(m.GetFrom()))
	if !leads || m.GetTerm() != term || r == nil {
		return
	}
	if r.promisedTerm != term {
		r.promisedTerm, r.promisedEpoch = term, 0
	}
	r.promisedEpoch = max(r.promisedEpoch, epoch)
	g.heardRound(r, round, epoch)
}

// hasLease reports whether no other replica can lead now.
func (g *Group) hasLease() bool {
	g.scratch = g.appendPromises(g.scratch[:0])
	return len(g.scratch) > 0 && g.host.support.hasQuorumNow(g.scratch)
}

// isSupported is hasLease for decisions on which safety does not depend, such as sleep. It outlasts a late answer.
func (g *Group) isSupported() bool {
	s := &g.host.support
	g.scratch = g.appendPromises(g.scratch[:0])
	return len(g.scratch) > 0 && s.hasQuorumBy(s.supportedAt, g.scratch, s.latest())
}

// appendPromises appends the promises to this replica, one of each member, if it leads and may have a
// lease.
func (g *Group) appendPromises(promises []rollcall.Promise) []rollcall.Promise {
	term, leads := g.raft.leads()
	if !leads || g.stopped != nil || g.applied.Term != term || g.terms.transferTerm == term {
		return promises
	}
	for i := range g.replicas.all {
		r := &g.replicas.all[i]
		outgoing := r.role == role(shard.Voter) || r.role == role(shard.Outgoing)
		p := rollcall.Promise{Node: r.node, Incoming: r.role.staysVoter(), Outgoing: outgoing}
		if r.promisedTerm == term {
			p.Epoch = r.promisedEpoch
		}
		promises = append(promises, p)
	}
	return promises
}

func (s *nodeSupport) hasQuorumNow(promises []rollcall.Promise) bool {
	return s.hasQuorum(promises, s.latest()) || s.hasQuorum(promises, s.h.env.Now())
}

// hasQuorum reports whether the promises of a majority are certainly in force.
func (s *nodeSupport) hasQuorum(promises []rollcall.Promise, now time.Duration) bool {
	return s.hasQuorumBy(s.leasedAt, promises, now)
}

// epochAt returns the epoch in which a node has last supported this one, and whether it lasts at a time.
type epochAt func(shard.NodeID, time.Duration) (epoch uint64, ok bool)

// hasQuorumBy reports whether a majority has promised in epochs that last.
func (s *nodeSupport) hasQuorumBy(lasts epochAt, promises []rollcall.Promise, now time.Duration) bool {
	return rollcall.HasQuorum(s.h.cfg.Node, promises, func(p rollcall.Promise) bool {
		current, supported := lasts(p.Node, now)
		return supported && p.Epoch == current
	})
}
