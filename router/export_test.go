package router

import "fmt"

// What tests outside the package look at.
const (
	FrameBytes = frameBytes
	LookupsMax = lookupsMax
	Tick       = tick
)

// Held returns what counts against the router's bounds.
func (r *Router) Held() (requests, bytes int64) {
	return r.outstanding.requests.Load(), r.outstanding.bytes.Load()
}

// Timers returns the number of timers that are set. It is called between turns.
func (r *Router) Timers() int { return r.timers.count }

// CheckLoans checks the accounts of a watch's buffer. It is called between turns.
func (w *Watch) CheckLoans() error {
	var shares, lent, borrowers int
	for _, s := range w.subscriptions {
		shares += s.share() - 1 // it is rounded up
		lent += s.loanBytes
		borrowers += min(s.loanBytes, 1)
	}
	buffer := w.options.BufferBytes
	if shares > buffer || lent > buffer/2 || lent != w.lentBytes || borrowers != w.borrowers {
		return fmt.Errorf("%d bytes of shares, and %d in %d loans; the watch has %+v", shares, lent, borrowers, w.lender)
	}
	return nil
}

// AskPause is askPause.
var AskPause = askPause
