package prod

import (
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/kiloraft/kiloraft/internal/env"
)

// Env implements env.Env. Its methods are safe for concurrent use.
type Env struct {
	origin time.Duration // what the clock showed when Now would have been 0
	began  time.Time     // when New was called

	lastReading atomic.Pointer[reading] // of UpperBound
	longTimers  *longTimers

	mu struct {
		sync.Mutex
		closed  bool
		runners []runner
	}
	running sync.WaitGroup // of goroutines that run steps
}

var _ env.Env = (*Env)(nil)

// runner is a queue or a pool.
type runner interface{ close() }

// New returns an environment without queues. The caller closes it.
//
// Its clock begins between 0 and a minute, so that it shows whole seconds when the wall clock does. So nodes whose
// wall clocks agree do their periodic work at the same moments (env.UntilNext), and wake each other less often. Nothing
// else depends on that.
func New() *Env {
	began := time.Now()
	return &Env{origin: readClock() - time.Duration(began.UnixNano())%time.Minute, began: began,
		longTimers: newLongTimers()}
}

// Now returns a time that includes suspend where the operating system shows it.
func (e *Env) Now() time.Duration { return readClock() - e.origin }

// Clock reads the clock of Now, with another origin, for callers that have no Env.
func Clock() time.Duration { return readClock() }

// Elapsed is a cheaper Now, which may stop during suspend; see env.Stopwatch.
func (e *Env) Elapsed() time.Duration { return time.Since(e.began) }

// AfterFunc submits step to q after d. The delay does not include suspend: after one a timer
// may be late, but never early.
func (e *Env) AfterFunc(d time.Duration, q env.Queue, step func()) env.Timer {
	if d >= longDelay {
		return e.longTimers.afterFunc(d, q, step)
	}
	return time.AfterFunc(d, func() { q.Submit(step) })
}

// Uint64 returns a random number. The operating system seeds the generator.
func (e *Env) Uint64() uint64 { return rand.Uint64() }

// NewQueue returns a queue with its own goroutine.
func (e *Env) NewQueue(name string) env.Queue {
	q := newQueue()
	e.add(q, func() { e.running.Go(func() { runWithLabel(name, q.run) }) })
	return q
}

// NewPool returns a queue with up to as many goroutines as workers, at least one.
func (e *Env) NewPool(name string, workers int) env.Queue {
	p := new(pool)
	p.start = func() { e.running.Go(func() { runWithLabel(name, p.run) }) }
	e.add(p, func() { p.mu.unstarted = max(workers, 1) })
	return p
}

// add opens a runner, unless the environment is closed.
func (e *Env) add(r runner, open func()) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.mu.closed {
		r.close()
		return
	}
	e.mu.runners = append(e.mu.runners, r)
	open()
}

// Close stops every queue after the step that it is running, and returns when no step runs any
// more. It discards the steps that have not begun, those of pending timers, and those that are
// submitted later. It must not be called from a step, which would wait for itself. Close may be
// called twice.
func (e *Env) Close() {
	e.mu.Lock()
	e.mu.closed = true
	runners := e.mu.runners
	e.mu.runners = nil
	e.mu.Unlock()
	for _, r := range runners {
		r.close()
	}
	e.running.Wait()
	e.longTimers.close()
}
