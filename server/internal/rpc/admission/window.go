package admission

import (
	"context"
	"errors"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/kiloraft/kiloraft/internal/overload"
	"github.com/kiloraft/kiloraft/internal/retry"
)

const (
	// lightWaiters of a flow may wait even while the waiting calls of others have used up their memory.
	lightWaiters = 4
	// quickCall is a time that is not slow, whatever the deadline.
	quickCall = 30 * time.Millisecond
	// After calls have hung without congestion, as in a failover, the node has catchUpTime to work off their backlog.
	// Until then calls wait up to their deadlines.
	catchUpTime = 4 * time.Second
	hungCall    = 2 * overload.SlowRequest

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
	b.window.Window = overload.NewWindow(overload.WindowConfig{Monitor: monitor, After: after})
	b.window.monitor, b.window.roundTrip = monitor, roundTrip
	b.window.runQueue.measure = measureRunQueue
	return b
}

// Place is the place of one call in its budget's window. The zero value has not entered. Enter and Leave are called by
// one goroutine.
type Place struct {
	connection *Connection // nil unless it has entered
	ticket     overload.Ticket
	beganAt    time.Duration
	// The time for which the call has waited since then, as a time.Duration:
	forSlots, forPacer atomic.Int64
}

// Enter waits until a call of some cost may run. It returns ErrOverloaded if too little of the call's time would be
// left by then, or if there is no memory for the wait.
func (p *Place) Enter(ctx context.Context, c *Connection, cost int) (waited time.Duration, err error) {
	w := &c.budget.window
	if w.Window == nil {
		return 0, nil
	}
	p.ticket, p.beganAt = overload.Ticket{Caller: &c.calls, Cost: cost}, w.monitor.Now()
	saturated := w.runQueue.sample(p.beganAt)
	if saturated {
		w.Restrict()
	}
	admitted, ahead := w.Enter(p.ticket)
	if !admitted {
		err = ErrOverloaded
		if c.hasRoomToWait() || (ahead < lightWaiters && cost < overload.RangeKeys) {
			p.ticket.Waited = true
			err = w.await(ctx, p.ticket)
		}
		waited = w.monitor.Now() - p.beganAt
		p.beganAt += waited
	}
	switch err {
	case nil:
		p.connection = c
	case ErrOverloaded:
		w.countRejection()
		if deadline, ok := ctx.Deadline(); ok {
			c.noteRejection(waited + time.Until(deadline))
		}
	default:
		w.monitor.Dropped.Add(1)
	}
	return waited, err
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
	if p.connection == nil {
		return
	}
	w := &p.connection.budget.window
	o := overload.Outcome{Took: w.monitor.Now() - p.beganAt, Target: overload.SlowRequest + w.roundTrip.Times(4)}
	if o.Took < quickCall {
		w.Leave(p.ticket, o)
		return
	}
	allowed := noDeadline
	if deadline, ok := ctx.Deadline(); ok {
		allowed = o.Took + time.Until(deadline)
	}
	switch {
	case ctx.Err() != nil:
		allowed, o.Target = o.Took, 0
	case p.forPacer.Load() > 0: // a bulk read may take any time on a healthy cluster
		o.Target = allowed / 3
	default:
		o.Target = min(o.Target, allowed/3)
	}
	throttled := p.isThrottled(allowed)
	o.MayHaveHung = err != nil && !throttled
	if o.Took > o.Target && !o.MayHaveHung && !w.monitor.WasCongested(overload.LongWait) {
		runQueue := w.runQueue.measure()
		if throttled || runQueue >= longRunQueue {
			w.monitor.NoteCongestion()
		}
	}
	hung := o.Took > o.Target && (o.MayHaveHung || o.Took > hungCall)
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
func (w *callWindow) await(ctx context.Context, t overload.Ticket) error {
	var tooLate <-chan time.Time
	if deadline, ok := ctx.Deadline(); ok && !w.isCatchingUp() {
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
