package raftgroup

import (
	"go.etcd.io/raft/v3/raftpb"

	"github.com/kiloraft/kiloraft/shard"
)

// When the support for a leader's node ends, its followers stand for election in order of their IDs, standPause apart.
// That avoids split votes. If the node is suspected (suspicion.go), they do not wait for ticks or for each other:
//
//   - The first replica stands at once. Replicas on suspected nodes are skipped.
//   - Nodes end their support at slightly different times. So a replica that is still bound keeps the candidate's
//     request, and answers it when it is free.
//   - A candidate that lacks entries cannot get this replica's vote, and is skipped too.
//   - Any other candidate is given standPause to win.

// standPause is the time between two replicas that stand for election when support has ended, in ticks.
const standPause = 5

// succession is a replica's wait for its turn to replace a leader on a suspected node.
type succession struct {
	leader   shard.ReplicaID // 0: the replica does not wait, or only for Group.standAt
	outdated uint64          // the candidates that lack entries, by memberBit
}

// standInTurn lets the replica stand after some ticks, and after the other followers of a leader that have smaller IDs.
func (g *Group) standInTurn(leader shard.ReplicaID, ticks uint64) {
	ticks += standPause * g.candidatesAhead(succession{leader: leader})
	g.standAt = g.clock + 1 + ticks
}

// candidatesAhead counts the replicas that stand before this one.
func (g *Group) candidatesAhead(s succession) (n uint64) {
	for _, r := range g.replicas.all {
		eligible := r.id != s.leader && r.role.votes() && s.outdated&memberBit(uint64(r.id)) == 0
		if eligible && r.id < g.replica && !g.host.support.suspects(r.node) {
			n++
		}
	}
	return n
}

// replaceLeader ends a promise whose epoch has ended, and lets the replica stand in its turn.
func (g *Group) replaceLeader() {
	p := g.promise
	g.standInTurn(p.leader, 0)
	g.endPromise()
	if !g.host.support.suspects(p.node) {
		return
	}
	g.succession = succession{leader: p.leader}
	if p.preVote != nil {
		g.heardCandidate(p.preVote)
		_ = g.raft.Step(p.preVote) // an error means that the sender is not a member here
	}
}

// replaceSuspectedLeader is replaceLeader between ticks.
func (g *Group) replaceSuspectedLeader() {
	if g.promise.term != 0 && g.mayCampaign() && g.host.support.suspects(g.promise.node) {
		g.replaceLeader()
	}
}

// heardCandidate is called with each request for a vote or pre-vote that the replica answers.
func (g *Group) heardCandidate(m *raftpb.Message) {
	if g.succession.leader == 0 || g.standAt == 0 {
		return
	}
	last, _ := g.log.LastIndex() // it never fails
	term, _ := g.log.Term(last)
	if m.GetLogTerm() < term || (m.GetLogTerm() == term && m.GetIndex() < last) {
		g.succession.outdated |= memberBit(m.GetFrom())
		return
	}
	g.succession, g.standAt = succession{}, max(g.standAt, g.clock+standPause)
}

// standIfFirst is called in each turn, after the messages were stepped.
func (g *Group) standIfFirst() {
	switch {
	case g.succession.leader == 0: // the usual case
	case g.standAt == 0: // the replica has stood, or has found a leader
		g.succession = succession{}
	case g.candidatesAhead(g.succession) == 0:
		g.succession, g.standAt = succession{}, 0
		_ = g.campaign() // raft refuses learners
		g.countElection()
	}
}

func (g *Group) countElection() {
	if g.raft.calledElection() {
		g.host.stats.elections.Add(1)
	}
}
