package raftgroup

import (
	"cmp"
	"sync"
	"sync/atomic"
	"time"

	"github.com/kiloraft/kiloraft/internal/env"
	"github.com/kiloraft/kiloraft/shard"
)

// nodeSupport is the support that this node grants to others, and that they grant to it. It replaces the heartbeats of
// all groups. CockroachDB calls it store liveness.
//
// # The simple case
//
// A leader's heartbeat says "I am alive", and the answer says "I vote for nobody else meanwhile". Thousands of idle
// groups would repeat the same two sentences all the time. So the nodes say them once for all groups:
//
//	n1: "support me, for at least 312 ms"      ->
//	                                           <-   n2: "until further notice, in epoch 7"
//
// An epoch is an uninterrupted period of support. Each request extends it, and once it has ended it never comes back. A
// replica on n2 that follows a leader on n1 promises to vote for nobody else while epoch 7 lasts (lease.go). A leader
// on n1 with such promises of a majority may let its group sleep (sleep.go). Before it answers a read, n1 asks whether
// the epochs still last (read.go), or relies on its lease.
//
// # Duration and lease
//
// The epoch normally lasts for the duration of support, 2 s after the last request, so that a busy machine keeps its
// leaders. A longer election timeout extends that. But the epoch is guaranteed only for the time that n1 has named,
// which is the lease, and no read relies on more. Between the two, n2 ends the epoch if it finds that n1 is gone
// (failover.go).
//
// So the shorter the lease, the sooner a dead node is replaced. It only has to last until the next answer arrives:
//
//	state of this node                          requests   lease
//	active, among at most 13 nodes              125 ms     312 ms
//	active, among at most 38 nodes              250 ms     469 ms
//	idle, or among more nodes                   500 ms     781 ms
//	its requests or workers are 125 ms late     500 ms     0.9 s to 2 s
//
// A lease covers delayFactor times the longest recent delay. An overloaded node thus sends no additional requests, and
// keeps its leaders for the whole duration. Safety does not depend on any of these numbers: a leader whose lease has
// expired confirms reads by asking its peers.
//
// # The rules
//
// Only leases need the rules that mention time.
//
//   - n1 counts its lease from when it sent the request, because the answer may come late. And it counts on only
//     supportMargin of it, because clocks may run 8 % fast or slow. If n1 asks for 312 ms at time 0 and the request
//     arrives at 20 ms, n2 keeps the epoch until 332 ms, and n1 relies on it until 250 ms. The clocks go on while a
//     machine is suspended (env.Env.Now).
//   - What has ended gets a new number. If epoch 7 has ended, a replica on n2 may have voted, so a late request of n1
//     begins epoch 8, in which nothing is promised yet. Finding that an epoch has ended and extending it happen under
//     one lock.
//   - If n2 restarts, it has forgotten its promises, and n1 may still rely on them. So n2 neither votes nor campaigns
//     for the longest duration that it has ever granted. That duration is on disk before the first grant, and no lease
//     is longer.
//   - n2 does not use a number again after a restart. Each start of a node is a new incarnation, and an epoch's number
//     contains the incarnation of the node that grants it.
//   - If n1 restarts, its replicas lead no more, and its requests must not keep the promises to them in force. So each
//     incarnation of n1 gets an epoch of its own. A message counts with the epoch that was in force when it arrived,
//     however long it waits in a mailbox.
//   - If n1's process runs and its groups do not, it must lose its leaders. So n1 asks only while each worker gets
//     through its rounds.
type nodeSupport struct {
	h        *Host
	duration time.Duration
	// latest is never behind the clock, at most env.UpperBoundSlack ahead, and cheaper to read.
	latest func() time.Duration
	// silentUntil is the end of the time after a start in which the node neither votes nor
	// campaigns. It is constant after Load.
	silentUntil time.Duration

	mu       sync.Mutex // guards what follows
	recorded recordState
	epochs   uint64 // granted by this incarnation
	granted  map[shard.NodeID]*grant
	received map[shard.NodeID]support
	// metaLeader is the node that led the meta shard at the last review, or 0 if none was known (failover.go).
	metaLeader shard.NodeID

	// asked is the number of the last request. Each worker notes it when it gets to it.
	asked atomic.Uint64

	renewal     renewal
	suspicions  suspicions
	resignation resignation
	resigned    atomic.Bool  // see step_down.go
	disturbedAt atomic.Int64 // from then on this node counts as disturbed; each punctual request postpones it
}

