package admission

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// ErrUnread has a code after which etcd's clients resume their watches.
var ErrUnread = status.Error(codes.Unavailable, "the node has no memory for the unread events of this stream; watch again after the last revision received")

// ErrRevisionTooLarge is the one refusal after which etcd's clients give up their watches. They would meet it again.
var ErrRevisionTooLarge = status.Error(codes.ResourceExhausted, "the events of one revision are too large for the node's memory; read the keys again and watch from there, or raise --memory")

// errDisplaced lets etcd's clients resume their watches. They get back those that fit, and the others are refused.
var errDisplaced = status.Error(codes.Unavailable, "the node's memory for watches is used up, and this connection "+
	"has the most; watch again after the last revision received")

const (
	// Events may always take 1/eventFraction of a budget's size, however much the watches themselves take.
	eventFraction = 4
	// Watches may exceed a budget's size by 1/growthFraction, for example when their shards split.
	growthFraction = 8
)

// EvictingBudget bounds the memory of watches, their events, and requests that a stream collects. New watches may fill
// its size (admit_watch.go). Events get what the watches leave, or a quarter of the size if that is more. Only Refetch
// blocks.
type EvictingBudget struct {
	bytesMax  int
	refetches chan struct{} // has an element for each slot that is taken
	waiting   atomic.Int64  // calls that wait for a slot

	mu           sync.Mutex
	bytes        int
	idleBytes    int                                // a part of bytes; see ReserveIdle
	idleBytesOf  map[*Connection]int                // divides idleBytes; it has no zeros
	reservations map[*EvictableReservation]struct{} // the open ones
	checkedAt    time.Time                          // for clients that do not read
}

// EvictableReservation is what one call holds of an EvictingBudget.
type EvictableReservation struct {
	budget     *EvictingBudget
	connection *Connection
	cancel     context.CancelCauseFunc
	resumable  atomic.Bool

	// Guarded by the budget's lock:
	bytes          int
	idleBytes      int       // a part of bytes
	transientBytes int       // another part; see ReserveTransient
	err            error     // nil while the reservation is open
	receiver       *Receiver // may be nil
}

// NewEvictingBudget returns a budget of which nothing is reserved.
func NewEvictingBudget(bytesMax int) *EvictingBudget {
	return &EvictingBudget{bytesMax: bytesMax, reservations: map[*EvictableReservation]struct{}{},
		idleBytesOf: map[*Connection]int{},
		refetches:   make(chan struct{}, min(max(bytesMax/refetchSlotBytes, 1), RefetchSlotsMax))}
}

// BytesMax returns the size of the budget.
func (b *EvictingBudget) BytesMax() int { return b.bytesMax }

// EventBytesMax returns how much events may take, beside what ReserveIdle has reserved.
func (b *EvictingBudget) EventBytesMax() int {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.eventBytesMaxLocked()
}

func (b *EvictingBudget) eventBytesMaxLocked() int {
	return max(b.bytesMax-b.idleBytes, b.bytesMax/eventFraction)
}

// NewReservation returns an empty reservation for a call, which an eviction ends by cancel. The caller closes it.
func (b *EvictingBudget) NewReservation(connection *Connection, cancel context.CancelCauseFunc) *EvictableReservation {
	r := &EvictableReservation{budget: b, connection: connection, cancel: cancel}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.reservations[r] = struct{}{}
	return r
}

// Budget returns the budget that r belongs to.
func (r *EvictableReservation) Budget() *EvictingBudget { return r.budget }

// Connection returns the connection that r counts for.
func (r *EvictableReservation) Connection() *Connection { return r.connection }

// Cancel ends the call of r, as an eviction does.
func (r *EvictableReservation) Cancel(cause error) { r.cancel(cause) }

// SetResumable notes that the call makes progress, so that its client should come back after an eviction.
func (r *EvictableReservation) SetResumable() { r.resumable.Store(true) }

// Reserve adds bytes, and evicts until the budget holds. It fails if r is evicted or closed. Negative bytes are released, so it
// can be a client.WatchOptions.Meter.
func (r *EvictableReservation) Reserve(bytes int) error { return r.reserve(bytes, 0) }

// ReserveIdle is Reserve for the memory that a watch takes without any events. No reader can free that memory, so it is
// subtracted from the budget before the rest is divided among events. It can be a client.WatchOptions.IdleMeter.
func (r *EvictableReservation) ReserveIdle(bytes int) error { return r.reserve(bytes, bytes) }

