package admission

// Invariant: the holder of the slot never waits for memory, nor for a call that waits for the slot.

import (
	"context"
	"sync/atomic"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

const (
	// spareFraction: large answers leave this fraction of the budget to the requests of their connection.
	spareFraction = 16
	// An answer of up to tinyAnswerBytes, such as that of most gets and transactions, may overdraw the budget.
	tinyAnswerBytes = 32 << 10
	// stallTime is how long the holder of the slot may make no progress while others wait.
	stallTime = 10 * time.Second
)

// ErrAnswerTooLarge refuses an answer for which no wait makes room.
var ErrAnswerTooLarge = status.Error(codes.ResourceExhausted,
	"the response is too large for the node's memory, or exceeds 2 GiB; read in smaller pages, use RangeStream, "+
		"or give the node's machine or container more memory")

// answerSlot is memory beside the budget, for one answer at a time.
type answerSlot struct {
	assuredBytes int           // 0: the budget has no slot
	measure      func() int    // see WithSlot
	taken        chan struct{} // has an element while there is a holder
	waiting      atomic.Int64

	// Guarded by the budget's lock:
	holder        *Reservation // its bytes count neither for the budget nor for its connection
	measuredBytes int          // for this holder; 0 while assuredBytes are enough
	stall         *time.Timer  // nil unless the holder has called ExpectProgress
}

// WithSlot gives a new budget a slot, and returns the budget. An answer of assuredBytes always fits into the slot. When
// one outgrows that, measure returns the size for which there is memory at the moment. It runs under the budget's lock.
func (b *Budget) WithSlot(assuredBytes int, measure func() int) *Budget {
	b.slot.assuredBytes, b.slot.measure, b.slot.taken = assuredBytes, measure, make(chan struct{}, 1)
	return b
}

// HasSlot reports whether r holds the slot. It does so until it is closed or transferred.
func (r *Reservation) HasSlot() bool {
	b := r.connection.budget
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.slot.holder == r
}

// ReserveAnswer is Reserve, but takes the slot if the budget has no room and the slot is free. After "too many
// requests" the caller drops what it has collected, and calls AwaitSlot.
func (r *Reservation) ReserveAnswer(bytes int) error {
	b := r.connection.budget
	b.mu.Lock()
	defer b.mu.Unlock()
	var limit bounds
	switch collected := r.collected + bytes; {
	case collected <= tinyAnswerBytes:
		limit.overdraft = overdraftBytes
	case collected > smallBytes:
		limit.spare = b.bytesMax / spareFraction
	}
	err := r.reserveLocked(bytes, limit)
	if err == rpctypes.ErrGRPCRequestTooManyRequests {
		select {
		case b.slot.taken <- struct{}{}:
			r.takeSlotLocked()
			err = r.reserveLocked(bytes, bounds{})
		default:
			b.sends.giveUpStalledLocked()
		}
	}
	if err == nil {
		r.collected += bytes
	}
	return err
}

// AwaitSlot returns when r holds the slot. Connections get it in the order of arrival, for one call each.
func (r *Reservation) AwaitSlot(ctx context.Context) error {
	c, b := r.connection, r.connection.budget
	if b.slot.assuredBytes == 0 {
		return rpctypes.ErrGRPCRequestTooManyRequests
	}
	if r.HasSlot() {
		return nil
	}
	b.mu.Lock()
	b.sends.removeLocked(r) // the holder of the slot may be behind a response that waits
	b.mu.Unlock()
	b.slot.waiting.Add(1)
	defer b.slot.waiting.Add(-1)
	select {
	case c.awaitsSlot <- struct{}{}:
		defer func() { <-c.awaitsSlot }()
	case <-ctx.Done():
		return ctx.Err()
	}
	select {
	case b.slot.taken <- struct{}{}:
	case <-ctx.Done():
		return ctx.Err()
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	r.takeSlotLocked()
	return r.reserveLocked(0, bounds{})
}

// AwaitCopy waits for the slot, in which a finished answer has room for further forms of itself. It fails if the answer
// and bytes exceed twice the slot's size. The caller uses them until it closes r.
func (r *Reservation) AwaitCopy(ctx context.Context, bytes int) error {
	b := r.connection.budget
	if err := r.AwaitSlot(ctx); err != nil {
		return err
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if err := b.slot.growLocked((r.bytes + bytes + 1) / 2); err != nil {
		return err
	}
	r.addLocked(bytes)
	return nil
}

// ExpectProgress notes that r depends on somebody else, usually a client that has to read. If r holds the slot, others
// wait for it, and this is not called again within stallTime, then giveUp is called. It must lead to the end of r.
func (r *Reservation) ExpectProgress(giveUp func()) {
	b := r.connection.budget
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.slot.holder != r {
		return
	}
	b.slot.setHolderLocked(r)
	b.slot.stall = time.AfterFunc(stallTime, func() {
		if b.slot.waiting.Load() == 0 {
			r.ExpectProgress(giveUp)
		} else if r.HasSlot() {
			giveUp()
		}
	})
}

// takeSlotLocked moves r into the slot, which the caller has taken.
func (r *Reservation) takeSlotLocked() {
	slot, bytes := &r.connection.budget.slot, r.bytes
	if r.closed || r.connection.closed {
		<-slot.taken
		return
	}
	r.addLocked(-bytes)
	slot.setHolderLocked(r)
	r.addLocked(bytes)
}

// growLocked makes the slot large enough for an answer of some size, or returns ErrAnswerTooLarge.
func (s *answerSlot) growLocked(bytes int) error {
	if bytes <= max(s.assuredBytes, s.measuredBytes) {
		return nil
	}
	s.measuredBytes = s.measure()
	if bytes > s.measuredBytes {
		return ErrAnswerTooLarge
	}
	return nil
}

func (s *answerSlot) setHolderLocked(r *Reservation) {
	if s.stall != nil {
		s.stall.Stop()
	}
	s.holder, s.stall = r, nil
}

func (s *answerSlot) freeLocked() {
	s.setHolderLocked(nil)
	s.measuredBytes = 0
	<-s.taken
}
