package admission

import (
	"context"
	"errors"
	"math"
	"sync"
	"sync/atomic"
	"time"

	lru "github.com/hashicorp/golang-lru/v2"

	"github.com/kiloraft/kiloraft/access/overload"
	"github.com/kiloraft/kiloraft/network/retry"
)

const (
	// lightWaiters of a flow may wait even while the waiting calls of others have used up their memory.
	lightWaiters = 4
	// lightCost is above the cost of such a call. It may have one range, as the transaction of clientv3's Mutex does.
	lightCost = 2 * overload.RangeKeys
	// quickCall is a time that is not slow, whatever the deadline.
	quickCall = 30 * time.Millisecond
	// After calls have hung without congestion, as in a failover, the node has catchUpTime to work off their backlog.
	// Until then calls wait up to their deadlines.
	catchUpTime = 4 * time.Second
	hungCall    = 2 * overload.SlowRequest

	// burstCost is what an open window admits at once. Congestion shows only after overload.LongWait. By then a flood
	// would have begun several seconds of work, and the node would be too busy to read its connections.
	burstCost = 64 << 10

	noDeadline = time.Duration(math.MaxInt64)
)

// ErrOverloaded rejects a call before it has had any effect.
var ErrOverloaded = errors.New("the node is overloaded")

// callWindow limits the calls in progress while the node is congested.
type callWindow struct {
	*overload.Window
	monitor        *overload.Monitor
	roundTrip      *retry.RoundTrip
	runQueue       runQueue
	target         latencyTarget
	catchesUpUntil atomic.Int64 // see catchUpTime
	shedsUntil     atomic.Int64 // the latest shedding.until
}

func (w *callWindow) countRejection() {
	w.monitor.Rejected.Add(1)
	w.monitor.NoteWait(0, false)
}

// WithWindow makes the calls of a new budget wait during congestion, and returns the budget. roundTrip may be nil.
func (b *Budget) WithWindow(monitor *overload.Monitor, roundTrip *retry.RoundTrip) *Budget {
	after := func(d time.Duration, f func()) { time.AfterFunc(d, f) }
	for pacer := range b.windows {
		w := &b.windows[pacer]
		cfg := overload.WindowConfig{Monitor: monitor, After: after}
		if PacerID(pacer) == NoPacer {
			cfg.Burst = func() int { return burstCost }
		}
		w.Window = overload.NewWindow(cfg)
		w.monitor, w.roundTrip, w.runQueue.measure = monitor, roundTrip, measureRunQueue
	}
	b.pacedRanges, _ = lru.New[uint64, PacerID](knownRangesMax) // fails only for a size below 1
	b.smallRanges, _ = lru.New[uint64, struct{}](knownRangesMax)
	return b
}

// Request describes a call before its request is decoded.
type Request struct {
	Cost int // see overload.Cost
	// Ranges is a hash of the ranges that it names, or 0 if it names only single keys.
	Ranges uint64
	// ReadOnly says that it has no effect, so it may still be rejected after it has begun.
	ReadOnly bool
	// Patient says that a rejection would harm its client more than a timeout, so it waits until its deadline.
	Patient bool
}

// Place is the place of one call in a window of its budget. The zero value has not entered. Enter and Leave are called
// by one goroutine.
type Place struct {
	connection *Connection // nil unless it has entered
	request    Request
	paced      atomic.Bool // MoveToPacer was called

	window  *callWindow // nil unless it has a place
	ticket  overload.Ticket
	beganAt time.Duration
	// The time for which the call has waited since then, as a time.Duration:
	forSlots, forPacer atomic.Int64
}

// Enter waits until a call may run. It returns ErrOverloaded if too little of the call's time would be left by then, or
// if there is no memory for the wait.
func (p *Place) Enter(ctx context.Context, c *Connection, r Request) (waited time.Duration, err error) {
	if c.budget.windows[NoPacer].Window == nil {
		return 0, nil
	}
	if r.Ranges != 0 && r.ReadOnly && !r.Patient && c.budget.isDeeplyOverdrawn() {
		c.budget.windows[NoPacer].countRejection()
		return 0, ErrOverloaded
	}
	p.request = r
	waited, err = p.enterWindow(ctx, c, c.expectedPacer(r))
	if err == nil {
		p.connection = c
	}
	return waited, err
}

func (p *Place) enterWindow(ctx context.Context, c *Connection, pacer PacerID) (waited time.Duration, err error) {
	w, r := &c.budget.windows[pacer], p.request
	p.ticket, p.beganAt = overload.Ticket{Caller: &c.calls[pacer], Cost: r.Cost}, w.monitor.Now()
	var timeout time.Duration
	if deadline, ok := ctx.Deadline(); ok {
		timeout = time.Until(deadline)
	}
	w.target.note(timeout, p.beganAt)
	saturated := w.runQueue.sample(p.beganAt, w.target.get())
	if saturated {
		w.Restrict()
	}
	admitted, ahead := w.Enter(p.ticket)
	if !admitted {
		err = ErrOverloaded
		inVain := pacer == NoPacer && !r.Patient && c.mayShed(timeout) && w.HasBacklog(p.ticket)
		if !inVain && (c.hasRoomToWait() || (ahead < lightWaiters && r.Cost < lightCost)) {
			p.ticket.Waited = true
			err = w.await(ctx, p.ticket, r.Patient)
		}
		waited = w.monitor.Now() - p.beganAt
		p.beganAt += waited
	}
	switch err {
	case nil:
		p.window = w
	case ErrOverloaded:
		w.countRejection()
		if timeout > 0 {
			c.noteRejection(timeout, r.Cost)
		}
	default:
		w.monitor.Dropped.Add(1)
	}
	return waited, err
}

