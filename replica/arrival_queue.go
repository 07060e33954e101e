package replica

import (
	"sync"

	"github.com/kiloraft/kiloraft/shard"
)

// arrivalQueue has the writes of a stream that wait for a roll call before they join a batch (arrival.go).
//
// Invariant: writes leave in the order in which they came. Clients send several puts of one key without waiting
// (client.MultiPut), and their calls may end in any order. So a write that needs no call still waits behind the others,
// unless it is a transaction, which keeps no such order.
type arrivalQueue struct {
	mu        sync.Mutex
	writes    []queuedArrival
	left      uint64 // writes that have left the queue; writes[i] has the number left+i
	releasing bool   // a step lets writes leave
}

type queuedArrival struct {
	w     *write
	ready bool
	err   error // of its call
}

// arrivalQueue returns the queue of the write's stream.
func (w *write) arrivalQueue() *arrivalQueue {
	if w.stream == nil {
		return &w.r.store.ownArrivals
	}
	return &w.stream.arrivals
}

// add reports whether a write has to wait. Then it goes on with leave.
func (q *arrivalQueue) add(w *write) bool {
	s, needsCall := w.r.store, w.needsCall
	q.mu.Lock()
	if !needsCall && (len(q.writes) == 0 || w.transaction != nil) {
		q.mu.Unlock()
		return false
	}
	number := q.left + uint64(len(q.writes))
	w.state, w.needsCall = writeConfirming, false
	q.writes = append(q.writes, queuedArrival{w: w, ready: !needsCall})
	q.mu.Unlock()
	if needsCall {
		s.cfg.Revisions.Confirm(func(err error) { q.answered(number, err) })
	}
	return true
}

// answered notes the end of a write's call, and lets the ready writes at the head of the queue leave.
func (q *arrivalQueue) answered(number uint64, err error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	x := &q.writes[number-q.left]
	x.ready, x.err = true, err
	if q.releasing {
		return
	}
	q.releasing = true
	for len(q.writes) > 0 && q.writes[0].ready {
		head := q.writes[0] // it stays until it has gone on, so that no other overtakes it
		q.mu.Unlock()
		head.leave()
		q.mu.Lock()
		q.writes[0] = queuedArrival{}
		q.writes, q.left = q.writes[1:], q.left+1
	}
	q.releasing = false
	if len(q.writes) == 0 {
		q.writes = nil
	}
}

// leave lets a write join a batch, unless its call has failed, or a part has come to block it meanwhile.
func (x queuedArrival) leave() {
	w := x.w
	if x.err != nil {
		w.finish(shard.Response{Err: x.err})
		return
	}
	w.state, w.confirmedAt = writeArrived, w.r.store.slow.now()
	taken := w.waitForParts()
	if !taken {
		w.r.allocator.add(w)
	}
}
