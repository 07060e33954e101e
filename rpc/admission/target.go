package admission

// Holding a call back costs up to a quarter of what a put itself costs, because the call is woken twice and the batches
// get smaller. That is worthwhile only if some caller needs a prompt response. So while all callers of a window allow
// much time, its calls may take longer before it shrinks.

import (
	"sync/atomic"
	"time"

	"github.com/kiloraft/kiloraft/access/overload"
)

// The target is a fraction of the shortest timeout of the last timeoutMemory, from overload.SlowRequest to targetMax.
const (
	timeoutFraction = 5
	timeoutMemory   = 30 * time.Second
	targetMax       = 2 * time.Second
)

// latencyTarget follows the most impatient caller of a window. Its fields are of type time.Duration. It is an estimate,
// so a lost update does not matter.
type latencyTarget struct{ target, notedAt atomic.Int64 }

// note records the timeout of a new call. It is 0 if the call has no deadline, because its caller may still give up.
func (t *latencyTarget) note(timeout, now time.Duration) {
	wanted := min(max(timeout/timeoutFraction, overload.SlowRequest), targetMax).Round(100 * time.Millisecond)
	current, age := time.Duration(t.target.Load()), now-time.Duration(t.notedAt.Load())
	if current == 0 || wanted < current || age > timeoutMemory || (wanted == current && age > time.Second) {
		t.target.Store(int64(wanted))
		t.notedAt.Store(int64(now))
	}
}

// get returns the time that a call should take, not counting round trips and syncs.
func (t *latencyTarget) get() time.Duration {
	return max(time.Duration(t.target.Load()), overload.SlowRequest)
}
