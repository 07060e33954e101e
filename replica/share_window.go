package replica

import "sync/atomic"

// sharesInFlightMax bounds the shares of one batch that were sent and have no answer.
const sharesInFlightMax = 256

// shareWindow says when the shares of a batch are sent. It is safe for concurrent use.
type shareWindow struct {
	shares  int64
	sent    atomic.Int64 // may exceed shares
	pending atomic.Int64 // sent or not
}

// open returns how many of the shares are to be sent at once: the first ones.
func (w *shareWindow) open(shares int) int {
	first := min(shares, sharesInFlightMax)
	w.shares = int64(shares)
	w.sent.Store(int64(first))
	w.pending.Store(w.shares)
	return first
}

// answered counts an answer, and returns the share to send in its place, or -1. After an error no further share is sent. last is
// true for one call: all shares that were sent have their answers then.
func (w *shareWindow) answered(err error) (next int, last bool) {
	shares, done := w.shares, int64(1)
	next = -1
	if err != nil {
		done += max(0, shares-w.sent.Swap(shares))
	} else if i := w.sent.Add(1) - 1; i < shares {
		next = int(i)
	}
	return next, w.pending.Add(-done) == 0
}
