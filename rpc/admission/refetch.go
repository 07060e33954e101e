package admission

import (
	"context"
	"time"
)

const (
	// ModestEventBytes is what a watch may hold in events without room, so that small ones do not wait for large ones.
	ModestEventBytes = 16 << 10

	// An EvictingBudget has a slot for a refetch for every refetchSlotBytes. What their holders fetch then fits into
	// the third that HasRoom leaves.
	refetchSlotBytes = 32 << 20
	// RefetchSlotsMax bounds the slots of a large budget.
	RefetchSlotsMax = 4
	// refetchTime ends a slot whose events do not arrive, because their shard may have no majority.
	refetchTime = time.Second
)

// WithReceiver lets r be evicted early if its client does not read, and returns r.
func (r *EvictableReservation) WithReceiver(receiver *Receiver) *EvictableReservation {
	r.budget.mu.Lock()
	defer r.budget.mu.Unlock()
	r.receiver = receiver
	return r
}

// HasRoom reports whether r may add events that could wait on the disks instead. These fill two thirds of
// EventBytesMax, and each call leaves as much of that free as it holds.
func (r *EvictableReservation) HasRoom(bytes int) bool {
	b := r.budget
	b.mu.Lock()
	defer b.mu.Unlock()
	return r.bytes-r.idleBytes+bytes <= b.roomLocked(2, 3)-bytes
}

// IsModest reports whether a watch of r that holds some events may add more, although HasRoom says no. Small events of
// many watches add up, so near an eviction the watches of a call count as one.
func (r *EvictableReservation) IsModest(heldBytes, bytes int) bool {
	b := r.budget
	b.mu.Lock()
	defer b.mu.Unlock()
	if bytes > b.roomLocked(7, 8) {
		heldBytes = r.bytes - r.idleBytes
	}
	return heldBytes+bytes <= ModestEventBytes
}

// roomLocked returns the bytes that can be added until events fill a fraction of EventBytesMax. It may be negative.
func (b *EvictingBudget) roomLocked(numerator, denominator int) int {
	return b.eventBytesMaxLocked()/denominator*numerator - (b.bytes - b.idleBytes)
}

// IsNearlyFull reports whether bytes more would bring the budget close to an eviction.
func (b *EvictingBudget) IsNearlyFull(bytes int) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return bytes > b.roomLocked(7, 8)
}

// Refetch waits for a slot and calls fetch, which begins to read events for which r had no room. fetch does not block.
// Its channels are closed when r counts the events, and when they were sent. Refetch keeps the slot until they were
// sent, or until there is room beside them. It returns early if ctx ends.
func (r *EvictableReservation) Refetch(ctx context.Context, fetch func() (arrived, sent <-chan struct{})) {
	b := r.budget
	if err := b.awaitSlot(ctx); err != nil {
		return
	}
	defer func() { <-b.refetches }()
	arrived, sent := fetch()
	select {
	case <-arrived:
	case <-sent:
		return
	case <-time.After(refetchTime):
		return
	}
	for !r.HasRoom(0) {
		b.evictStalled(r)
		select {
		case <-time.After(recheckInterval):
		case <-sent:
			return
		case <-ctx.Done():
			return
		}
	}
}

func (b *EvictingBudget) awaitSlot(ctx context.Context) error {
	b.waiting.Add(1)
	defer b.waiting.Add(-1)
	select {
	case b.refetches <- struct{}{}:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// evictStalled ends the calls whose clients do not read, but only if another call waits for a slot or for room. A
// client that reads slowly can look stalled, because sockets and gRPC report progress in steps of megabytes.
func (b *EvictingBudget) evictStalled(refetching *EvictableReservation) {
	b.mu.Lock()
	defer b.mu.Unlock()
	lacksSlot := b.waiting.Load() > 0 && len(b.refetches) == cap(b.refetches)
	lacksRoom := b.roomLocked(1, 2) < 0 && !refetching.receiver.isStalled()
	if (!lacksSlot && !lacksRoom) || time.Since(b.checkedAt) < recheckInterval {
		return
	}
	b.checkedAt = time.Now()
	for r := range b.reservations { //order-free: calls are independent
		if r.bytes-r.idleBytes > ModestEventBytes && r.receiver.isStalled() {
			r.evictLocked(ErrUnread)
		}
	}
}