// isDeeplyOverdrawn reports whether half of the overdraft is used. Lists may wait long with the memory of their calls, so
// they leave the other half to calls for single keys.
func (b *Budget) isDeeplyOverdrawn() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.bytes > b.bytesMax+overdraftBytes/2
}

// hasRoomToWait reports whether the connection's waiting calls leave enough memory for those that run.
func (c *Connection) hasRoomToWait() bool {
	b := c.budget
	b.mu.Lock()
	defer b.mu.Unlock()
	return c.bytes+b.bytesMax/4 <= b.bytesMax-b.bytes
}

// WaitedForSlot notes a wait for a scan slot. A wait behind scans that hang is no congestion.
func (p *Place) WaitedForSlot(d time.Duration) {
	if p.connection != nil && p.connection.usefulScanTime.Load() > 0 {
		p.forSlots.Add(int64(d))
	}
}

// WaitedForPacer notes that the call is a bulk read, and how long it has waited for a Pacer.
func (p *Place) WaitedForPacer(d time.Duration) { p.forPacer.Add(int64(max(d, 1))) }

// Leave ends the call of ctx, if it has entered. err is the error of its handler.
func (p *Place) Leave(ctx context.Context, err error) {
	if p.window != nil && err == nil && !p.paced.Load() {
		p.noteUnpaced()
	}
	p.leaveWindow(ctx, err)
}

func (p *Place) leaveWindow(ctx context.Context, err error) {
	w := p.window
	if w == nil {
		return
	}
	p.window = nil
	// A write waits for the flight before its own, and each of them for up to two syncs. A read may wait for both.
	fixed := w.roundTrip.Times(4) + w.monitor.Syncs(4)
	o := overload.Outcome{Took: w.monitor.Now() - p.beganAt, Target: w.target.get() + fixed}
	if c := p.connection; c != nil && c.isFlooding() {
		o.Target = shedTarget + fixed
	}
	if p.request.Ranges == 0 && err == nil {
		w.monitor.NoteCall(o.Took - fixed)
	}
	if o.Took < quickCall {
		w.Leave(p.ticket, o)
		return
	}
	allowed := noDeadline
	if deadline, ok := ctx.Deadline(); ok {
		allowed = o.Took + time.Until(deadline)
	}
	fixed = min(fixed, allowed/2)
	switch withinDeadline := fixed + (allowed-fixed)/3; {
	case ctx.Err() != nil:
		allowed, o.Target = o.Took, 0
	case p.forPacer.Load() > 0: // a bulk read may take any time on a healthy cluster
		o.Target = withinDeadline
	default:
		o.Target = min(o.Target, withinDeadline)
	}
	o.Throttled = p.isThrottled(allowed)
	o.MayHaveHung = err != nil && !o.Throttled
	if o.Took > o.Target && !o.MayHaveHung && !w.monitor.WasCongested(overload.LongWait) {
		runQueue := w.runQueue.measure()
		if runQueue >= longRunQueue {
			w.monitor.NoteCongestion()
		}
	}
	// A caller that leaves early makes any call miss its target, but leaves no backlog behind.
	hung := o.Took > max(o.Target, overload.SlowRequest) && (o.MayHaveHung || o.Took > hungCall) && !o.Throttled
	if hung && !w.monitor.WasCongested(hungCall) && !w.IsLimited() {
		w.catchesUpUntil.Store(int64(w.monitor.Now() + catchUpTime))
	}
	w.Leave(p.ticket, o)
}

// isThrottled reports whether the call has spent much of its time behind other reads.
func (p *Place) isThrottled(allowed time.Duration) bool {
	return time.Duration(p.forPacer.Load()+p.forSlots.Load()) > max(allowed/6, overload.LongWait)
}

func (w *callWindow) isCatchingUp() bool { return int64(w.monitor.Now()) < w.catchesUpUntil.Load() }

// await returns nil when the window has admitted a call.
func (w *callWindow) await(ctx context.Context, t overload.Ticket, patient bool) error {
	var tooLate <-chan time.Time
	if deadline, ok := ctx.Deadline(); ok && !patient && !w.isCatchingUp() {
		timer := time.NewTimer(overload.WaitMax(time.Until(deadline)))
		defer timer.Stop()
		tooLate = timer.C
	}
	call := &waitingCall{window: w.Window, ticket: t, admitted: make(chan struct{})}
	w.Wait(t, call)
	select {
	case <-call.admitted:
		return nil
	case <-tooLate:
		return call.withdraw(0, ErrOverloaded)
	case <-ctx.Done():
		return call.withdraw(w.monitor.Now(), ctx.Err())
	}
}

// waitingCall is an overload.Waiter. It stays in the queue after its call has ended, so it does not refer to that.
type waitingCall struct {
	window   *overload.Window
	ticket   overload.Ticket
	admitted chan struct{}

	mu        sync.Mutex
	withdrawn bool
	gaveUpAt  time.Duration
}

// withdraw returns err, or nil if the call was admitted first.
func (c *waitingCall) withdraw(gaveUpAt time.Duration, err error) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	select {
	case <-c.admitted:
		return nil
	default:
		c.withdrawn, c.gaveUpAt = true, gaveUpAt
		return err
	}
}

// Abandoned implements overload.Waiter.
func (c *waitingCall) Abandoned() (at time.Duration, ok bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.gaveUpAt, c.withdrawn
}

// Begin implements overload.Waiter.
func (c *waitingCall) Begin(admitted bool) {
	if !admitted {
		return
	}
	c.mu.Lock()
	close(c.admitted)
	withdrawn := c.withdrawn
	c.mu.Unlock()
	if withdrawn { // after the window had chosen it
		c.window.Leave(c.ticket, overload.Outcome{})
	}
}
