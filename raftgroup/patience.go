package raftgroup

import (
	"slices"
	"time"

	"github.com/kiloraft/kiloraft/shard"
)

// An election timeout above the duration of support asks for patience with machines that pause. Followers then keep
// their promises for that long (nodeSupport.grant), and leaders wait as long for their quorum. The lease is not
// extended, so a leader serves nothing meanwhile.

// patience returns how long this node supports another one after its last request.
func (s *nodeSupport) patience() time.Duration { return max(s.duration, s.h.ElectionTimeout()) }

// hasRunOut reports whether a node has supported this one, and has been silent for too long since.
func (s *nodeSupport) hasRunOut(node shard.NodeID) bool {
	epoch, ok := s.supportedBy(node)
	if epoch == 0 || ok {
		return false
	}
	return s.patience() == s.duration || s.silenceOf(node) >= s.patience()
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
	if s := &g.host.support; s.patience() > s.duration {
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
	g.raft.Tick()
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
		r := s.received[p.node]
		switch {
		case !p.role.staysVoter(): // it is no part of the quorum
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
