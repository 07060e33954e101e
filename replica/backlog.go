package replica

import (
	"math"
	"slices"
	"sync"
	"time"

	"github.com/kiloraft/kiloraft/access/overload"
	"github.com/kiloraft/kiloraft/internal/env"
	"github.com/kiloraft/kiloraft/network/retry"
	"github.com/kiloraft/kiloraft/shard"
)

// waitOutcome says how a request has left a backlog.
//
// # The simple case
//
// Requests wait for a node's CPUs and disks in three places: reads in the readQueue, writes in the revisionAllocator of
// their replica, and batches over several shards in the store's window. Each place serves in the order of arrival.
//
// # What breaks
//
// Under overload, one client's 100,000 requests would stand before another's single get, and the node would work on
// requests whose callers have left. Nor can a proposed write be dropped or overtaken, and a raft worker applies a whole
// batch before it turns to its other groups, including the meta shard.
//
// # The rule
//
// Once a backlog forms, it moves to an overload.Queue, which is fair among callers.
//
//   - Reads move there when the oldest has waited for readBacklogAfter (readBacklog).
//   - A node limits its flights to the work that it completes in about flightTime (flightLimit). For example, if
//     flights with a cost of 10,000 take 400 ms, the limit falls to about 5,000. The other writes wait in the backlog
//     of their replica (writeBacklog). A replica never waits for the flights of another one, which may have lost its
//     quorum. It only takes smaller batches. Round trips and syncs add to flightTime, because a smaller flight would
//     pay them too.
//   - A batch over several shards waits on its coordinator, before it begins (crossShardBatch).
//
// Invariant: a request is dropped only before it has had an effect, and it gets ErrBusy. So dropping a request whose
// caller is in fact still waiting costs only a retry.
type waitOutcome uint8

const (
	notBacklogged waitOutcome = iota
	waitedBriefly
	waitedLong   // which is evidence of congestion
	waitedInVain // its caller has left
)

// callerOf returns the caller of a stream's requests. The store's own requests have no stream.
func (s *Store) callerOf(st *Stream) *overload.Caller {
	if st == nil {
		return &s.ownRequests
	}
	return &st.requests
}

// abandoned implements overload.Request for a request of st, which may be nil.
func (st *Stream) abandoned(id uint64) (at time.Duration, ok bool) {
	if st == nil {
		return 0, false
	}
	if at, ok := st.store.cancellations.find(st, id); ok {
		return at, true
	}
	st.mu.Lock()
	defer st.mu.Unlock()
	return 0, st.closed
}

// congestionReportInterval limits the reports on one stream.
const congestionReportInterval = 50 * time.Millisecond

// SetPeer describes the stream's router. It is called before the first request.
func (st *Stream) SetPeer(peer overload.Peer) { st.peer = peer }

// noteCongestion is called before the reply to a request that has waited long.
func (s *Store) noteCongestion(st *Stream) {
	s.cfg.Overload.NoteCongestion()
	st.reportCongestion()
}

// reportCongestion tells the stream's router to hold further requests back. st may be nil.
func (st *Stream) reportCongestion() {
	if st == nil || st.peer.OnCongestion == nil {
		return
	}
	// A client's window is one of the adaptive limits. It does not know the time of a sync, and would shrink to nothing
	// if syncs alone made a write slow.
	if m := st.store.cfg.Overload; m.Unlimited.Load() || (!st.trusted && m.Syncs(4) > overload.SlowRequest) {
		return
	}
	interval := int64(st.store.slow.now() / congestionReportInterval)
	last := st.congestionReported.Swap(interval)
	if last != interval {
		st.peer.OnCongestion()
	}
}

// noteWait records that a request has left a backlog.
func (s *Store) noteWait(waited time.Duration, abandoned bool) waitOutcome {
	s.cfg.Overload.NoteWait(waited, !abandoned)
	switch {
	case abandoned:
		s.cfg.Overload.Dropped.Add(1)
		return waitedInVain
	case waited >= overload.LongWait:
		return waitedLong
	}
	return waitedBriefly
}

const (
	// A node remembers two generations of cancellations, in 12 MiB at most. A request whose cancellation is forgotten
	// is executed.
	cancellationsMax = 100_000
	cancellationTime = 30 * time.Second
)

// cancellations has the requests that their routers have lately given up. Backlogs look their requests up here, so that
// a request that does not wait needs no entry in any table.
type cancellations struct {
	env   env.Env
	queue env.Queue

	mu           sync.Mutex
	newer, older map[canceledRequest]time.Duration // when it was canceled; a timer runs unless newer is nil
}

type canceledRequest struct{ stream, id uint64 }

func (c *cancellations) add(st *Stream, id uint64, now time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.newer == nil {
		c.env.AfterFunc(cancellationTime, c.queue, c.expire)
	}
	if c.newer == nil || len(c.newer) >= cancellationsMax {
		c.older, c.newer = c.newer, map[canceledRequest]time.Duration{}
	}
	c.newer[canceledRequest{st.serial, id}] = now
}

func (c *cancellations) expire() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.older, c.newer = c.newer, nil
	if len(c.older) > 0 {
		c.newer = map[canceledRequest]time.Duration{}
		c.env.AfterFunc(cancellationTime, c.queue, c.expire)
	}
}