const (
	defaultSupportDuration = 2 * time.Second
	// supportRequests is the number of an idle node's requests in one duration.
	supportRequests = 4
	// supportMargin is the share of a lease or of the duration, in percent, that the supported node counts on.
	supportMargin = 80
	// epochsPerIncarnation bounds the epochs that one incarnation grants. One is used when a node
	// was silent for a whole lease, so they last for decades even if that happens all the time.
	epochsPerIncarnation = 1 << 32
)

// recordState says whether the duration is on disk.
type recordState int

const (
	notRecorded recordState = iota
	recording
	recorded
)

// grant is the support of this node for another one.
type grant struct {
	incarnation   uint64 // of the other node
	epoch         uint64
	askedAt       time.Duration // when the last request arrived
	punctualSince time.Duration // since then each request has arrived within the lease of the one before
	leasedUntil   time.Duration // the other node's reads may rely on the epoch until then
	until         time.Duration // is never before leasedUntil
	ended         bool          // found to have ended; it never comes back
	announced     bool          // the groups that rely on it were woken
	suspicion
}

// support is the support of another node for this one.
type support struct {
	epoch       uint64
	sentAt      time.Duration // of the request that was answered
	leasedUntil time.Duration // the epoch certainly lasts until then
	until       time.Duration // it probably does
	answeredAt  time.Duration // when that answer arrived
	connectedAt time.Duration // when the first answer of the other node's incarnation arrived
	returnedAt  time.Duration // when the last silence ended that was longer than the duration
	delay       peakDelay     // of the answers
	disturbed   bool          // the other node was when it answered
}

func (s *nodeSupport) init(h *Host) {
	s.h, s.duration, s.latest = h, h.cfg.SupportDuration, env.UpperBound(h.env)
	s.granted, s.received = make(map[shard.NodeID]*grant), make(map[shard.NodeID]support)
}

// load reads how long the node has to be silent. It is called before any group is created.
func (s *nodeSupport) load() error {
	longest, err := s.h.engine.SupportDuration()
	if err != nil {
		return err
	}
	if longest > 0 {
		s.silentUntil = s.h.env.Now() + longest
	}
	if longest >= s.duration {
		s.recorded = recorded
	}
	return nil
}

// silent reports whether the node may neither vote nor campaign, because it may have promised
// something before it was started.
func (s *nodeSupport) silent() bool { return s.nowFor(s.silentUntil) < s.silentUntil }

// ask asks all other nodes for support, unless a worker hangs or the node has resigned.
func (s *nodeSupport) ask() {
	h := s.h
	if h.closed.Load() {
		return
	}
	n, alive := s.asked.Load(), s.workersReported()
	now, nodes := h.env.Now(), h.cfg.Nodes()
	resigned := alive && s.resigns(nodes, now)
	if alive && !resigned {
		s.beginRequests(nodes, now)
		s.asked.Store(n + 1)
		for _, w := range h.workers {
			w.queue.Submit(func() { w.reached.Store(n + 1) })
		}
	}
	s.review()
	h.rollCalls.Tick()
	h.sleepers.inquire()
	if s.endsSoon() {
		h.sleepers.resumeTicks()
	}
	h.env.AfterFunc(env.UntilNext(h.env, s.duration/supportRequests), h.tickQueue, s.ask)
}

