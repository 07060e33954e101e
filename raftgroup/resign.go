package raftgroup

import (
	"math/bits"
	"time"

	"github.com/kiloraft/kiloraft/shard"
)

// A node that loses a third of its packets is heard just often enough to keep its leaders, and too seldom to serve their
// shards. Placement cannot move them: its orders and the transfers take the same links. But a node can give up its
// leaders without a message. One that finds itself at fault resigns: for a while it asks for no support, and its
// replicas do not stand for election. The others then replace its leaders as those of a dead node.
//
// It is at fault if answers of most other nodes, and of two at least, come late again and again. One bad link does not count,
// nor does one silence, however long. Requests for support leave before all other messages, so full queues do not count either.
//
// A fault of the whole network, or an overload of all nodes, looks the same to each of them. So every answer says
// whether its sender is disturbed: most of its own peers were late within the window, or it has stalled itself. That
// takes less than resigning does.
//
// Invariant: a node resigns only if most others have said, since its trouble began, that they are not disturbed.
//
// The pause before the next time doubles.
//
// Safety does not depend on any of this: a node may always lose its support.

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
