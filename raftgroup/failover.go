package raftgroup

import (
	"slices"
	"sync/atomic"
	"time"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/kiloraft/kiloraft/internal/env"
	"github.com/kiloraft/kiloraft/shard"
)

// suspicion is what a node has learned about another one since that one's last request for support. It is where a
// failover begins: nodes end their support for a node that is gone, and its followers then elect new leaders.
// CockroachDB's store liveness calls the first step withdrawing support. The transcript testdata/failover.txt shows
// both steps.
//
// # The simple case
//
// In plain Raft each follower campaigns when it has not heard its leader for an election timeout. Here followers count
// no time, and most of them sleep. They have promised not to campaign or vote while their node supports the leader's
// node (lease.go), so the nodes detect a failure once for all groups. If node n1 dies, n2 and n3 end their support 2 s
// after its last request (support.go), and wake the followers of its leaders.
//
// Two seconds are long for a client. But a short fixed timeout would depose all leaders of a node whenever it is busy
// for a moment. So support ends early only if there is more evidence than silence.
//
// # Ending support early
//
// Each request for support names a lease, for which the support is guaranteed. It is 312 ms in a small cluster that has
// clients. After that time, a node may end its support as soon as it is sure enough that the other node is gone:
//
//	heard ──► overdue ──────────────────► missed ─────────────────────► unreachable
//	          the lease has expired,      half of the peers have been   most nodes have said that they
//	          and the node refuses        punctual meanwhile; this      miss it too; the epoch of
//	          connections or has been     node tells the others         support ends
//	          silent for the election
//	          timeout
//
// For example, n1's process is killed just after a request, in a cluster of three. This is what n2 sees:
//
//	0 ms     n1's last request arrives. Its connection breaks, and a new one is refused.
//	312 ms   The lease expires, so n1 is overdue. n3's requests have been punctual, so n2 misses n1, and tells n3.
//	313 ms   n3 says the same. Two of three nodes miss n1, so n2 ends the epoch and wakes n1's followers.
//
// If n1 loses power instead, nothing refuses the connection, and n1 is overdue after the election timeout of 1 s. An
// idle node asks less often and for a lease of 781 ms, and is overdue after about 1.5 s. Any request of n1 leads back
// to "heard". Each condition excludes one false alarm:
//
//   - A connection that is reset can be opened again. So only a failed attempt to connect counts.
//   - If n2 itself or the whole network has stalled, n3 is late too, and n2 does not miss n1.
//   - If only the link between n1 and n2 has failed, n3 still hears n1 and does not miss it. n3's replicas keep their
//     promises, so no election could succeed.
//
// If a condition is not met, the support still ends after its whole duration.
//
// Invariant: while a node's process runs, the support for it does not end before grant.leasedUntil, which never
// decreases. Refused connections and the election timeout only choose a later moment. If n1 was alive after all, it has
// stopped relying on its lease by then. So a wrong suspicion can cause an election, but never a stale read.
//
// # Electing the successors
//
// All followers of a leader become free at about the same moment, and would split their votes. So they stand for
// election in the order of their replica IDs, standPause (half a second) apart. Replicas on suspected nodes, which
// refuse connections or are missed, are skipped. If the leader's node is suspected, the followers wait neither for a
// tick nor for a candidate that cannot win (succession). With replicas 2 on n2 and 3 on n3:
//
//   - Replica 2 stands at once.
//   - n3 may end its support a moment later than n2. Replica 3 is still bound by its promise then. It keeps the request
//     for a pre-vote, and answers it when it is free, so that replica 2 need not time out and ask again.
//   - If replica 2's log ends at entry 11 and replica 3 has entry 12, replica 3 cannot vote for it. It skips replica 2,
//     and stands at once.
//   - Otherwise replica 3 gives replica 2 standPause to win.
//
// Thousands of elections at once would only time out. So a node wakes at most 512 groups with each tick of 100 ms,
// first those that have lost their leader, and as few as 64 while its workers are behind (sleepers). To wake 10,000
// groups thus takes at least 2 s.
//
// # Long election timeouts
//
// An election timeout above the duration of support asks for patience with machines that pause. With 10 s, n2 supports
// a silent n1 for 10 s, and leaders wait as long for their quorum (step_down.go). The lease is not extended, so a
// leader without a quorum serves nothing meanwhile. A node that refuses connections is still replaced when its lease
// expires.
//
// etcd waits only for its leader: a follower that hangs pauses nothing. With Config.WaitsOnlyForMetaLeader, the 10 s
// therefore apply only to the node that the local replica of the meta shard takes for its leader, and the other nodes
// get 1.5 s. Nodes need not agree on who that is. A node without such a replica waits for nobody, because it has no
// vote in the meta shard.
//
// Invariant: unless a suspicion ends it, support lasts for at least its duration of 2 s after the last request, whoever
// leads the meta shard. No lease is longer, so a change of that leader never cuts one short.
type suspicion struct {
	refused  bool           // an attempt to connect has failed
	missed   bool           // this node has told the others
	toldAt   time.Duration  // when it has last done so
	missedBy []shard.NodeID // the other nodes that have told this one
	// unreachableUntil is set when the epoch ends early. Until then clients are told to avoid the node.
	unreachableUntil time.Duration
}