func (c *cancellations) find(st *Stream, id uint64) (at time.Duration, ok bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	key := canceledRequest{st.serial, id}
	if at, ok = c.newer[key]; !ok {
		at, ok = c.older[key]
	}
	return at, ok
}

// readBacklogAfter is the wait from which on reads are no longer served in the order of arrival.
const readBacklogAfter = 50 * time.Millisecond

// readBacklog takes over the reads of a fifo in which they wait too long.
type readBacklog struct {
	overload.Queue[*read]
	store *Store
}

// take moves up to n reads to the end of taken. These may be abandoned ones, which readQueue.begin refuses.
func (b *readBacklog) take(waiting *fifo[*read], taken []*read, n int) []*read {
	s := b.store
	now := s.slow.now()
	if b.Len() == 0 && (waiting.len() == 0 || now-waiting.items[waiting.head].queuedAt < readBacklogAfter) {
		return waiting.take(taken, n)
	}
	for _, rd := range waiting.take(nil, waiting.len()) {
		if rd.wait == notBacklogged {
			b.Push(rd, s.callerOf(rd.stream), overload.CommandCost(&rd.command, rd.bytes), rd.queuedAt)
		} else {
			waiting.push(rd) // a read waits in the backlog only once
		}
	}
	returned := waiting.len()
	taken = waiting.take(taken, n)
	for range min(n-returned, b.Len()) {
		rd, abandoned := b.Pop(now)
		rd.wait = s.noteWait(now-rd.queuedAt, abandoned)
		taken = append(taken, rd)
	}
	return taken
}

// Abandoned implements overload.Request.
func (rd *read) Abandoned() (at time.Duration, ok bool) {
	return rd.stream.abandoned(rd.id)
}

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

const (
	// crossShardBurst is the cost of the batches over several shards that a node begins before any has completed.
	crossShardBurst = 4096
	// crossShardKeyBytes is about the memory for each key of a batch that has begun: its operation in the batch, in a
	// share and in a part, and its result in the answers and in their merge.
	crossShardKeyBytes = 1 << 10
)

func (s *Store) newCrossShardWindow() *overload.Window {
	return overload.NewWindow(overload.WindowConfig{
		Monitor: s.cfg.Overload,
		After:   func(d time.Duration, f func()) { s.cfg.Env.AfterFunc(d, s.timerQueue, f) },
		Burst:   func() int { return overDistance(crossShardBurst, s.cfg.RoundTrip) },
		// The batches that have begun get as much memory as the writes that wait.
		LimitMax: max(int(s.cfg.WriteBytesMax/crossShardKeyBytes), crossShardBurst),
	})
}

// crossShardBatch is a batch over several shards on its coordinator. It waits there before it begins, because its
// shares cannot wait in the other shards: these do not know the caller, and a prepared share blocks keys.
type crossShardBatch struct {
	store  *Store
	stream *Stream
	id     uint64
	// decoded has no compares and operations during the wait, nor after a refusal. They come back from encoded.
	encoded []byte
	decoded *shard.Command
	// Either run or refuse is called, and leads to one call of leave.
	run, refuse func()

	ticket             overload.Ticket
	admitted           bool
	arrivedAt, beganAt time.Duration
}

// enter runs the batch as soon as the store's window has room for it.
func (b *crossShardBatch) enter(cost int) {
	s := b.store
	b.ticket, b.arrivedAt = overload.Ticket{Caller: s.callerOf(b.stream), Cost: cost}, s.slow.now()
	b.admitted, _ = s.crossShard.Enter(b.ticket)
	if b.admitted {
		b.beganAt = b.arrivedAt
		b.run()
		return
	}
	b.ticket.Waited = true
	b.decoded.Compares, b.decoded.Then, b.decoded.Else = nil, nil, nil
	s.crossShard.Wait(b.ticket, b)
}

// Abandoned implements overload.Waiter.
func (b *crossShardBatch) Abandoned() (at time.Duration, ok bool) { return b.stream.abandoned(b.id) }

// Begin implements overload.Waiter.
func (b *crossShardBatch) Begin(admitted bool) {
	s := b.store
	b.admitted, b.beganAt = admitted, s.slow.now()
	if admitted {
		s.transactions.queue.Submit(func() {
			mustDecode(b.encoded, b.decoded)
			b.run()
		})
		return
	}
	s.cfg.Overload.Dropped.Add(1)
	s.transactions.queue.Submit(b.refuse)
}

// leave is called before the reply. It passes congestion in any of the batch's shards on to the caller.
func (b *crossShardBatch) leave(err error) {
	s := b.store
	if b.beganAt-b.arrivedAt >= overload.LongWait && s.cfg.Overload.WasCongested(overload.SlowRequest) {
		b.stream.reportCongestion()
	}
	if b.admitted {
		target := overload.SlowRequest + s.cfg.RoundTrip.Times(6) + s.cfg.Overload.Syncs(6)
		s.crossShard.Leave(b.ticket,
			overload.Outcome{Took: s.slow.now() - b.beganAt, Target: target, MayHaveHung: err != nil})
	}
}
