package raftgroup

import (
	"math/bits"
	"slices"
	"time"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"

	"github.com/kiloraft/kiloraft/shard"
)

// stepDownIfUnsupported is called with every tick of a leader. It makes a leader give up that lives and cannot serve,
// which failover.go would never replace. raft's rule for this is CheckQuorum.
//
// # The simple case
//
// With CheckQuorum, a leader steps down if no quorum has answered it for an election timeout. That takes up to two
// timeouts, and is content with answers that all come too late. So a leader looks at the support of its node instead.
// Say that node n1 can send and hears nothing. Clients do not reach its leaders, but n2 and n3 get its requests and
// keep supporting it, so nobody campaigns. n1 finds that the support of a majority has run out. It waits 0.8 s, which
// is longer than the time between two requests, and its leaders step down. A long election timeout delays that
// (nodeSupport.hasRunOut).
//
// That frees no follower, because n1's requests keep their promises in force, and n1's replicas may be unable to win an
// election. So a replica that has led and knows no leader releases all members from their promises. A release may be
// lost, so it is repeated with every election timeout (Group.releaseIfLeaderless).
//
// # A full link
//
// CheckQuorum also fires when it should not. Heartbeats wait in the same queue as the entries of all groups. If 32 MiB
// wait for a link of 20 Mbit/s, a heartbeat takes 13 s, and raft would make the leader step down. That helps nobody:
// the votes take the same link. Support overtakes the queue, and shows that the followers are there.
//
// So a supported leader withholds the tick at which raft's check would fail (Group.tickOrAwaitQuorum). It keeps sending
// heartbeats, because the earlier ones may be lost. The check runs when a quorum has answered, when the support ends,
// or after unansweredTimeoutsMax.
//
// # Resigning
//
// A node that loses a third of its packets is heard just often enough to keep its leaders, and too seldom to serve
// their shards. Placement cannot move them: its orders and the transfers take the same links. But a node can give up
// its leaders without a message. If it finds itself at fault, it resigns: for 6 s it asks for no support, its leaders
// step down at once, and its replicas do not stand for election. The others replace its leaders as if it were dead. The
// pause before it may resign again doubles, from 10 s to 320 s (nodeSupport.resigns).
//
// It is at fault if the answers of most other nodes, and of two at least, come late again and again. For example, n2
// and n3 have each answered 4 of n1's last 20 requests late, on at least two separate occasions. One bad link does not
// count, nor does one silence, however long. Requests for support leave before all other messages, so full queues do
// not count either.
//
// A fault of the whole network, or an overload of all nodes, looks the same to each of them, and all would resign. So
// every answer says whether its sender is disturbed: most of its own peers were late within those 20 requests, or it
// has stalled itself. One late answer of each is enough for that, so n2 says so before n1 has counted four.
//
// Invariant: a node resigns only if most others have said, since its trouble began, that they are not disturbed.
//
// Safety does not depend on anything here. A node may always lose its support, and no read relies on raft's check.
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

// hasRunOut reports whether a node has supported this one, and has been silent for too long since.
func (s *nodeSupport) hasRunOut(node shard.NodeID) bool {
	epoch, ok := s.supportedBy(node)
	if epoch == 0 || ok {
		return false
	}
	patience := s.ownPatience()
	return patience == s.duration || s.silenceOf(node) >= patience
}

