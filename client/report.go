package client

// Each exported method that makes requests begins with
//
//	c, report := c.observe(ctx, "Name")
//	defer report.end(&err)
//
// and does its work with the client that observe returns. That one has no hook, so the methods that the call uses
// report nothing, and it counts the attempts of their requests for the call.

import (
	"context"
	"sync/atomic"
	"time"
)

// CallInfo describes a call that has ended. See Options.OnCall.
type CallInfo struct {
	// Name is that of the method: "Get" or "Transact" for one of Client, and otherwise like "Session.Lock". It never
	// has a key, so it suits the label of a metric.
	Name     string
	Start    time.Time
	Duration time.Duration
	// Attempts is 1 unless something was repeated. For Transact it is how often the function was called. For other
	// calls it is how often their most repeated request was sent. One that calls share counts only if it has ended.
	Attempts int
	// Err is what the call has returned, also if that is ErrNotFound. For MultiPut it is the first error.
	Err error
}

// callReport collects the CallInfo of one call. A nil one belongs to a call that is not reported, and does nothing.
type callReport struct {
	ctx      context.Context
	onCall   func(context.Context, CallInfo)
	info     CallInfo
	attempts atomic.Int64 // of the most repeated request; a call may use several goroutines
	client   Client       // does the work of the call
}

// observe begins a call. Without a hook it returns c and nil.
func (c *Client) observe(ctx context.Context, name string) (*Client, *callReport) {
	if c.onCall == nil {
		return c, nil
	}
	r := &callReport{ctx: ctx, onCall: c.onCall, info: CallInfo{Name: name, Start: time.Now()}}
	r.client = Client{shared: c.shared, keys: c.keys, report: r}
	return &r.client, r
}

// unobserved returns a client for work that belongs to no call.
func (c *Client) unobserved() *Client {
	if c.onCall == nil {
		return c
	}
	return &Client{shared: c.shared, keys: c.keys}
}

// noteAttempts notes how often a request of the call was sent.
func (r *callReport) noteAttempts(n int) {
	for r != nil {
		if most := r.attempts.Load(); int64(n) <= most || r.attempts.CompareAndSwap(most, int64(n)) {
			return
		}
	}
}

// setAttempts replaces the attempts of the call's requests by those of the whole call.
func (r *callReport) setAttempts(n int) {
	if r != nil {
		r.info.Attempts = n
	}
}

// end reports the call. It takes a pointer so that it can be deferred.
func (r *callReport) end(err *error) {
	if r == nil {
		return
	}
	info := r.info
	info.Duration, info.Err = time.Since(info.Start), *err
	if info.Attempts == 0 {
		info.Attempts = max(int(r.attempts.Load()), 1)
	}
	r.onCall(r.ctx, info)
}