// suspicions is the state of the reviews of all grants.
type suspicions struct {
	reviewAt    time.Duration // of the timer for the next review; used on the queue of ticks only
	unreachable atomic.Pointer[[]shard.NodeID]
}

// PeerRefused reports that an attempt to connect to a node has failed. A transport may call it with every attempt.
// The node then loses its leaders without a wait for the election timeout.
func (h *Host) PeerRefused(node shard.NodeID) {
	h.support.suspect(node, func(g *grant) { g.refused = true })
}

// missedBy processes the message of a peer that it misses a node.
func (s *nodeSupport) missedBy(peer, node shard.NodeID) {
	s.suspect(node, func(g *grant) {
		if !slices.Contains(g.missedBy, peer) {
			g.missedBy = append(g.missedBy, peer)
		}
	})
}

// suspect notes evidence against a node that is still supported.
func (s *nodeSupport) suspect(node shard.NodeID, note func(*grant)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if g := s.granted[node]; g != nil && !g.ended {
		note(g)
		s.h.tickQueue.Submit(s.review)
	}
}

// review advances all suspicions. It runs with each request of an idle node, when evidence arrives, and when a node
// becomes overdue.
func (s *nodeSupport) review() {
	h := s.h
	if h.closed.Load() {
		return
	}
	now := h.env.Now()
	s.followMetaLeader(now)
	missed, ended, next := s.judge(now)
	for _, node := range missed {
		s.tellMissed(node)
	}
	for _, node := range ended {
		h.log.Warn("a node is unreachable; electing new leaders for its shards", "peer", uint64(node))
	}
	if len(ended) > 0 {
		s.tick()
		h.sleepers.wakeNow()
	}
	s.publishUnreachable(now)
	pending := s.suspicions.reviewAt > now && s.suspicions.reviewAt <= next
	if next < now+s.idleInterval() && !pending {
		s.suspicions.reviewAt = next
		h.env.AfterFunc(next-now+env.UpperBoundSlack, h.tickQueue, func() { // a timer may fire a little early
			if s.suspicions.reviewAt == next { // otherwise another timer has replaced this one
				s.suspicions.reviewAt = 0
				s.review()
			}
		})
	}
}

// judge returns the missed nodes that the others are to be told of, and those whose epochs it has ended, both in order.
// next is when the next node becomes overdue.
func (s *nodeSupport) judge(now time.Duration) (missed, ended []shard.NodeID, next time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	var overdue []shard.NodeID
	peers, next := 0, now+s.duration
	for node, g := range s.granted { //order-free: sorted below
		if !s.lastsLocked(g, now) {
			continue
		}
		peers++
		if at := s.overdueAtLocked(node, g); now < at {
			next = min(next, at)
		} else {
			overdue = append(overdue, node)
		}
	}
	slices.Sort(overdue)
	for _, node := range overdue {
		g := s.granted[node]
		if !g.missed && 2*s.punctualSinceLocked(g.askedAt, now) >= peers {
			g.missed, g.toldAt = true, now-s.duration
		}
		// The message is repeated, because it may be lost, or be overtaken by a last request.
		if g.missed && now >= g.toldAt+s.idleInterval()/2 {
			g.toldAt = now
			missed = append(missed, node)
		}
		if g.missed && 2*(len(g.missedBy)+1) > peers+1 {
			g.until, g.ended, g.unreachableUntil = now, true, now+s.duration
			ended = append(ended, node)
		}
	}
	return missed, ended, next
}

// overdueAtLocked returns when a node becomes overdue unless it asks again.
func (s *nodeSupport) overdueAtLocked(node shard.NodeID, g *grant) time.Duration {
	if g.refused {
		return g.leasedUntil
	}
	return g.leasedUntil + max(s.electionTimeoutLocked(node)-s.leaseFor(s.shortestInterval(), 0), 0)
}

// punctualSinceLocked counts the nodes whose leases have lasted without a gap since a time.
func (s *nodeSupport) punctualSinceLocked(since, now time.Duration) (n int) {
	for _, g := range s.granted { //order-free: a count
		if g.punctualSince <= since && now < g.leasedUntil && !g.refused {
			n++
		}
	}
	return n
}

