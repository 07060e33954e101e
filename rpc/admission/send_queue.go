package admission

// Invariant: a holder never waits in the queue, nor behind a response that does.

import (
	"context"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
)

// sendFraction: the responses of streams get this fraction of the budget even while other calls fill half of it.
const sendFraction = 16

// sendQueue has the responses of streams that wait for a Budget, and those that have waited.
type sendQueue struct {
	first chan struct{} // has an element while a response is at the head of the queue
	freed chan struct{} // wakes that response

	// Guarded by the budget's lock:
	holders   map[*Reservation]*Receiver
	bytes     int // of the holders
	checkedAt time.Time
}

// AwaitSend makes an empty reservation hold the memory for a response of a stream. Connections get it in the order of
// arrival, for one response each. size is called at the head of the queue, so it may allocate what it measures.
func (r *Reservation) AwaitSend(ctx context.Context, receiver *Receiver, size func() (bytes int, err error)) error {
	q := &r.connection.budget.sends
	for _, queue := range [...]chan struct{}{r.connection.awaitsSend, q.first} {
		select {
		case queue <- struct{}{}:
			defer func() { <-queue }()
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	bytes, err := size()
	if err != nil {
		return err
	}
	for {
		if ok, err := r.reserveSend(receiver, bytes); ok || err != nil {
			return err
		}
		select {
		case <-q.freed:
		case <-time.After(recheckInterval):
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// MarkSending makes a response that was collected in r count like one of AwaitSend.
func (r *Reservation) MarkSending(receiver *Receiver) {
	b := r.connection.budget
	b.mu.Lock()
	defer b.mu.Unlock()
	if !r.connection.closed && b.slot.holder != r {
		b.sends.holders[r], r.sending = receiver, true
		b.sends.addLocked(r.bytes)
	}
}

// reserveSend adds bytes if there is room. Otherwise it gives up the clients that do not read.
func (r *Reservation) reserveSend(receiver *Receiver, bytes int) (ok bool, err error) {
	b := r.connection.budget
	b.mu.Lock()
	defer b.mu.Unlock()
	q := &b.sends
	switch {
	case r.connection.closed:
		return false, rpctypes.ErrGRPCRequestTooManyRequests
	case b.bytes+bytes <= b.bytesMax/2, q.bytes+bytes <= b.bytesMax/sendFraction, len(q.holders) == 0:
		q.holders[r], r.sending = receiver, true
		r.addLocked(bytes)
		return true, nil
	}
	q.giveUpStalledLocked()
	return false, nil
}

// giveUpStalledLocked is called when others lack memory. It gives up the holders whose clients do not read.
func (q *sendQueue) giveUpStalledLocked() {
	if time.Since(q.checkedAt) < recheckInterval {
		return
	}
	q.checkedAt = time.Now()
	for _, other := range q.holders { //order-free: clients are independent
		if other.isStalled() {
			other.givenUp.Do(func() { go other.GiveUp() })
		}
	}
}

func (q *sendQueue) addLocked(bytes int) {
	q.bytes += bytes
	if bytes < 0 {
		select {
		case q.freed <- struct{}{}:
		default:
		}
	}
}

// removeLocked forgets a reservation, if it is a holder.
func (q *sendQueue) removeLocked(r *Reservation) {
	if r.sending {
		r.sending = false
		q.addLocked(-r.bytes)
		delete(q.holders, r)
	}
}

// dropLocked forgets the responses of a closed connection.
func (q *sendQueue) dropLocked(c *Connection) {
	for r := range q.holders { //order-free: sums
		if r.connection == c {
			q.removeLocked(r)
		}
	}
}
