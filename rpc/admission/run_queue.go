package admission

import (
	"runtime"
	"sync/atomic"
	"time"
)

const (
	// longRunQueue is the wait for a CPU that explains a slow call. A call has about a dozen of these waits.
	longRunQueue = 15 * time.Millisecond
	// A call is certain to miss its target if one wait takes this fraction of it.
	saturatedFraction = 6
	runQueueInterval  = 100 * time.Millisecond
	// runQueueCalls spares a quiet node the samples.
	runQueueCalls = 16
)

// runQueue samples the wait in Go's scheduler. It is safe for concurrent use.
type runQueue struct {
	measure func() time.Duration

	calls    atomic.Uint64
	interval atomic.Int64 // the last runQueueInterval with a sample
	wasLong  atomic.Bool
}

// sample is called for each new call, and measures for a few. It reports whether two samples in a row have found the
// CPUs saturated. A single one may have met a pause of the process.
func (q *runQueue) sample(now, target time.Duration) (saturated bool) {
	calls, interval := q.calls.Add(1), int64(now/runQueueInterval)
	if calls%runQueueCalls != 0 {
		return false
	}
	last := q.interval.Swap(interval)
	if last == interval {
		return false
	}
	long := q.measure() >= target/saturatedFraction
	return q.wasLong.Swap(long) && long
}

// measureRunQueue returns how long a goroutine that is ready to run has to wait for a CPU.
func measureRunQueue() time.Duration {
	began := time.Now()
	runtime.Gosched()
	return time.Since(began)
}
