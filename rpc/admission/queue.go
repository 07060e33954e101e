package admission

import "sync"

// Queue keeps items in a reservation. Any goroutine may put, and one takes.
type Queue[T any] struct {
	memory *EvictableReservation
	ready  chan struct{}

	mu    sync.Mutex
	items []T
	bytes int
}

// NewQueue returns an empty queue.
func NewQueue[T any](memory *EvictableReservation) *Queue[T] {
	return &Queue[T]{memory: memory, ready: make(chan struct{}, 1)}
}

// Ready returns a channel that has an element if there are items.
func (q *Queue[T]) Ready() <-chan struct{} { return q.ready }

// Put reserves bytes for an item, and never blocks. It drops the item if the reservation has ended, and with it all later ones.
func (q *Queue[T]) Put(item T, bytes int) {
	if q.memory.Reserve(bytes) != nil {
		return
	}
	q.mu.Lock()
	q.items, q.bytes = append(q.items, item), q.bytes+bytes
	q.mu.Unlock()
	select {
	case q.ready <- struct{}{}:
	default:
	}
}

// Take returns all items, perhaps none. The caller releases their bytes.
func (q *Queue[T]) Take() (items []T, bytes int) {
	q.mu.Lock()
	defer q.mu.Unlock()
	items, bytes, q.items, q.bytes = q.items, q.bytes, nil, 0
	return items, bytes
}