// workersReported reports whether each worker has begun a step since ask last sent requests.
func (s *nodeSupport) workersReported() bool {
	for _, w := range s.h.workers {
		if w.reached.Load() != s.asked.Load() {
			return false
		}
	}
	return true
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

func (s *nodeSupport) send(node shard.NodeID, m supportMessage) {
	s.h.transport.SendUrgent(node, supportBytesMax, func(frame []byte) []byte { return appendSupport(frame, m) })
}

// requested grants support to a node, and answers. It runs on the transport's goroutine, so it does
// not wait for any group.
func (s *nodeSupport) requested(node shard.NodeID, m supportMessage) {
	var ok bool
	lease := min(cmp.Or(time.Duration(m.duration), s.duration), s.duration)
	if m.epoch, ok = s.grant(node, m.incarnation, lease); ok {
		m.duration, m.disturbed = uint64(lease), s.isDisturbed(s.h.env.Now())
		s.send(node, m)
	}
}

// grant extends the epoch of a node, or begins another one.
func (s *nodeSupport) grant(node shard.NodeID, incarnation uint64, lease time.Duration) (epoch uint64, ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.recorded != recorded {
		s.record()
		return 0, false // the node asks again soon
	}
	now := s.h.env.Now()
	g := s.granted[node]
	if g != nil && incarnation < g.incarnation {
		return 0, false
	}
	if g != nil && now < g.unreachableUntil {
		s.h.tickQueue.Submit(s.review) // tells clients that the node is back
	}
	if g == nil || g.incarnation != incarnation || !s.lastsLocked(g, now) {
		if g != nil && !g.announced {
			s.h.sleepers.supportChanged(node)
		}
		s.epochs++
		g = &grant{incarnation: incarnation, epoch: s.h.cfg.Incarnation*epochsPerIncarnation + s.epochs}
		s.granted[node] = g
	}
	if now >= g.leasedUntil || g.refused {
		g.punctualSince = now
	}
	g.askedAt, g.suspicion = now, suspicion{}
	g.leasedUntil = max(g.leasedUntil, now+lease)
	g.until = now + s.patienceLocked(node)
	return g.epoch, true
}

// record makes the duration durable. mu is held.
func (s *nodeSupport) record() {
	if s.recorded != notRecorded {
		return
	}
	s.recorded = recording
	b := s.h.engine.NewBatch()
	b.PutSupportDuration(s.duration)
	// If the engine fails it has reported that, and the node ends.
	_ = s.h.engine.CommitSync(b, 0, func() {
		s.mu.Lock()
		s.recorded = recorded
		s.mu.Unlock()
	})
}

// lastsLocked reports whether a grant is in force, and ends it otherwise.
func (s *nodeSupport) lastsLocked(g *grant, now time.Duration) bool {
	g.ended = g.ended || now >= g.until
	return !g.ended
}

// epochOf returns the epoch in which this node supports another one now; 0 if it does not.
func (s *nodeSupport) epochOf(node shard.NodeID) uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	if g := s.granted[node]; g != nil && s.lastsLocked(g, s.nowFor(g.until)) {
		return g.epoch
	}
	return 0
}

// tick is called with every tick of the host. It wakes the groups whose leader's node has lost the
// support of this one.
func (s *nodeSupport) tick() {
	now := s.h.env.Now()
	var ended []shard.NodeID
	s.mu.Lock()
	for node, g := range s.granted { //order-free: sleepers sorts them
		if !s.lastsLocked(g, now) && !g.announced {
			g.announced = true
			ended = append(ended, node)
		}
	}
	s.mu.Unlock()
	for _, node := range ended {
		s.h.sleepers.supportChanged(node)
	}
}

// endsSoon reports whether support for a node may end before ask looks again, even if that is late. Only ticks
// notice the end.
func (s *nodeSupport) endsSoon() bool {
	soon := s.h.env.Now() + 2*s.duration/supportRequests
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, g := range s.granted { //order-free: any of them will do
		if !g.announced && g.until < soon {
			return true
		}
	}
	return false
}