// ownPatience returns how long the leaders on this node wait for a quorum.
func (s *nodeSupport) ownPatience() time.Duration {
	if s.h.cfg.ElectionTimeout <= s.duration { // every tick of a leader asks, so the usual case takes no lock
		return s.duration
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.patienceLocked(s.h.cfg.Node)
}

// silenceOf returns the time since a node's last answer, or 0 if there was none.
func (s *nodeSupport) silenceOf(node shard.NodeID) time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	if r := s.received[node]; r.epoch != 0 {
		return s.h.env.Now() - r.answeredAt
	}
	return 0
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

// quorum counts the voters of one half of a configuration.
type quorum struct{ voters, promised int }

func (q *quorum) add(promised bool) {
	q.voters++
	if promised {
		q.promised++
	}
}

func (q *quorum) complete() bool { return q.promised > q.voters/2 }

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

// tickLeader gives raft a tick, unless a patient leader waits for its quorum: raft would step down after ElectionTicks.
func (g *Group) tickLeader() {
	if s := &g.host.support; s.ownPatience() > s.duration {
		var voters quorum
		for _, r := range g.replicas.all {
			if r.role.staysVoter() {
				voters.add(s.silenceOf(r.node) < 2*s.idleInterval())
			}
		}
		if !voters.complete() {
			return
		}
	}
	g.tickOrAwaitQuorum()
}

// unansweredTimeoutsMax is the number of election timeouts for which a leader postpones the check. By default that is
// 30 s, in which two followers receive inflightBytesMax each over 20 Mbit/s.
const unansweredTimeoutsMax = 20

// tickOrAwaitQuorum gives a leader's raft a tick, unless the leader would step down although it is supported.
func (g *Group) tickOrAwaitQuorum() {
	t, cfg := &g.terms, &g.host.cfg
	t.unanswered++
	if g.quorumHasAnswered() {
		t.unanswered = 0
	}
	waited := t.unanswered - cfg.ElectionTicks
	switch {
	case waited < 0 || waited >= unansweredTimeoutsMax*cfg.ElectionTicks || !g.isSupported():
		g.raft.Tick()
	case waited%cfg.HeartbeatTicks == 0:
		// raft accepts a local message only from one of its local threads.
		_ = g.raft.Step(&raftpb.Message{Type: raftpb.MsgBeat.Enum(), From: new(uint64(raft.LocalAppendThread))})
	}
}

// quorumHasAnswered reports whether a majority of the voters has answered since raft's last check of the quorum.
func (g *Group) quorumHasAnswered() bool {
	var voters quorum
	g.raft.WithProgress(func(id uint64, _ raft.ProgressType, pr tracker.Progress) {
		if r := g.replicas.find(shard.ReplicaID(id)); r != nil && r.role.staysVoter() {
			voters.add(pr.RecentActive)
		}
	})
	return voters.complete()
}

// OutageEndedAt returns when this leader last regained its quorum after an outage that was longer than
// Config.SupportDuration, by the clock of Config.Env. It returns 0 if there was none, and the present time during one.
// Only a long election timeout lets a leader outlast such an outage.
func (g *Group) OutageEndedAt() time.Duration {
	s := &g.host.support
	s.mu.Lock()
	defer s.mu.Unlock()
	now := s.h.env.Now()
	var returned []time.Duration
	for _, p := range g.status.current.Load().promises {
		r := s.received[p.Node]
		switch {
		case !p.Incoming: // it is no part of the quorum
		case r.epoch != 0 && now > r.answeredAt+s.duration:
			returned = append(returned, now)
		default:
			returned = append(returned, r.returnedAt)
		}
	}
	if len(returned) == 0 {
		return 0
	}
	slices.Sort(returned)
	return returned[len(returned)/2]
}

// These count requests for support.
const (
	lateWindow     = 20
	overdueMin     = 4 // among lateWindow
	delaysMin      = 2 // likewise
	noticedAfter   = 2 // overdue ones, after which the other node has noticed a common fault
	resignFor      = 3 * supportRequests
	resignPauseMin = lateWindow
	resignPauseMax = 32 * resignPauseMin
)

const lateMask = 1<<lateWindow - 1

// resignation belongs to the queue of ticks.
type resignation struct {
	peers   map[shard.NodeID]lateness
	askedAt time.Duration // of the last request
	stalls  uint32        // a bit for each of the last requests: it left late
	left    int           // requests that are still to be left out
	since   int           // requests since the last resignation
	pause   int           // the least value of since for the next one
}

// lateness is how one node has answered lately.
type lateness struct {
	answered time.Duration // when the last request was sent that it has answered
	// A bit for each of the last requests: it had no answer when the next was due. A silence sets all its bits in overdue,
	// and only the first in delays.
	overdue, delays uint32
}

// resigns is called before each request for support, and reports whether that is to be left out.
func (s *nodeSupport) resigns(nodes []shard.NodeID, now time.Duration) bool {
	r := &s.resignation
	if r.left == 0 {
		r.since++
		late := s.countLate(nodes)
		s.noteDisturbance(now)
		if late >= 2 && 2*late > len(r.peers) && r.since >= r.pause {
			if r.since > 2*resignPauseMax {
				r.pause = 0
			}
			*r = resignation{left: resignFor, pause: min(max(2*r.pause, resignPauseMin), resignPauseMax)}
			s.h.stats.resignations.Add(1)
			s.h.log.Warn("most peers are repeatedly slow to respond, so this node gives up its leaders; check its network")
		}
	}
	resigned := r.left > 0
	s.resigned.Store(resigned)
	r.askedAt, r.left = now, max(r.left-1, 0)
	return resigned
}

// countLate notes who has answered the last request, and counts the nodes that are often late and not disturbed.
func (s *nodeSupport) countLate(nodes []shard.NodeID) (count int) {
	r, interval := &s.resignation, s.duration/supportRequests
	peers := make(map[shard.NodeID]lateness, len(nodes))
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, node := range nodes {
		if node == s.h.cfg.Node {
			continue
		}
		before, known := r.peers[node]
		answered := s.received[node].sentAt
		l := lateness{answered: answered, overdue: (before.overdue << 1) & lateMask, delays: (before.delays << 1) & lateMask}
		if known && answered != 0 && answered < r.askedAt {
			l.overdue |= 1
			if before.overdue&1 == 0 || answered > before.answered {
				l.delays |= 1
			}
		}
		often := bits.OnesCount32(l.overdue) >= overdueMin && bits.OnesCount32(l.delays) >= delaysMin
		age := max(r.askedAt-answered, 0).Round(interval) / interval // of the answer, in requests
		if answered > before.answered {
			age /= 2 // it has just arrived, and was given about halfway
		}
		informed := bits.OnesCount32(l.overdue>>(age+1)) >= noticedAfter
		if often && informed && !s.received[node].disturbed {
			count++
		}
		peers[node] = l
	}
	r.peers = peers
	return count
}

// noteDisturbance decides what this node's answers say until its next request. If that is late, they say "disturbed".
func (s *nodeSupport) noteDisturbance(now time.Duration) {
	r, intervalMax := &s.resignation, s.duration/supportRequests*5/4
	r.stalls = (r.stalls << 1) & lateMask
	if r.askedAt != 0 && now > r.askedAt+intervalMax {
		r.stalls |= 1
	}
	delayed := 0
	for _, l := range r.peers { //order-free: a count
		if l.delays != 0 {
			delayed++
		}
	}
	at := now + intervalMax
	if r.stalls != 0 || 2*delayed > len(r.peers) {
		at = now
	}
	s.disturbedAt.Store(int64(at))
}

func (s *nodeSupport) isDisturbed(now time.Duration) bool {
	return now >= time.Duration(s.disturbedAt.Load())
}