// ReserveTransient is Reserve for the shards of a watcher that is needed only for a while. These bytes count as events,
// but they are no sign that the call's events will never fit. So a call that is evicted mainly for them may resume.
func (r *EvictableReservation) ReserveTransient(bytes int) error {
	r.budget.mu.Lock()
	defer r.budget.mu.Unlock()
	r.transientBytes += bytes
	return r.reserveLocked(bytes, 0)
}

func (r *EvictableReservation) reserve(bytes, idleBytes int) error {
	r.budget.mu.Lock()
	defer r.budget.mu.Unlock()
	return r.reserveLocked(bytes, idleBytes)
}

// reserveLocked evicts by the kind of memory that is exceeded. So unread events end no stream for its idle watches.
func (r *EvictableReservation) reserveLocked(bytes, idleBytes int) error {
	b := r.budget
	if r.err == nil {
		r.addLocked(bytes, idleBytes)
	}
	for b.idleBytes > b.bytesMax+b.bytesMax/growthFraction {
		b.largestLocked(func(r *EvictableReservation) int { return r.idleBytes }).evictLocked(errDisplaced)
	}
	for b.bytes-b.idleBytes > b.eventBytesMaxLocked() {
		b.largestLocked(func(r *EvictableReservation) int { return r.bytes - r.idleBytes }).evictUnreadLocked()
	}
	return r.err
}

func (r *EvictableReservation) addLocked(bytes, idleBytes int) {
	b := r.budget
	r.bytes += bytes
	b.bytes += bytes
	if idleBytes == 0 {
		return
	}
	r.idleBytes += idleBytes
	b.idleBytes += idleBytes
	b.idleBytesOf[r.connection] += idleBytes
	if b.idleBytesOf[r.connection] == 0 {
		delete(b.idleBytesOf, r.connection)
	}
}

// Release returns bytes to the budget.
func (r *EvictableReservation) Release(bytes int) { _ = r.Reserve(-bytes) }

// WatchMeter returns the client.WatchOptions.Meter of one watch. A watch that nearly fills the budget before its call is resumable
// waits for a revision that will never fit, and gets ErrRevisionTooLarge.
func (r *EvictableReservation) WatchMeter() func(bytes int) error {
	held, reserved := 0, 0
	return func(bytes int) error {
		if held += bytes; held > r.budget.bytesMax/4*3 && !r.resumable.Load() {
			return ErrRevisionTooLarge
		}
		bytes, reserved = held-reserved, held
		return r.Reserve(bytes)
	}
}

// Err returns why r was evicted or closed, or nil if it is open.
func (r *EvictableReservation) Err() error {
	r.budget.mu.Lock()
	defer r.budget.mu.Unlock()
	return r.err
}

// Bytes returns what r holds.
func (r *EvictableReservation) Bytes() int {
	r.budget.mu.Lock()
	defer r.budget.mu.Unlock()
	return r.bytes
}

// EventBytes returns what r holds besides the bytes of ReserveIdle.
func (r *EvictableReservation) EventBytes() int {
	r.budget.mu.Lock()
	defer r.budget.mu.Unlock()
	return r.bytes - r.idleBytes
}

// Close releases all that r holds, for good.
func (r *EvictableReservation) Close() {
	r.budget.mu.Lock()
	defer r.budget.mu.Unlock()
	r.closeLocked(context.Canceled)
}

func (r *EvictableReservation) evictUnreadLocked() {
	cause := rpctypes.ErrGRPCRequestTooManyRequests
	if r.resumable.Load() || 2*r.transientBytes > r.bytes-r.idleBytes {
		cause = ErrUnread
	}
	r.evictLocked(cause)
}

func (r *EvictableReservation) evictLocked(cause error) {
	r.closeLocked(cause)
	go r.cancel(cause) // takes long with many watches, and the caller may be the router
}

func (r *EvictableReservation) closeLocked(cause error) {
	if r.err == nil {
		r.err = cause
		r.addLocked(-r.bytes, -r.idleBytes)
		delete(r.budget.reservations, r)
	}
}

// largestLocked returns the largest reservation of the connection that holds the most.
func (b *EvictingBudget) largestLocked(size func(*EvictableReservation) int) (largest *EvictableReservation) {
	sums := map[*Connection]int{}
	for r := range b.reservations { //order-free: sums
		sums[r.connection] += size(r)
	}
	most := -1
	for r := range b.reservations { //order-free: any of equals will do
		if sum := sums[r.connection]; sum > most || (sum == most && size(r) > size(largest)) {
			largest, most = r, sum
		}
	}
	return largest
}
