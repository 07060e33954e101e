package overload

import (
	"math"
	"sync"
	"time"
)

const (
	// limitMin lets two ranges, or 64 gets or puts, run however slow they are.
	limitMin = 2 * RangeKeys
	// limitStart keeps a few slow requests on a quiet node from limiting it severely.
	limitStart = 8 * limitMin
	// recentEvidence is how long evidence of congestion counts.
	recentEvidence = time.Second
	// limitedTime is how long a window stays limited after a slow request.
	limitedTime = 3 * time.Second

	tickInterval = 100 * time.Millisecond
)

// Window limits the cost of the requests in progress. It is safe for concurrent use.
//
// An open window admits a burst of any size up to WindowConfig.Burst. It becomes limited when a request is slow during
// congestion, and its limit then starts at what is running. From then on each request corrects the limit for its own
// cost, by Little's law: one that took four times its target is replaced by a quarter of its cost. So a backlog shrinks
// to the right size in one pass, and new requests still begin meanwhile. The window opens again when the congestion has
// ended and nothing waits.
//
// A flow that runs less than an equal share of the limit never waits, and neither does a size class that runs less
// than limitMin. So a light client does not notice the window.
//
// Invariant: requests that hang do not close the window, because they cause no congestion. Without congestion the
// limit grows until waiting requests begin, or until it reaches WindowConfig.LimitMax.
type Window struct {
	cfg WindowConfig

	mu      sync.Mutex
	limited bool
	slowAt  time.Duration // when a request was last slow during congestion
	limit   float64       // 0 stands for the burst
	running int           // cost
	flows   int           // that run or wait
	all     Caller        // the sums over all callers
	queue   Queue[*waiter]
	moving  bool // since the last tick, a request has made room for another one
	ticking bool

	throttledUntil time.Duration // the end of the evidence of Outcome.Throttled
}

// WindowConfig configures a Window.
type WindowConfig struct {
	Monitor *Monitor
	// After calls f after a time, from another goroutine or step.
	After func(d time.Duration, f func())
	// Burst returns the limit of an open window. If it is nil, there is none.
	Burst func() int
	// LimitMax, unless it is 0, bounds the limit for the sake of memory. It holds even with Monitor.Unlimited.
	LimitMax int
}

// Ticket identifies a request to a Window.
type Ticket struct {
	Caller *Caller
	Cost   int
	Waited bool // it has begun through Wait
}

// Waiter is a request that waits for a Window.
type Waiter interface {
	Request
	// Begin is called once, perhaps before Wait returns, and must not block. If the request is admitted, Leave must
	// follow. Otherwise it was abandoned.
	Begin(admitted bool)
}

type waiter struct {
	Waiter
	ticket    Ticket
	arrived   time.Duration
	abandoned bool
}

// NewWindow returns an open window.
func NewWindow(cfg WindowConfig) *Window { return &Window{cfg: cfg} }

// Enter admits a request if it may begin at once. Leave must follow then. Otherwise Enter returns the number of
// requests of the same flow that are waiting.
func (w *Window) Enter(t Ticket) (admitted bool, ahead int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	f, limit := t.Caller.flowOf(t.Cost), w.limitLocked()
	hasRoom := w.queue.Len() == 0 && float64(w.running) < limit
	if !hasRoom && !f.fits(t.Cost, limit/float64(w.flows+1)) && !w.all.flowOf(t.Cost).fits(t.Cost, limitMin) {
		return false, f.waiting
	}
	w.addLocked(t, t.Cost, 0)
	return true, 0
}

// Force admits a request that must not wait. Leave must follow.
func (w *Window) Force(t Ticket) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.addLocked(t, t.Cost, 0)
}

// IsUsedBy reports whether a caller has requests that run or wait.
func (w *Window) IsUsedBy(c *Caller) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return *c != Caller{}
}

// Limit returns the cost that may be in progress, or 0 if there is no limit.
func (w *Window) Limit() float64 {
	w.mu.Lock()
	defer w.mu.Unlock()
	if limit := w.limitLocked(); !math.IsInf(limit, 1) {
		return limit
	}
	return 0
}

// HasBacklog reports whether a request and those that wait in its flow exceed that flow's share of the limit.
func (w *Window) HasBacklog(t Ticket) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.queue.Len() > 0 && float64((t.Caller.flowOf(t.Cost).waiting+1)*t.Cost*w.flows) > w.limitLocked()
}

// IsLimited reports whether the window is limited.
func (w *Window) IsLimited() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.limited
}

// Wait queues a request that Enter has not admitted.
func (w *Window) Wait(t Ticket, request Waiter) {
	now := w.cfg.Monitor.Now()
	w.mu.Lock()
	w.addLocked(t, 0, 1)
	w.queue.Push(&waiter{Waiter: request, ticket: t, arrived: now}, t.Caller, t.Cost, now)
	w.admitAndUnlock()
}

// Outcome says how an admitted request has ended. The zero value leaves the limit as it is.
type Outcome struct {
	// Took is the time since it began, and Target the time that it should take. Target is 0 if it ran in vain.
	Took, Target time.Duration
	// MayHaveHung says that it has failed, perhaps because its shard is unavailable.
	MayHaveHung bool
	// Throttled says that it has waited long behind other requests of this window. That is evidence of congestion for
	// this window only, because the node's CPUs and disks may be idle.
	Throttled bool
}

