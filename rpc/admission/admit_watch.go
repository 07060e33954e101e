package admission

// Watches fill an EvictingBudget in three layers:
//
//	up to its size    new watches, if their connection leaves something to the others
//	1/16 more         resumed watches likewise, and the watches of modest connections
//	another 1/16      growth, and modest connections while another one holds twice as much
//
// Beyond that the connection that holds the most loses a stream. No overdraft alone would do, because each connection
// that leaks watches is modest at first. Equal connections never displace each other: they would take turns for ever.

import (
	"errors"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
)

// ErrTooManyWatches refuses one new watch. It has exactly the text of etcd's error, by which clients recognize that.
var ErrTooManyWatches = errors.New(rpctypes.ErrTooManyRequests.Error())

const (
	// A connection gets a new watch only if 1/othersFraction of what its watches take stays free for other connections.
	othersFraction = 8
	// watchOverdraftFraction sizes the second layer.
	watchOverdraftFraction = 16

	// A connection is modest if it has at most fewWatches, however many shards they span, or at most modestIdleBytes.
	fewWatches      = 16
	modestIdleBytes = 256 << 10
)

// AdmitIdle is ReserveIdle for a new watch, which Connection.Watches counts already. If there is no room, it reserves
// nothing and returns ErrTooManyWatches. It can be a client.WatchOptions.Admit.
func (r *EvictableReservation) AdmitIdle(bytes int) error {
	return r.admit(bytes, r.budget.bytesMax, othersFraction)
}

// ReadmitIdle is AdmitIdle for a watch that the node may have held before. What a connection must leave to the others
// depends on who came first. Here that is never more than the overdraft, so watches that have fit into the budget's
// size fit again in any order.
func (r *EvictableReservation) ReadmitIdle(bytes int) error {
	return r.admit(bytes, r.budget.overdrawnBytesMax(), watchOverdraftFraction)
}

func (b *EvictingBudget) overdrawnBytesMax() int {
	return b.bytesMax + b.bytesMax/watchOverdraftFraction
}

// admit reserves idle bytes if 1/spareFraction of what the connection holds stays free of bytesMax, or if the
// connection may overdraw.
func (r *EvictableReservation) admit(bytes, bytesMax, spareFraction int) error {
	b := r.budget
	b.mu.Lock()
	defer b.mu.Unlock()
	fits := b.idleBytes+bytes+b.idleBytesOf[r.connection]/spareFraction <= bytesMax
	if r.err == nil && !fits && !b.mayOverdrawLocked(r.connection, bytes) {
		return ErrTooManyWatches
	}
	return r.reserveLocked(bytes, bytes)
}

func (b *EvictingBudget) mayOverdrawLocked(c *Connection, bytes int) bool {
	held := b.idleBytesOf[c] + bytes
	if c.Watches.Load() > fewWatches && held > modestIdleBytes {
		return false
	}
	if b.idleBytes+bytes <= b.overdrawnBytesMax() {
		return true
	}
	for _, other := range b.idleBytesOf { //order-free: any will do
		if other >= 2*held {
			return true
		}
	}
	return false
}
