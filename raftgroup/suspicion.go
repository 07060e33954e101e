package raftgroup

import (
	"slices"
	"sync/atomic"
	"time"

	"github.com/kiloraft/kiloraft/internal/env"
	"github.com/kiloraft/kiloraft/shard"
)

// A node may end its support for another one as soon as that node's lease has expired (renewal.go). It does so when
// it is sure enough that the node is gone:
//
//	heard ──► overdue ──────────────────► missed ─────────────────────► unreachable
//	          the lease has expired,      half of the peers have been   most nodes have said that they
//	          and the node refuses        punctual meanwhile; this      miss it too; the epoch ends
//	          connections or has been     node tells the others
//	          silent for the election
//	          timeout
//
// Any request of the node leads back to "heard". Each condition excludes one false alarm:
//
//   - A connection that is reset can be opened again. So only a failed attempt to connect counts.
//   - If this node or the whole network has stalled, all peers are late together.
//   - If one link has failed, the other nodes still hear the node, and no election could succeed.
//
// If a condition is not met, the support still ends after its whole duration.
//
// Invariant: while an incarnation runs, its epoch does not end before grant.leasedUntil, which never decreases. A wrong
// suspicion can therefore cause an election, but never a stale read. Refused connections and the election timeout only
// choose a later moment.

// suspicion is what a node has learned about another one since its last request for support.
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

// Unreachable returns the nodes whose leaders have just been given up, because most nodes miss them. The slice is never
// nil. The caller must not modify it.
func (h *Host) Unreachable() []shard.NodeID {
	if nodes := h.support.suspicions.unreachable.Load(); nodes != nil {
		return *nodes
	}
	return []shard.NodeID{}
}

// ElectionTimeout returns Config.ElectionTimeout, or its default.
func (h *Host) ElectionTimeout() time.Duration { return h.cfg.ElectionTimeout }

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

// overdueAtLocked returns when a node becomes overdue unless it asks again.
func (s *nodeSupport) overdueAtLocked(node shard.NodeID, g *grant) time.Duration {
	if g.refused {
		return g.leasedUntil
	}
	return g.leasedUntil + max(s.electionTimeoutLocked(node)-s.leaseFor(s.shortestInterval(), 0), 0)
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
