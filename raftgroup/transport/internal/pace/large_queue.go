package pace

import (
	"slices"
	"time"
)

// LargeQueue holds the large snapshots that a node sends, to all receivers together. It
// starts a few at a time, in the order of arrival.
//
// A receiver may have no capacity for a large snapshot now. Then the snapshot is postponed:
// it keeps its place in the queue and is tried again after a while, and those behind it can
// start. So a busy receiver does not delay snapshots to others, and no snapshot is overtaken
// forever by later ones to the same receiver.
//
// Not safe for concurrent use: the owner has a lock.
type LargeQueue[T comparable] struct {
	ActiveMax int
	active    int              // started, and neither done nor postponed
	waiting   []queuedLarge[T] // in order of arrival
	arrivals  uint64
}

type queuedLarge[T comparable] struct {
	snapshot  T
	arrival   uint64
	notBefore time.Duration
}

// Len returns the numbers of waiting and of active snapshots.
func (q *LargeQueue[T]) Len() (waiting, active int) { return len(q.waiting), q.active }

// Add appends a snapshot.
func (q *LargeQueue[T]) Add(snapshot T) {
	q.arrivals++
	q.waiting = append(q.waiting, queuedLarge[T]{snapshot: snapshot, arrival: q.arrivals})
}

// Start removes and returns the first snapshot that may be sent now. ok is false if there is
// none, or if ActiveMax are active. The caller then calls Done or Postpone.
func (q *LargeQueue[T]) Start(now time.Duration) (snapshot T, arrival uint64, ok bool) {
	if q.active >= q.ActiveMax {
		return snapshot, 0, false
	}
	for i, w := range q.waiting {
		if w.notBefore <= now {
			q.waiting = slices.Delete(q.waiting, i, i+1)
			q.active++
			return w.snapshot, w.arrival, true
		}
	}
	return snapshot, 0, false
}

// Done ends a started snapshot.
func (q *LargeQueue[T]) Done() { q.active-- }

// Postpone returns a started snapshot to its place. It is not started again before the
// given time.
func (q *LargeQueue[T]) Postpone(snapshot T, arrival uint64, notBefore time.Duration) {
	q.active--
	i := slices.IndexFunc(q.waiting, func(w queuedLarge[T]) bool { return w.arrival > arrival })
	if i < 0 {
		i = len(q.waiting)
	}
	q.waiting = slices.Insert(q.waiting, i, queuedLarge[T]{snapshot: snapshot, arrival: arrival, notBefore: notBefore})
}

// Remove removes and returns the waiting snapshots that match.
func (q *LargeQueue[T]) Remove(match func(T) bool) (removed []T) {
	q.waiting = slices.DeleteFunc(q.waiting, func(w queuedLarge[T]) bool {
		if match(w.snapshot) {
			removed = append(removed, w.snapshot)
			return true
		}
		return false
	})
	return removed
}
