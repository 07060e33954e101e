package raftgroup

import (
	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/kiloraft/kiloraft/shard"
)

// promise is what a replica has promised to the leader that it follows: to vote for nobody else, and
// not to campaign, while this node supports the leader's node in one epoch (support.go). Learners and
// replicas without a state promise, too: to the leader they may be voters.
//
// A promise is made on the group's turn, with every append and heartbeat. The answer tells the leader
// the epoch. It ends
//
//   - when its epoch ends,
//   - when the replica follows a later leader,
//   - when the leader releases it, because it does not lead any more (lease.go),
//   - or when a vote request proves that the leader's time is over: the leader has ordered another
//     replica to take over, or the candidate has an entry of a later term.
//
// raft has a similar rule of its own. A follower refuses votes for an election timeout after it has
// heard a leader. That timeout is counted in ticks, and a replica with a promise gets none. So the end
// of a promise makes raft forget the leader.
type promise struct {
	term   uint64 // 0: there is none
	leader shard.ReplicaID
	node   shard.NodeID
	epoch  uint64

	preVote *raftpb.Message // a request that waits for the end of the promise (succession.go); may be nil
}

// bound reports whether the replica's promise is in force.
func (g *Group) bound() bool {
	return g.promise.term != 0 && g.host.support.epochOf(g.promise.node) == g.promise.epoch
}

// endPromise frees the replica to vote and to campaign.
func (g *Group) endPromise() {
	g.promise = promise{}
	g.wakeUp()
	g.unsteady()
	_ = g.raft.ForgetLeader() // an error is returned by leaders alone
}

// transferContext marks the vote requests of a replica that its leader has ordered to take over. raft
// does not export it.
const transferContext = "CampaignTransfer"

func isForced(m *raftpb.Message) bool { return string(m.Context) == transferContext }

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

// mayCampaign reports whether the replica has promised nothing that forbids an election.
func (g *Group) mayCampaign() bool { return !g.host.support.silent() && !g.bound() }

// campaign makes the replica stand for election, if it may.
func (g *Group) campaign() error {
	if !g.mayCampaign() || g.host.support.resigned.Load() {
		return nil
	}
	return g.raft.Campaign()
}

// standAgainIfOutdated repeats a campaign that was refused for its term. raft would wait a whole election timeout, and
// this may be the only replica that can win.
func (g *Group) standAgainIfOutdated(refusal *raftpb.Message) {
	st := g.raft.BasicStatus()
	if refusal.GetReject() && refusal.GetTerm() > st.Term && st.RaftState == raft.StatePreCandidate && g.standAt == 0 {
		g.standInTurn(shard.ReplicaID(refusal.GetFrom()), standPause)
	}
}

// tickFollower is called with every tick of a replica that does not lead.
//
// While a promise is in force nobody is to be elected, and raft gets no ticks. When it ends, the leader's
// node was silent for long enough. Then the replicas stand in turn (succession.go).
func (g *Group) tickFollower() {
	if g.bound() || g.host.support.silent() {
		return
	}
	if g.promise.term != 0 {
		g.replaceLeader()
	}
	if g.host.support.resigned.Load() {
		g.standAt = 0
		g.releaseIfLeaderless()
		return
	}
	if g.standAt != 0 && g.clock >= g.standAt {
		g.standAt = 0
		if g.raft.BasicStatus().Lead == 0 {
			_ = g.campaign() // raft refuses learners
			return
		}
	}
	if g.releaseIfLeaderless() {
		return
	}
	g.raft.Tick()
}
