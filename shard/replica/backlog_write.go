package replica

// A proposed write cannot be dropped or overtaken, and a raft worker applies a whole batch before it turns to its other
// groups, including the meta shard. So a node limits its flights to the work that it completes in about flightTime.
// The other writes wait in the backlog of their replica (backlog.go). A replica never waits for the flights of another
// one, which may have lost its quorum. It only takes smaller batches.

import (
	"sync"
	"time"

	"github.com/kiloraft/kiloraft/internal/overload"
	"github.com/kiloraft/kiloraft/internal/retry"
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

	mu            sync.Mutex
	flights, cost int
	limit         int
}

// countedBatch is a batch in a flightLimit. The zero value stands for one that is not counted.
type countedBatch struct {
	cost    int
	beganAt time.Duration
}

// room returns the cost that the next batch may have: what is left of the limit, or else an equal share of it.
func (l *flightLimit) room() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	limit := max(l.limit, overDistance(flightCostMin, l.roundTrip))
	return max(limit-l.cost, limit/(l.flights+1), batchCostMin)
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
		speed := float64(flightTime+l.roundTrip.Times(3)) / float64(max(l.now()-b.beganAt, 1))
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

// fillBatchLocked moves waiting writes to batch, as many as the node has room for. It returns the abandoned ones.
func (a *revisionAllocator) fillBatchLocked() (abandoned []*write) {
	s := a.r.store
	a.batch, a.waiting, a.spare = a.waiting, a.spare, nil
	if cost := costOfWrites(a.batch); a.backlog == nil && (cost <= batchCostMin || cost <= s.flightLimit.room()) {
		return nil
	}
	// The writes of a new backlog may have waited for an election, which is no congestion.
	standing := a.backlog != nil
	if !standing {
		a.backlog = new(overload.Queue[*write])
	}
	for _, w := range a.batch {
		caller := s.callerOf(w.stream)
		if w.transaction != nil {
			caller = s.callerOf(nil) // it holds keys in other shards, so it must not wait behind its stream
		}
		a.backlog.Push(w, caller, w.cost, w.enteredAt[writeArrived])
	}
	clear(a.batch)
	a.batch = a.batch[:0]
	for now, room := s.slow.now(), s.flightLimit.room(); room > 0 && a.backlog.Len() > 0; {
		w, left := a.backlog.Pop(now)
		w.waitedLong = s.noteWait(now-w.enteredAt[writeArrived], left) && standing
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

// Abandoned implements overload.Request. A prepared transaction goes on, because ending its parts costs as much.
func (w *write) Abandoned() (at time.Duration, ok bool) {
	if w.transaction != nil {
		return 0, false
	}
	return w.stream.abandoned(w.id)
}

// metCongestion reports whether an ending write has waited long in a backlog, or for a raft worker. The second happens
// if the load is spread over so many shards that none has a backlog.
func (w *write) metCongestion() bool {
	s, proposed, applied := w.r.store, w.enteredAt[writeProposed], w.enteredAt[writeApplied]
	slow := w.state == writeApplied && applied-proposed >= overload.LongWait/2+s.cfg.RoundTrip.Times(1)
	return w.waitedLong || (slow && s.workers.sample(s.slow.now()))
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