// hasStoppedAsking reports whether a node has left out two requests for support: it has resigned, or hangs. A node
// that is disturbed itself cannot tell.
func (s *nodeSupport) hasStoppedAsking(node shard.NodeID) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	g, now := s.granted[node], s.h.env.Now()
	return g != nil && !s.isDisturbed(now) && now > g.askedAt+2*s.idleInterval()
}

// answered processes another node's answer to a request of this node.
func (s *nodeSupport) answered(node shard.NodeID, m supportMessage) {
	s.mu.Lock()
	// The clock is read under the lock. If a leader has found before that the old support has ended, so does this step.
	now, sent := s.h.env.Now(), time.Duration(m.sentAt)
	old := s.received[node]
	if m.incarnation != s.h.cfg.Incarnation || sent > now || sent <= old.sentAt {
		s.mu.Unlock()
		return
	}
	r := old
	r.epoch, r.sentAt, r.answeredAt, r.disturbed = m.epoch, sent, now, m.disturbed
	r.leasedUntil = sent + time.Duration(m.duration)*supportMargin/100
	r.until = max(r.leasedUntil, sent+s.duration*supportMargin/100)
	if old.epoch == 0 || old.epoch/epochsPerIncarnation != m.epoch/epochsPerIncarnation {
		r.connectedAt, r.delay = now, peakDelay{}
	}
	if sent >= r.connectedAt { // earlier requests have waited for the connections
		r.delay = r.delay.note(now-sent, now, s.duration)
	}
	if old.epoch != 0 && now > old.answeredAt+s.duration {
		r.returnedAt = now
	}
	s.received[node] = r
	s.mu.Unlock()
	isNew, returns := old.epoch != m.epoch, old.until <= now
	if isNew || returns {
		s.h.sleepers.supportChanged(node)
	}
}

// SupportedBy reports whether another node supports this one now. A node that has just stopped, or that cannot be
// reached, does so for less than two seconds.
func (h *Host) SupportedBy(node shard.NodeID) bool {
	_, ok := h.support.supportedBy(node)
	return ok
}

// supportedBy reports whether a node supports this one now, and in which epoch.
func (s *nodeSupport) supportedBy(node shard.NodeID) (epoch uint64, ok bool) {
	s.mu.Lock()
	r := s.received[node]
	s.mu.Unlock()
	return r.epoch, r.epoch != 0 && s.nowFor(r.until) < r.until
}

// supportedAt is supportedBy for callers that ask for several nodes: reading the clock takes longer than the
// rest.
func (s *nodeSupport) supportedAt(node shard.NodeID, now time.Duration) (epoch uint64, ok bool) {
	s.mu.Lock()
	r := s.received[node]
	s.mu.Unlock()
	return r.epoch, r.epoch != 0 && now < r.until
}

// leasedAt is supportedAt for reads: the other node cannot have ended the epoch.
func (s *nodeSupport) leasedAt(node shard.NodeID, now time.Duration) (epoch uint64, ok bool) {
	s.mu.Lock()
	r := s.received[node]
	s.mu.Unlock()
	return r.epoch, r.epoch != 0 && now < r.leasedUntil
}

// receivedFrom is rollcall.Config.Received.
func (s *nodeSupport) receivedFrom(node shard.NodeID) (epoch uint64, delay time.Duration) {
	s.mu.Lock()
	r := s.received[node]
	s.mu.Unlock()
	if s.latest() >= r.until {
		return 0, 0
	}
	return r.epoch, r.delay.value
}

// nowFor returns a time that is on the same side of a deadline as the clock.
func (s *nodeSupport) nowFor(deadline time.Duration) time.Duration {
	if latest := s.latest(); latest < deadline || latest >= deadline+env.UpperBoundSlack {
		return latest
	}
	return s.h.env.Now()
}

// renewal schedules the requests for support. It belongs to the queue of ticks.
type renewal struct {
	requestsSeen uint64        // the last result of Config.RequestsSeen
	activeLeft   int           // counts down from activeRequests
	askedAt      time.Duration // when the workers were last asked to report
	dueAt        time.Duration // of the next request; 0 before the first
	delay        peakDelay     // of this node's timer and workers
}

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
