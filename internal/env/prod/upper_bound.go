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

// UpperBound implements env.UpperBound with one system call in each env.UpperBoundSlack.
//
// The monotonic clock says how old the last reading is, but misses a suspend. The wall clock shows one, and is asked only for that. If
// it is set, there is one system call more.
func (e *Env) UpperBound() time.Duration {
	t := time.Now()
	r := e.lastReading.Load()
	if r == nil || !isRecent(t.Sub(r.before), t.Round(0).Sub(r.before.Round(0))) {
		r = &reading{now: e.Now(), before: t}
		e.lastReading.Store(r)
	}
	return r.now + env.UpperBoundSlack
}

// isRecent takes the age of a reading by both clocks.
func isRecent(monotonic, wall time.Duration) bool {
	return monotonic < env.UpperBoundSlack && wall.Abs() < env.UpperBoundSlack
}
