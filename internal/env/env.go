package env

import "time"

// Env is the environment of code that consists of steps. All methods are safe for concurrent
// use.
type Env interface {
	// Now returns the time on a monotonic clock that does not stop during suspend. Its origin
	// is arbitrary and fixed for the life of the process: the time means nothing to another
	// process.
	Now() time.Duration

	// AfterFunc submits step to q after d. A negative d counts as 0. The step may run after
	// Stop was called, if it was queued already: steps check their own state.
	AfterFunc(d time.Duration, q Queue, step func()) Timer

	// Uint64 returns a uniformly distributed random number, for jitter and identifiers. It is
	// not fit for secrets.
	Uint64() uint64

	// NewQueue returns a queue that runs its steps one at a time, in the order in which they
	// were submitted. name appears in profiles and traces. Queues live as long as the
	// environment: make few of them, at start.
	NewQueue(name string) Queue

	// NewPool returns a queue that runs up to workers steps at once, in no particular order.
	// It is for independent work that may wait for a disk.
	NewPool(name string, workers int) Queue
}

// Stopwatch returns a clock that shows how long something took. Now may need a system call. The
// stopwatch of an Env that has a method Elapsed does not, and may stop during suspend.
func Stopwatch(e Env) func() time.Duration {
	if s, ok := e.(interface{ Elapsed() time.Duration }); ok {
		return s.Elapsed
	}
	return e.Now
}

// UpperBoundSlack is how far an UpperBound may be ahead of Now.
const UpperBoundSlack = time.Millisecond

// UpperBound returns a clock that is never behind Now, also after a suspend, and may go back. It shows whether a lease has certainly
// not ended. That of an Env with a method UpperBound is cheaper than Now.
func UpperBound(e Env) func() time.Duration {
	if b, ok := e.(interface{ UpperBound() time.Duration }); ok {
		return b.UpperBound
	}
	return e.Now
}

// UntilNext returns the time until the clock of e next shows a multiple of interval. Periodic steps that wait for
// that run at the same moments, and wake an idle process once for all of them. A timer that fires a little early
// does not make its step run twice.
func UntilNext(e Env, interval time.Duration) time.Duration {
	wait := interval - e.Now()%interval
	if wait < interval/8 {
		wait += interval
	}
	return wait
}

// Queue runs steps. It is unbounded: the caller of Submit bounds the steps that it has queued.
type Queue interface {
	// Submit queues step, and returns at once. It does nothing after the environment was
	// closed.
	Submit(step func())
}

// Timer is a pending AfterFunc.
type Timer interface {
	// Stop prevents the step from being submitted, and reports whether it did.
	Stop() bool
}
