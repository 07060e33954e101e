package raftgroup

import (
	"slices"
	"time"

	"github.com/kiloraft/kiloraft/shard"
)

// An election timeout above the duration of support asks for patience with machines that pause. Followers then keep
// their promises for that long (nodeSupport.grant), and leaders wait as long for their quorum. The lease is not
// extended, so a leader serves nothing meanwhile.
//
// etcd waits only for its leader: a follower that hangs pauses nothing. With Config.WaitsOnlyForMetaLeader, a long
// timeout therefore applies only to the node that the local replica of the meta shard takes for its leader. Nodes need
// not agree on that, and a node without such a replica waits for nobody: it has no vote in the meta shard.
//
// Invariant: a grant lasts for at least the duration of support after its last request, whoever leads the meta shard,
// unless suspicion.go ends it. No lease is longer, so a change of the leader never cuts one short.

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

// ownPatience returns how long the leaders on this node wait for a quorum.
func (s *nodeSupport) ownPatience() time.Duration {
	if s.h.cfg.ElectionTimeout <= s.duration { // every tick of a leader asks, so the usual case takes no lock
		return s.duration
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.patienceLocked(s.h.cfg.Node)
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

// hasRunOut reports whether a node has supported this one, and has been silent for too long since.
func (s *nodeSupport) hasRunOut(node shard.NodeID) bool {
	epoch, ok := s.supportedBy(node)
	if epoch == 0 || ok {
		return false
	}
	patience := s.ownPatience()
	return patience == s.duration || s.silenceOf(node) >= patience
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