// Leave ends an admitted request.
func (w *Window) Leave(t Ticket, o Outcome) {
	w.mu.Lock()
	w.adjustLocked(t, o)
	w.addLocked(t, -t.Cost, 0)
	w.moving = w.moving || (w.queue.Len() > 0 && float64(w.running) < w.limitLocked())
	w.admitAndUnlock()
}

func (w *Window) adjustLocked(t Ticket, o Outcome) {
	slow, needsMore := o.Took > o.Target, t.Waited && w.queue.Len() > 0
	if o == (Outcome{}) || (!slow && !needsMore) || w.cfg.Monitor.Unlimited.Load() {
		return
	}
	if o.Throttled { // even if it was not slow, or the limit would grow as if the requests hung
		w.throttledUntil = w.cfg.Monitor.Now() + recentEvidence
	}
	overloaded := slow && w.hasEvidenceLocked()
	if overloaded && !o.MayHaveHung {
		w.restrictLocked()
	}
	cost, speed := float64(t.Cost), float64(o.Target)/float64(max(o.Took, 1))
	switch congested := w.isCongestedLocked(); {
	case congested && overloaded:
		w.limit = max(w.limit-cost*(1-speed), limitMin)
	case congested && slow: // it may have hung
	case congested:
		w.limit += cost * min((speed-1)/2, 1)
	case needsMore:
		w.limit = w.limitLocked() + cost
	}
}

// Restrict makes the window limited, for a node that is so short of CPU that no request may complete to show it.
func (w *Window) Restrict() {
	w.cfg.Monitor.NoteCongestion()
	if w.cfg.Monitor.Unlimited.Load() {
		return
	}
	w.mu.Lock()
	w.restrictLocked()
	w.admitAndUnlock()
}

func (w *Window) hasEvidenceLocked() bool {
	return w.cfg.Monitor.WasCongested(recentEvidence) || w.cfg.Monitor.Now() < w.throttledUntil
}

func (w *Window) restrictLocked() {
	if !w.isCongestedLocked() {
		w.limit = float64(max(w.running, limitStart))
	}
	w.limited, w.slowAt = true, w.cfg.Monitor.Now()
}

func (w *Window) isCongestedLocked() bool {
	return w.limited && w.cfg.Monitor.Now()-w.slowAt < limitedTime
}

func (w *Window) limitLocked() float64 {
	if w.cfg.LimitMax > 0 {
		return min(w.adaptiveLimitLocked(), float64(w.cfg.LimitMax))
	}
	return w.adaptiveLimitLocked()
}

func (w *Window) adaptiveLimitLocked() float64 {
	switch {
	case w.cfg.Monitor.Unlimited.Load():
		return math.Inf(1)
	case w.limit > 0:
		return w.limit
	case w.cfg.Burst == nil:
		return math.Inf(1)
	}
	return float64(w.cfg.Burst())
}

// addLocked changes the cost that a flow runs, and the number of its requests that wait.
func (w *Window) addLocked(t Ticket, running, waiting int) {
	f := t.Caller.flowOf(t.Cost)
	if *f == (flow{}) {
		w.flows++
	}
	all := w.all.flowOf(t.Cost)
	all.running += running
	all.waiting += waiting
	w.running += running
	f.running += running
	f.waiting += waiting
	if *f == (flow{}) {
		w.flows--
	}
}

// admitAndUnlock begins the waiting requests for which there is room.
func (w *Window) admitAndUnlock() {
	var taken []*waiter
	for w.queue.Len() > 0 && float64(w.running) < w.limitLocked() {
		now := w.cfg.Monitor.Now()
		next, abandoned := w.queue.Pop(now)
		w.addLocked(next.ticket, 0, -1)
		if !abandoned {
			w.addLocked(next.ticket, next.ticket.Cost, 0)
		}
		if w.limited {
			w.cfg.Monitor.NoteWait(now-next.arrived, !abandoned)
		}
		next.abandoned = abandoned
		taken = append(taken, next)
	}
	if !w.ticking && (w.limit > 0 || w.queue.Len() > 0) {
		w.ticking = true
		w.cfg.After(tickInterval, w.tick)
	}
	w.mu.Unlock()
	for _, next := range taken {
		next.Begin(!next.abandoned)
	}
}

// tick runs until the window is back in its initial state.
func (w *Window) tick() {
	w.mu.Lock()
	switch {
	case w.queue.Len() == 0 && !w.isCongestedLocked():
		w.limited, w.limit = false, 0
		if needed := float64(2 * w.running); needed > w.limitLocked() {
			w.limit = needed
		}
	case w.queue.Len() == 0 || w.moving: // the requests that leave adjust the limit
	case !w.hasEvidenceLocked():
		w.limit = float64(w.running) * 1.25
	case !w.isCongestedLocked(): // the congestion may be that of other requests
		w.limit = float64(w.running) * 1.05
	}
	w.ticking, w.moving = false, false
	w.admitAndUnlock()
}
