package replica

// Requests wait for a node's CPUs and disks in three places: reads in the readQueue, writes in the revisionAllocator of
// their replica, and batches over several shards in the store's window (cross_shard_window.go). Each place serves in
// the order of arrival until a backlog forms, which then moves to an overload.Queue.
//
// Invariant: a request is dropped only before it has had an effect, and it gets ErrBusy. So dropping a request whose
// caller is in fact still waiting costs only a retry.

import (
	"sync"
	"time"

	"github.com/kiloraft/kiloraft/access/overload"
	"github.com/kiloraft/kiloraft/internal/env"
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

// waitOutcome says how a request has left a backlog.
type waitOutcome uint8

const (
	notBacklogged waitOutcome = iota
	waitedBriefly
	waitedLong   // which is evidence of congestion
	waitedInVain // its caller has left
)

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
