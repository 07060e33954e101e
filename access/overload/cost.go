package overload

import (
	"math/bits"
	"time"

	"github.com/kiloraft/kiloraft/shard"
)

const (
	// RangeKeys is what a range counts as. Its real number of keys is not known until it has been read.
	RangeKeys = 32
	// keyBytes of data cost about as much as one more key.
	keyBytes = 2 << 10
	// sizeClasses is the number of classes of cost. Each one covers eight times the costs of the one before.
	sizeClasses = 4

	// LongWait is the time in a moving queue that counts as evidence of congestion.
	LongWait = 200 * time.Millisecond
	// SlowRequest is the latency that a window aims for during congestion, not counting round trips and syncs.
	SlowRequest = 500 * time.Millisecond
)

// Cost estimates the work of a request from its number of keys and its size. It is at least 1.
func Cost(keys, bytes int) int { return max(keys, 1) + bytes/keyBytes }

// CommandCost is Cost for a command of some size.
func CommandCost(c *shard.Command, bytes int) int {
	keys := len(c.Compares) + max(len(c.Then), len(c.Else))
	if c.Kind.IsRange() || c.HasRanges() {
		keys += RangeKeys
	}
	return Cost(keys, bytes)
}

// WaitMax returns how long a request can wait and still complete within its timeout.
func WaitMax(timeout time.Duration) time.Duration {
	return timeout - min(timeout/2, max(2*SlowRequest, timeout/4))
}

// Caller is a connection or a stream. It may be used with any number of queues, but with only one Window.
type Caller struct{ flows [sizeClasses]flow }

// Peer describes the router at the other end of a stream.
type Peer struct {
	// OnCongestion tells it that one of its requests has waited long. It must not block, and may be nil.
	OnCongestion func()
}

// flow is the requests of one caller in one size class. Flows get equal shares, so that a caller's small requests do
// not wait behind its large ones. That matters most for a node's stream, which carries the calls of many clients.
type flow struct {
	// Guarded by the lock of the caller's Window:
	running int // cost
	waiting int // requests
}

func (c *Caller) flowOf(cost int) *flow { return &c.flows[min(bits.Len(uint(cost))/3, sizeClasses-1)] }

func (f *flow) fits(cost int, limit float64) bool {
	return f.waiting == 0 && float64(f.running+cost) <= limit
}
