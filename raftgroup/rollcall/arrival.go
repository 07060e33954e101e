package rollcall

import "github.com/kiloraft/kiloraft/shard"

// IsVouchedBy reports whether the promise was in force when a voucher was made.
func (p Promise) IsVouchedBy(v shard.Voucher) bool { return p.Node == v.Node && p.Epoch == v.Epoch }

// Arrival has what can confirm a leader for a moment after some requests began. The zero value confirms nothing.
type Arrival struct {
	// Vouchers came with the requests that other nodes have sent. A quorum of three has no more senders.
	Vouchers [2]shard.Voucher
	// Call is not 0 if any request has no voucher. Calls with this number or a higher one were sent after it arrived.
	Call uint64
}

// Vouched returns the arrival of a request that has a voucher. It is zero if the voucher is.
func Vouched(v shard.Voucher) Arrival {
	if v.Epoch == 0 {
		return Arrival{}
	}
	return Arrival{Vouchers: [2]shard.Voucher{v}}
}

// IsZero reports whether nothing is known.
func (a Arrival) IsZero() bool { return a == Arrival{} }

// Join returns the arrival of the requests of both. It is zero if either is, or if they have too many vouchers.
func (a Arrival) Join(other Arrival) Arrival {
	if a.IsZero() || other.IsZero() {
		return Arrival{}
	}
	a.Call = max(a.Call, other.Call)
	for _, v := range other.Vouchers {
		switch {
		case v.Epoch == 0 || v == a.Vouchers[0] || v == a.Vouchers[1]: // there is nothing to add
		case a.Vouchers[0].Epoch == 0:
			a.Vouchers[0] = v
		case a.Vouchers[1].Epoch == 0:
			a.Vouchers[1] = v
		default:
			return Arrival{}
		}
	}
	return a
}

// Arrive returns the arrival of a request that has begun, and has no voucher.
func (c *Caller) Arrive() Arrival { return Arrival{Call: c.sent.Load() + 1} }

// HasConfirmed reports whether, for each request of an arrival, the promises of a quorum are known to have been in
// force at some moment after it began.
func (c *Caller) HasConfirmed(promises []Promise, a Arrival) bool {
	for _, v := range a.Vouchers {
		if v.Epoch != 0 && !HasQuorum(c.cfg.Node, promises, func(p Promise) bool { return p.IsVouchedBy(v) }) {
			return false
		}
	}
	if a.Call == 0 {
		return !a.IsZero()
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.holdsLocked(promises, moment{number: a.Call})
}
