package raftgroup

import (
	"time"

	"github.com/kiloraft/kiloraft/internal/env"
	"github.com/kiloraft/kiloraft/shard"
)

// Support lasts two seconds, so that a busy machine keeps its leaders. A lease needs much less: it only has to last
// until the next answer arrives. Each request for support therefore names such a lease, and no read relies on more.
// When the lease has expired, the other node may end its support (suspicion.go).
//
// The shorter the lease, the sooner a dead node is replaced. With the default duration:
//
//	state of this node                          requests   lease
//	active, among at most 13 nodes              125 ms     312 ms
//	active, among at most 38 nodes              250 ms     469 ms
//	idle, or among more nodes                   500 ms     781 ms
//	its requests or workers are 125 ms late     500 ms     0.9 s to 2 s
//
// A lease covers delayFactor times the longest recent delay. An overloaded node thus sends no additional requests,
// and keeps its leaders for the whole duration of the support.
//
// Safety does not depend on any of these numbers. A leader whose lease has expired confirms reads by asking its peers.
const (
	// renewalsMax is the number of requests that an active node sends for each request of an idle one.
	renewalsMax = 4
	// extraFramesPerSecondMax bounds what these requests, and the answers to those of other nodes, cost a node.
	extraFramesPerSecondMax = 150
	// activeRequests is the number of an idle node's requests for which a node counts as active after a client's
	// request.
	activeRequests = 20
	delayFactor    = 2
	// delayFadeDurations is the number of durations of support in which a peak of delay fades to about a third.
	delayFadeDurations = 4
)

// renewal schedules the requests for support. It belongs to the queue of ticks.
type renewal struct {
	requestsSeen uint64        // the last result of Config.RequestsSeen
	activeLeft   int           // counts down from activeRequests
	askedAt      time.Duration // when the workers were last asked to report
	dueAt        time.Duration // of the next request; 0 before the first
	delay        peakDelay     // of this node's timer and workers
}

// peakDelay is the longest of the recent delays.
type peakDelay struct{ value, notedAt time.Duration }

// note returns the peak after a new measurement. duration is that of the support, and bounds the peak.
func (p peakDelay) note(delay, now, duration time.Duration) peakDelay {
	elapsed := min(now-p.notedAt, duration)
	faded := p.value - time.Duration(float64(p.value)*float64(elapsed)/float64(delayFadeDurations*duration))
	return peakDelay{value: min(max(delay, faded), duration), notedAt: now}
}

// idleInterval is the time between two requests of an idle node.
func (s *nodeSupport) idleInterval() time.Duration { return s.duration / supportRequests }

// shortestInterval is the time between two requests of an active node in a small cluster. Every lease also allows for
// a delay of that length.
func (s *nodeSupport) shortestInterval() time.Duration { return s.idleInterval() / renewalsMax }

// leaseFor returns a lease that lasts until the answer to the next request, which is sent after interval.
func (s *nodeSupport) leaseFor(interval, delay time.Duration) time.Duration {
	return (interval + max(s.shortestInterval(), delayFactor*delay)) * 100 / supportMargin
}

// renewals returns the number of requests that an active node sends for each request of an idle one. It is a power of
// two, so that the requests coincide with the node's other periodic work.
func (s *nodeSupport) renewals(peers int) int {
	n := renewalsMax
	for n > 1 && time.Duration(2*peers*(n-1))*time.Second > extraFramesPerSecondMax*s.idleInterval() {
		n /= 2
	}
	return n
}

// beginRequests sends the requests of one idle interval.
func (s *nodeSupport) beginRequests(nodes []shard.NodeID, now time.Duration) {
	r := &s.renewal
	r.askedAt, r.activeLeft = now, max(r.activeLeft-1, 0)
	if seen := s.h.cfg.RequestsSeen(); seen != r.requestsSeen {
		r.requestsSeen, r.activeLeft = seen, activeRequests
	}
	interval := s.idleInterval()
	if r.activeLeft > 0 && len(nodes) > 1 {
		interval /= time.Duration(s.renewals(len(nodes) - 1))
	}
	s.request(nodes, interval, now+env.UntilNext(s.h.env, s.idleInterval()))
}

// request asks all other nodes for support. It repeats that after each interval before end, unless this node is late.
func (s *nodeSupport) request(nodes []shard.NodeID, interval, end time.Duration) {
	h, r := s.h, &s.renewal
	if h.closed.Load() {
		return
	}
	now := h.env.Now()
	r.delay = r.delay.note(s.ownDelay(now), now, s.duration)
	r.dueAt = end
	if next := now + env.UntilNext(h.env, interval); next < end-interval/2 && r.delay.value < s.shortestInterval() {
		r.dueAt = next
		h.env.AfterFunc(next-now, h.tickQueue, func() { s.request(nodes, interval, end) })
	}
	for _, node := range nodes {
		if node != h.cfg.Node {
			lease := s.leaseToAsk(node, max(r.dueAt-now, 0))
			s.send(node, supportMessage{incarnation: h.cfg.Incarnation, sentAt: uint64(now), duration: uint64(lease)})
		}
	}
}

// ownDelay returns how late a request is, or for how long a worker has been stuck in its round.
func (s *nodeSupport) ownDelay(now time.Duration) time.Duration {
	r := &s.renewal
	switch {
	case r.dueAt == 0:
		return 0
	case s.workersReported():
		return now - r.dueAt
	}
	return max(now-r.dueAt, now-r.askedAt)
}

// leaseToAsk returns the lease for a request that is repeated after interval.
func (s *nodeSupport) leaseToAsk(node shard.NodeID, interval time.Duration) time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.leaseFor(interval, max(s.renewal.delay.value, s.received[node].delay.value))
}
