package prod

import (
	"time"

	"github.com/kiloraft/kiloraft/internal/env"
)

// reading is a value of Now, and a moment before it was read.
type reading struct {
	now    time.Duration
	before time.Time
}

const (
	// errorMax bounds each of the two errors of a reading: the time that it took, and a suspend that passes unnoticed.
	errorMax = env.UpperBoundSlack / 2
	// readingAgeMax is how long a reading is used.
	readingAgeMax = 50 * time.Millisecond
)

// UpperBound implements env.UpperBound with one system call in each readingAgeMax.
//
// The monotonic clock says how old the last reading is, but misses a suspend. The wall clock shows one, and is asked only for that. If
// it is set, there is one system call more.
func (e *Env) UpperBound() time.Duration {
	r, t := e.lastReading.Load(), time.Now()
	if r != nil && isRecent(t.Sub(r.before), t.Round(0).Sub(r.before.Round(0))) {
		return r.now + t.Sub(r.before) + errorMax
	}
	now := e.Now()
	if time.Since(t) < errorMax {
		e.lastReading.Store(&reading{now: now, before: t})
	}
	return now + errorMax
}

// isRecent takes the age of a reading by both clocks.
func isRecent(monotonic, wall time.Duration) bool {
	return monotonic < readingAgeMax && (wall-monotonic).Abs() < errorMax
}
