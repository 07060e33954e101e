package envtest

import (
	"cmp"
	"math"
	"slices"
	"time"
)

// Step runs the next step. If that is a timer's, the clock advances to it. Step returns false if
// nothing is pending.
func (e *Env) Step() bool { return e.stepUntil(math.MaxInt64) }

// StepQueued runs the next queued step, and fires no timer. It returns false if all queues are empty.
func (e *Env) StepQueued() bool { return e.runFirst(e.nextQueue()) }

// Drain runs steps until all queues are empty, and returns their number. It fires no timer.
func (e *Env) Drain() (steps int) {
	for e.StepQueued() {
		steps++
	}
	return steps
}

// Run runs steps until stop returns true, or until d has passed. It reports whether stop did.
func (e *Env) Run(d time.Duration, stop func() bool) bool {
	for end := e.Now() + d; !stop(); {
		if !e.stepUntil(end) {
			e.Jump(end - e.Now())
			return false
		}
	}
	return true
}

// Advance runs the steps of the next d.
func (e *Env) Advance(d time.Duration) { e.Run(d, func() bool { return false }) }

// Jump adds d to the clock and runs nothing, as if the process had been paused.
func (e *Env) Jump(d time.Duration) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.now += d
}

// stepUntil is Step without the timers that are due after end.
func (e *Env) stepUntil(end time.Duration) bool {
	q := e.nextQueue()
	if q == nil && e.Idle != nil {
		e.Idle()
		q = e.nextQueue()
	}
	switch t := e.takeTimer(q, end); {
	case t == nil:
		return e.runFirst(q)
	case e.Shuffle:
		t.queue.Submit(t.run)
		return e.StepQueued() || e.stepUntil(end)
	default:
		e.run(t.step)
		return true
	}
}

// nextQueue returns the queue whose step is next, or nil if all are empty.
func (e *Env) nextQueue() *Queue {
	e.mu.Lock()
	defer e.mu.Unlock()
	switch {
	case len(e.ready) == 0:
		return nil
	case e.Shuffle:
		return e.ready[e.nextRandom()%uint64(len(e.ready))]
	}
	return slices.MinFunc(e.ready, func(a, b *Queue) int { return cmp.Compare(a.steps[0].serial, b.steps[0].serial) })
}

// takeTimer removes the first timer and advances the clock to it. It returns nil if that timer is
// due after end, or if the first step of q precedes it. q may be nil.
func (e *Env) takeTimer(q *Queue, end time.Duration) *timer {
	e.mu.Lock()
	defer e.mu.Unlock()
	if len(e.timers) == 0 {
		return nil
	}
	t := e.timers[0]
	if t.at > end || q != nil && (e.Shuffle || t.at > e.now || t.serial > q.steps[0].serial) {
		return nil
	}
	e.timers[0], e.timers = nil, e.timers[1:]
	e.now = max(e.now, t.at)
	return t
}

// runFirst runs the first step of q. It returns false if q is nil or empty.
func (e *Env) runFirst(q *Queue) bool {
	e.mu.Lock()
	if q == nil || len(q.steps) == 0 {
		e.mu.Unlock()
		return false
	}
	first := q.steps[0]
	if q.steps[0], q.steps = (step{}), q.steps[1:]; len(q.steps) == 0 {
		i := slices.Index(e.ready, q)
		e.ready = slices.Delete(e.ready, i, i+1)
	}
	e.mu.Unlock()
	e.run(first)
	return true
}

func (e *Env) run(s step) {
	if q, ok := s.queue.(*Queue); ok && e.Trace != nil {
		e.Trace(q.name)
	}
	s.run()
}
