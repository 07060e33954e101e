package raftgroup

import (
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/kiloraft/kiloraft/raftgroup/rollcall"
	"github.com/kiloraft/kiloraft/shard"
)

// leadershipTerms is what a replica knows of its own time as a leader.
//
// A leader has a lease while, by its node's clock, no other replica can be elected. A read relies on the lease only if
// it may trust that clock (read.go). A leader has one if all of this holds on its turn:
//
//   - raft says that it leads, and it has applied an entry of its term;
//   - a majority has promised in this term to vote for nobody else, itself included, and the nodes of
//     that majority have granted this node leases in the epochs of their promises (renewal.go);
//   - it has not ordered another replica to take over in this term: the order may arrive at any time.
//
// The majority is looked for anew each time, in the configuration that is applied now, and in both of its
// halves while it is joint. After a change of members, another majority has made other promises.
//
// A deposed leader may be unable to campaign, and its node keeps the promises of the others alive. So
// whoever led and hears of no leader releases all members, with every election timeout.
//
// So does the node of a leader that hears nobody, or gets every answer too late. Clients do not reach that
// leader. It steps down soon after the support of a majority has run out (stepDownIfUnsupported), and
// at once if its node has resigned.
type leadershipTerms struct {
	led          uint64 // the last term in which this replica has sent something as a leader
	leaderless   uint64 // ticks since this replica has known a leader
	unsupported  uint64 // ticks for which this leader's node has lacked the support of a majority
	unanswered   int    // ticks since a quorum has last counted as active in raft (full_link.go)
	released     uint64 // the last term that was released
	transferTerm uint64 // the last term in which a transfer began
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

// quorum counts the voters of one half of a configuration.
type quorum struct{ voters, promised int }

func (q *quorum) add(promised bool) {
	q.voters++
	if promised {
		q.promised++
	}
}

func (q *quorum) complete() bool { return q.promised > q.voters/2 }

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

// noteLeading is called before a message leaves. Whoever takes an append or a heartbeat promises to vote for
// nobody but its sender, even if that was elected and deposed in this very turn.
func (g *Group) noteLeading(m *raftpb.Message) {
	if m.GetType() == raftpb.MsgApp || m.GetType() == raftpb.MsgHeartbeat {
		g.terms.led = max(g.terms.led, m.GetTerm())
	}
}

// releaseIfLeaderless is called with every tick of a replica that does not lead and is free to vote. If it led
// once and has known no leader for a while, it releases all members, with every election timeout. The first time
// it campaigns, too, and returns true. While a successor is being elected it must not: it would compete with it.
func (g *Group) releaseIfLeaderless() (campaigned bool) {
	t, cfg := &g.terms, &g.host.cfg
	if t.led == 0 || g.stopped == nil && g.raft.BasicStatus().Lead != 0 {
		t.leaderless = 0
		return false
	}
	t.leaderless++
	first := t.released != t.led && t.leaderless > uint64(cfg.HeartbeatTicks)
	again := t.leaderless%uint64(cfg.ElectionTicks) == 0
	if !first && !again {
		return false
	}
	g.sendRelease()
	if first && g.stopped == nil {
		_ = g.campaign() // raft refuses learners
		return true
	}
	return false
}

// sendRelease tells all members that this replica does not lead any more.
func (g *Group) sendRelease() {
	t := &g.terms
	t.released = t.led
	for _, m := range *g.replicas.nodes.Load() {
		if m.replica != g.replica {
			g.host.transport.Send(m.node, releaseBytesMax, func(frame []byte) []byte {
				return appendRelease(frame, g.shard, g.replica, t.led)
			})
		}
	}
}

// released ends the promise to a replica that does not lead any more, in the given term and all before.
func (g *Group) released(leader shard.ReplicaID, term uint64) {
	if p := g.promise; p.term != 0 && p.leader == leader && p.term <= term {
		g.endPromise()
		g.standInTurn(leader, standPause) // the replica that has led stands first, and wins if it hears the others
		if p.preVote != nil {
			_ = g.raft.Step(p.preVote) // an error means that the sender is not a member here
		}
	}
}

// stepDownIfUnsupported is called with every tick of a leader. It waits for longer than the time between two requests
// for support. raft's own check of the quorum takes up to two election timeouts, and is content with late answers.
func (g *Group) stepDownIfUnsupported() {
	var voters quorum
	for _, r := range g.replicas.all {
		if r.role.staysVoter() {
			voters.add(!g.host.support.hasRunOut(r.node))
		}
	}
	t, cfg := &g.terms, &g.host.cfg
	t.unsupported++
	if voters.complete() {
		t.unsupported = 0
	}
	resigned := g.host.support.resigned.Load() && voters.voters > 1
	if resigned || t.unsupported > uint64(max(cfg.ElectionTicks/2, int(cfg.SupportDuration/supportRequests/cfg.Tick))) {
		t.unsupported = 0
		g.leaveTerm()
	}
}

// leaveTerm makes this leader step down. After a transfer that has failed, the term will never have a lease. A
// response of a later term is how raft learns that its own is over.
//
// The replica releases its followers and campaigns with the next tick. The last heartbeats of the term may leave
// at the end of this turn, and would bind them again.
func (g *Group) leaveTerm() {
	term, leads := g.raft.leads()
	if !leads {
		return
	}
	for _, r := range g.replicas.all {
		if r.id != g.replica && r.role != 0 {
			_ = g.raft.Step(newMessage(messageFields{kind: raftpb.MsgHeartbeatResp, from: uint64(r.id), to: uint64(g.replica),
				term: term + 1}))
			break
		}
	}
	g.terms.leaderless = uint64(g.host.cfg.HeartbeatTicks)
}
