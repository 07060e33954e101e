package raftgroup

import (
	"math/bits"
	"time"

	"github.com/kiloraft/kiloraft/shard"
)

// A node that loses a third of its packets is heard just often enough to keep its leaders, and too seldom to serve their
// shards. Placement cannot move them: its orders and the transfers take the same links. But silence always arrives. So a node
// that finds itself at fault resigns: for a while it asks for no support, and its replicas do not stand for election. The others
// then replace its leaders as those of a dead node.
//
// It is at fault if answers of most other nodes, and of two at least, come late again and again. One bad link does not count,
// nor does one silence, however long. Requests for support leave before all other messages, so full queues do not count either.
//
// If all nodes are in that state, resigning mends nothing. So the pause before the next time doubles.
//
// Safety does not depend on any of this: a node may always lose its support.

// These count requests for support.
const (
	lateWindow     = 20
	overdueMin     = 4 // among lateWindow
	delaysMin      = 2 // likewise
	resignFor      = 3 * supportRequests
	resignPauseMin = lateWindow
	resignPauseMax = 32 * resignPauseMin
)

// resignation belongs to the queue of ticks.
type resignation struct {
	peers   map[shard.NodeID]lateness
	askedAt time.Duration // of the last request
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
		if late := s.countLate(nodes); late >= 2 && 2*late > len(r.peers) && r.since >= r.pause {
			if r.since > 2*resignPauseMax {
				r.pause = 0
			}
			*r = resignation{left: resignFor, pause: min(max(2*r.pause, resignPauseMin), resignPauseMax)}
			s.h.log.Warn("most other nodes answer late again and again, so this one gives up its leaders; check its network")
		}
	}
	resigned := r.left > 0
	s.resigned.Store(resigned)
	r.askedAt, r.left = now, max(r.left-1, 0)
	return resigned
}

// countLate notes who has answered the last request, and returns the number of nodes that are often late.
func (s *nodeSupport) countLate(nodes []shard.NodeID) (count int) {
	r := &s.resignation
	peers := make(map[shard.NodeID]lateness, len(nodes))
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, node := range nodes {
		if node == s.h.cfg.Node {
			continue
		}
		before, known := r.peers[node]
		answered := s.received[node].sentAt
		const window = 1<<lateWindow - 1
		l := lateness{answered: answered, overdue: (before.overdue << 1) & window, delays: (before.delays << 1) & window}
		if known && answered != 0 && answered < r.askedAt {
			l.overdue |= 1
			if before.overdue&1 == 0 || answered > before.answered {
				l.delays |= 1
			}
		}
		if bits.OnesCount32(l.overdue) >= overdueMin && bits.OnesCount32(l.delays) >= delaysMin {
			count++
		}
		peers[node] = l
	}
	r.peers = peers
	return count
}
