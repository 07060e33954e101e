package router

import (
	"container/heap"
	"sort"
	"time"

	"github.com/kiloraft/kiloraft/shard"
)

// The frontier of a watch is the revision up to which all its events have arrived. It rises in two ways:
//
//   - All subscriptions are closed up to a revision. That takes a question to each node.
//   - A subscription is closed up to the revision that follows the frontier, and has an event there that is exclusive: no
//     transaction over several shards has written it. A revision is allocated once, so no other shard has an event at it. After
//     a merge a watch may have several subscriptions in one shard. The node calls no event exclusive whose revision has others outside
//     the subscription's span.
//
// So a watch that sees all writes of the cluster asks nothing, as long as their revisions arrive in order. With concurrent
// writers they do not. The missing revision is then most likely on its way, and a question would only wait for the same write.
// So a watch whose last revisions had no gap gives a gap some time to fill.
const (
	// denseStreak is the number of exclusive revisions in a row after which a gap is expected to fill.
	denseStreak = 32
	// gapPatience is the longest that this delays an event.
	gapPatience = 10 * time.Millisecond
)

// merger puts the closed events of a watch's subscriptions in order, at a cost that grows with the logarithm of their number.
type merger struct {
	frontier shard.Revision
	heads    subscriptionHeap // those with closed events above the frontier
	ready    []shard.Event    // up to the frontier; they wait for Next
	owners   []*subscription  // of ready

	last   shard.Revision // of the last event in order
	streak int            // exclusive revisions in a row, up to last
}

// advance raises the frontier to a revision that all subscriptions have closed, and then as far as exclusive events take it.
func (m *merger) advance(closed shard.Revision) {
	m.frontier = max(m.frontier, closed)
	for len(m.heads) > 0 {
		s := m.heads[0]
		revision := s.events[0].Revision
		if revision == m.frontier+1 && revision > s.shared {
			m.frontier++
		}
		if revision > m.frontier {
			return
		}
		if len(m.heads) == 1 {
			revision = m.frontier
		}
		m.takeHead(revision)
	}
}

// takeHead is take for the subscription with the first event.
func (m *merger) takeHead(upTo shard.Revision) {
	s := m.heads[0]
	if m.take(s, upTo); s.complete == 0 {
		heap.Pop(&m.heads)
	} else {
		heap.Fix(&m.heads, 0)
	}
}

// take makes the events of a subscription ready, up to a revision. They count in its buffer until they are delivered.
func (m *merger) take(s *subscription, upTo shard.Revision) {
	n := sort.Search(s.complete, func(i int) bool { return s.events[i].Revision > upTo })
	taken := s.events[:n:n]
	if s.readySize == 0 {
		m.owners = append(m.owners, s)
	}
	for i := range taken {
		s.readySize += taken[i].Size(s.watch.options.Flags)
		switch revision := taken[i].Revision; {
		case revision <= s.shared || revision > m.last+1:
			m.streak = 0
		case revision > m.last:
			m.streak++
		}
		m.last = taken[i].Revision
	}
	if s.events, s.complete = s.events[n:], s.complete-n; len(s.events) == 0 {
		s.events = nil
	}
	if m.ready == nil && s.events == nil { // the subscription has let go of the array
		m.ready = taken
		return
	}
	m.ready = append(m.ready, taken...)
	clear(taken)
}

// takeReady removes and returns the events up to the frontier.
func (m *merger) takeReady() []shard.Event {
	for _, s := range m.owners {
		s.closedSize -= s.readySize
		s.watch.eventBytes -= s.readySize
		s.readySize = 0
		s.renewLater()
	}
	events := m.ready
	m.ready, m.owners = nil, m.owners[:0]
	return events
}

// expectsGapToFill reports whether the next revision is missing, and likely to arrive as an exclusive event.
func (m *merger) expectsGapToFill() bool {
	return m.streak >= denseStreak && m.last == m.frontier && len(m.heads) > 0 && m.heads[0].events[0].Revision > m.frontier+1
}

// subscriptionHeap orders subscriptions by their first events. It implements heap.Interface.
type subscriptionHeap []*subscription

func (h subscriptionHeap) Len() int      { return len(h) }
func (h subscriptionHeap) Swap(i, j int) { h[i], h[j] = h[j], h[i] }
func (h *subscriptionHeap) Push(s any)   { *h = append(*h, s.(*subscription)) }

func (h subscriptionHeap) Less(i, j int) bool {
	return h[i].events[0].Compare(h[j].events[0].EventPosition) < 0
}

func (h *subscriptionHeap) Pop() any {
	last := len(*h) - 1
	s := (*h)[last]
	*h = (*h)[:last]
	return s
}
