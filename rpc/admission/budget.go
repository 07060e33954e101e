package admission

import (
	"context"
	"sync"
	"sync/atomic"

	lru "github.com/hashicorp/golang-lru/v2"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/kiloraft/kiloraft/access/overload"
)

// A connection that holds at most modestBytes may overdraw the budget by overdraftBytes. For a reservation of at most
// smallBytes only others of that size count, so that a connection's lists do not have its gets and puts refused.
const (
	modestBytes    = 1 << 20
	overdraftBytes = 32 << 20
	smallBytes     = 128 << 10
)

// Budget bounds the memory of calls: their requests, what their handlers collect, and responses that have not left.
type Budget struct {
	bytesMax int
	slot     answerSlot
	sends    sendQueue

	windows [pacerIDs]callWindow
	// What recent calls have needed, by Request.Ranges. The two are apart, so that a flood evicts only its own kind.
	pacedRanges *lru.Cache[uint64, PacerID]
	smallRanges *lru.Cache[uint64, struct{}]
	novelty     novelty

	mu          sync.Mutex // also of all connections and reservations
	bytes       int
	connections map[context.Context]*Connection // the open ones, by the context that ends with them
}

// Connection is what the calls of one connection hold together. A closed one holds nothing, because gRPC drops its queued
// responses without telling.
type Connection struct {
	Watches atomic.Int64 // of all its streams, which count them
	Lasting atomic.Int64 // its open streams with the rule Lasting, which count themselves

	calls          [pacerIDs]overload.Caller
	lastPacer      atomic.Uint32 // the PacerID that its last range needed
	shedding       shedding
	usefulScanTime atomic.Int64 // see addScanTime

	budget     *Budget
	bytes      int
	largeBytes int // of reservations above smallBytes; a part of bytes
	closed     bool
	scans      [pacerIDs]chan struct{} // has an element for each slot that is reserved
	awaitsSlot chan struct{}           // has an element while one of its calls is in the queue for the budget's slot
	awaitsSend chan struct{}           // likewise for the queue of responses
}

// Reservation is what one call or one message holds of a Budget. It must not be copied after its first use.
type Reservation struct {
	connection *Connection
	bytes      int
	collected  int // by ReserveAnswer; a part of bytes
	closed     bool
	sending    bool // it is a holder of the budget's sendQueue
}

// NewBudget returns a budget of which nothing is reserved.
func NewBudget(bytesMax int) *Budget {
	return &Budget{bytesMax: bytesMax, connections: map[context.Context]*Connection{}, sends: sendQueue{
		first: make(chan struct{}, 1), freed: make(chan struct{}, 1), holders: map[*Reservation]*Receiver{}}}
}

// BytesMax returns the size of the budget.
func (b *Budget) BytesMax() int { return b.bytesMax }

// Usage returns the reserved bytes with those in the slot, and the number of open connections.
func (b *Budget) Usage() (bytes, connections int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.slot.holder != nil {
		bytes = b.slot.holder.bytes
	}
	return b.bytes + bytes, len(b.connections)
}

// Connection returns the connection with which closed ends, always the same.
func (b *Budget) Connection(closed context.Context) *Connection {
	b.mu.Lock()
	defer b.mu.Unlock()
	if c := b.connections[closed]; c != nil {
		return c
	}
	c := &Connection{budget: b, awaitsSlot: make(chan struct{}, 1), awaitsSend: make(chan struct{}, 1)}
	for pacer := range c.scans {
		c.scans[pacer] = make(chan struct{}, scanSlots)
	}
	b.connections[closed] = c
	context.AfterFunc(closed, func() {
		b.mu.Lock()
		defer b.mu.Unlock()
		b.bytes -= c.bytes
		c.closed = true
		if c.bytes > 0 {
			b.sends.dropLocked(c)
		}
		if b.slot.holder != nil && b.slot.holder.connection == c {
			b.slot.freeLocked()
		}
		delete(b.connections, closed)
	})
	return c
}

// NewReservation returns an empty reservation. It is a value, so that a call can contain it without an allocation.
func (c *Connection) NewReservation() Reservation { return Reservation{connection: c} }

// Connection returns the connection that r counts for.
func (r *Reservation) Connection() *Connection { return r.connection }

// Reserve adds bytes, or returns "too many requests". To the holder of the slot it returns ErrAnswerTooLarge instead.
func (r *Reservation) Reserve(bytes int) error {
	r.connection.budget.mu.Lock()
	defer r.connection.budget.mu.Unlock()
	return r.reserveLocked(bytes, bounds{overdraft: overdraftBytes})
}

// bounds say how much of the budget a reservation may take. Neither is negative, and at most one is set.
type bounds struct {
	spare     int // stays free for other calls
	overdraft int // by which a modest connection may exceed the budget
}

// reserveLocked adds bytes if the connection then holds no more than is free, not counting twice the spare bytes. For a
// modest connection it is enough that the budget stays within the bounds.
func (r *Reservation) reserveLocked(bytes int, limit bounds) error {
	c, b := r.connection, r.connection.budget
	held, free := c.bytes+bytes, b.bytesMax-b.bytes-bytes
	modest := held <= modestBytes || (r.bytes+bytes <= smallBytes && held-c.largeBytes <= modestBytes)
	fits := held+2*limit.spare <= free || (modest && free+limit.overdraft >= limit.spare)
	if b.slot.holder == r {
		if err := b.slot.growLocked(r.bytes + bytes); err != nil {
			return err
		}
	} else if !fits || r.closed || c.closed {
		return rpctypes.ErrGRPCRequestTooManyRequests
	}
	r.addLocked(bytes)
	return nil
}

// Release returns bytes to the budget, at most all that r holds.
func (r *Reservation) Release(bytes int) {
	r.connection.budget.mu.Lock()
	defer r.connection.budget.mu.Unlock()
	r.addLocked(-min(bytes, r.bytes))
	r.collected = max(r.collected-bytes, 0)
}

// Transfer moves up to bytes to an empty reservation of the same connection, and returns how many are missing. The slot
// moves too, and r then holds nothing.
func (r *Reservation) Transfer(target *Reservation, bytes int) (missing int, withSlot bool) {
	r.connection.budget.mu.Lock()
	defer r.connection.budget.mu.Unlock()
	moved := min(bytes, r.bytes)
	r.addLocked(-moved)
	r.collected = 0
	if slot := &r.connection.budget.slot; slot.holder == r {
		r.bytes = 0
		slot.setHolderLocked(target)
		withSlot = true
	}
	target.addLocked(moved)
	return bytes - moved, withSlot
}

// Close releases all that r holds, for good. It may be called again.
func (r *Reservation) Close() {
	r.connection.budget.mu.Lock()
	defer r.connection.budget.mu.Unlock()
	r.addLocked(-r.bytes)
	r.closed = true
	r.connection.budget.sends.removeLocked(r)
	if slot := &r.connection.budget.slot; slot.holder == r {
		slot.freeLocked()
	}
}

func (r *Reservation) addLocked(bytes int) {
	r.bytes += bytes
	c := r.connection
	if c.closed || c.budget.slot.holder == r {
		return
	}
	c.bytes += bytes
	c.budget.bytes += bytes
	if r.sending {
		c.budget.sends.addLocked(bytes)
	}
	if before := r.bytes - bytes; before > smallBytes {
		c.largeBytes -= before
	}
	if r.bytes > smallBytes {
		c.largeBytes += r.bytes
	}
}
