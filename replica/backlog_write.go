package replica

// A proposed write cannot be dropped or overtaken, and a raft worker applies a whole batch before it turns to its other
// groups, including the meta shard. So a node limits its flights to the work that it completes in about flightTime.
// The other writes wait in the backlog of their replica (backlog.go). A replica never waits for the flights of another
// one, which may have lost its quorum. It only takes smaller batches.
//
// Round trips and syncs add to flightTime, because a smaller flight would pay them too.

import (
	"math"
	"slices"
	"sync"
	"time"

	"github.com/kiloraft/kiloraft/access/overload"
	"github.com/kiloraft/kiloraft/network/retry"
)

const (
	flightTime = 200 * time.Millisecond
	// flightCostMin is the lowest limit for all flights of a node, and batchCostMin for one batch. Smaller batches
	// would take noticeably more CPU for each write.
	flightCostMin = 2048
	batchCostMin  = 32
)

// overDistance scales a limit, because the same throughput needs more work in flight between distant nodes.
func overDistance(cost int, trip *retry.RoundTrip) int {
	return cost * int(1+trip.Times(1)/(4*time.Millisecond))
}

// flightLimit limits the cost of a node's flights. It is safe for concurrent use.
type flightLimit struct {
	now       func() time.Duration
	roundTrip *retry.RoundTrip
	monitor   *overload.Monitor

	mu            sync.Mutex
	flights, cost int
	limit         int
	syncsAtMin    time.Duration // the shortest time of a flight's syncs since the limit was at its minimum
}

// countedBatch is a batch in a flightLimit. The zero value stands for one that is not counted.
type countedBatch struct {
	cost    int
	beganAt time.Duration
}

// room returns the cost that the next batch may have: what is left of the limit, or else an equal share of it.
func (l *flightLimit) room() int {
	if l.monitor.Unlimited.Load() {
		return math.MaxInt
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	limit := l.limitLocked()
	return max(limit-l.cost, limit/(l.flights+1), batchCostMin)
}

func (l *flightLimit) limitLocked() int {
	return max(l.limit, overDistance(flightCostMin, l.roundTrip))
}

// WriteLimits returns the cost that may be in progress in the node's flights, and in its batches over several shards.
// A limit is 0 if it is turned off. It is safe for concurrent use.
func (s *Store) WriteLimits() (flights, crossShard float64) {
	l := &s.flightLimit
	if l.monitor.Unlimited.Load() {
		return 0, 0
	}
	crossShard = s.crossShard.Limit()
	l.mu.Lock()
	defer l.mu.Unlock()
	return float64(l.limitLocked()), crossShard
}

// begin counts a batch, unless it is so small that no limit applies to it.
func (l *flightLimit) begin(cost int) countedBatch {
	if cost < batchCostMin {
		return countedBatch{}
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.flights++
	l.cost += cost
	return countedBatch{cost, l.now()}
}

// end reverses begin. If the batch was proposed, it estimates the limit from its time by Little's law.
func (l *flightLimit) end(b countedBatch, proposed bool) {
	if b.cost == 0 {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if proposed {
		// A flight waits for the sync in progress and for its own. Twice that lets the limit double with each flight.
		syncs := l.monitor.Syncs(4)
		if l.limitLocked() > l.limit || syncs < l.syncsAtMin {
			l.syncsAtMin = syncs
		}
		// If syncs get slower as the flights grow, the disk is short of bandwidth. Allowing for that would let the
		// flights grow further, so the increase is subtracted instead.
		syncs = max(min(syncs, 2*l.syncsAtMin-syncs), 0)
		speed := float64(flightTime+l.roundTrip.Times(3)+syncs) / float64(max(l.now()-b.beganAt, 1))
		if estimate := int(float64(l.cost) * min(speed, 2)); speed < 1 {
			l.limit = min(l.limit, estimate)
		} else {
			l.limit = max(l.limit, estimate)
		}
	}
	l.flights--
	l.cost -= b.cost
}

func costOfWrites(writes []*write) (cost int) {
	for _, w := range writes {
		cost += w.cost
	}
	return cost
}

// writeBacklog has the writes of a replica for which no batch has had room.
type writeBacklog struct {
	overload.Queue[*write]
	since time.Duration
}

// fillBatchLocked moves waiting writes to batch, as many as the node has room for. It returns the abandoned ones.
func (a *revisionAllocator) fillBatchLocked() (abandoned []*write) {
	s := a.r.store
	a.batch, a.waiting, a.spare = a.waiting, a.spare, nil
	if cost := costOfWrites(a.batch); a.backlog == nil && (cost <= batchCostMin || cost <= s.flightLimit.room()) {
		return nil
	}
	now := s.slow.now()
	if a.backlog == nil {
		a.backlog = &writeBacklog{since: now}
	}
	// A write waits in the backlog only once. A transaction has waited before it began, and now holds keys.
	a.batch = slices.DeleteFunc(a.batch, func(w *write) bool {
		if w.wait != notBacklogged || w.transaction != nil {
			return false
		}
		a.backlog.Push(w, s.callerOf(w.stream), w.cost, w.enteredAt[writeArrived])
		return true
	})
	for room := max(s.flightLimit.room()-costOfWrites(a.batch), batchCostMin); room > 0 && a.backlog.Len() > 0; {
		w, left := a.backlog.Pop(now)
		// Before there was a backlog, the write may have waited for an election, which is no congestion. Nor is the
		// wait for its roll call, or for the syncs of one more flight.
		since := max(w.enteredAt[writeArrived], w.confirmedAt, a.backlog.since)
		w.wait = s.noteWait(now-since-s.cfg.Overload.Syncs(2), left)
		if left {
			abandoned = append(abandoned, w)
			continue
		}
		a.batch = append(a.batch, w)
		room -= w.cost
	}
	if a.backlog.Len() == 0 {
		a.backlog = nil
	}
	return abandoned
}

// dissolveBacklogLocked moves the backlog to the waiting writes.
func (a *revisionAllocator) dissolveBacklogLocked() {
	for a.backlog != nil && a.backlog.Len() > 0 {
		w, _ := a.backlog.Pop(a.r.store.slow.now())
		a.waiting = append(a.waiting, w)
	}
	a.backlog = nil
}

// Abandoned implements overload.Request.
func (w *write) Abandoned() (at time.Duration, ok bool) { return w.stream.abandoned(w.id) }

// metCongestion reports whether an ending write has waited long in a backlog, or for a raft worker. The second happens
// if the load is spread over so many shards that none has a backlog.
func (w *write) metCongestion() bool {
	s, proposed, applied := w.r.store, w.enteredAt[writeProposed], w.enteredAt[writeApplied]
	commitTime := s.cfg.RoundTrip.Times(1) + s.cfg.Overload.Syncs(2)
	slow := w.state == writeApplied && applied-proposed >= overload.LongWait/2+commitTime
	return w.wait == waitedLong || (slow && s.workers.sample(s.slow.now()))
}

// workerLoad finds out whether a raft worker is saturated. It is safe for concurrent use.
type workerLoad struct {
	busy func() []time.Duration

	mu        sync.Mutex
	sampledAt time.Duration
	sampled   []time.Duration
	saturated bool
}

// sample reports whether a worker has run for more than half of the time between the last two samples.
func (l *workerLoad) sample(now time.Duration) (saturated bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if passed := now - l.sampledAt; l.busy != nil && passed >= overload.LongWait {
		busy := l.busy()
		l.saturated = false
		for i, before := range l.sampled {
			l.saturated = l.saturated || busy[i]-before > passed/2
		}
		l.sampledAt, l.sampled = now, busy
	}
	return l.saturated
}