func (s *nodeSupport) tellMissed(missed shard.NodeID) {
	h, encode := s.h, func(frame []byte) []byte { return appendMissed(frame, missed) }
	for _, node := range h.cfg.Nodes() {
		if node != h.cfg.Node && node != missed {
			h.transport.SendUrgent(node, supportBytesMax, encode)
		}
	}
}

// publishUnreachable updates the result of Host.Unreachable.
func (s *nodeSupport) publishUnreachable(now time.Duration) {
	nodes := []shard.NodeID{}
	s.mu.Lock()
	for node, g := range s.granted { //order-free: sorted below
		if now < g.unreachableUntil {
			nodes = append(nodes, node)
		}
	}
	s.mu.Unlock()
	slices.Sort(nodes)
	if !slices.Equal(nodes, s.h.Unreachable()) {
		s.suspicions.unreachable.Store(new(nodes))
		s.h.cfg.OnUnreachable(nodes)
	}
}

// Unreachable returns the nodes whose leaders have just been given up, because most nodes miss them. The slice is never
// nil. The caller must not modify it.
func (h *Host) Unreachable() []shard.NodeID {
	if nodes := h.support.suspicions.unreachable.Load(); nodes != nil {
		return *nodes
	}
	return []shard.NodeID{}
}

// suspects reports whether this node expects no election to be won on another one.
func (s *nodeSupport) suspects(node shard.NodeID) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	g := s.granted[node]
	return g != nil && (g.refused || g.missed)
}

// isMissed reports whether any node misses another one, so that its support may end at any moment.
func (s *nodeSupport) isMissed(node shard.NodeID) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	g := s.granted[node]
	return g != nil && (g.missed || len(g.missedBy) > 0)
}

// succession is a replica's wait for its turn to replace a leader on a suspected node.
type succession struct {
	leader   shard.ReplicaID // 0: the replica does not wait, or only for Group.standAt
	outdated uint64          // the candidates that lack entries, by memberBit
}

// standPause is the time between two replicas that stand for election when support has ended, in ticks.
const standPause = 5

// tickFollower is called with every tick of a replica that does not lead.
//
// While a promise is in force nobody is to be elected, and raft gets no ticks. When it ends, the leader's
// node was silent for long enough. Then the replicas stand in turn.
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

// replaceSuspectedLeader is replaceLeader between ticks.
func (g *Group) replaceSuspectedLeader() {
	if g.promise.term != 0 && g.mayCampaign() && g.host.support.suspects(g.promise.node) {
		g.replaceLeader()
	}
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

// standAgainIfOutdated repeats a campaign that was refused for its term. raft would wait a whole election timeout, and
// this may be the only replica that can win.
func (g *Group) standAgainIfOutdated(refusal *raftpb.Message) {
	st := g.raft.BasicStatus()
	if refusal.GetReject() && refusal.GetTerm() > st.Term && st.RaftState == raft.StatePreCandidate && g.standAt == 0 {
		g.standInTurn(shard.ReplicaID(refusal.GetFrom()), standPause)
	}
}

func (g *Group) countElection() {
	if g.raft.calledElection() {
		g.host.stats.elections.Add(1)
	}
}

// ElectionTimeout returns Config.ElectionTimeout, or its default.
func (h *Host) ElectionTimeout() time.Duration { return h.cfg.ElectionTimeout }

// electionTimeoutLocked returns the election timeout that applies to a node, which may be this one.
func (s *nodeSupport) electionTimeoutLocked(node shard.NodeID) time.Duration {
	if s.h.cfg.WaitsOnlyForMetaLeader && node != s.metaLeader {
		// Without short leases, the support of a node that hangs lasts at least this long.
		return min(s.h.ElectionTimeout(), s.duration-s.idleInterval())
	}
	return s.h.ElectionTimeout()
}

// patienceLocked returns how long this node supports a node after its last request.
func (s *nodeSupport) patienceLocked(node shard.NodeID) time.Duration {
	return max(s.duration, s.electionTimeoutLocked(node))
}

// followMetaLeader moves the long timeout to the meta shard's current leader. Either node may hang already, so their
// grants cannot wait for another request.
func (s *nodeSupport) followMetaLeader(now time.Duration) {
	var leader shard.NodeID
	if meta, found := s.h.Group(shard.MetaID); found {
		leader = meta.status.current.Load().LeaderNode
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	previous := s.metaLeader
	s.metaLeader = leader
	for _, node := range []shard.NodeID{previous, leader} {
		if g := s.granted[node]; g != nil && s.lastsLocked(g, now) {
			g.until = g.askedAt + s.patienceLocked(node)
		}
	}
}
